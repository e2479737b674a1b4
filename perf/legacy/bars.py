# SPDX-License-Identifier: Apache-2.0
"""Runs the parts of perf/run that measure the targets ("bars") of version 0.3.0, and prints a line for each.

Exit status: 0 all hold, 1 some fall short or were not measured, 2 wrong usage.
"""
import argparse
import subprocess
import sys
import tempfile
from dataclasses import replace
from pathlib import Path
from typing import NamedTuple

from groups import SOURCE
from results import rows

from .options import build_peers, make_parser


class Bar(NamedTuple):
    number: str
    part: str
    titles: tuple[str, ...] = ("",)  # how the titles of its rows begin
    at_least: float | None = None  # for rows without a target of their own
    at_most: float | None = None


THEMES = {
    "machine": ("host", [Bar("1", "latency", ("64 B round trip, p50",), at_most=1), Bar("3", "unbatched", at_least=2),
                         Bar("3", "bursts", at_least=4), Bar("5", "1 MiB", ("1 MiB throughput (zero",), at_least=1.5),
                         Bar("6", "requests", at_least=2)]),
    "network": ("network", [Bar("n1", "memif/latency"), Bar("n2", "memif/rate"), Bar("n3", "af_*"), Bar("n4", "udp")]),
    "control": ("store", [Bar("c1", "durable"), Bar("c2", "memory", ("put",)),
                          Bar("c3", "memory", ("local read", "linearizable read"))]),
}
NUMBERS = [f"{prefix}{n}" for prefix, last in (("", 13), ("n", 13), ("c", 10)) for n in range(1, last + 1)]


def check(options: argparse.Namespace, benchmark: str, bar: Bar) -> bool:
    with tempfile.TemporaryDirectory() as directory:
        file = Path(directory, "results.json")
        more = ["--seconds", str(options.seconds), "--skip-missing"] if benchmark == "host" else []
        subprocess.run([SOURCE / "perf/run", benchmark, bar.part, "--build", options.build, "--json", file,
                        "--rounds", str(options.rounds), *more], stdout=sys.stderr)
        result = rows.load(file)[benchmark] if file.exists() else None
    chosen = [replace(row, at_least=bar.at_least or row.at_least, at_most=bar.at_most or row.at_most)
              for row in (result.rows if result else []) if row.title.startswith(bar.titles)]
    for row in chosen:
        name = f"{row.title}, times {row.peer}" if row.peer else f"{row.title}, {row.unit}"
        bound = f"at least {row.at_least}" if row.at_least else f"at most {row.at_most}"
        print(f"{bar.number:>3}  {name:52} {row.ratio or row.median():8.3f}  {bound} ",
              "holds" if row.meets_target else "falls short", flush=True)
    if not chosen or not result or result.errors:
        print(f"{bar.number:>3}  {bar.part:52} not measured", flush=True)
        return False
    return all(row.meets_target for row in chosen)


def main() -> int:
    parser = make_parser(__doc__, range(1, 100), seconds=1)
    parser.add_argument("--only", action="append", choices=[*THEMES, *NUMBERS], metavar="WHICH",
                        help=f"a bar's number, or one of {', '.join(THEMES)}; may be repeated")
    options = parser.parse_args()
    build_peers(parser, options.build)
    wanted = set(options.only or THEMES)
    chosen = [(benchmark, bar) for theme, (benchmark, bars) in THEMES.items() for bar in bars
              if wanted & {theme, bar.number}]
    verdicts = [check(options, benchmark, bar) for benchmark, bar in chosen]
    retired = wanted - {*THEMES, *(bar.number for _, bar in chosen)}
    for number in sorted(retired):
        print(f"{number:>3}  {'perf/run has no such benchmark':52} not measured")
    return 0 if all(verdicts) and not retired else 1
