# SPDX-License-Identifier: Apache-2.0
"""A holder that is cut off stops before the next one starts (docs/lock-safety.md)."""
import pytest

from harness import eventually

HOLDERS = {"lock": ("lock",), "election": ("elect",), "name": ("registry", "register", "--unique", "--standby")}


def drop_packets(source, destination):
    source.run("ip", "neigh", "replace", destination.address, "lladdr", "02:00:00:00:00:99", "dev", "eth0",
               "nud", "permanent")


def full(*values):
    return pytest.param(*values, marks=pytest.mark.full)


@pytest.mark.parametrize("role, direction, options", [
    ("follower", "out", "--grace 1s"),
    full("follower", "out", "--election-timeout 1s"),
    full("leader", "in", "--grace 1s"),
    full("mirror", "out", "--grace 1s")])
def test_a_one_way_partition_never_gives_two_holders(cluster, role, direction, options):
    mirrors = int(role == "mirror")
    hosts = cluster.up(3 + mirrors, *options.split(), mirrors=mirrors)
    leader = cluster.leader()
    victim = leader if role == "leader" else [host for host in hosts if host is not leader][-1]
    others = [host for host in hosts if host is not victim]
    first = [victim.start("weft", *words, name, "--", "flock", name, "sh", "-c", "echo holds; sleep 600")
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
