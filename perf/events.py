#!/usr/bin/python3
# SPDX-License-Identifier: Apache-2.0
"""Measures events with 64 bytes of data, from the first emit until a subscriber has the last, without a gap.

Three weftd share the loopback interface of a private network namespace.
Exit status: 0 all targets met, 1 one is missed.
"""
import argparse
import os
import statistics
import subprocess
import sys
from pathlib import Path

from runner import Group, Process, expect


def figure(process: Process, word: str) -> int:
    return int(process.output().split(f"{word} ")[1].split()[0])


def run(group: Group, emitters: list[int], subscribers: list[int], count: int, batch: int) -> float:
    """Each emitter emits count events, and each subscriber gets those of all. Gives million events per second."""
    driver, total = group.build / "perf/event-driver", count * len(emitters)
    readers = [group.start(driver, "read", total, host=host) for host in subscribers]
    expect(readers, "ready")
    writers = [group.start(driver, "emit", count, batch, host=host) for host in emitters]
    for process in writers + readers:
        if process.popen.wait(120) != 0:
            raise RuntimeError(f"{process.popen.args!r}: {process.output()}")
    return total * 1e3 / (max(figure(p, "end") for p in writers + readers) - min(figure(p, "start") for p in writers))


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
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--build", type=Path, default=Path(__file__).resolve().parents[1] / "build/release",
                        help="a release build (default: build/release)")
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--isolated", action="store_true", help=argparse.SUPPRESS)
    arguments = parser.parse_args()
    if not arguments.isolated:
        os.execvp("unshare", ["unshare", "--map-root-user", "--net", sys.executable, "-B", *sys.argv, "--isolated"])
    os.environ["PATH"] += ":/usr/sbin"
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
    return 0 if measure(arguments.build.resolve(), arguments.rounds) else 1


if __name__ == "__main__":
    sys.exit(main())
