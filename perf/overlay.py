#!/usr/bin/python3
# SPDX-License-Identifier: Apache-2.0
"""Measures the overlay and the mirrors against their targets, beside Erlang distribution and Serf.

Real members talk over udp on the loopback interface of a private network namespace. All measurements together take
about 20 minutes and 8 GiB.
"""
import argparse
import json
import os
import random
import statistics
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any, NamedTuple

from runner import FAILURES, FIRST_PORT, UNPINNED, Group, Process, expect, make_parser, run_benchmark, wait_until

ROUNDS = 3
# The counterpart of mesh_member.c. Erlang connects each node to all the others by itself.
ERLANG_MEMBER = """net_kernel:monitor_nodes(true), io:format("ready~n"),
    spawn(fun() -> io:get_line(""), net_kernel:connect_node('m0@127.0.0.1') end),
    [receive {nodeup, _} -> ok end || _ <- lists:seq(1, %d)], io:format("~b~n", [os:system_time(nanosecond)])."""


class Result(NamedTuple):
    what: str
    value: float
    unit: str
    at_most: float | None = None
    at_least: float | None = None

    def is_missed(self) -> bool:
        return (self.at_most is not None and self.value > self.at_most or
                self.at_least is not None and self.value < self.at_least)

    def __str__(self) -> str:
        bounds = (("at most", self.at_most), ("at least", self.at_least))
        target = "".join(f"target: {words} {bound:g}" for words, bound in bounds if bound is not None)
        return f"{self.what:62} {self.value:10.5g} {self.unit:4} {target}{'  MISSED' if self.is_missed() else ''}"


def time_formation(members: list[Process]) -> float:
    expect(members, "ready\n")
    time.sleep(1)  # until start-up no longer uses the CPU
    start_ns = time.time_ns()
    for member in members[1:]:
        member.write("\n")
    time.sleep(0.5)  # polling would take CPU from them
    expect(members, "\n", 2)
    return (max(int(member.output().split()[1]) for member in members) - start_ns) / 1e6


def form_weft(build: Path, count: int) -> float:
    with Group(build) as group:
        return time_formation([group.start(build / "perf/mesh-member", i, count) for i in range(count)])


def form_erlang(build: Path, count: int) -> float:
    with Group(build) as group:
        group.start("epmd")
        wait_until(lambda: subprocess.run(["epmd", "-names"], capture_output=True).returncode == 0, "epmd answers")
        no_spinning = "+sbwt none +sbwtdcpu none +sbwtdio none".split()
        return time_formation([group.start("erl", "-noshell", *no_spinning, "-name", f"m{i}@127.0.0.1", "-setcookie",
                                           "x", "-eval", ERLANG_MEMBER % (count - 1)) for i in range(count)])


def formation(build: Path) -> Iterator[Result]:
    for count in (5, 10, 20, 40):
        rounds = [(form_weft(build, count), form_erlang(build, count)) for _ in range(ROUNDS)]
        ours, theirs = (statistics.median(times) for times in zip(*rounds))
        yield Result(f"forming a mesh of {count}", ours, "ms")
        yield Result("  Erlang distribution", theirs, "ms")
        yield Result("  times faster", theirs / ours, "x", at_least=5)


def start(build: Path) -> Iterator[Result]:
    times = []
    for _ in range(ROUNDS):
        with Group(build) as group:
            start_time = time.monotonic()
            group.start_cluster(40)
            times.append(time.monotonic() - start_time)
    yield Result("40 weftd started together all serve", statistics.median(times), "s", at_most=3)


def time_deaths(members: list[Process], log_line: str) -> float:
    """Kills the last ones in turn, and gives the median time until all others have logged it."""
    times = []
    for victim in range(len(members) - 1, len(members) - 1 - ROUNDS, -1):
        time.sleep(3)
        start_time = time.monotonic()
        members[victim].kill()
        expect(members[:victim], log_line.format(victim))
        times.append(time.monotonic() - start_time)
    return statistics.median(times)


def death(build: Path) -> Iterator[Result]:
    with Group(build) as group:
        members = group.start_cluster(32)
        group.await_members(list(range(32)))
        ours = time_deaths(members, "member m{} is dead")
    with Group(build) as group:
        agents = []
        for i in range(32):
            agents.append(group.start("serf", "agent", f"-node=m{i}", f"-bind=127.0.0.1:{FIRST_PORT + i}",
                                      f"-rpc-addr=127.0.0.1:{FIRST_PORT + 1000 + i}", f"-join=127.0.0.1:{FIRST_PORT}"))
            expect(agents[-1:], "EventMemberJoin: m0 ")
        expect(agents, "EventMemberJoin", 32)
        theirs = time_deaths(agents, "EventMemberFailed: m{} ")
    yield Result("a killed host is known to all of 32", ours, "s", at_most=1)
    yield Result("  Serf", theirs, "s")
    yield Result("  times faster", theirs / ours, "x", at_least=5)


