# SPDX-License-Identifier: Apache-2.0
"""`weft access`: rules that are stored once, and that every host enforces (docs/operate/access.md)."""
import json
import os
import shutil
import signal
import subprocess
import time

import pytest

from access_helpers import NOBODY, USER
from cluster import ask, succeed
from harness import SOURCE, eventually

needs_root = pytest.mark.skipif(os.geteuid() != 0, reason="only root can be a second user")
EVERYTHING = ["config:*", "registry:*", "topic:>", "cache:*", "event:*", "state:*"]
CORE = {"certificates": ["h1"], "write": EVERYTHING}
EDGE = {"certificates": ["h2"], "write": ["topic:metrics.>", "config:edge"]}
BY_CLUSTER = "the rules of the cluster must grant it"
WRITES = [("config", "set", "key", 1), ("registry", "register", "it", "--", "true"), ("cache", "put", "-"),
          ("events", "emit", "deploy"), ("state", "set", "flag", 1)]


def apply(host, *rules, options=(), weft=("weft",), check=True):
    return host.run(*weft, "access", "apply", "-", "--timeout", "60s", *options, input=json.dumps({"rules": rules}),
                    check=check)


def refusal(host, *command):
    done = host.run(*command, input="data\n", check=False)
    assert done.returncode == 1, done
    return done.stderr


def verdict(host, *question):
    done = host.run("weft", "access", "check", "--json", *question, check=False)
    answer = json.loads(done.stdout)
    assert done.returncode == (not answer["allowed"])
    return [(check["subject"], check["rules"], check["rule"]) for check in answer["checks"]]


def test_every_service_enforces_applied_rules_until_they_are_removed(cluster):
    core, edge = cluster.up(2, voters=1, security="tls")
    assert core.run("weft", "access", "show", check=False).returncode == 3
    orders = core.start("weft", "sub", "orders")
    publisher = edge.start("weft", "pub", "--wait", 1, "orders", stdin=subprocess.PIPE)
    publisher.popen.stdin.write(b"early\n")
    publisher.popen.stdin.flush()
    orders.expect("early")

    assert "on 2 hosts" in apply(core, CORE, EDGE).stdout
    for command in WRITES:
        assert BY_CLUSTER in refusal(edge, "weft", *command), command
        core.run("weft", *command, input="data")
    assert "rules deny" in refusal(edge, "weft", "pub", "unheard")
    edge.run("weft", "pub", "metrics.unheard", input="data\n")
    for command in ("pub", "orders"), ("sub", "orders"), ("access", "remove"):
        refusal(edge, "weft", *command)
    publisher.popen.stdin.write(b"late\n")
    publisher.popen.stdin.close()
    assert publisher.wait() == 1 and orders.stdout == "early\n"
    metrics = core.start("weft", "sub", "-n", 1, "metrics.>")
    edge.run("weft", "pub", "--wait", 1, "metrics.load", input="7\n")
    metrics.expect("7")
    edge.run("weft", "config", "set", "-n", "edge", "key", 1)

    assert ask(edge, "access", "show")["rules"] == [CORE, EDGE]
    assert verdict(core, "--host", "h2", "write", "topic:metrics.load") == [("host", "cluster", 2)]
    assert verdict(edge, "write", "topic:orders") == [("host", "cluster", None)]
    assert "granted by rule 1 of the cluster" in edge.run("weft", "access", "check", "--host", "h1", "read",
                                                          "state:flag").stdout
    core.run("weft", "access", "remove", "--timeout", "60s")
    for command in *WRITES, ("pub", "orders"):
        edge.run("weft", *command, input="data\n")
    assert not list(cluster.directory.glob("*-data/access-rules"))


def test_a_host_applies_its_own_rules_to_what_it_receives(cluster):
    core, edge = cluster.create(2, voters=1, security="tls")
    for host, grants in (core, ["state:edge/*"]), (edge, EVERYTHING):
        (cluster.directory / f"{host.name}.rules").write_text(
            json.dumps({"rules": [CORE, {"certificates": ["h2"], "write": grants}]}))
        cluster.start(host, "--rules", f"{host.name}.rules")
    cluster.await_ready()
    apply(core, CORE, {"certificates": ["h2"], "write": EVERYTHING})
    assert "the rules of member h1" in refusal(edge, "weft", "config", "set", "key", 1, "--timeout", "60s")

    def value(host, name):
        return host.run("weft", "state", "get", name, check=False).stdout.strip()
    for name in "changed", "removed":
        core.run("weft", "state", "set", name, "old")
        eventually(lambda: value(edge, name) == "old")
    for command in ("set", "changed", "new"), ("rm", "removed"), ("set", "added", "new"), ("set", "edge/own", "new"):
        edge.run("weft", "state", *command)
    core.member.expect("denied certificate h2: write state:added")
    edge.member.expect("the rules deny replicated data")
    eventually(lambda: "denied by access rules" in edge.run("weft", "stats", "problem").stdout, "the problem")
    assert edge.member.stop() == 0  # it has handed over, so h1 has also pulled all that differs
    assert "no other host has confirmed the replicated data" in edge.member.stderr
    assert [value(core, name) for name in ("changed", "removed", "added", "edge/own")] == ["old", "old", "", "new"]


