# SPDX-License-Identifier: Apache-2.0
"""Mirrors with real weftd processes. The protocol itself is tested in tests/core_services/mirror."""
import json
import signal

import pytest

from cluster import address, status, succeed
from harness import eventually

# A newcomer becomes a mirror once there are three members.
OPTIONS = "--grace", "10m", "--mirror-threshold", 3, "--log", "info"


def join_far(cluster, parent=None):
    """A diskless mirror in a zone without voters, where one mirror feeds the next."""
    seed = ("--discovery", f"static {address(parent)}") if parent else ()
    return cluster.join("--zone", "far", *seed, data_dir=False)


def join_chain(cluster):
    upper = join_far(cluster)
    return upper, join_far(cluster, upper)


def health_of_mirrors(host):
    return {mirror["name"]: mirror["health"] for mirror in status(host)["mirrors"]}


def token_of(host, name):
    return json.loads(succeed(host, "registry", "wait", "--json", name))["token"]


def register(host, name):
    """Returns the token."""
    host.start("weft", "registry", "register", name, "--", "sleep", "infinity")
    return token_of(host, name)


def check_reads_and_writes(writer, reader, value):
    succeed(writer, "config", "set", "x", value)
    assert succeed(reader, "config", "get", "x") == f"{value}\n"


def test_a_mirror_serves_like_a_member(cluster):
    v1, v2, v3 = cluster.up(3, *OPTIONS)
    upper, lower = join_chain(cluster)
    watch = lower.start("weft", "config", "watch", "--from", 1, "--count", 4, "")
    check_reads_and_writes(lower, v2, 1)
    check_reads_and_writes(v3, lower, 2)
    succeed(lower, "config", "set", "--ttl", "1s", "brief", 3)
    assert watch.wait() == 0 and watch.stdout.count("brief") == 2
    assert register(lower, "service") == token_of(v1, "service")

    eventually(lambda: health_of_mirrors(lower) == {lower.name: "well", upper.name: "well"})
    seen = status(lower)
    assert seen["is_mirror"] and [member["name"] for member in seen["members"]] == ["h1", "h2", "h3"]
    eventually(lambda: "mirrors   2 of 2 are well" in succeed(v2, "status"))
    succeed(lower, "raft", "transfer", v3.name)
    assert "is a mirror" in lower.run("weft", "raft", "snapshot", check=False).stderr
    eventually(lambda: "is a mirror" in v1.run("weft", "raft", "remove", lower.name, check=False).stderr)


def test_a_mirror_outlives_its_parent_and_the_leader(cluster):
    v1, _, _ = cluster.up(3, *OPTIONS)
    upper, lower = join_chain(cluster)
    token = register(lower, "service")
    cluster.kill(upper)
    check_reads_and_writes(lower, v1, 1)
    cluster.kill(cluster.leader())
    check_reads_and_writes(lower, lower, 2)
    assert token_of(lower, "service") == token


@pytest.mark.parametrize("data_dir", [False, True], ids=["diskless", "with a directory"])
def test_a_restarted_mirror_keeps_its_registrations(cluster, data_dir):
    v1, _, _ = cluster.up(3, *OPTIONS)
    mirror = cluster.join(data_dir=data_dir)
    token = register(mirror, "service")
    cluster.restart(mirror, how=signal.SIGKILL)
    check_reads_and_writes(v1, mirror, 1)
    assert status(mirror)["is_mirror"] and token_of(mirror, "service") == token


def test_a_late_mirror_gets_a_snapshot_from_another_mirror(cluster, scratch):
    v1, _, _ = cluster.up(3, *OPTIONS)
    upper = join_far(cluster)
    for number in range(12):  # more than a mirror's ring holds
        (scratch / "value").write_text(f"{number:02}" * 250_000)
        succeed(upper, "config", "set", "--string", "--file", "value", f"key{number}")
    lower = join_far(cluster, upper)
    assert succeed(lower, "config", "ls") == succeed(v1, "config", "ls")
    assert "has loaded a snapshot" in lower.member.stderr or status(lower)["parent"] != upper.name
    check_reads_and_writes(v1, lower, 1)


