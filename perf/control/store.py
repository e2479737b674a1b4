# SPDX-License-Identifier: Apache-2.0
"""Measures puts and reads of three members on one host, beside etcd and the bare disk. $TMPDIR must be on a disk."""
import json
import statistics
from concurrent.futures import ThreadPoolExecutor

from groups import CORES, Group, expect
from runner import WEFT, Run

from . import etcd

CORE_LIST = f"{CORES[0]},{CORES[1]}"
PINNED = "taskset", "-c", CORE_LIST


def start_members(group: Group, has_disks: bool) -> None:
    """They use shared memory and share two cores, and m1 leads."""
    members = [group.start("weftd", "--name", name, "--control-cores", CORE_LIST, "--discovery", "static m1 m2 m3",
                           "--founders", 3, "--voters", 3, *["--data-dir", group.directory / name] * has_disks, host=0)
               for name in ("m1", "m2", "m3")]
    expect(members, "weftd is serving")
    for member in members:
        group.run("taskset", "-apc", CORE_LIST, member.popen.pid)
    group.run("weft", "raft", "transfer", "m1", host=0)


def load(run: Run, group: Group, *arguments: object) -> tuple[float, float]:
    """The median latency in microseconds, and the operations per second."""
    record = json.loads(group.run(*PINNED, run.build / "perf/control/control-bench",
                                  "--duration", 0.05 if run.is_smoke else 0.5, *arguments, host=0))
    return record["latency_ns"]["p50"] / 1e3, record["per_second"]


def disk_us(run: Run, *mode: str) -> float:
    """The median of three processes that write and sync at once."""
    with Group(run.build) as group, ThreadPoolExecutor(3) as pool:
        return statistics.median(pool.map(
            lambda name: load(run, group, "disk", "--size", 192, group.directory / name, *mode)[0], "abc"))


def durable(run: Run) -> None:
    latency, rate = {}, {}
    for system in WEFT, "etcd":
        with Group(run.build) as group:
            if system == WEFT:
                start_members(group, has_disks=True)
            test = ("put", "--block") if system == WEFT else ("etcd", etcd.start(group, False, PINNED))
            load(run, group, *test, "--duration", 0.3)  # warms up
            latency[system], rate[system] = load(run, group, *test)[0], load(run, group, *test, "--clients", 64)[1]
    run.add("store", "durable put", "µs", latency, at_most=1)
    disk = min(disk_us(run), disk_us(run, "direct"))
    run.add("store", "the same put", "µs", {WEFT: latency[WEFT], "write and sync": disk}, is_baseline=True, at_most=1.5)
    run.add("store", "durable put rate, 64 clients", "puts/s", rate, at_least=8)


def memory(run: Run) -> None:
    for keys in 1000, 2000 if run.is_smoke else 100_000:
        with Group(run.build) as group:
            start_members(group, has_disks=False)
            load(run, group, "put", "--keys", keys, "--count", keys, "--window", 256)
            run.add("store", f"local read among {keys:,} keys", "ns",
                    {WEFT: 1e3 * load(run, group, "get", "--keys", keys, "--yield")[0]}, at_most=200)
            if keys == 1000:
                for label, test in ("linearizable read", "read"), ("put without disks", "put"):
                    run.add("store", label, "µs", {WEFT: load(run, group, test, "--yield")[0]}, at_most=40)
                run.add("store", "put rate without disks, 512 in flight", "puts/s",
                        {WEFT: load(run, group, "put", "--yield", "--window", 512)[1]}, at_least=300_000)


PARTS = {"durable": durable, "memory": memory}


def measure(run: Run) -> None:
    run.repeat(lambda part: PARTS[part](run))