@pytest.mark.full
def test_the_leaders_denial_reaches_a_mirror_below_another(cluster):
    leader, *mirrors = cluster.create(10, voters=1, mirrors=9)  # a parent has at most 8 children
    (cluster.directory / "own").write_text(json.dumps({"rules": [CORE]}))
    cluster.start(leader, "--rules", "own")
    for host in mirrors:
        cluster.start(host)
    cluster.await_ready()
    apply(leader, {"certificates": ["*"], "write": EVERYTHING})
    assert any(each["parent"] != "h1" for each in ask(leader, "status")["mirrors"])
    for host in mirrors:
        assert "the rules of member h1" in refusal(host, "weft", "config", "set", "key", 1, "--timeout", "60s")


def test_replicated_data_from_before_the_rules_still_spreads(cluster):
    core, edge, late = cluster.up(3, voters=1)
    core.run("weft", "state", "set", "removed", "old")
    eventually(lambda: late.run("weft", "state", "get", "removed", check=False).returncode == 0)
    assert late.member.stop() == 0
    edge.run("weft", "state", "set", "added", "new")
    edge.run("weft", "state", "rm", "removed")
    eventually(lambda: core.run("weft", "state", "get", "removed", check=False).returncode == 3)
    apply(core, CORE, EDGE, {"certificates": ["h3"], "read": EVERYTHING})
    cluster.start(late)
    eventually(lambda: late.run("weft", "state", "get", "added", check=False).stdout == "new\n" and
               late.run("weft", "state", "get", "removed", check=False).returncode == 3)


def test_the_removal_of_a_host_that_missed_the_rules_spreads_only_if_they_permit_it(cluster):
    core, edge, reader = cluster.up(3, voters=1, security="tls")

    def names(host):
        return [name for name in ("kept", "edge/own")
                if not host.run("weft", "state", "get", name, check=False).returncode]
    for name in "kept", "edge/own":
        core.run("weft", "state", "set", name, "old")
    eventually(lambda: names(edge) == names(reader) == ["kept", "edge/own"])
    cluster.network.block((edge, core), (edge, reader))
    rules = CORE, {"certificates": ["h2"], "write": ["state:edge/*"]}, {"certificates": ["*"], "read": EVERYTHING}
    assert apply(core, *rules, options=["--timeout", "3s"], check=False).returncode == 5
    reader.member.expect("changed the access rules")
    for name in "kept", "edge/own":
        edge.run("weft", "state", "rm", name)
    cluster.kill(edge)
    cluster.network.block((edge, core))  # so the permitted removal must pass a host that may write nothing
    cluster.start(edge)
    eventually(lambda: names(core) == ["kept"], "the permitted removal")
    edge.member.expect("the rules deny replicated data")
    cluster.network.block()
    late = cluster.join()
    late.member.expect("weftd is ready")  # it serves reads while it still pulls the data
    cluster.stop(edge)
    assert names(core) == names(reader) == names(late) == ["kept"]
    core.run("weft", "state", "rm", "kept")
    eventually(lambda: not names(late))


@needs_root
@pytest.mark.parametrize("repeated_by", ["program", pytest.param("member", marks=pytest.mark.full)])
def test_a_write_that_is_repeated_under_new_rules_is_denied_only_if_it_has_no_effect(cluster, program, repeated_by):
    file = cluster.directory / "rules"
    file.write_text(json.dumps({"rules": [{"users": [USER], "certificates": ["*"], "write": EVERYTHING}]}))
    hosts = cluster.up(4, "--rules", "rules", "--allowed-uids", USER, "--election-timeout", "2s")
    leader = cluster.leader()
    followers = [host for host in hosts[:3] if host is not leader]
    host = leader if repeated_by == "program" else hosts[3]
    writer = host.start(*NOBODY[:-1], program("line_writer"), stdin=subprocess.PIPE)

    def write(key):
        writer.popen.stdin.write(f"{key}\n".encode())
        writer.popen.stdin.flush()
        writer.expect(f"writing {key}")
    write("first")
    writer.expect("first: done")
    for each in followers:
        each.member.popen.send_signal(signal.SIGSTOP)
    write("second")
    time.sleep(0.1)  # usually the leader has appended it by then; either outcome is checked
    file.write_text(json.dumps({"rules": [{"certificates": ["h1", "h2", "h3"], "write": EVERYTHING}]}))
    leader.member.popen.send_signal(signal.SIGHUP)
    time.sleep(1.2)  # until the retransmit
    for each in followers:
        each.member.popen.send_signal(signal.SIGCONT)
    writer.expect("second: ")
    leader.run("weft", "config", "set", "later", 1, "--timeout", "60s")
    is_stored = leader.run("weft", "config", "get", "second", check=False).returncode == 0
    assert ("second: done" if is_stored else "second: WEFT_EACCES") in writer.stdout


