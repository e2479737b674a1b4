#!/usr/bin/python3
# SPDX-License-Identifier: Apache-2.0
"""Measures events with 64 bytes of data, from the first emit until a subscriber has the last, without a gap.

Three weftd share the loopback interface of a private network namespace.
"""
import statistics
import sys
from pathlib import Path

from runner import Group, expect, make_parser, run_benchmark


def run(group: Group, emitters: list[int], subscribers: list[int], count: int, batch: int) -> float:
    """Each emitter emits count events, and each subscriber gets those of all. Gives million events per second."""
    driver, total = group.build / "perf/event-driver", count * len(emitters)
    readers = [group.start(driver, "read", total, host=host) for host in subscribers]
    expect(readers, "ready")
    writers = [group.start(driver, "emit", count, batch, host=host) for host in emitters]
    for process in writers + readers:
        process.wait()
    return total * 1e3 / (max(p.figure("end") for p in writers + readers) - min(p.figure("start") for p in writers))


def measure(build: Path, rounds: int) -> bool:
    is_met = True
    with Group(build) as group:
        group.start_cluster(3, "--event-memory", "512MiB")
        group.await_members([0, 1, 2])
        for label, emitters, subscribers, count, batch, target in (
                ("one host, one at a time", [0], [0], 1_500_000, 1, 1),
                ("one host, batches of 100", [0], [0], 1_500_000, 100, 1),
                ("three hosts emit, each gets all", [0, 1, 2], [0, 1, 2], 300_000, 1, 0.2)):
            rates = [run(group, emitters, subscribers, count, batch) for _ in range(rounds)]
            print(f"{label:32} {statistics.median(rates):6.2f} M/s  ({min(rates):.2f} to {max(rates):.2f})"
                  f"  target {target} M/s", flush=True)
            is_met &= statistics.median(rates) >= target
    return is_met


def main() -> int:
    parser = make_parser(__doc__, rounds=5)
    return run_benchmark(parser, lambda args: measure(args.build, args.rounds))


if __name__ == "__main__":
    sys.exit(main())
