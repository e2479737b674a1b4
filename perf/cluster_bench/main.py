# SPDX-License-Identifier: Apache-2.0
"""Measures weft with the shipped settings, beside TLS over TCP, nats-server and Open MPI doing the same work.

It prints Markdown, and takes about five minutes. docs/reference/cluster-benchmark.md describes the method.
"""
import argparse
import fnmatch
import json
import os
import re
from pathlib import Path

from runner import FAILURES, Group, make_parser, run_benchmark

from . import report
from .programs import Programs, cmake_setting
from .rows import MIB, Method, Row, cluster_rows, target_rows

SAMPLES = 3
# Every program, network and way of measuring at least once.
SMOKE_ROWS = ["target/idle-network/shared", "target/stream/one-core", "target/pause", "target/fairness/cubic",
              "stream/local/hogs", "request/dpdk/idle", "stream/memif/idle", "topic/udp/idle", "fetch/udp/idle",
              "mpi-stream/udp/idle"]


def matches(row: Row, pattern: str) -> bool:
    return fnmatch.fnmatchcase(row.name, pattern) or fnmatch.fnmatchcase(row.name, f"{pattern}/*")


def choose_rows(arguments: argparse.Namespace) -> list[Row]:
    patterns = arguments.rows or (SMOKE_ROWS if arguments.smoke else ["*"])
    rows = *target_rows(), *cluster_rows((2 if arguments.smoke else 128) * MIB)
    return [row for row in rows if any(matches(row, pattern) for pattern in patterns)]


def describe(group: Group) -> report.Record:
    model = re.search(r"model name\s*: (.*)", Path("/proc/cpuinfo").read_text())
    return {"weft": group.run("weft", "--version").splitlines()[0],
            "build_type": cmake_setting(group.build, "CMAKE_BUILD_TYPE"), "kernel": os.uname().release,
            "cpu": model[1] if model else os.uname().machine, "cpus": len(os.sched_getaffinity(0)),
            "load": os.getloadavg()[0]}


def measure_row(method: Method, row: Row, count: int) -> report.Record:
    rounds = []
    try:
        for _ in range(count):
            rounds.append(row.measure(method, row))
            if rounds[-1][0].collapse:
                break
    except FAILURES as error:
        return report.make_record(row, rounds, str(error))
    return report.make_record(row, rounds)


def measure(arguments: argparse.Namespace) -> bool:
    records: list[report.Record] = []
    with Group(arguments.build) as group:
        if arguments.smoke:
            method = Method(Programs(group), 0.05, 1, arguments.limit or 60, pause_ms=100)
        else:
            method = Method(Programs(group), arguments.seconds / SAMPLES, SAMPLES, arguments.limit or 8, pause_ms=3000)
        document = {"version": 1, **describe(group), "smoke": arguments.smoke, "rows": records}
        print("{weft} ({build_type}) on {cpus} CPUs of {cpu}, Linux {kernel}, load {load:.1f}\n".format(**document))
        print(report.RESULTS_HEADER, flush=True)
        for row in choose_rows(arguments):
            records.append(measure_row(method, row, 1 if arguments.smoke else arguments.rounds * row.rounds))
            print(report.result_line(records[-1]), flush=True)
            if arguments.json:
                arguments.json.write_text(json.dumps(document, indent=1) + "\n")
    print(report.costs_and_notes(records), flush=True)
    if failed := [record["name"] for record in records if record["status"] == "not measured"]:
        raise RuntimeError(", ".join(failed))
    if arguments.smoke:
        return not any(record["weft"]["collapse"] for record in records)
    return all(record["status"] in ("ok", "met") for record in records)


def seconds(text: str) -> float:
    if not 0 < float(text) < 1e6:
        raise ValueError(text)
    return float(text)


def main() -> int:
    parser = make_parser(__doc__, rounds=1)
    parser.add_argument("rows", nargs="*", metavar="ROW",
                        help="names or patterns, such as target, fetch/udp or '*/dpdk/idle' (default: all)")
    parser.add_argument("--list", action="store_true", help="print the names of the rows, and exit")
    parser.add_argument("--json", type=Path, metavar="FILE", help="also write the results to FILE")
    parser.add_argument("--seconds", type=seconds, default=1.2, help="how long each run is measured (default: 1.2)")
    parser.add_argument("--limit", type=seconds, metavar="SECONDS",
                        help="a run that completes nothing for this long has collapsed (default: 8; smoke: 60)")
    parser.add_argument("--smoke", action="store_true", help="only check that some rows run; ignore their figures")
    arguments = parser.parse_args()
    rows = choose_rows(arguments)
    for pattern in arguments.rows:
        if not any(matches(row, pattern) for row in rows):
            parser.error(f"no row matches {pattern}; --list shows them")
    if arguments.list:
        print("\n".join(row.name for row in rows))
        return 0
    return run_benchmark(parser, measure)
