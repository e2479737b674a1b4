# SPDX-License-Identifier: Apache-2.0
"""Outages among so many mirrors that they back off."""
import signal
import time

import pytest

from cluster import Cluster, address, succeed
from harness import LargeNetwork, eventually
from scale_helpers import COUNT_HANDSHAKES, await_ready, start_on_one_cpu

pytestmark = pytest.mark.full

MIRRORS = 48
OUTAGE_S = 10  # longer than a silent mirror's sessions last


@pytest.fixture
def cluster(scratch):
    network = LargeNetwork(scratch, MIRRORS + 3)
    yield Cluster(network)
    network.close()


def start(cluster):
    for hosts in cluster.founders, cluster.hosts[-MIRRORS:]:
        for host in hosts:
            start_on_one_cpu(cluster, host)
        await_ready(hosts, 120)
    cluster.await_voters()
    return cluster.hosts[-MIRRORS:]


def test_sessions_outlast_a_silent_leader_and_a_cut_off_mirror_returns(cluster):
    cluster.create(MIRRORS + 3, mirrors=MIRRORS)
    mirrors = start(cluster)
    owners = [host.start("weft", "registry", "register", "service", "--", "sleep", "infinity") for host in mirrors]

    def count():
        return int(succeed(mirrors[0], "registry", "ls", "--count", "service"))
    eventually(lambda: count() == MIRRORS)
    cluster.leader().member.popen.send_signal(signal.SIGSTOP)
    time.sleep(OUTAGE_S)
    assert count() == MIRRORS and all(owner.popen.poll() is None for owner in owners)

    cluster.network.switch.run("ip", "link", "set", mirrors[-1].name, "nomaster")
    eventually(lambda: count() == MIRRORS - 1)
    cluster.network.switch.run("ip", "link", "set", mirrors[-1].name, "master", "br0")
    succeed(mirrors[-1], "config", "set", "x", 1)


def test_mirrors_take_turns_to_find_a_voter_at_its_new_address(cluster):
    voter, *mirrors = cluster.create(MIRRORS + 1, *COUNT_HANDSHAKES, voters=1, mirrors=MIRRORS)
    for host in mirrors:
        host.options += "--discovery", f"static {address(voter)} udp:{voter.address}:7001"
    start(cluster)
    cluster.kill(voter)
    time.sleep(OUTAGE_S)
    offsets = [len(host.member.stderr) for host in mirrors]
    time.sleep(3)
    asking = sum("peer weft.anyone.1 " in host.member.stderr[at:] for host, at in zip(mirrors, offsets))
    assert asking < MIRRORS * 3 // 4

    cluster.start(voter, port=7001)
    succeed(voter, "config", "set", "x", 1)
    for host in mirrors:
        eventually(lambda: host.run("weft", "config", "get", "x", check=False).stdout == "1\n", host.name, 120)