def test_a_mirror_replaces_a_dead_voter(cluster):
    v1, v2, v3 = cluster.up(3, *OPTIONS, "--replace-after", "1s")
    spare = cluster.join()
    token = register(spare, "service")
    cluster.kill(v3)
    eventually(lambda: (spare.name, "voter") in [(each["name"], each["role"]) for each in status(v1)["members"]])
    eventually(lambda: status(spare)["failure_tolerance"] == 1)
    cluster.kill(v2)
    check_reads_and_writes(spare, v1, 1)
    cluster.restart(spare, how=signal.SIGKILL)
    assert token_of(spare, "service") == token and not status(spare)["is_mirror"]


@pytest.mark.full
def test_a_member_changes_between_raft_and_mirror(cluster):
    v1, _, _ = cluster.up(3, *OPTIONS)
    host = cluster.join("--role", "learner")
    token = register(host, "service")
    assert not status(host)["is_mirror"]
    cluster.restart(host, "--role", "mirror")
    eventually(lambda: health_of_mirrors(v1) == {host.name: "well"})
    check_reads_and_writes(host, v1, 1)
    succeed(host, "raft", "add", "--role", "learner", host.name)
    eventually(lambda: not status(host)["is_mirror"])
    check_reads_and_writes(v1, host, 2)
    succeed(host, "raft", "snapshot")
    assert token_of(host, "service") == token


@pytest.mark.full
@pytest.mark.parametrize("how", [signal.SIGKILL, signal.SIGSTOP], ids=["killed", "stopped"])
def test_only_the_sessions_of_a_lost_mirror_end(cluster, how):
    v1, _, _ = cluster.up(3, *OPTIONS, "--grace", "3s")
    upper, lower = join_chain(cluster)
    register(upper, "lost")
    token = register(lower, "kept")
    upper.member.popen.send_signal(how)
    eventually(lambda: succeed(lower, "registry", "ls", "--count", "lost") == "0\n")
    assert token_of(lower, "kept") == token
    assert status(v1)["state"] == "degraded" and health_of_mirrors(v1)[upper.name] == "silent"
    if how == signal.SIGSTOP:
        upper.member.popen.send_signal(signal.SIGCONT)
        check_reads_and_writes(lower, upper, 1)


@pytest.mark.full
def test_a_partitioned_mirror_is_stale_before_its_unique_name_is_free(cluster, network):
    voter, mirror = cluster.up(2, voters=1, mirrors=1)
    voter.run("weft", "config", "set", "x", 1)
    owner = mirror.start("weft", "registry", "register", "--unique", "boss", "--", "sleep", "infinity")
    voter.run("weft", "registry", "wait", "--timeout", "60s", "boss")

    network.switch.run("ip", "link", "set", mirror.name, "nomaster")
    eventually(lambda: voter.run("weft", "registry", "ls", "--count", "boss").stdout == "0\n")
    assert mirror.run("weft", "config", "get", "--read", "local", "--timeout", "1s", "x", check=False).returncode != 0
    assert mirror.run("weft", "config", "get", "--read", "stale", "x").stdout == "1\n"
    assert owner.wait() != 0
    voter.run("weft", "config", "set", "x", 2)

    network.switch.run("ip", "link", "set", mirror.name, "master", "br0")
    eventually(lambda: mirror.run("weft", "config", "get", "x", check=False).stdout == "2\n")


@pytest.mark.full
def test_mirrors_keep_their_locks_when_all_other_roots_than_the_voters_fail(cluster, network):
    hosts = cluster.up(20, mirrors=4)
    learners = {member["name"] for member in status(hosts[0])["members"] if member["role"] != "voter"}
    holders = [host.start("weft", "lock", host.name, "--", "sh", "-c", "echo held; exec sleep infinity")
               for host in hosts[-4:]]
    for holder in holders:
        holder.expect("held")
    network.switch.run("ip", "-batch", "-", input="".join(f"link set {name} nomaster\n" for name in learners))
    for host in hosts[-4:]:
        succeed(host, "config", "set", "x", 1)
    assert len(learners) == 13 and all(holder.popen.poll() is None for holder in holders)
