# SPDX-License-Identifier: Apache-2.0
"""Large values between members whose links are slow, and the settings for timeouts."""
import os
import re
import signal
import time

import pytest

from cluster import status
from harness import eventually

MB = 1000000
IDLE_BYTES_PER_SECOND = 50000  # three members send about 30 kB of heartbeats and probes


def leader_first(cluster, *options):
    # The timeouts outlast a stalled machine; raft_replication_ut has the default ones.
    hosts = cluster.up(3, "--election-timeout", "2500ms", "--heartbeat", "50ms", *options,
                       env={"WEFT_PEER_TIMEOUT": "30s"})
    leader = cluster.leader()
    return sorted(hosts, key=lambda host: host is not leader)


def limit(host, rate):
    host.run("tc", "qdisc", "add", "dev", "eth0", "root", "tbf", "rate", rate, "burst", "32k", "limit", "8m")


def sent_bytes(host):
    return int(re.search(r"Sent (\d+)", host.run("tc", "-s", "qdisc", "show", "dev", "eth0").stdout)[1])


def write(host, scratch, count, size):
    (scratch / "value").write_bytes(os.urandom(size))
    writers = [host.start("weft", "config", "set", f"key{number}", "--bytes", "--file", "value", "--timeout", "55s")
               for number in range(count)]
    assert [writer.wait() for writer in writers] == [0] * count


def test_a_value_written_through_a_follower_is_sent_once(cluster, scratch):
    leader, follower, _ = leader_first(cluster, "--request-timeout", "200ms")
    term = status(leader)["term"]
    limit(follower, "6mbit")
    limit(leader, "1gbit")
    write(follower, scratch, 1, MB)
    assert MB < sent_bytes(follower) < 1.5 * MB
    assert MB < sent_bytes(leader) < 3 * MB
    assert status(leader)["term"] == term


@pytest.mark.full
@pytest.mark.parametrize("rate, count, writer", [("2mbit", 1, 0), ("2mbit", 1, 1), ("20mbit", 16, 1)])
def test_large_values_cause_no_election(cluster, scratch, rate, count, writer):
    hosts = leader_first(cluster)
    term = status(hosts[0])["term"]
    start = time.monotonic()
    for host in hosts:
        limit(host, rate)
    write(hosts[writer], scratch, count, MB)
    assert status(hosts[0])["term"] == term
    sent = sum(map(sent_bytes, hosts)) - IDLE_BYTES_PER_SECOND * (time.monotonic() - start)
    assert sent < 1.3 * (2 + writer) * count * MB


@pytest.mark.full
@pytest.mark.parametrize("values", [6, 40], ids=["entries", "snapshot"])
def test_a_member_catches_up_over_a_slow_link(cluster, scratch, values):
    leader, behind, _ = leader_first(cluster)
    behind.member.stop(signal.SIGKILL)
    for _ in range(values // 2):
        write(leader, scratch, 2, MB)
    before = status(leader)
    limit(leader, "20mbit")
    member = cluster.start(behind)
    eventually(lambda: status(behind).get("revision", 0) >= before["revision"])
    assert ("has been sent a snapshot" in member.stderr) == (values == 40)
    assert status(leader)["term"] == before["term"]
    assert sent_bytes(leader) < 1.2 * values * MB


@pytest.mark.full
def test_a_large_value_that_the_leader_drops_is_sent_again(cluster, scratch):
    leader, follower, stopped = leader_first(cluster)
    (scratch / "value").write_bytes(os.urandom(MB))
    limit(follower, "6mbit")
    writer = follower.start("weft", "config", "set", "key", "--bytes", "--file", "value", "--timeout", "55s")
    eventually(lambda: sent_bytes(follower) > MB / 10)
    # A leader takes no proposals while it tries to hand over.
    stopped.member.popen.send_signal(signal.SIGSTOP)
    leader.run("weft", "raft", "transfer", stopped.name, "--timeout", "200ms", check=False)
    assert writer.wait() == 0
    assert sent_bytes(follower) < 2.5 * MB


def test_a_stopped_leader_is_kept_for_the_election_timeout(cluster):
    leader, follower, _ = leader_first(cluster, "--election-timeout", "60s")
    leader.member.popen.send_signal(signal.SIGSTOP)
    assert follower.run("weft", "config", "set", "key", "1", "--timeout", "1s", check=False).returncode != 0
    leader.member.popen.send_signal(signal.SIGCONT)
    follower.run("weft", "config", "set", "key", "2", "--timeout", "30s")
    assert (status(follower)["leader"], status(follower)["term"]) == (leader.name, 2)


@pytest.mark.parametrize("options, words", [
    (["--election-timeout", "100ms", "--heartbeat", "50ms"], "at most a third of election_timeout"),
    (["--election-timeout", "2m"], "--election-timeout"),
    (["--election-timeout", "0s"], "--election-timeout"),
    (["--heartbeat", "2s"], "--heartbeat"),
    (["--request-timeout", "0s"], "--request-timeout"),
    (["--drain-timeout", "2h"], "--drain-timeout"),
])
def test_timeouts_that_cannot_work_are_refused(host, options, words):
    done = host.run("weftd", "--check-config", *options, check=False)
    assert done.returncode != 0
    assert words in done.stderr
