# SPDX-License-Identifier: Apache-2.0
"""Runs the programs of `perf/run host` with the options of version 0.3.0, and writes that version's tables.

Exit status: 0 done, 1 something could not be measured, 2 wrong usage.
"""
import argparse
import csv
import json
import os
import statistics
import subprocess
import sys
from collections import Counter
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from groups import CORES, MIB, SOURCE, Group
from runner import WEFT, exit_on_signals, isolate
from transport.host import LOANS, commands_for, is_built

from .options import build_peers, make_parser

SYSTEMS = {"weft": WEFT, "weft-loan": LOANS, "openmpi": "Open MPI", "mpich": "MPICH", "ucx-tag": "UCX tag",
           "ucx-am": "UCX am", "zeromq": "ZeroMQ", "unix": "Unix socket", "ucx1.22-tag": "UCX 1.22 tag",
           "ucx1.22-am": "UCX 1.22 am"}
RETIRED = "nng", "redis", "pipe", "ucx-perftest"
KEYS = "state", "test", "size_bytes", "window", "system", "touched"
PERCENTILES = "p50", "p90", "p99", "p99_9", "max"
COLUMNS = {"p50_ns": ("p50", "median"), "p50_low_ns": ("p50", "low"), "p50_high_ns": ("p50", "high"),
           **{f"{key}_ns": (key, "median") for key in PERCENTILES[1:]}, "per_second": ("per_second", "median"),
           "per_second_low": ("per_second", "low"), "per_second_high": ("per_second", "high"),
           "bytes_per_second": ("bytes_per_second", "median")}

Record = dict[str, Any]


def measure(options: argparse.Namespace, group: Group, first_round: int) -> Iterator[Record | None]:
    """Yields None for a test that failed."""
    wanted = options.only or list(SYSTEMS)
    built = [name for name, command in commands_for(group, "lat", 64, 1, 1, CORES).items() if is_built(command)]
    systems = [system for system in wanted if SYSTEMS.get(system) in built]
    for system in sorted({*wanted} - {*systems}):
        print(f"left out: {system} ({'no benchmark' if system in RETIRED else 'not installed'})", file=sys.stderr)
    if not systems:
        sys.exit("perf/compare: nothing is left to measure")
    tests = [("lat", "lat", 64, 1), ("rpc", "rpc", 32, 1), ("rpc", "rpc", 32, 32), ("each", "rate", 64, 1),
             *(("stream", "rate", size, max(4, min(64, 4 * MIB // size))) for size in options.sizes)]
    for number in range(first_round, first_round + options.rounds):
        for name, test, size, window in tests:
            commands = commands_for(group, test, size, window, options.seconds, options.cores)
            for system in systems[::1 if number % 2 else -1]:
                if system == "weft-loan" and name != "stream":
                    continue
                try:
                    result, state = group.at_distance(lambda: json.loads(group.run(*commands[SYSTEMS[system]])),
                                                      options.cores)
                except (OSError, RuntimeError, ValueError, subprocess.SubprocessError) as error:
                    print(f"perf/compare: {system}, {name} of {size} bytes, failed: {error}", file=sys.stderr)
                    yield None
                    continue
                figures = "per_second", "bytes_per_second", *["round_trip_ns"] * (window == 1)
                yield {**dict(zip(KEYS, (state.replace("mixed", "changed"), name, size, window, system, True))),
                       "round": number, **{key: result[key] for key in figures if result.get(key)}}


def spread(records: list[Record], key: str) -> Record | None:
    values = [record[key] for record in records if key in record]
    return {"median": statistics.median(values), "low": min(values), "high": max(values)} if values else None


def summarize(records: list[Record]) -> Iterator[Record]:
    groups: dict[tuple[Any, ...], list[Record]] = {}
    for record in records:
        if record["state"] != "changed":
            groups.setdefault(tuple(record[key] for key in KEYS), []).append(record)
    for key, same in sorted(groups.items()):
        trips = [record["round_trip_ns"] for record in same if "round_trip_ns" in record]
        yield {**dict(zip(KEYS, key)), "rounds": len(same),
               "round_trip_ns": {name: spread(trips, name) for name in PERCENTILES} if trips else None,
               **{name: spread(same, name) for name in ("per_second", "bytes_per_second")}}


def report(records: list[Record], output: Path) -> None:
    rows, states = list(summarize(records)), Counter(record["state"] for record in records)
    document = {"records": states, "states": [state for state, _ in states.most_common() if state != "changed"],
                "rounds": max(record["round"] for record in records), "rows": rows}
    (output / "compare.json").write_text(json.dumps(document, indent=1) + "\n")
    table: list[list[object]] = [[*KEYS, "rounds", *COLUMNS]]
    for row in rows:
        cells: Record = {**row, **(row["round_trip_ns"] or {}), "touched": json.dumps(row["touched"])}
        table.append([*(cells[key] for key in (*KEYS, "rounds")),
                      *((cells.get(name) or {}).get(part, "") for name, part in COLUMNS.values())])
    with (output / "compare.csv").open("w") as file:
        csv.writer(file, lineterminator="\n").writerows(table)
    table.insert(1, ["---"] * len(table[0]))
    text = "".join(f"| {' | '.join(map(str, line))} |\n" for line in table)
    (output / "compare.md").write_text(text)
    print(text, end="")


def integers(text: str) -> tuple[int, ...]:
    return tuple(map(int, text.split(",")))


def main() -> int:
    parser = make_parser(__doc__, range(100), seconds=0.2)
    parser.add_argument("--sizes", type=integers, default="64,1024,8192,65536,1048576", help="(default: %(default)s)")
    parser.add_argument("--only", action="append", choices=[*SYSTEMS, *RETIRED], help="may be repeated")
    parser.add_argument("--cores", type=integers, default=CORES[::-1], metavar="A,B", help="of sender and receiver")
    parser.add_argument("--output", type=SOURCE.joinpath, default="build/compare", help="(default: %(default)s)")
    parser.add_argument("--add", action="store_true", help="keep the results in the output directory")
    parser.add_argument("--install", action="store_true", help="first install the peers' Debian packages")
    options = parser.parse_args()
    if len(options.cores) != 2 or options.cores[0] == options.cores[1]:
        parser.error("--cores must name two cores")
    if not all(8 <= size <= 64 * MIB for size in options.sizes):
        parser.error(f"--sizes must be from 8 to {64 * MIB}")
    if options.install and "WEFT_PERF_ISOLATED" not in os.environ:  # isolate() starts over, without a network
        for command in [SOURCE / ".ci/install-packages", "build", "perf"], ["cmake", options.build]:
            if subprocess.run(list(map(str, command)), stdout=sys.stderr).returncode:
                return 1
    file, failures = options.output / "records.jsonl", 0
    try:
        options.output.mkdir(parents=True, exist_ok=True)
        file.touch()
        records = list(map(json.loads, file.read_text().splitlines())) if options.add or not options.rounds else []
    except (OSError, ValueError) as error:
        parser.error(f"{file} cannot be used: {error}")
    if options.rounds:
        isolate()
        exit_on_signals()
        build_peers(parser, options.build)
        with Group(options.build) as group, file.open("a" if options.add else "w") as log:
            for record in measure(options, group, 1 + max((record["round"] for record in records), default=0)):
                if record:
                    records.append(record)
                    print(json.dumps(record), file=log, flush=True)
                else:
                    failures += 1
    if not records:
        sys.exit(f"perf/compare: {options.output} holds no results yet")
    report(records, options.output)
    return 1 if failures else 0
