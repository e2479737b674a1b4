#!/usr/bin/python3
# SPDX-License-Identifier: Apache-2.0
"""Measures topics beside a plain channel and nats-server with TLS, and checks their targets.

Each host is a network namespace with a weftd that has the shipped settings. NATS has one server for all hosts, on
the publisher's, which is its shortest route. tests/system/test_topics_data_path.py counts the copies.
"""
import argparse
import json
import math
import statistics
import sys
import time
from collections.abc import Callable, Sequence
from functools import partial
from pathlib import Path

from cluster_bench.meter import cpu_seconds
from runner import Group, Process, address_of, compare, expect, make_parser, run_benchmark

HOSTS = 4
MIB = 1 << 20
LATENCY_GAP_US = 500
LONE_GAP_US = 20_000  # so that every thread sleeps between two messages
SESSION_TOPICS = 12_500
SUBSCRIPTIONS = 200
LABELS = {"channel": "channel", "registry": "channel", "nats": "nats-server with TLS", "topic": "topic on a worker",
          "blocking": "topic, blocking"}


def check(name: str, value: float, unit: str, least: float = 0, most: float = math.inf) -> bool:
    is_met = least <= value <= most
    target = f"at least {least:g}" if least else f"at most {most:g}"
    print(f"{name}: {value:.2f}{unit}, target {target}{unit}: {'met' if is_met else 'missed'}", flush=True)
    return is_met


