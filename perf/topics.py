#!/usr/bin/python3
# SPDX-License-Identifier: Apache-2.0
"""Measures 64-byte topic messages: on one host beside a plain channel, and to three hosts beside nats-server.

All hosts share the loopback interface of a private network namespace. weft has a weftd for each host; NATS has one
server for all, and does not encrypt. perf/cluster compares them with the same layout.
"""
import statistics
import sys
from collections.abc import Sequence
from functools import partial
from pathlib import Path

from runner import Group, compare, expect, make_parser, run_benchmark

LATENCY_COUNT = 2000
LATENCY_GAP_US = 500


def run(group: Group, system: str, hosts: Sequence[int | None], count: int, gap_us: int) -> float:
    """Publishes on the first host to the others. Gives million messages per second or, with a gap, microseconds."""
    command = group.build / "perf/topic-driver", system, count, gap_us
    subscribers = [group.start(*command, host=host) for host in hosts[1:]]
    expect(subscribers, "ready")
    publisher = group.start(*command, len(subscribers), host=hosts[0])
    for process in [publisher, *subscribers]:
        process.wait()
    if gap_us:
        return statistics.mean(subscriber.figure("latency") for subscriber in subscribers) / 1e3
    return count * 1e3 / (max(subscriber.figure("end") for subscriber in subscribers) - publisher.figure("start"))


def measure(build: Path, rounds: int) -> bool:
    def ratio(title: str, peer: dict[str, str], hosts: Sequence[int | None], count: int, gap_us: int = 0) -> float:
        """Of a topic on a worker to the peer."""
        systems = {**peer, "topic": "topic on a worker", "blocking": "topic, blocking"}
        runs = {label: partial(run, group, system, hosts, count, gap_us) for system, label in systems.items()}
        theirs, ours, _ = compare(title, "us" if gap_us else "M/s", rounds, runs)
        return ours / theirs

    channel, nats = {"channel": "plain channel"}, {"nats": "nats-server"}
    with Group(build) as group:
        local = ratio("One subscriber on the same host, rate (target on a worker: at least 0.7x)",
                      channel, [None] * 2, 10_000_000)
        ratio("One subscriber on the same host, median one-way latency",
              channel, [None] * 2, LATENCY_COUNT, LATENCY_GAP_US)
    with Group(build) as group:
        hosts = list(range(4))
        (group.directory / "nats.conf").write_text("listen: 127.0.0.1:4222\nmax_pending: 1GB\n")
        expect([group.start("nats-server", "-c", group.directory / "nats.conf")], "Server is ready")
        group.start_cluster(len(hosts))
        group.await_members(hosts)
        rate = ratio("Subscribers on 3 hosts, rate (target on a worker: at least 3x)", nats, hosts, 2_000_000)
        latency = ratio("Subscribers on 3 hosts, median one-way latency (target on a worker: at most 0.5x)",
                        nats, hosts, LATENCY_COUNT, LATENCY_GAP_US)
    return local >= 0.7 and rate >= 3 and latency <= 0.5


def main() -> int:
    parser = make_parser(__doc__, rounds=5)
    return run_benchmark(parser, lambda args: measure(args.build, args.rounds))


if __name__ == "__main__":
    sys.exit(main())
