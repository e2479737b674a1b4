#!/usr/bin/python3
# SPDX-License-Identifier: Apache-2.0
"""The CPU time and memory that weftd needs to watch 1,000 series. It samples 20 times a second, to finish quickly."""
import argparse
import sys
import time
from pathlib import Path

from runner import Group, Process, make_parser, run_benchmark, wait_until

INTERVAL_MS = 50
SECONDS = 4


def cpu_seconds(member: Process) -> float:
    """Used by all threads in SECONDS."""
    def total() -> int:
        paths = Path(f"/proc/{member.popen.pid}/task").glob("*/schedstat")
        return sum(int(path.read_text().split()[0]) for path in paths)
    time.sleep(1)
    before = total()
    time.sleep(SECONDS)
    return (total() - before) / 1e9


def measure(arguments: argparse.Namespace) -> None:
    with Group(arguments.build) as group:
        def weft(*words: str) -> str:
            return group.run("weft", *words, host=0)
        member, = group.start_cluster(1)
        group.start(group.build / "perf/watch-driver", host=0)
        wait_until(lambda: "bench_99" in weft("stats", "--json"), "the series exist")
        for key, value in ("anomaly", "off"), ("anomaly_metrics", "bench_*"), ("interval_ms", INTERVAL_MS):
            weft("config", "set", "-n", "weft", f"adaptive/{key}", str(value))
        idle, memory = cpu_seconds(member), member.memory_mib()
        weft("config", "set", "-n", "weft", "adaptive/anomaly", "advise")
        per_round = (cpu_seconds(member) - idle) / (SECONDS * 1000 / INTERVAL_MS)
        print(f"1,000 series: {per_round * 1000:.2f} ms of CPU per round, {member.memory_mib() - memory:.1f} MiB")
        for interval in 10, 1:
            print(f"sampled every {interval} s: {100 * per_round / interval:.3f} % of a core")


def main() -> int:
    parser = make_parser(__doc__, positional_build=True)
    return run_benchmark(parser, measure)


if __name__ == "__main__":
    sys.exit(main())