class Benchmark:
    def __init__(self, group: Group, arguments: argparse.Namespace) -> None:
        self.group, self.rounds, self.scale = group, arguments.rounds, arguments.scale
        self.driver = group.build / "perf/topic-driver"
        group.add_hosts(HOSTS)
        self.members = group.start_cluster(HOSTS)
        group.await_members(list(range(HOSTS)))

    def start(self, system: str, hosts: Sequence[int], size_bytes: int, count: int, gap_us: int) -> list[Process]:
        """The publisher on the first host, and a subscriber on each of the others."""
        command = self.driver, system, size_bytes, count, gap_us
        subscribers = [self.group.start(*command, host=host) for host in hosts[1:]]
        expect(subscribers, "ready")
        return [self.group.start(*command, len(subscribers), host=hosts[0]), *subscribers]

    @staticmethod
    def stop(processes: Sequence[Process]) -> None:
        for process in processes:
            process.kill()

    def run(self, system: str, hosts: Sequence[int], size_bytes: int, count: int, gap_us: int) -> float:
        """Messages per millisecond or, with a gap, microseconds."""
        publisher, *subscribers = processes = self.start(system, hosts, size_bytes, count, gap_us)
        expect(subscribers, "latency")
        if system in ("channel", "registry"):
            self.stop(processes)
        else:
            for process in processes:
                process.wait()
        if gap_us:
            return statistics.mean(subscriber.figure("latency") for subscriber in subscribers) / 1e3
        return count * 1e6 / (max(subscriber.figure("end") for subscriber in subscribers) - publisher.figure("start"))

    def ratio(self, title: str, peer: str, hosts: Sequence[int], size_bytes: int, count: int, gap_us: int = 0) -> float:
        """Of a topic on a worker to the peer."""
        runs = {LABELS[system]: partial(self.run, system, hosts, size_bytes, math.ceil(count * self.scale), gap_us)
                for system in (peer, "topic", "blocking")}
        theirs, ours, _ = compare(title, "us" if gap_us else "k/s", self.rounds, runs)
        return ours / theirs

    def local(self) -> list[bool]:
        title = "64 B on one host, rate"
        return [check(title, self.ratio(title, "channel", [0, 0], 64, 10_000_000), "x", least=1.5)]

    def remote(self) -> list[bool]:
        rows = ("64 B to another host, rate", 64, 1_000_000), ("1 MiB to another host, rate", MIB, 200)
        return [check(title, self.ratio(title, "registry", [0, 1], size_bytes, count), "x", least=0.7)
                for title, size_bytes, count in rows]

    def nats(self) -> list[bool]:
        group, hosts = self.group, range(HOSTS)
        certificate, settings = group.directory / "tls.pem", group.directory / "nats.conf"
        certificate.write_text(group.run("openssl", "req", "-x509", "-newkey", "ed25519", "-nodes", "-keyout", "-",
                                         "-subj", "/CN=benchmark"))
        settings.write_text(json.dumps({"listen": f"{address_of(0)}:4222", "max_pending": 1 << 30, "tls": dict.fromkeys(
            ("cert_file", "key_file"), str(certificate))}, indent=1))
        server = group.start("nats-server", "-c", settings, host=0)
        expect([server], "Server is ready")
        group.env["NATS_URL"] = f"tls://{address_of(0)}:4222"
        rate, latency = "64 B to 3 hosts, rate", "64 B to 3 hosts, median one-way latency"
        verdicts = [check(rate, self.ratio(rate, "nats", hosts, 64, 1_000_000), "x", least=5),
                    check(latency, self.ratio(latency, "nats", hosts, 64, 2000, LATENCY_GAP_US), "x", most=0.5)]
        server.kill()
        return verdicts

    def events_per_second(self, seconds: float) -> list[float]:
        """Packets, and wake-ups of all threads, on the first two hosts."""
        def read() -> tuple[int, int, float]:
            spaces = [Path(f"/proc/{self.group.namespaces[host]}") for host in (0, 1)]
            packets = sum(int((space / "net/dev").read_text().split("eth0:")[1].split()[9]) for space in spaces)
            names = {(space / "ns/net").readlink() for space in spaces}
            threads = [thread for pid in self.group.pids_on_hosts() if Path(f"/proc/{pid}/ns/net").readlink() in names
                       for thread in Path(f"/proc/{pid}/task").glob("*/status")]
            return packets, sum(int(thread.read_text().split("\nvoluntary_ctxt_switches:")[1].split()[0])
                                for thread in threads), time.monotonic()

        before = read()
        time.sleep(seconds)
        packets, wakeups, elapsed = (now - then for now, then in zip(read(), before))
        return [packets / elapsed, wakeups / elapsed]

    def lone(self) -> list[bool]:
        """Beyond what the idle cluster costs. The publisher's own timer counts as a wake-up."""
        seconds = 2 * self.rounds
        idle = self.events_per_second(seconds)
        processes = self.start("topic", [0, 1], 64, 1_000_000, LONE_GAP_US)
        expect(processes[:1], "start")
        time.sleep(1)
        busy = self.events_per_second(seconds)
        self.stop(processes)
        packets, wakeups = ((ours - theirs) * LONE_GAP_US / 1e6 for ours, theirs in zip(busy, idle))
        return [check("A lone message, packets", packets, "", most=3),
                check("A lone message, wake-ups", wakeups, "", most=8)]

    def many(self) -> list[bool]:
        """Topics with one message each, from host 0 to host 1. Host 2 adds subscriptions."""
        def start(role: str, host: int, sessions: int, count: int) -> list[Process]:
            processes = [self.group.start(self.driver, role, f"quiet{i}", count, host=host) for i in range(sessions)]
            expect(processes, "ready")
            return processes

        def complete(*processes: Process) -> None:
            for process in processes:
                process.write("\n")
                if process is not processes[-1]:
                    time.sleep(0.2)  # so that publishers know of their subscribers
            expect(processes, "done")

        def cost_of(work: Callable[[], None]) -> tuple[float, float]:
            """CPU time of all hosts, and elapsed time."""
            pids = self.group.pids_on_hosts()
            cpu, began = sum(map(cpu_seconds, pids)), time.monotonic()
            work()
            return sum(map(cpu_seconds, pids)) - cpu, time.monotonic() - began

        sessions, each = 100_000 // SESSION_TOPICS, math.ceil(SESSION_TOPICS * self.scale)
        parts = {"publishers": start("publish", 0, sessions, each), "their weftd": self.members[:1],
                 "subscribers": start("wildcard", 1, sessions, each), "the other weftd": self.members[1:2]}
        late = start("subscribe", 2, 1, min(SUBSCRIPTIONS, each))
        before = {name: sum(process.memory_mib() for process in part) for name, part in parts.items()}
        for pair in zip(parts["subscribers"], parts["publishers"]):
            complete(*pair)
        time.sleep(1)
        title = f"{sessions * each:,} topics"
        verdicts = [check(f"{title}, memory for each in {name}", (sum(process.memory_mib() for process in part) -
                          before[name]) * 1024 / (sessions * each), " KiB", most=2) for name, part in parts.items()]
        idle_cpu, idle_seconds = cost_of(partial(time.sleep, 1))
        busy_cpu, busy_seconds = cost_of(partial(complete, *late))
        cost_ms = 1e3 * max(0, busy_cpu - idle_cpu * busy_seconds / idle_seconds) / min(SUBSCRIPTIONS, each)
        return [*verdicts, check(f"{title}, CPU of all hosts for one more subscription", cost_ms, " ms", most=1)]


ROWS: dict[str, Callable[[Benchmark], list[bool]]] = {
    "lone": Benchmark.lone, "local": Benchmark.local, "remote": Benchmark.remote, "nats": Benchmark.nats,
    "many": Benchmark.many}


def measure(arguments: argparse.Namespace) -> bool:
    with Group(arguments.build) as group:
        benchmark = Benchmark(group, arguments)
        return all([verdict for name, row in ROWS.items() if name in (arguments.row or ROWS)
                    for verdict in row(benchmark)])


def main() -> int:
    parser = make_parser(__doc__, rounds=5)
    parser.add_argument("--row", action="append", choices=list(ROWS), help="measure only this; can be repeated")
    parser.add_argument("--scale", type=float, default=1, help="multiplies the numbers of messages and topics")
    return run_benchmark(parser, measure)


if __name__ == "__main__":
    sys.exit(main())