def test_a_repeated_write_that_never_took_effect_is_denied(cluster, program):
    host, = cluster.up(1, voters=1)
    writer = host.start(program("line_writer"), stdin=subprocess.PIPE, bufsize=0)
    writer.popen.stdin.write(b"first\n")
    writer.expect("first: done")
    host.member.popen.send_signal(signal.SIGSTOP)
    writer.popen.stdin.write(b"second\n")
    writer.expect("writing second")
    (cluster.directory / "rules").write_text(json.dumps({"rules": [{"certificates": ["h1"], "read": EVERYTHING}]}))
    cluster.restart(host, "--rules", "rules", how=signal.SIGKILL)
    writer.expect("second: WEFT_EACCES")
    assert host.run("weft", "config", "get", "second", check=False).returncode == 3


def test_a_publisher_without_subscribers_fails_if_weftd_does_not_answer(cluster):
    host, = cluster.up(1, voters=1)
    apply(host, {"certificates": ["h1"], "write": ["config:*"]})
    earlier = host.start("weft", "pub", "unheard", stdin=subprocess.PIPE)
    time.sleep(0.3)  # usually it has met weftd by then, unlike the later one
    host.member.popen.send_signal(signal.SIGSTOP)
    later = host.start("weft", "pub", "unheard", stdin=subprocess.PIPE)
    for publisher in earlier, later:
        publisher.popen.stdin.write(b"data\n")
        publisher.popen.stdin.close()
    for publisher in earlier, later:
        assert publisher.wait() != 0 and "a weftd stayed away" in publisher.stderr
    host.member.popen.send_signal(signal.SIGCONT)


def test_a_publisher_without_subscribers_succeeds_once_its_host_has_no_weftd(cluster):
    host, = cluster.up(1, "--grace", "1s", voters=1)
    apply(host, {"certificates": ["h1"], "write": EVERYTHING})
    earlier = host.start("weft", "pub", "unheard", stdin=subprocess.PIPE)
    time.sleep(0.3)  # usually it has met weftd by then
    cluster.kill(host)
    host.run("weft", "pub", "unheard", input="data\n")
    time.sleep(2)  # beyond the grace time
    earlier.popen.stdin.write(b"data\n")
    earlier.popen.stdin.close()
    assert earlier.wait() == 0, earlier.stderr


@needs_root
def test_users_need_a_grant_from_the_cluster_and_from_the_hosts_file(cluster):
    host, = cluster.up(1, "--allowed-uids", USER, voters=1)
    assert "may not change the cluster's" in apply(host, {"users": ["*"], "write": EVERYTHING}, weft=NOBODY,
                                                   check=False).stderr
    host.run("weft", "config", "set", "-n", "secret", "key", "public")
    watch = host.start(*NOBODY, "config", "watch", "-n", "secret")
    eventually(lambda: host.run("weft", "config", "set", "-n", "secret", "tick", os.urandom(4).hex() + "x") and
               "tick" in watch.stdout, "the watch")
    apply(host, {"users": [USER], "write": ["config:shop", "config:bank"]})
    host.run("weft", "config", "set", "-n", "secret", "key", "hidden")
    assert watch.wait() != 0 and "hidden" not in watch.stdout
    assert host.run(*NOBODY, "config", "get", "-n", "secret", "key", check=False).stdout == ""
    for command in WRITES:
        assert f"user {USER} may not" in refusal(host, *NOBODY, *command), command
    host.run(*NOBODY, "config", "set", "-n", "bank", "key", 1)

    (cluster.directory / "own").write_text(json.dumps({"rules": [{"users": [USER], "write": ["config:s*"]}]}))
    cluster.restart(host, "--rules", "own")
    host.run(*NOBODY, "config", "set", "-n", "shop", "key", 1)
    assert "the rules of member h1" in refusal(host, *NOBODY, "config", "set", "-n", "bank", "key", 2)
    assert BY_CLUSTER in refusal(host, *NOBODY, "config", "set", "-n", "secret", "key", 2)
    assert verdict(host, "--user", USER, "write", "config:bank") == [("user", "cluster", 1), ("user", "file", None)]
    apply(host, CORE)  # these name no users
    host.run(*NOBODY, "config", "set", "-n", "secret", "key", 2)


