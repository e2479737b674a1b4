# SPDX-License-Identifier: Apache-2.0
"""A large cluster of real members. With -s it prints what each step costs a member; MEMBERS sets another size."""
import contextlib
import json
import itertools
import os
import signal
import statistics
import time

import pytest

from cluster import Cluster, all_alive, states
from harness import LargeNetwork, eventually
from rack import seconds_until_serving
from scale_helpers import (COUNT_HANDSHAKES, await_no_handshakes, await_ready, cpu_s, handshakes, memory_bytes, packets,
                           start_on_one_cpu)
from topic_helpers import numbers, subscribe
from virtual_time import IS_VIRTUAL

pytestmark = pytest.mark.virtual if IS_VIRTUAL else pytest.mark.full

MEMBERS = int(os.environ.get("MEMBERS", 500 if IS_VIRTUAL else 64))
PATIENCE = 60 + MEMBERS
IDLE_S = 20
WAVE = MEMBERS if IS_VIRTUAL else 16  # members that start together; in real time they share the voters' CPUs


@pytest.fixture
def cluster(scratch):
    network = LargeNetwork(scratch, MEMBERS + 1)
    yield Cluster(network)
    network.close()


@contextlib.contextmanager
def step(cluster, name):
    def counts():
        return {host: (cpu_s(host) * 1000, packets(host), handshakes([host])) for host in cluster.running()}
    before, began = counts(), time.monotonic()
    yield
    took = time.monotonic() - began
    costs = [[now - then for now, then in zip(after, before.get(host, (0, 0, 0)))] for host, after in counts().items()]
    cpu, sent, begun = zip(*costs)
    print(f"\n{name}: {took:.1f} s, {sum(begun)} handshakes; mean member {statistics.mean(cpu):.0f} ms of CPU, "
          f"{statistics.mean(sent):.0f} packets; busiest {max(cpu):.0f} ms, {max(sent)} packets", end="", flush=True)


def await_view(observers, expected):
    for host in observers:
        eventually(lambda: states(host) == expected, f"{host.name} sees all members", PATIENCE)


def start_in_waves(cluster, hosts):
    for at in range(0, len(hosts), WAVE):
        for host in hosts[at:at + WAVE]:
            start_on_one_cpu(cluster, host)
        await_ready(hosts[at:at + WAVE], PATIENCE)


def top(host):
    return json.loads(host.run("weft", "top", "--json", "-n", 1, "--timeout", "20s").stdout)


def test_a_large_cluster_forms_serves_and_survives_the_loss_of_a_tenth(cluster):
    hosts = cluster.create(MEMBERS, *COUNT_HANDSHAKES)
    first, observers = hosts[0], hosts[::MEMBERS // 4]
    origin = hosts[3]  # no voter, because a host gets only its share of the CPU however much it has to do
    with step(cluster, f"start of {MEMBERS}"):
        start_in_waves(cluster, hosts)
        await_view(observers, all_alive(hosts))
    await_no_handshakes(hosts, IDLE_S / 2, PATIENCE)
    with step(cluster, "idle"):
        time.sleep(IDLE_S)
    print(f"\nmean member: {statistics.mean(map(memory_bytes, hosts)) / (1 << 20):.0f} MiB", end="")

    with step(cluster, "one join"):
        hosts.append(cluster.add())
        start_on_one_cpu(cluster, hosts[-1])
        await_ready(hosts[-1:], PATIENCE)
        await_view(observers, all_alive(hosts))
        time.sleep(2)
    with step(cluster, "one subscription"):
        subscribe(hosts[-1], "unused")
        time.sleep(2)

    with step(cluster, "a topic to all"):
        subscribers = [host.start("weft", "sub", "--count", 100, "all") for host in hosts if host is not origin]
        origin.run("weft", "pub", "--wait", len(subscribers), "all", input=numbers(100), timeout=PATIENCE)
        assert all(each.wait() == 0 and each.stdout == numbers(100) for each in subscribers)
    with step(cluster, "the end of those subscriptions"):
        time.sleep(IDLE_S / 2)
    with step(cluster, "a broadcast of 1 MiB"):
        blob = origin.run("weft", "cache", "put", "-", input="weft" * (1 << 18)).stdout.split()[0]
        origin.run("weft", "cache", "broadcast", blob, timeout=PATIENCE)
        assert all(blob in host.run("weft", "cache", "ls", "--json").stdout for host in observers)
    with step(cluster, "weft top"):
        eventually(lambda: len((view := top(first))["members"]) == len(hosts) and not view["missing"], "all answer")

    victims = hosts[5::10]
    survivors = [host for host in hosts if host not in victims]
    with step(cluster, f"death of {len(victims)}"):
        for host in victims:
            cluster.kill(host)
        await_view([host for host in observers if host in survivors],
                   all_alive(survivors) | {host.name: "dead" for host in victims})
    eventually(lambda: set(top(first)["missing"]) == {host.name for host in victims}, "only the dead are missing")
    survivors[-1].run("weft", "config", "set", "--timeout", "30s", "scale/key", "value")
    assert "value" in first.run("weft", "config", "get", "--timeout", "30s", "scale/key").stdout
    assert cluster.running() == survivors


def starve(hosts, seconds):
    """One member runs at a time, for a slice that may end before a handshake does."""
    end = time.monotonic() + seconds
    try:
        for host in hosts:
            host.member.popen.send_signal(signal.SIGSTOP)
        for host in itertools.takewhile(lambda _: time.monotonic() < end, itertools.cycle(hosts)):
            host.member.popen.send_signal(signal.SIGCONT)
            time.sleep(0.005)
            host.member.popen.send_signal(signal.SIGSTOP)
    finally:
        for host in hosts:
            host.member.popen.send_signal(signal.SIGCONT)


if not IS_VIRTUAL:  # test_rack.py starves hosts under virtual time
    def test_real_members_settle_after_a_minute_without_enough_cpu_time(cluster):
        hosts = cluster.create(MEMBERS, *COUNT_HANDSHAKES)
        start_in_waves(cluster, hosts)
        await_no_handshakes(hosts, IDLE_S / 4, PATIENCE)
        with step(cluster, "starvation"):
            starve(hosts, 60)
        with step(cluster, "until the handshakes have ended"):
            await_no_handshakes(hosts, IDLE_S / 4, PATIENCE)
        with step(cluster, "a read on each host"):
            for host in hosts:  # readers that retry on all hosts at once would saturate the machine themselves
                seconds_until_serving([host])
        await_view(hosts[::MEMBERS // 4], all_alive(hosts))
        with step(cluster, "idle"):
            time.sleep(IDLE_S / 4)
        assert cluster.running() == hosts
