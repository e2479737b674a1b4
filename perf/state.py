#!/usr/bin/python3
# SPDX-License-Identifier: Apache-2.0
"""Measures how long replicated data takes to converge after a partition heals.

Every host writes while half of them are cut off from the others.
The time includes the overlay's own recovery.
"""
import argparse
import random
import statistics
import sys
import time
from pathlib import Path

from runner import SWITCH, Group, expect, make_parser, run_benchmark

TARGET_SECONDS = 2


def move_half(group: Group, count: int, bridge: str) -> None:
    group.ip(SWITCH, *(f"link set port{host} master {bridge}" for host in range(1, count, 2)))


def converge(build: Path, count: int, partition_seconds: float) -> float:
    """In a new cluster, so that earlier losses do not affect the overlay's choice of links."""
    with Group(build) as group:
        group.add_hosts(count)
        group.ip(SWITCH, "link add br1 up type bridge")
        group.start_cluster(count)
        watches = [group.start("weft", "state", "watch", "counter", host=host) for host in range(count)]
        group.await_members(list(range(count)))
        move_half(group, count, "br1")
        time.sleep(partition_seconds + random.random())
        for host in range(count):
            for change in ("set", "map", "key", host), ("incr", "counter"):
                group.run("weft", "state", *change, host=host)
        start_time = time.monotonic()
        move_half(group, count, "br0")
        expect(watches, f"\n{count}\n")
        seconds = time.monotonic() - start_time
        if len({str(group.weft(host, "state", "get", "--rule", "all")) for host in range(count)}) != 1:
            raise RuntimeError("the map has not converged with the counter")
        return seconds


def measure(arguments: argparse.Namespace) -> bool:
    times = [converge(arguments.build, arguments.hosts, arguments.partition) for _ in range(arguments.rounds)]
    print(f"{arguments.hosts} hosts converge after a partition heals: median {statistics.median(times):.2f} s "
          f"(target: {TARGET_SECONDS} s); each round: {' '.join(f'{each:.2f}' for each in times)}")
    return statistics.median(times) <= TARGET_SECONDS


def main() -> int:
    parser = make_parser(__doc__, rounds=3)
    parser.add_argument("--hosts", type=int, default=32, help="3 to 250 (default: 32)")
    parser.add_argument("--partition", type=float, default=5, help="seconds before the hosts write (default: 5)")
    return run_benchmark(parser, measure)


if __name__ == "__main__":
    sys.exit(main())
