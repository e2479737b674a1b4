#!/usr/bin/python3
# SPDX-License-Identifier: Apache-2.0
"""Measures Erlang distribution over weft beside the default TCP carrier, between two nodes of this host.

It needs the build target weft_erlang.
"""
import argparse
import os
import statistics
import subprocess
import sys
import tempfile
from pathlib import Path

from runner import make_parser, run_benchmark

PORT = "7000"
# The figure's name, its label, whether more is better, and the factor by which weft should win.
TARGETS = [("round_trip_us", "64 B round trip, µs", False, 2), ("small_per_s", "64 B messages/s", True, 2),
           ("large_per_s", "64 KiB messages/s", True, 2), ("beside_bulk_p99_us", "p99 beside bulk, µs", False, 5)]


def run(carrier: str, args: argparse.Namespace, directory: str) -> dict[str, float]:
    """Each node has one core and one scheduler. With a fixed port, TCP needs no epmd either."""
    def erl(core: int, name: str) -> list[str]:
        return ["taskset", "-c", str(core), "erl", "-noinput", "-setcookie", "bench", "-pa", directory,
                "-proto_dist", carrier, "-start_epmd", "false", "-erl_epmd_port", PORT, "-sname", f"{name}@localhost"]

    env = {**os.environ, "ERL_LIBS": str(args.build / "apps/bindings/erlang")}
    cores = sorted(os.sched_getaffinity(0))
    with subprocess.Popen(erl(cores[0], "server"), env=env) as server:
        try:
            command = [*erl(cores[-1], "client"), "-dist_listen", "false",
                       "-run", "weft_bench", "main", carrier, str(args.ms)]
            output = subprocess.check_output(command, env=env, text=True, timeout=120)
        finally:
            server.kill()
    return {name: float(value) for name, value in map(str.split, output.splitlines())}


def measure(args: argparse.Namespace) -> bool:
    with tempfile.TemporaryDirectory() as directory:
        subprocess.run(["erlc", "-o", directory, Path(__file__).parent / "erlang/weft_bench.erl"], check=True)
        runs = [[run(carrier, args, directory) for carrier in ("weft", "inet_tcp")] for _ in range(args.repeat)]
    missed = False
    print(f"{'':22}{'weft':>12}{'TCP':>12}{'factor':>8}{'target':>8}")
    for name, label, more_is_better, target in TARGETS:
        weft, tcp = (statistics.median(run[side][name] for run in runs) for side in (0, 1))
        factor = weft / tcp if more_is_better else tcp / weft
        missed |= factor < target
        print(f"{label:22}{weft:12.1f}{tcp:12.1f}{factor:8.1f}{target:8}")
    return not missed


def main() -> int:
    parser = make_parser(__doc__, positional_build=True)
    parser.add_argument("--ms", type=int, default=1000, help="the length of each measurement")
    parser.add_argument("--repeat", type=int, default=3, help="report the median of this many runs")
    return run_benchmark(parser, measure)


if __name__ == "__main__":
    sys.exit(main())
