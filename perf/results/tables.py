# SPDX-License-Identifier: Apache-2.0
"""Formats rows as Markdown."""
from collections.abc import Sequence

from .rows import WEFT, Row


def number(value: float) -> str:
    return f"{value:,.0f}" if value >= 100 else f"{value:.3g}"


def value_text(row: Row, name: str = WEFT) -> str:
    return f"{number(row.median(name))} {row.unit}".strip() if name in row.samples | row.details else ""


def ratio_text(row: Row) -> str:
    if row.ratio is None:
        return ""
    text = f"{row.ratio:.2f}x" if 0.1 <= row.ratio < 10 else f"{number(row.ratio)}x"
    return (f"**{text}**" if row.is_behind else text) + " †" * row.may_be_noise


def markdown(heading: list[str], lines: list[list[str]]) -> str:
    """Leaves out empty columns, and names the peer in the heading if all lines have the same."""
    peer = heading.index("peer")
    if len(peers := {line[peer] for line in lines} - {""}) == 1:
        heading[peer + 1] = peers.pop()
    used = [column for column in range(len(heading))
            if any(line[column] for line in lines) and (column != peer or peers)]
    first, *rest = ("| " + " | ".join(line[column] for column in used) + " |" for line in (heading, *lines))
    return "\n".join([first, "|" + "".join("---|" if column in (0, peer) else "--:|" for column in used), *rest])


def by_row(rows: Sequence[Row], columns: Sequence[str] = ()) -> str:
    """The further columns name details or systems."""
    return markdown(["measurement", WEFT, "peer", "its result", "ratio", *columns],
                    [[row.title, value_text(row), row.peer, value_text(row, row.peer), ratio_text(row),
                      *(value_text(row, name) for name in columns)] for row in rows])


def by_variant(rows: Sequence[Row]) -> str:
    """A column for each variant, with its ratio or, without a peer, its result."""
    if len({(row.label, row.peer, value_text(row, row.peer)) for row in rows}) > len({row.label for row in rows}):
        return by_row(rows)  # the variants met their peer at different core distances
    variants, lines = list(dict.fromkeys(row.variant for row in rows)), []
    for label, last in {row.label: row for row in rows}.items():
        cells = {row.variant: ratio_text(row) or value_text(row) for row in rows if row.label == label}
        lines.append([label, last.peer, value_text(last, last.peer), *(cells.get(name, "") for name in variants)])
    return markdown(["measurement", "peer", "its result", *variants], lines)
