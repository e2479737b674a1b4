# SPDX-License-Identifier: Apache-2.0
"""Large values between members whose links are slow, and the settings for timeouts."""
import json
import os
import re
import signal

import pytest

from harness import eventually

MB = 1000000


def status(host):
    return json.loads(host.run("weft", "status", "--json", check=False).stdout or "{}")


def start_member(host, *options):
    seeds = "static " + " ".join(f"udp:10.77.0.{number}:7000" for number in (1, 2, 3))
    # The timeouts outlast a stalled machine; raft_replication_ut has the default ones.
    return host.weftd("--listen", f"udp:{host.address}:7000", "--security", "none", "--discovery", seeds,
                      "--founders", 3, "--election-timeout", "2500ms", "--heartbeat", "50ms", *options,
                      env={"WEFT_PEER_TIMEOUT": "30s"})


def start_cluster(network, *options):
    """Returns the hosts, the leader first, and their members by name."""
    hosts = [network.host() for _ in range(3)]
    members = {host.name: start_member(host, *options) for host in hosts}
    eventually(lambda: all(status(host).get("failure_tolerance") == 1 for host in hosts))
    leader = status(hosts[0])["leader"]
    return sorted(hosts, key=lambda host: host.name != leader), members


def limit(host, rate):
    host.run("tc", "qdisc", "add", "dev", "eth0", "root", "tbf", "rate", rate, "burst", "32k", "limit", "8m")


def sent_bytes(host):
    return int(re.search(r"Sent (\d+)", host.run("tc", "-s", "qdisc", "show", "dev", "eth0").stdout)[1])


def write(host, scratch, count, size):
    (scratch / "value").write_bytes(os.urandom(size))
    writers = [host.start("weft", "config", "set", f"key{number}", "--bytes", "--file", "value", "--timeout", "55s")
               for number in range(count)]
    assert [writer.wait() for writer in writers] == [0] * count


def test_a_value_written_through_a_follower_is_sent_once(network, scratch):
    (leader, follower, _), _ = start_cluster(network, "--request-timeout", "200ms")
    term = status(leader)["term"]
    limit(follower, "6mbit")
    limit(leader, "1gbit")
    write(follower, scratch, 1, MB)
    assert MB < sent_bytes(follower) < 1.5 * MB
    assert MB < sent_bytes(leader) < 3 * MB
    assert status(leader)["term"] == term


@pytest.mark.full
@pytest.mark.parametrize("rate, count, writer", [("2mbit", 1, 0), ("2mbit", 1, 1), ("20mbit", 16, 1)])
def test_large_values_cause_no_election(network, scratch, rate, count, writer):
    hosts, _ = start_cluster(network)
    term = status(hosts[0])["term"]
    for host in hosts:
        limit(host, rate)
    write(hosts[writer], scratch, count, MB)
    assert status(hosts[0])["term"] == term
    assert sum(map(sent_bytes, hosts)) < 1.4 * (2 + writer) * count * MB


@pytest.mark.full
@pytest.mark.parametrize("values", [6, 40], ids=["entries", "snapshot"])
def test_a_member_catches_up_over_a_slow_link(network, scratch, values):
    (leader, behind, _), members = start_cluster(network)
    members[behind.name].stop(signal.SIGKILL)
    for _ in range(values // 2):
        write(leader, scratch, 2, MB)
    before = status(leader)
    limit(leader, "20mbit")
    member = start_member(behind)
    eventually(lambda: status(behind).get("revision", 0) >= before["revision"])
    assert ("has been sent a snapshot" in member.stderr) == (values == 40)
    assert status(leader)["term"] == before["term"]
    assert sent_bytes(leader) < 1.2 * values * MB


@pytest.mark.full
def test_a_large_value_that_the_leader_drops_is_sent_again(network, scratch):
    (leader, follower, stopped), members = start_cluster(network)
    (scratch / "value").write_bytes(os.urandom(MB))
    limit(follower, "6mbit")
    writer = follower.start("weft", "config", "set", "key", "--bytes", "--file", "value", "--timeout", "55s")
    eventually(lambda: sent_bytes(follower) > MB / 10)
    # A leader takes no proposals while it tries to hand over.
    members[stopped.name].popen.send_signal(signal.SIGSTOP)
    leader.run("weft", "raft", "transfer", stopped.name, "--timeout", "200ms", check=False)
    assert writer.wait() == 0
    assert sent_bytes(follower) < 2.5 * MB


def test_a_stopped_leader_is_kept_for_the_election_timeout(network):
    (leader, follower, _), members = start_cluster(network, "--election-timeout", "60s")
    members[leader.name].popen.send_signal(signal.SIGSTOP)
    assert follower.run("weft", "config", "set", "key", "1", "--timeout", "1s", check=False).returncode != 0
    members[leader.name].popen.send_signal(signal.SIGCONT)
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
