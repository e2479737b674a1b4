#!/usr/bin/python3
# SPDX-License-Identifier: Apache-2.0
"""Measures how long replicated data takes to converge after a partition heals.

Half of the members run in each of two network namespaces. Every host writes while the link between them drops all
packets. The time includes the overlay's own recovery. Exit status: 0 the target is met, 1 it is missed.
"""
import argparse
import os
import random
import statistics
import subprocess
import sys
import time
from pathlib import Path

from runner import FIRST_PORT, Group, expect

TARGET_SECONDS = 2


def ip(side: list[str], command: str) -> None:
    subprocess.run([*side, "ip", *command.split()], check=True)


def connect(sides: list[list[str]], is_connected: bool) -> None:
    """A wrong Ethernet address drops packets without an error for the sender."""
    for i, side in enumerate(sides):
        ip(side, f"neigh replace 10.0.0.{2 - i} dev v{i} lladdr 02:00:00:00:00:0{2 - i if is_connected else 9}")


def make_sides(group: Group) -> list[list[str]]:
    """Returns the prefix of commands for each side."""
    holder = group.start("unshare", "--net", "sh", "-c", "echo ready && exec sleep infinity")
    expect([holder], "ready")
    sides: list[list[str]] = [[], ["nsenter", f"--target={holder.popen.pid}", "--net"]]
    ip([], f"link add v0 type veth peer name v1 netns {holder.popen.pid}")
    for i, side in enumerate(sides):
        ip(side, "link set lo up")
        ip(side, f"link set v{i} address 02:00:00:00:00:0{i + 1} up")
        ip(side, f"addr add 10.0.0.{i + 1}/24 dev v{i}")
    return sides


def start_members(group: Group, sides: list[list[str]], count: int) -> None:
    addresses = [f"udp:10.0.0.{host % 2 + 1}:{FIRST_PORT + host}" for host in range(count)]
    members = []
    for host, address in enumerate(addresses):
        (group.directory / f"run{host}").mkdir(mode=0o700)
        members.append(group.start(*sides[host % 2], "weftd", "--name", f"m{host}", "--listen", address,
                                   "--security", "none", "--discovery", "static " + " ".join(addresses[:3]),
                                   "--founders", 3 if host < 3 else 0, host=host))
    expect(members, "weftd is serving")


def measure(build: Path, count: int, partition_seconds: float) -> float:
    """In a new cluster, because the overlay damps members that it loses repeatedly."""
    with Group(build) as group:
        sides = make_sides(group)
        start_members(group, sides, count)
        watches = [group.start("weft", "state", "watch", "counter", host=host) for host in range(count)]
        group.await_members(list(range(count)))
        connect(sides, False)
        time.sleep(partition_seconds + random.random())
        for host in range(count):
            for change in ("set", "map", "key", host), ("incr", "counter"):
                if group.start("weft", "state", *change, host=host).popen.wait() != 0:
                    raise RuntimeError(f"m{host} refused a write: {group.processes[-1].output()}")
        start_time = time.monotonic()
        connect(sides, True)
        expect(watches, f"\n{count}\n")
        seconds = time.monotonic() - start_time
        if len({str(group.weft(host, "state", "get", "--rule", "all")) for host in range(count)}) != 1:
            raise RuntimeError("the map has not converged with the counter")
        ip([], "link del v0")
        return seconds


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--hosts", type=int, default=32, help="at least 3 (default: 32)")
    parser.add_argument("--rounds", type=int, default=3, help="(default: 3)")
    parser.add_argument("--partition", type=float, default=5, help="seconds before the hosts write (default: 5)")
    parser.add_argument("--build", type=Path, default=Path(__file__).resolve().parents[1] / "build/release",
                        help="a release build (default: build/release)")
    parser.add_argument("--in-namespace", action="store_true", help=argparse.SUPPRESS)
    arguments = parser.parse_args()
    if not arguments.in_namespace:
        os.execvp("unshare", ["unshare", "--map-root-user", "--net", sys.executable, "-B", *sys.argv, "--in-namespace"])
    times = [measure(arguments.build.resolve(), arguments.hosts, arguments.partition) for _ in range(arguments.rounds)]
    print(f"{arguments.hosts} hosts converge after a partition heals: median {statistics.median(times):.2f} s "
          f"(target: {TARGET_SECONDS} s); each round: {' '.join(f'{each:.2f}' for each in times)}")
    return statistics.median(times) > TARGET_SECONDS


if __name__ == "__main__":
    sys.exit(main())
