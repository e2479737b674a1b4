#!/usr/bin/python3
# SPDX-License-Identifier: Apache-2.0
"""Measures weft's lock beside etcd's: lock and unlock alone, hand-over among 16 contenders, and a killed holder.

Each system has three members with disks in $TMPDIR, on the loopback interface of a private network namespace.
Members encrypt their traffic. Each contender is a process of the same C program, connected to the leader.
"""
import os
import shutil
import statistics
import subprocess
import sys
import time
from pathlib import Path

from runner import Group, Process, expect, make_parser, run_benchmark, wait_until

CONTENDERS = 1, 16


def etcd_leader() -> int:
    for port in 23790, 23791, 23792:
        status = subprocess.run(["etcdctl", "--endpoints", f"127.0.0.1:{port}", "endpoint", "status"],
                                env={**os.environ, "ETCDCTL_API": "3"}, capture_output=True, text=True)
        if "B, true," in status.stdout:
            return port
    return 0


def measure_etcd(group: Group, seconds: float) -> list[float]:
    """Microseconds per grant, for each number of contenders."""
    peers = [f"https://127.0.0.1:2380{i}" for i in range(3)]
    for i, peer in enumerate(peers):
        client = f"http://127.0.0.1:2379{i}"
        group.start("etcd", "--name", f"e{i}", "--data-dir", group.directory / f"e{i}", "--listen-client-urls", client,
                    "--advertise-client-urls", client, "--listen-peer-urls", peer, "--initial-advertise-peer-urls",
                    peer, "--initial-cluster", ",".join(f"e{j}={url}" for j, url in enumerate(peers)),
                    "--peer-auto-tls")
    wait_until(etcd_leader, "etcd has a leader")
    return [contend(group, 0, contenders, seconds, etcd_leader()) for contenders in CONTENDERS]


def contend(group: Group, host: int, number: int, seconds: float, *etcd_port: int) -> float:
    drivers = start_drivers(group, host, number, seconds, *etcd_port)
    start = time.monotonic()
    expect(drivers, "count")
    return (time.monotonic() - start) * 1e6 / sum(driver.figure("count") for driver in drivers)


def start_drivers(group: Group, host: int, number: int, seconds: float, *etcd_port: int) -> list[Process]:
    command = group.build / "perf/lock-driver", int(seconds * 1000), *etcd_port
    drivers = [group.start(*command, host=host) for _ in range(number)]
    expect(drivers, "ready")
    for driver in drivers:
        driver.write("\n")
    return drivers


def measure_weft(group: Group, seconds: float) -> tuple[list[float], float]:
    """Microseconds per grant for each number of contenders, and milliseconds from a kill to the next grant."""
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


def measure(build: Path, seconds: float) -> bool:
    if not shutil.which("etcd") or not shutil.which("etcdctl"):
        raise RuntimeError("it needs etcd and etcdctl: install etcd-server and etcd-client")
    with Group(build) as group:
        ours, delay_ms = measure_weft(group, seconds)
    with Group(build) as group:
        theirs = measure_etcd(group, seconds)
    for label, weft_us, etcd_us in zip(("lock and unlock", "hand-over among 16"), ours, theirs):
        print(f"{label:20} weft {weft_us:7.0f} us  etcd {etcd_us:7.0f} us  {etcd_us / weft_us:5.1f}x  target 3x")
    print(f"{'killed holder':20} weft {delay_ms:7.1f} ms  target 50 ms")
    return delay_ms <= 50 and all(3 * weft_us <= etcd_us for weft_us, etcd_us in zip(ours, theirs))


def main() -> int:
    parser = make_parser(__doc__)
    parser.add_argument("--seconds", type=float, default=2, help="of each measurement (default: 2)")
    return run_benchmark(parser, lambda args: measure(args.build, args.seconds))


if __name__ == "__main__":
    sys.exit(main())