@needs_root
def test_a_lock_out_needs_force_and_a_voter_can_end_it(cluster):
    voter, learner = cluster.up(2, "--allowed-uids", USER, voters=1)
    assert "lock this host out" in apply(voter, EDGE, check=False).stderr
    assert voter.run("weft", "access", "show", check=False).returncode == 3
    apply(voter, CORE, {"users": [USER], "write": ["config:*"]})
    assert "lock you out" in apply(voter, CORE, weft=NOBODY, check=False).stderr
    apply(voter, EDGE, options=["--force"])
    assert BY_CLUSTER in refusal(voter, "weft", "config", "set", "key", 1)
    assert BY_CLUSTER in refusal(learner, "weft", "access", "remove")
    refusal(voter, *NOBODY, "access", "remove")
    apply(voter, CORE)
    voter.run("weft", "config", "set", "key", 1)


@pytest.mark.parametrize("mirrors", [0, pytest.param(1, marks=pytest.mark.full)])
def test_the_rules_outlast_a_restart_without_a_leader(cluster, mirrors):
    core, edge = cluster.up(2, voters=1, mirrors=mirrors)
    apply(core, CORE, EDGE)
    for host in edge, core:
        cluster.kill(host)
    cluster.start(edge)
    for command in ("events", "emit", "deploy"), ("state", "set", "flag", 1), ("cache", "put", "-"):
        def attempt():
            done = edge.run("weft", *command, input="data", check=False)
            assert done.returncode != 0, command
            return BY_CLUSTER in done.stderr
        eventually(attempt, f"{command} is denied")


@pytest.mark.full
def test_a_host_that_does_not_confirm_is_named_and_catches_up(cluster):
    core, edge = cluster.up(2, voters=1)
    edge.member.popen.send_signal(signal.SIGSTOP)
    done = apply(core, CORE, EDGE, options=["--timeout", "3s", "--json"], check=False)
    assert done.returncode == 5 and json.loads(done.stdout)["unconfirmed"] == ["h2"]
    edge.member.popen.send_signal(signal.SIGCONT)
    edge.member.expect("changed the access rules")
    assert BY_CLUSTER in refusal(edge, "weft", "events", "emit", "deploy")


def test_a_member_that_the_overlay_has_not_seen_is_named_until_it_is_removed(cluster):
    core, edge = cluster.up(2, voters=1)
    for host in edge, core:
        cluster.kill(host)
    cluster.start(core)
    eventually(lambda: core.run("weft", "config", "set", "key", 1, check=False).returncode == 0 and
               core.run("weft", "members", check=False).returncode == 0, "the restart")
    done = apply(core, CORE, EDGE, options=["--timeout", "2s", "--json"], check=False)
    assert done.returncode == 5 and json.loads(done.stdout)["unconfirmed"] == ["h2"]
    core.run("weft", "raft", "remove", "h2")
    assert "on 1 host" in apply(core, CORE).stdout


def test_a_dead_member_that_is_removed_need_not_confirm(cluster):
    core, edge = cluster.up(2, voters=1)
    cluster.kill(edge)
    core.run("weft", "raft", "remove", "h2")
    assert "on 1 host" in apply(core, CORE, options=["--timeout", "15s"]).stdout


def test_the_saved_rules_of_version_1_open_and_damaged_ones_stop_weftd(cluster):
    host, = cluster.create(1, voters=1)
    saved = cluster.directory / "h1-data/access-rules"
    saved.parent.mkdir(0o700)
    golden = SOURCE / "tests/system/access-rules-v1"
    saved.write_text(golden.read_text().replace("topic", "cache"))
    assert cluster.start(host).wait() != 0 and "access-rules is damaged" in host.member.stderr
    shutil.copy(golden, saved)
    cluster.start(host, "--founders", 3)
    eventually(lambda: BY_CLUSTER in host.run("weft", "cache", "put", "-", input="data", check=False).stderr)


def test_unreadable_rules_change_nothing(cluster):
    host, = cluster.up(1, voters=1)
    apply(host, {"certificates": ["h1"], "write": ["config:*"]})
    for text, why in [("", "is required"), ("rules: [{users: [1], read: [shop]}]", "rule 1"),
                      ("#" * 65537, "limit of 64 KiB")]:
        done = host.run("weft", "access", "apply", "-", input=text, check=False)
        assert done.returncode == 1 and why in done.stderr
    host.run("weft", "config", "set", "-n", "weft", "access/rules", "nonsense")
    eventually(lambda: "access/rules is ignored" in succeed(host, "top", "-n", 1), "the problem")
    assert BY_CLUSTER in refusal(host, "weft", "events", "emit", "deploy")
