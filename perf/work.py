#!/usr/bin/python3
# SPDX-License-Identifier: Apache-2.0
"""Measures how many empty tasks a work queue completes per second, with one submitter and one worker on one host.

Three weftd with disks share the loopback interface of a private network namespace.
Exit status: 0 the target is met, 1 it is missed.
"""
import argparse
import os
import statistics
import subprocess
import sys
from pathlib import Path

from runner import Group, expect


def run(group: Group, kind: str, count: int) -> int:
    submitter = group.start(group.build / "perf/work-driver", kind, count, host=0)
    if submitter.popen.wait(120) != 0:
        raise RuntimeError(f"{submitter.popen.args!r}: {submitter.output()}")
    return int(submitter.output().split("rate ")[1].split()[0])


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
