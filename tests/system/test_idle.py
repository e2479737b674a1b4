# SPDX-License-Identifier: Apache-2.0
"""An idle cluster is quiet, and a join or a subscription does not connect to everyone."""
import itertools
import json
import re
import signal
import time

import pytest

from cluster import Cluster, ask
from harness import LargeNetwork, eventually
from scale_helpers import (COUNT_HANDSHAKES, await_no_handshakes, await_ready, handshakes, handshakes_caused,
                           start_on_one_cpu)
from topic_helpers import numbers, subscribe

pytestmark = pytest.mark.full


@pytest.fixture
def cluster(scratch):
    network = LargeNetwork(scratch, 25)
    yield Cluster(network)
    network.close()


def test_an_idle_member_makes_fewer_than_300_system_calls_a_second(cluster, scratch):
    hosts = cluster.up(3)
    tracers = [host.start("strace", "--follow-forks", "--output", f"{host.name}.trace", "--attach", host.member.pid)
               for host in hosts]
    began = time.monotonic()
    time.sleep(40)  # four rounds of the policies, each of which costs the leader about 500 calls
    for tracer in tracers:
        tracer.stop(signal.SIGINT)
    for host in hosts:
        calls = [line for line in (scratch / f"{host.name}.trace").read_text().splitlines() if "resumed>" not in line]
        assert 0 < len(calls) < 300 * (time.monotonic() - began)


def test_idle_rounds_queries_and_subscriptions_need_no_handshake_and_a_join_few(cluster):
    hosts = cluster.create(24, *COUNT_HANDSHAKES)
    for host in hosts:
        start_on_one_cpu(cluster, host)
    await_ready(hosts, 120)
    await_no_handshakes(hosts, 20)
    # That only waits for the start to end, and accepts any gap between handshakes. The next interval must be quiet.
    assert handshakes_caused(hosts, lambda: time.sleep(40)) == 0  # four rounds of the policies
    topics = (f"news{number}" for number in itertools.count())
    assert handshakes_caused(hosts, lambda: subscribe(hosts[-1], next(topics))) == 0

    def query():
        assert len(ask(hosts[-2], "top", "-n", 1)["members"]) == len(hosts)
    assert handshakes_caused(hosts, query) == 0
    before = handshakes(hosts)
    hosts.append(cluster.add())
    start_on_one_cpu(cluster, hosts[-1])
    await_ready(hosts[-1:], 60)
    assert await_no_handshakes(hosts, 2) - before < len(hosts) * 2 // 3  # about 9, and more if the machine stalls


def test_seeds_keep_no_links_and_wide_topics_and_rules_need_none(cluster):
    hosts = cluster.create(24, *COUNT_HANDSHAKES, "--mirror-threshold", 4)
    for host in hosts:
        start_on_one_cpu(cluster, host)
    await_ready(hosts, 120)
    rules = {"echo": {"type": "ping", "count": 1, "within": "1h", "emit": "pong"}}
    hosts[0].run("weft", "config", "set", "-n", "weft", "--timeout", "60s", "events/rules", json.dumps(rules))
    closed = re.compile(r"link peer h\d+ idle action closed")
    eventually(lambda: sum(bool(closed.search(host.member.stderr)) for host in hosts) > len(hosts) // 3,
               "mirrors close their links to the seeds")
    before = await_no_handshakes(hosts, 8)  # longer than a background read waits, so each has been renewed

    subscribers = [host.start("weft", "sub", "--count", 100, "all") for host in hosts[1:]]
    hosts[0].run("weft", "pub", "--wait", len(subscribers), "all", input=numbers(100))
    assert all(each.wait() == 0 and each.stdout == numbers(100) for each in subscribers)
    assert handshakes(hosts) - before < len(subscribers)

    follower = hosts[0].start("weft", "events", "tail", "--from-start", "pong")
    hosts[-1].run("weft", "events", "emit", "ping")
    follower.expect("pong")
