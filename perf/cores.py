#!/usr/bin/python3
# SPDX-License-Identifier: Apache-2.0
"""Estimates from CPU time how many cores 100 Gb/s takes at each end, for a stream and for a fetch from the cache,
encrypted over udp between two hosts in network namespaces. Workers sleep when idle, so that polling is not counted.
"""
import argparse
import sys
from pathlib import Path

from data_workers import cpu_seconds
from runner import Group, make_parser, run_benchmark, show
from striping import ROLES, stream

US_PER_MIB = 8 * 2 ** 20 / 100e3  # at 100 Gb/s
BLOB_MIB = 256


def fetches(build: Path, mtu: int, rounds: int) -> list[list[float]]:
    """Microseconds per MiB of each weftd, by round. The first fetch warms up."""
    results = []
    with Group(build) as group:
        group.add_hosts(2, mtu)
        members = group.start_cluster(2, "--worker-idle", "block", "--control-idle", "block")
        group.await_members([0, 1])
        blob = group.run("sh", "-c", f"head -c {BLOB_MIB}M /dev/urandom | weft cache put -", host=0).strip()
        for _ in range(rounds + 1):
            before = [cpu_seconds(member) for member in members]
            group.run("weft", "cache", "run", blob, "--", "true", host=1)
            results.append([(cpu_seconds(member) - start) * 1e6 / BLOB_MIB for member, start in zip(members, before)])
            group.run("weft", "cache", "rm", blob, host=1)
    return results[1:]


def measure(arguments: argparse.Namespace) -> None:
    for mtu in 1500, 9000:
        streams = [[float(sum(end)) for end in stream(arguments.build, 2, mtu)] for _ in range(arguments.rounds)]
        for name, rounds in ("A striped stream", streams), ("A fetch", fetches(arguments.build, mtu, arguments.rounds)):
            show(f"{name} at MTU {mtu}", "cores",
                 {role: [ends[host] / US_PER_MIB for ends in rounds] for host, role in enumerate(ROLES)})


if __name__ == "__main__":
    sys.exit(run_benchmark(make_parser(__doc__, rounds=5), measure))