def load(build: Path) -> Iterator[Result]:
    with Group(build) as group:
        members = group.start_cluster(32)
        group.await_members(list(range(32)))
        for _ in os.sched_getaffinity(0):
            group.start("sh", "-c", "while :; do :; done")
        time.sleep(600)
        for state, target in (("suspect", None), ("dead", 0)):
            count = sum(member.output().count(f" is {state} reason") for member in members)
            yield Result(f"32 hosts, 10 minutes, all cores busy: reports of a {state} host", count, "", at_most=target)


def switch(build: Path) -> Iterator[Result]:
    with Group(build) as group:
        group.start_cluster(32, "--topology", "mesh")
        group.await_members(list(range(32)))
        subscribers = [group.start("weft", "sub", "load", host=host) for host in range(32)]
        publisher = group.start("weft", "pub", "load", "--wait", 32, host=5)
        publisher.write("0\n")
        expect(subscribers, "0\n")
        sent = 1

        def publish_while(condition: Callable[[], bool]) -> float:
            nonlocal sent
            start_time = time.monotonic()
            while condition():
                publisher.write("".join(f"{number}\n" for number in range(sent, sent + 100)))
                sent += 100
                time.sleep(0.01)
            return time.monotonic() - start_time

        for topology in ("hyparview", "mesh"):
            until = time.monotonic() + 2
            publish_while(lambda: time.monotonic() < until)
            command = group.start("weft", "overlay", "switch", topology, "--timeout", "60s", host=0)
            seconds = publish_while(lambda: command.popen.poll() is None)
            if command.popen.returncode != 0:
                raise RuntimeError(command.output())
            yield Result(f"32 hosts under load switch to {topology}", seconds, "s", at_most=5)
        expect(subscribers, f"\n{sent - 1}\n")
        wanted = "".join(f"{number}\n" for number in range(sent))
        yield Result("  messages to each of 32 subscribers", sent, "")
        yield Result("  subscribers with a message lost, repeated or reordered",
                     sum(subscriber.output() != wanted for subscriber in subscribers), "", at_most=0)


def scale(build: Path) -> Iterator[Result]:
    with Group(build) as group:
        start_time = time.monotonic()
        members = group.start_cluster(256, *UNPINNED, batch=16)
        yield Result("256 weftd, started 16 at a time, all serve", time.monotonic() - start_time, "s", at_most=30)
        group.await_members(list(range(256)))
        start_time = time.monotonic()
        group.run("weft", "top", "--json", host=0)
        yield Result("  weft top", time.monotonic() - start_time, "s")
        victims = {0, *random.Random(1).sample(range(3, 256), 25)}  # of the three voters, only one may go
        survivors = [host for host in range(256) if host not in victims]
        for host in victims:
            members[host].kill()
        group.await_members(survivors)
        group.weft(survivors[-1], "config", "set", "answer", "42")
        blind = sum(group.weft(host, "config", "get", "answer")["value"] != 42 for host in survivors)
        yield Result("  survivors of 26 kills that miss a change", blind, "", at_most=0)
        memory = [members[host].memory_mib() for host in survivors]
        yield Result("  resident memory, median", statistics.median(memory), "MiB", at_most=24)
        yield Result("  resident memory, largest", max(memory), "MiB", at_most=24)


def simulation(build: Path) -> Iterator[Result]:
    def sim(scenario: str, hosts: int) -> Any:
        return json.loads(subprocess.run([build / "apps/weft/weft", "sim", scenario, "--json", f"--hosts={hosts}"],
                                         check=True, stdout=subprocess.PIPE).stdout)

    yield Result("10,000 simulated, 80 % killed: 99 % get broadcasts again",
                 sim("failure", 10000)["broadcasts_resumed_seconds"], "s", at_most=10)
    few, many = (sim("join", hosts)["idle_host_bytes_per_second"] for hosts in (1000, 10000))
    yield Result("idle traffic of one of 1,000 simulated hosts", few, "B/s")
    yield Result("  of one of 10,000", many / few, "x", at_most=1.5)
    partitions = sim("partition", 1000)
    yield Result("1,000 simulated, ten partitions: delivered in the majority",
                 partitions["messages_delivered_percent"], "%", at_least=99.9)
    yield Result("  slowest heal", partitions["slowest_heal_seconds"], "s", at_most=5)


MEASUREMENTS = {each.__name__: each for each in (formation, start, death, switch, scale, load, simulation)}


def measure(arguments: argparse.Namespace) -> bool:
    is_met, failures = True, []
    for name in arguments.names or MEASUREMENTS:
        try:
            for result in MEASUREMENTS[name](arguments.build):
                print(result, flush=True)
                is_met &= not result.is_missed()
        except FAILURES as error:
            failures.append(f"{name}: {error}")
    if failures:
        raise RuntimeError("\n".join(failures))
    return is_met


def main() -> int:
    parser = make_parser(__doc__)
    parser.add_argument("names", nargs="*", metavar="MEASUREMENT", help=f"of {', '.join(MEASUREMENTS)} (default: all)")
    if unknown := set(parser.parse_args().names) - MEASUREMENTS.keys():
        parser.error(f"no such measurement: {', '.join(unknown)}")
    return run_benchmark(parser, measure)


if __name__ == "__main__":
    sys.exit(main())
