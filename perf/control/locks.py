# SPDX-License-Identifier: Apache-2.0
"""Measures weft's lock beside etcd's: lock and unlock alone, hand-over among 16 contenders, and a killed holder.

Each system has three members with disks in $TMPDIR, on the loopback interface of a private network namespace.
Members encrypt their traffic. Each contender is a process of the same C program, connected to the leader.
"""
import statistics
import time

from groups import Group, Process, expect
from runner import WEFT, Run

from . import etcd

CONTENDERS = {1: "lock and unlock", 16: "handover among 16 contenders"}


def contend(group: Group, host: int, number: int, seconds: float, *etcd_port: int) -> float:
    drivers = start_drivers(group, host, number, seconds, *etcd_port)
    start = time.monotonic()
    expect(drivers, "count")
    return (time.monotonic() - start) * 1e3 / sum(driver.figure("count") for driver in drivers)


def start_drivers(group: Group, host: int, number: int, seconds: float, *etcd_port: int) -> list[Process]:
    command = group.build / "perf/lock-driver", int(seconds * 1000), *etcd_port
    drivers = [group.start(*command, host=host) for _ in range(number)]
    expect(drivers, "ready")
    for driver in drivers:
        driver.write("\n")
    return drivers


def measure_weft(group: Group, seconds: float) -> tuple[list[float], float]:
    """Milliseconds per grant for each number of contenders, and from a kill to the next grant."""
    group.start_cluster(3)
    host, delays = int(group.weft(0, "status")["leader"][1:]), []
    results = [contend(group, host, contenders, seconds) for contenders in CONTENDERS]
    holder, = start_drivers(group, host, 1, 0)
    for _ in range(9):
        expect([holder], "granted")
        waiter, = start_drivers(group, host, 1, 0)
        time.sleep(0.1)
        killed_ns = time.monotonic_ns()
        holder.kill()
        expect([waiter], "granted")
        delays.append((int(waiter.output().split()[-1]) - killed_ns) / 1e6)
        holder = waiter
    return results, statistics.median(delays)


def measure(run: Run) -> None:
    seconds = 0.1 if run.is_smoke else 0.8
    for _ in run.rounds():
        with Group(run.build) as group:
            ours, delay_ms = measure_weft(group, seconds)
        with Group(run.build) as group:
            port = etcd.start(group, has_tls=True)
            for (count, label), time_ms in zip(CONTENDERS.items(), ours):
                run.add("locks", label, "ms", {WEFT: time_ms, "etcd": contend(group, 0, count, seconds, port)},
                        at_most=0.333)
        run.add("locks", "handover from a killed holder", "ms", {WEFT: delay_ms}, at_most=50)
