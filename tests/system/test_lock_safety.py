# SPDX-License-Identifier: Apache-2.0
"""A holder that is cut off stops before the next one starts (docs/internals/lock-safety.md)."""
import pytest

from cluster import succeed
from harness import SOURCE, eventually

HOLDERS = {"lock": ("lock",), "election": ("elect",), "name": ("registry", "register", "--unique", "--standby")}
HOLD = "sh", "-c", "echo holds; sleep 600"


def drop_packets(source, destination):
    source.run("ip", "neigh", "replace", destination.address, "lladdr", "02:00:00:00:00:99", "dev", "eth0",
               "nud", "permanent")


def full(*values):
    return pytest.param(*values, marks=pytest.mark.full)


@pytest.mark.parametrize("role, direction, options, doubt", [
    ("follower", "out", "--grace 1s", "2s"),
    full("follower", "out", "--grace 1s", "12s"),
    full("follower", "out", "--election-timeout 1s", "2s"),
    full("leader", "in", "--grace 1s", "2s"),
    full("mirror", "out", "--grace 1s", "2s")])
def test_a_one_way_partition_never_gives_two_holders(cluster, role, direction, options, doubt):
    mirrors = int(role == "mirror")
    hosts = cluster.up(3 + mirrors, *options.split(), mirrors=mirrors)
    leader = cluster.leader()
    victim = leader if role == "leader" else [host for host in hosts if host is not leader][-1]
    others = [host for host in hosts if host is not victim]
    first = [victim.start("weft", *words, name, "--doubt", doubt, "--", "flock", name, *HOLD)
             for name, words in HOLDERS.items()]
    for holder in first:
        holder.expect("holds")
    # flock fails if the first command still runs.
    second = [others[0].start("weft", *words, name, "--doubt", "1m", "--", "flock", "--nonblock", name, "true")
              for name, words in HOLDERS.items()]
    for other in others:
        drop_packets(*((victim, other) if direction == "out" else (other, victim)))
    assert [holder.wait() for holder in second] == [0, 0, 0]
    for holder in first:
        assert holder.wait() in (4, 5) and "the command was killed" in holder.stderr
    for host in hosts:
        host.run("ip", "neigh", "flush", "dev", "eth0", "nud", "permanent")
    eventually(lambda: victim.run("weft", "lock", "lock", "--", "true", check=False).returncode == 0, "the lock again")


@pytest.mark.full
def test_a_name_waits_for_its_owners_doubt_time_but_not_for_a_waiters(cluster):
    leader, victim = cluster.up(2, "--grace", "1s", voters=1)
    owner = victim.start("weft", *HOLDERS["name"], "name", "--tags", "weft.doubt=1", "--doubt", "10m", "--", *HOLD)
    other = victim.start("weft", *HOLDERS["name"], "other", "--tags", "my.weft.doubt=600000,weft.doubt=-1", "--", *HOLD)
    for holder in owner, other, victim.start("weft", "lock", "job", "--", *HOLD):
        holder.expect("holds")
    victim.start("weft", "lock", "job", "--doubt", "10m", "--", *HOLD)
    eventually(lambda: succeed(leader, "registry", "ls", "job").count("default/job") == 2, "the waiter")
    cluster.network.block((leader, victim))
    leader.run("weft", "lock", "job", "--", "true")
    leader.run("weft", *HOLDERS["name"], "other", "--", "true")
    assert leader.run("weft", "registry", "register", "--unique", "name", "--", "true", check=False).returncode == 4
    cluster.network.block()
    succeed(victim, "registry", "lookup", "name")
    assert owner.popen.poll() is None


@pytest.mark.full
def test_an_owner_that_learns_of_its_loss_stops_before_its_doubt_time(cluster):
    host, = cluster.up(1, voters=1)
    owner = host.start("weft", *HOLDERS["name"], "name", "--doubt", "10m", "--", *HOLD)
    owner.expect("holds")
    host.run("weft", "backup", "backup")
    host.run("weft", "restore", "backup", "--name", host.name, "--data-dir", "restored")
    cluster.restart(host, "--data-dir", "restored")
    assert owner.wait() == 4 and "default/name is lost" in owner.stderr


def test_a_long_election_timeout_is_remembered_across_a_restart(host):
    golden, file = (SOURCE / "tests/system/lease-v1.txt").read_text(), host.directory / "data/lease"

    def run_member(*options):
        member = host.weftd("--founders", 1, "--data-dir", "data", *options)
        host.await_cluster()
        assert member.stop() == 0
        return member.stderr

    run_member()
    assert not file.exists()
    run_member("--election-timeout", "1500ms")
    assert file.read_text() == golden
    assert "cannot be read" not in run_member() and file.read_text() == golden
    file.write_text(golden.replace("lease 1 ", "lease 2 "))
    assert "lease cannot be read" in run_member()


@pytest.mark.full
def test_a_release_that_fails_is_reported(host):
    member = host.weftd("--founders", 1)
    host.await_cluster()
    holder = host.start("weft", "lock", "--doubt", "10m", "turn", "--",
                        "sh", "-c", "echo holds; until [ -e stop ]; do sleep 0.1; done")
    holder.expect("holds")
    assert member.stop() == 0
    (host.directory / "stop").touch()
    assert holder.wait() == 0 and "turn could not be released" in holder.stderr
