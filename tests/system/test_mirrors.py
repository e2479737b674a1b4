# SPDX-License-Identifier: Apache-2.0
"""Mirrors with real weftd processes. The protocol itself is tested in tests/core_services/mirror."""
import json
import signal

import pytest

from harness import eventually

VOTERS = "v1", "v2", "v3"


class Cluster:
    """Members on one host. A newcomer becomes a mirror once there are three."""

    def __init__(self, host, *options, grace="10m"):
        self.host, self.options = host, ("--grace", grace, "--mirror-threshold", 3, "--log", "info", *options)
        self.members = {}
        for name in VOTERS:
            self.start(name, "--founders", 3, "--data-dir", name, seeds=" ".join(VOTERS))
        eventually(lambda: self.status("v1")["failure_tolerance"] == 1, "three voters")

    def start(self, name, *options, seeds="v1 v2 v3"):
        self.members[name] = self.host.start("weftd", "--name", name, "--discovery", f"static {seeds}", *self.options,
                                             *options)

    def add_chain(self):
        """The mirrors `upper` and `lower`. They share a zone without voters, so the first feeds the second."""
        for name, seeds in ("upper", "v1 v2 v3"), ("lower", "upper"):
            self.start(name, "--zone", "far", seeds=seeds)
            self.weft(name, "config", "ls")

    def attempt(self, member, *command):
        return self.host.run("weft", *command, "--member", member, check=False)

    def weft(self, member, *command):
        """Repeats a command until it succeeds, since an election may interrupt it, and returns its output."""
        def succeed():
            done = self.attempt(member, *command)
            return done.returncode == 0 and done
        return eventually(succeed, f"{command} on {member}").stdout

    def status(self, member):
        return json.loads(self.weft(member, "status", "--json"))

    def health_of_mirrors(self, member):
        return {mirror["name"]: mirror["health"] for mirror in self.status(member)["mirrors"]}

    def register(self, member, name):
        """Returns the token."""
        self.weft(member, "config", "ls")
        self.host.start("weft", "registry", "register", "--member", member, name, "--", "sleep", "infinity")
        return self.token(member, name)

    def token(self, member, name):
        return json.loads(self.weft(member, "registry", "wait", "--json", name))["token"]

    def check_reads_and_writes(self, writer, reader, value):
        self.weft(writer, "config", "set", "x", value)
        assert self.weft(reader, "config", "get", "x") == f"{value}\n"


def test_a_mirror_serves_like_a_member(host):
    cluster = Cluster(host)
    cluster.add_chain()
    watch = host.start("weft", "config", "watch", "--member", "lower", "--from", 1, "--count", 4, "")
    cluster.check_reads_and_writes("lower", "v2", 1)
    cluster.check_reads_and_writes("v3", "lower", 2)
    cluster.weft("lower", "config", "set", "--ttl", "1s", "brief", 3)
    assert watch.wait() == 0 and watch.stdout.count("brief") == 2
    assert cluster.register("lower", "service") == cluster.token("v1", "service")

    eventually(lambda: cluster.health_of_mirrors("lower") == {"lower": "well", "upper": "well"})
    status = cluster.status("lower")
    assert status["is_mirror"] and [member["name"] for member in status["members"]] == list(VOTERS)
    eventually(lambda: "mirrors   2 of 2 are well" in cluster.weft("v2", "status"))
    cluster.weft("lower", "raft", "transfer", "v3")
    assert "is a mirror" in cluster.attempt("lower", "raft", "snapshot").stderr
    eventually(lambda: "is a mirror" in cluster.attempt("v1", "raft", "remove", "lower").stderr)


def test_a_mirror_outlives_its_parent_and_the_leader(host):
    cluster = Cluster(host)
    cluster.add_chain()
    token = cluster.register("lower", "service")
    cluster.members["upper"].kill()
    cluster.check_reads_and_writes("lower", "v1", 1)
    leader = eventually(lambda: cluster.status("lower")["leader"])
    cluster.members[leader].kill()
    cluster.check_reads_and_writes("lower", "lower", 2)
    assert cluster.token("lower", "service") == token


