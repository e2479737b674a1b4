#!/usr/bin/python3
# SPDX-License-Identifier: Apache-2.0
"""Measures 64-byte topic messages: on one host beside a plain channel, and to three hosts beside nats-server.

All hosts share the loopback interface of a private network namespace. weft has a weftd for each host; NATS has one
server for all. Exit status: 0 all targets met, 1 one is missed.
"""
import argparse
import os
import statistics
import subprocess
import sys
from collections.abc import Iterator, Sequence
from pathlib import Path

from runner import Group, Process, expect

LATENCY_COUNT = 2000
LATENCY_GAP_US = 500


def figure(process: Process, word: str) -> int:
    return int(process.output().split(f"{word} ")[1].split()[0])


def run(group: Group, system: str, hosts: Sequence[int | None], count: int, gap_us: int) -> float:
    """Publishes on the first host to the others. Gives million messages per second or, with a gap, microseconds."""
    command = group.build / "perf/topic-driver", system, count, gap_us
    subscribers = [group.start(*command, host=host) for host in hosts[1:]]
    expect(subscribers, "ready")
    publisher = group.start(*command, len(subscribers), host=hosts[0])
    for process in [publisher, *subscribers]:
        if process.popen.wait(120) != 0:
            raise RuntimeError(f"{process.popen.args!r}: {process.output()}")
    if gap_us:
        return statistics.mean(figure(subscriber, "latency") for subscriber in subscribers) / 1e3
    return count * 1e3 / (max(figure(subscriber, "end") for subscriber in subscribers) - figure(publisher, "start"))


def compare(group: Group, systems: dict[str, str], hosts: Sequence[int | None], count: int, gap_us: int,
            rounds: int) -> Iterator[float]:
    """Runs the systems in turns, prints them, and gives each one's ratio to the first."""
    results = zip(*([run(group, system, hosts, count, gap_us) for system in systems] for _ in range(rounds)))
    unit = "us" if gap_us else "M/s"
    medians = []
    for label, values in zip(systems.values(), results):
        medians.append(statistics.median(values))
        print(f"  {label:24} {medians[-1]:8.2f} {unit:3}  ({min(values):.2f} to {max(values):.2f})"
              f"  {medians[-1] / medians[0]:5.2f}x", flush=True)
    return (median / medians[0] for median in medians[1:])


def measure(build: Path, rounds: int) -> bool:
    ours = {"topic": "topic on a worker", "blocking": "topic, blocking"}
    with Group(build) as group:
        print("One subscriber on the same host, rate (target on a worker: at least 0.7x)")
        local = next(compare(group, {"channel": "plain channel", **ours}, [None] * 2, 10_000_000, 0, rounds))
        print("One subscriber on the same host, median one-way latency")
        compare(group, {"channel": "plain channel", **ours}, [None] * 2, LATENCY_COUNT, LATENCY_GAP_US, rounds)
    with Group(build) as group:
        hosts, systems = list(range(4)), {"nats": "nats-server", **ours}
        (group.directory / "nats.conf").write_text("listen: 127.0.0.1:4222\nmax_pending: 1GB\n")
        expect([group.start("nats-server", "-c", group.directory / "nats.conf")], "Server is ready")
        group.start_cluster(len(hosts))
        group.await_members(hosts)
        print("Subscribers on 3 hosts, rate (target on a worker: at least 3x)")
        rate = next(compare(group, systems, hosts, 2_000_000, 0, rounds))
        print("Subscribers on 3 hosts, median one-way latency (target on a worker: at most 0.5x)")
        latency = next(compare(group, systems, hosts, LATENCY_COUNT, LATENCY_GAP_US, rounds))
    return local >= 0.7 and rate >= 3 and latency <= 0.5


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
