# SPDX-License-Identifier: Apache-2.0
"""Estimates from CPU time how many cores 100 Gb/s takes at each end, encrypted over udp between two hosts.

Workers sleep when idle, so that polling is not counted. For a stream, each host has half of this machine's CPUs.
"""
import os
from pathlib import Path

from groups import MIB, Group, address_of, cpu_seconds, expect
from runner import UNPUBLISHED, WEFT, Run

PARTS = "stream/1500", "stream/9000", "fetch/1500", "fetch/9000"
ROLES = "sender", "receiver"
US_PER_MIB = 8 * MIB / 100e3  # at 100 Gb/s


def stream(build: Path, workers: int, mtu: int, size_mib: int) -> list[list[int]]:
    """Microseconds per MiB, by role and worker."""
    cpus = [str(cpu) for cpu in sorted(os.sched_getaffinity(0))]
    with Group(build) as group:
        group.add_hosts(2, mtu)
        ends = [group.start("taskset", "--cpu-list", ",".join(cpus[host::2] or cpus), build / "perf/stream-driver",
                            role, workers, size_mib, host=host,
                            env={"WEFT_LISTEN": f"udp:{address_of(host)}:7000", "WEFT_SECURITY": "key",
                                 "WEFT_PEERS": f"receiver=udp:{address_of(1)}:7000",
                                 "WEFT_KEY_FILE": str(group.key_file())}) for host, role in enumerate(ROLES)]
        expect(ends, "done")
        return [[end.figure(f"worker{i}") for i in range(workers)] for end in ends]


def fetch(build: Path, mtu: int, size_mib: int) -> list[float]:
    """Microseconds per MiB of each weftd, in the second of two fetches."""
    with Group(build) as group:
        members = group.add_members(2, "--worker-idle", "block", "--control-idle", "block", mtu=mtu)
        blob = group.run("sh", "-c", f"head -c {size_mib}M /dev/urandom | weft cache put -", host=0).strip()
        for _ in range(2):
            before = [cpu_seconds(member.popen.pid) for member in members]
            group.run("weft", "cache", "run", blob, "--", "true", host=1)
            after = [cpu_seconds(member.popen.pid) for member in members]
            group.run("weft", "cache", "rm", blob, host=1)
        return [(end - start) * 1e6 / size_mib for start, end in zip(before, after)]


def measure_part(run: Run, workload: str, mtu: str) -> None:
    def add(label: str, times_us: list[float]) -> None:
        for role, time_us in zip(ROLES, times_us):
            run.add("cores", f"{label}, MTU {mtu}", "cores", {WEFT: time_us / US_PER_MIB}, variant=role)

    if workload == "fetch":
        add("a fetch from the cache", fetch(run.build, int(mtu), 4 if run.is_smoke else 256))
        return
    one, two = (stream(run.build, workers, int(mtu), 32 if run.is_smoke else 512) for workers in (1, 2))
    add("a stream on one worker", [sum(end) for end in one])
    add("a stream on two workers", [sum(end) for end in two])
    add("the busier of those two", [max(end) for end in two])
    for role, (alone,), both in zip(ROLES, one, two):
        for label, time_us, most in ("the busier worker", max(both), 0.65), ("both workers", sum(both), 1.2):
            run.add(UNPUBLISHED, f"{label}, MTU {mtu}", "µs", {WEFT: time_us, "one worker": alone}, variant=role,
                    is_baseline=True, at_most=most)


def measure(run: Run) -> None:
    run.repeat(lambda part: measure_part(run, *part.split("/")))
