# SPDX-License-Identifier: Apache-2.0
"""An idle cluster is quiet, and a join or a subscription does not connect to everyone."""
import signal
import time

import pytest

from cluster import Cluster, ask
from harness import LargeNetwork
from scale_helpers import COUNT_HANDSHAKES, await_no_handshakes, await_ready
from topic_helpers import subscribe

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
    time.sleep(5)
    for tracer in tracers:
        tracer.stop(signal.SIGINT)
    for host in hosts:
        calls = [line for line in (scratch / f"{host.name}.trace").read_text().splitlines() if "resumed>" not in line]
        assert 0 < len(calls) < 300 * (time.monotonic() - began)


def test_idle_rounds_queries_and_subscriptions_need_no_handshake_and_a_join_few(cluster):
    hosts = cluster.create(24, *COUNT_HANDSHAKES)
    for host in hosts:
        cluster.start(host)
    await_ready(hosts, 120)
    before = await_no_handshakes(hosts, 20)  # two rounds of the policies
    subscribe(hosts[-1], "news")
    assert len(ask(hosts[-2], "top", "-n", 1)["members"]) == len(hosts)
    assert await_no_handshakes(hosts, 2) == before
    hosts.append(cluster.add())
    cluster.start(hosts[-1])
    await_ready(hosts[-1:], 60)
    assert await_no_handshakes(hosts, 2) - before < len(hosts) * 2 // 3  # about 9, and more if the machine stalls
