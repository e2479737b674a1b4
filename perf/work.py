#!/usr/bin/python3
# SPDX-License-Identifier: Apache-2.0
"""Measures how many empty tasks a work queue completes per second, with one submitter and one worker on one host.

Three weftd with disks share the loopback interface of a private network namespace.
"""
import statistics
import sys
from pathlib import Path

from runner import Group, expect, make_parser, run_benchmark


def run(group: Group, kind: str, count: int) -> int:
    submitter = group.start(group.build / "perf/work-driver", kind, count, host=0)
    submitter.wait()
    return submitter.figure("rate")


def measure(build: Path, rounds: int) -> bool:
    is_met = True
    with Group(build) as group:
        group.start_cluster(3)
        expect([group.start(build / "perf/work-driver", "serve", host=0)], "ready")
        for kind, count, target in ("fast", 2_000_000, 500_000), ("durable", 5_000, 0):
            rates = [run(group, kind, count) for _ in range(rounds)]
            print(f"{kind:8} {statistics.median(rates):10,.0f} tasks/s  ({min(rates):,} to {max(rates):,})"
                  + (f"  target {target:,} tasks/s" if target else ""), flush=True)
            is_met &= statistics.median(rates) >= target
    return is_met


def main() -> int:
    parser = make_parser(__doc__, rounds=5)
    return run_benchmark(parser, lambda args: measure(args.build, args.rounds))


if __name__ == "__main__":
    sys.exit(main())
