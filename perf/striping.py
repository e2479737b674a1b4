#!/usr/bin/python3
# SPDX-License-Identifier: Apache-2.0
"""Measures the CPU time of each worker for one encrypted stream over udp, between two hosts in network namespaces,
with one worker at each end and with two. Each host has half of this machine's CPUs.
"""
import argparse
import os
import sys
from pathlib import Path

from runner import Group, address_of, expect, make_parser, run_benchmark, show

ROLES = ["sender", "receiver"]
MIB = 1024


def stream(build: Path, workers: int, mtu: int = 1500) -> list[list[int]]:
    """Microseconds per MiB, by role and worker."""
    cpus = [str(cpu) for cpu in sorted(os.sched_getaffinity(0))]
    with Group(build) as group:
        group.add_hosts(2, mtu)
        ends = [group.start("taskset", "--cpu-list", ",".join(cpus[host::2] or cpus), build / "perf/stream-driver",
                            role, workers, MIB, host=host,
                            env={"WEFT_LISTEN": f"udp:{address_of(host)}:7000", "WEFT_SECURITY": "key",
                                 "WEFT_PEERS": f"receiver=udp:{address_of(1)}:7000",
                                 "WEFT_KEY_FILE": str(group.key_file())}) for host, role in enumerate(ROLES)]
        expect(ends, "done")
        return [[end.figure(f"worker{i}") for i in range(workers)] for end in ends]


def measure(arguments: argparse.Namespace) -> bool:
    rounds = [(stream(arguments.build, 1), stream(arguments.build, 2)) for _ in range(arguments.rounds)]
    is_met = True
    for host, role in enumerate(ROLES):
        alone, busier, both = show(f"The {role}", "us per MiB", {
            "one worker": [one[host][0] for one, _ in rounds],
            "the busier of two": [max(two[host]) for _, two in rounds],
            "both": [sum(two[host]) for _, two in rounds]})
        is_met &= busier <= 0.65 * alone and both <= 1.2 * alone
    return is_met


if __name__ == "__main__":
    sys.exit(run_benchmark(make_parser(__doc__, rounds=5), measure))
