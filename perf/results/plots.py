# SPDX-License-Identifier: Apache-2.0
"""Plots a table with gnuplot: its rows along the x axis, and a line for each system or variant."""
import hashlib
import subprocess
from pathlib import Path

from .rows import WEFT, Row

COLOURS = "d62728 1f77b4 2ca02c 9467bd 17becf 8c564b e377c2 7f7f7f bcbd22 ff7f0e".split()
SETTINGS = """set terminal svg size 900,420 dynamic font 'sans-serif,13' background '#ffffff' noenhanced
set encoding utf8
set datafile separator '|'
set offsets 0.2, 0.2, 0, 0
set grid
set key outside right top
"""


def script(rows: list[Row], title: str) -> str:
    labels = list(dict.fromkeys(row.label for row in rows))
    lines: dict[str, dict[str, float]] = {}
    for row in rows:
        for system in row.samples:
            name = f"{WEFT}, {row.variant}" if system == WEFT and row.variant else system
            lines.setdefault(name, {})[row.label] = row.median(system)
    curves = (f"'-' using 1:2:xtic(3) with linespoints linewidth {3 if name.startswith(WEFT) else 1} "
              f"linecolor '#{COLOURS[index % len(COLOURS)]}' title '{name}'" for index, name in enumerate(lines))
    data = ("".join(f"{labels.index(label)}|{value:g}|{label}\n" for label, value in points.items()) + "e\n"
            for points in lines.values())
    scale = "logscale y" if rows[0].peer else "yrange [0:]"
    return (f"{SETTINGS}set title '{title}'\nset ylabel '{rows[0].unit}'\nset {scale}\n"
            f"plot {', '.join(curves)}\n{''.join(data)}")


def stamp(text: str) -> str:
    """Identifies a picture's script, because the SVG itself differs between versions of gnuplot."""
    return f"<!-- perf/publish: {hashlib.sha256(text.encode()).hexdigest()} -->\n"


def is_current(path: Path, text: str) -> bool:
    return path.exists() and path.read_text().endswith(stamp(text))


def draw(path: Path, text: str) -> None:
    path.write_text(subprocess.check_output(["gnuplot"], input=text, text=True) + stamp(text))