@pytest.mark.parametrize("options", [(), ("--data-dir", "m")], ids=["diskless", "with a directory"])
def test_a_restarted_mirror_keeps_its_registrations(host, options):
    cluster = Cluster(host)
    cluster.start("m", *options)
    token = cluster.register("m", "service")
    cluster.members["m"].kill()
    cluster.start("m", *options)
    cluster.check_reads_and_writes("v1", "m", 1)
    assert cluster.status("m")["is_mirror"] and cluster.token("m", "service") == token


def test_a_late_mirror_gets_a_snapshot_from_another_mirror(host):
    cluster = Cluster(host)
    cluster.start("upper", "--zone", "far")
    for number in range(12):  # more than a mirror's ring holds
        (host.directory / "value").write_text(f"{number:02}" * 250_000)
        cluster.weft("upper", "config", "set", "--string", "--file", "value", f"key{number}")
    cluster.start("lower", "--zone", "far", seeds="upper")
    assert cluster.weft("lower", "config", "ls") == cluster.weft("v1", "config", "ls")
    assert "has loaded a snapshot" in cluster.members["lower"].stderr or cluster.status("lower")["parent"] != "upper"
    cluster.check_reads_and_writes("v1", "lower", 1)


def test_a_mirror_replaces_a_dead_voter(host):
    cluster = Cluster(host, "--replace-after", "1s")
    cluster.start("spare", "--data-dir", "spare")
    token = cluster.register("spare", "service")
    cluster.members["v3"].kill()
    eventually(lambda: {"name": "spare", "role": "voter"}.items() <= cluster.status("v1")["members"][0].items())
    eventually(lambda: cluster.status("spare")["failure_tolerance"] == 1)
    cluster.members["v2"].kill()
    cluster.check_reads_and_writes("spare", "v1", 1)
    cluster.members["spare"].kill()
    cluster.start("spare", "--data-dir", "spare")
    assert cluster.token("spare", "service") == token and not cluster.status("spare")["is_mirror"]


@pytest.mark.full
def test_a_member_changes_between_raft_and_mirror(host):
    cluster = Cluster(host)
    cluster.start("m", "--data-dir", "m", "--role", "learner")
    token = cluster.register("m", "service")
    assert not cluster.status("m")["is_mirror"]
    cluster.members["m"].stop()
    cluster.start("m", "--data-dir", "m", "--role", "mirror")
    eventually(lambda: cluster.health_of_mirrors("v1") == {"m": "well"})
    cluster.check_reads_and_writes("m", "v1", 1)
    cluster.weft("m", "raft", "add", "--role", "learner", "m")
    eventually(lambda: not cluster.status("m")["is_mirror"])
    cluster.check_reads_and_writes("v1", "m", 2)
    cluster.weft("m", "raft", "snapshot")
    assert cluster.token("m", "service") == token


@pytest.mark.full
@pytest.mark.parametrize("how", [signal.SIGKILL, signal.SIGSTOP], ids=["killed", "stopped"])
def test_only_the_sessions_of_a_lost_mirror_end(host, how):
    cluster = Cluster(host, grace="3s")
    cluster.add_chain()
    cluster.register("upper", "lost")
    token = cluster.register("lower", "kept")
    cluster.members["upper"].popen.send_signal(how)
    eventually(lambda: cluster.weft("lower", "registry", "ls", "--count", "lost") == "0\n")
    assert cluster.token("lower", "kept") == token
    assert cluster.status("v1")["state"] == "degraded" and cluster.health_of_mirrors("v1")["upper"] == "silent"
    if how == signal.SIGSTOP:
        cluster.members["upper"].popen.send_signal(signal.SIGCONT)
        cluster.check_reads_and_writes("lower", "upper", 1)


@pytest.mark.full
def test_a_partitioned_mirror_is_stale_before_its_unique_name_is_free(network):
    voter, mirror = network.host(), network.host()
    for host, role in (voter, ("--founders", 1, "--voters", 1)), (mirror, ("--role", "mirror")):
        host.weftd("--security", "none", "--listen", f"udp:{host.address}:7000", "--discovery",
                   f"static udp:{voter.address}:7000", *role)
        host.await_cluster()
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
