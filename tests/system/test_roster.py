# SPDX-License-Identifier: Apache-2.0
"""All services have one view of the hosts: the roster, and who of it is reachable."""
import contextlib
import ctypes
import os
import re
import shutil
import signal
import time

import pytest

from cache_helpers import assert_gets, cache, put, random_file
from cluster import Cluster, all_alive, ask, await_states, states, succeed
from harness import SOURCE, eventually
from threads import threads_named
from topic_helpers import account, numbers, publish, subscribe

MISSING = "ab" * 32
NOT_FOUND, UNREACHABLE, PARTIAL = 3, 5, 6
CLONE = "has a copy of the data directory of a running member"
PTRACE_DETACH, PTRACE_SEIZE, PTRACE_INTERRUPT, WAIT_ALL = 17, 0x4206, 0x4207, 0x40000000


def boot_ids(host):
    return {member["name"]: member.get("boot_id") for member in ask(host, "members")["members"]}


@pytest.mark.full
@pytest.mark.parametrize("mirrors", [0, 1], ids=["member", "mirror"])
def test_a_duplicate_takes_no_part_in_the_overlay(cluster, mirrors):
    first, original = cluster.up(2, voters=1, mirrors=mirrors)
    if mirrors:
        succeed(first, "config", "get", "-n", "weft", "mirrors/h2")
    subscriber, before = subscribe(original, "feed", "--json"), boot_ids(first)
    clone = cluster.add("--name", original.name, *("--role", "mirror") * mirrors)
    for _ in range(2):  # the second time it remembers the cluster
        cluster.start(clone)
        clone.member.expect("is without a leader")
        assert_stays_out(clone)
        first.run("weft", "pub", "--wait", 1, "feed", input=numbers(10))
        assert boot_ids(first) == before and not states(clone)
        cluster.kill(clone)
    eventually(lambda: list(account(subscriber).values()) == [(10, 0)] * 2)


def assert_stays_out(clone):
    for _ in range(2):  # the first waits 5 s, after which the clone would have joined
        miss = cache(clone, "get", MISSING, "--timeout", "1m", check=False)
        assert miss.returncode == UNREACHABLE and "in no cluster" in miss.stderr


@pytest.mark.full
def test_a_duplicate_that_restarts_and_hears_nobody_stays_out_of_the_overlay(cluster, network):
    first, original = cluster.up(2, voters=1)
    clone = cluster.add("--name", original.name)
    cluster.start(clone).expect("another member is named h2")
    cluster.kill(clone)
    network.block((first, clone), (original, clone))
    cluster.start(clone).expect("is without a leader")
    assert_stays_out(clone)


def start_clone(cluster, original):
    clone = cluster.add(*original.options, "--name", original.name)
    shutil.copytree(cluster.directory / f"{original.name}-data", cluster.directory / f"{clone.name}-data")
    cluster.start(clone)
    return clone


@pytest.mark.parametrize("which", ["leader", *(pytest.param(which, marks=pytest.mark.full)
                                               for which in ("member", "unreachable member", "mirror"))])
def test_a_clone_is_refused_and_stays_out_while_the_original_restarts(cluster, network, which):
    first, second = cluster.up(2, voters=1, mirrors=int(which == "mirror"))
    original, other = (first, second) if which == "leader" else (second, first)
    if which == "mirror":
        succeed(first, "config", "get", "-n", "weft", "mirrors/h2")
    subscriber, before = subscribe(original, "feed", "--json"), boot_ids(other)
    if which == "unreachable member":  # so only the leader can tell
        original.run("ip", "route", "add", "blackhole", "10.77.0.3")
    clone = start_clone(cluster, original)
    clone.member.expect(CLONE)
    assert CLONE in clone.run("weft", "status", check=False).stdout
    other.run("weft", "pub", "--wait", 1, "feed", input=numbers(10))
    assert boot_ids(other) == before and not states(clone)
    cluster.restart(original, how=signal.SIGKILL)
    await_states([first, second], all_alive([first, second]))
    other.run("weft", "pub", "--wait", 1, "feed", input=numbers(10))
    eventually(lambda: list(account(subscriber).values()) == [(10, 0)] * 2)
    assert clone.address not in succeed(other, "status") and not states(clone)


@pytest.mark.full
@pytest.mark.parametrize("which", ["new mirror", "restarted mirror", "copied mirror", "copied member"])
def test_a_host_that_returns_after_another_has_taken_its_name_is_told_and_stays_out(cluster, which):
    first, original = cluster.up(2, voters=1, mirrors=int("mirror" in which))
    eventually(lambda: ask(original, "status").get("ready"))
    if "mirror" in which:
        succeed(first, "config", "get", "-n", "weft", "mirrors/h2")
    original.member.popen.send_signal(signal.SIGSTOP)
    if "copied" in which:
        successor = start_clone(cluster, original)
    else:
        cluster.start(successor := cluster.add(*original.options, "--name", original.name))
    eventually(lambda: ask(successor, "status").get("ready"))
    subscriber = subscribe(successor, "feed", "--json")
    await_states([first, successor], {"h1": "alive", "h2": "alive"})
    logged = len(first.member.stderr)
    if which == "restarted mirror":
        cluster.kill(original)
        cluster.start(original)
    else:
        original.member.popen.send_signal(signal.SIGCONT)
    reason = CLONE if "copied" in which else "another mirror has this name"
    eventually(lambda: reason in original.run("weft", "status", check=False).stdout)
    eventually(lambda: not states(original))
    assert_stays_out(original)
    await_states([first, successor], {"h1": "alive", "h2": "alive"})
    first.run("weft", "pub", "--wait", 1, "feed", input=numbers(10))
    eventually(lambda: list(account(subscriber).values()) == [(10, 0)])
    assert ask(successor, "status")["ready"] and "h2 is alive reason restarted" not in first.member.stderr[logged:]


@pytest.mark.full
@pytest.mark.parametrize("how", ["resumed", "restarted"])
def test_a_host_that_returns_without_a_leader_leaves_its_name_to_its_successor(cluster, how):
    leader, witness, original = cluster.up(3, voters=1, mirrors=1)
    succeed(leader, "config", "get", "-n", "weft", "mirrors/h3")
    await_states([witness, original], {"h1": "alive", "h2": "alive", "h3": "alive"})
    original.member.popen.send_signal(signal.SIGSTOP)
    cluster.start(successor := cluster.add(*original.options, "--name", original.name))
    eventually(lambda: ask(successor, "status").get("ready"))
    subscriber = subscribe(successor, "feed", "--json")
    eventually(lambda: "h3 is alive reason restarted" in witness.member.stderr)
    cluster.kill(leader)
    eventually(lambda: not ask(witness, "status", "--timeout", "1s"))
    logged = len(witness.member.stderr)
    if how == "restarted":
        cluster.kill(original)
        cluster.start(original)
    else:
        original.member.popen.send_signal(signal.SIGCONT)
    time.sleep(12)  # well beyond the 5 s for which any member yields after a stall
    assert "h3 is alive reason restarted" not in witness.member.stderr[logged:]
    witness.run("weft", "pub", "--wait", 1, "feed", input=numbers(10))
    eventually(lambda: list(account(subscriber).values()) == [(10, 0)])


@pytest.mark.full
def test_a_directory_moves_to_another_host_and_its_old_host_is_then_refused(cluster):
    first, old = cluster.up(2, voters=1)
    cluster.kill(old)
    moved = start_clone(cluster, old)
    eventually(lambda: ask(moved, "status").get("ready"))
    cluster.start(old).expect(CLONE)
    assert moved.address in succeed(first, "status") and ask(moved, "status")["ready"]


@pytest.mark.full
def test_a_host_that_keeps_stalling_gets_every_message(cluster):
    first, stalling = cluster.up(2, "--grace", "1m", voters=1)
    subscriber, publisher = subscribe(stalling, "feed", "--json"), publish(first, "feed", "--wait", 1)
    for number in range(1, 6):
        stalling.member.popen.send_signal(signal.SIGSTOP)
        eventually(lambda: states(first)["h2"] == "dead")
        publisher.send(number, number)
        stalling.member.popen.send_signal(signal.SIGCONT)
        eventually(lambda: list(account(subscriber).values()) == [(number, 0)])
        eventually(lambda: states(first)["h2"] == "alive")
    assert "h2 is alive reason damped" in first.member.stderr
    publisher.finish(6, 6)
    assert publisher.wait() == 0


@pytest.mark.full
def test_a_publisher_that_opens_after_the_grace_time_warns_and_the_subscriber_is_told(cluster):
    first, away = cluster.up(2, "--grace", "1s", voters=1)
    subscriber, earlier = subscribe(away, "feed", "--json"), publish(first, "feed", "--wait", 1)
    earlier.send(1, 1)
    subscriber.expect('"1"')
    away.member.popen.send_signal(signal.SIGSTOP)
    earlier.finish(2, 2)
    assert earlier.wait() == 1
    assert "has not confirmed topic feed" in first.run("weft", "pub", "feed", input=numbers(10)).stderr
    waiting = first.run("weft", "pub", "--wait", 1, "--timeout", "1s", "feed", input="", check=False)
    assert waiting.returncode != 0
    away.member.popen.send_signal(signal.SIGCONT)
    eventually(lambda: 10 in map(sum, account(subscriber).values()))


@pytest.mark.parametrize("mirrors", [0, pytest.param(1, marks=pytest.mark.full)], ids=["member", "mirror"])
def test_answers_about_all_hosts_name_a_host_that_the_overlay_has_never_seen(cluster, scratch, mirrors):
    first, second, away = cluster.up(3, "--grace", "1s", voters=1, mirrors=mirrors)
    if mirrors:
        succeed(second, "config", "get", "-n", "weft", "mirrors/h3")
    assert cache(second, "get", MISSING, check=False).returncode == NOT_FOUND
    cluster.kill(away)
    cluster.restart(second, how=signal.SIGKILL)
    miss = cache(second, "get", MISSING, "--timeout", "20s", check=False)
    assert miss.returncode == UNREACHABLE and "h3 (unreachable) did not answer" in miss.stderr
    path = random_file(scratch, 1000)
    blob = put(second, path)
    partial = cache(second, "broadcast", blob, "--timeout", "20s", check=False)
    assert partial.returncode == UNREACHABLE and "missing on h3" in partial.stderr
    assert_gets(first, blob, path, "--local")
    events = second.run("weft", "events", "query", "--timeout", "20s", check=False)
    assert events.returncode == PARTIAL and "host h3 is missing" in events.stderr
    second.start("weft", "events", "tail").expect("cannot read the events of h3")
    assert ask(second, "stats", "--all-hosts", "weft_raft_term")["missing"].count("h3") == 1
    if not mirrors:
        first.run("weft", "raft", "remove", "h3")
        eventually(lambda: cache(second, "get", MISSING, check=False).returncode == NOT_FOUND)
        for host in first, second:  # the overlay of the first still lists h3
            succeed(host, "events", "query")


@pytest.mark.full
def test_metrics_name_a_stopped_host_and_events_wait_for_one_that_is_starting(cluster):
    first, second = cluster.up(2, "--grace", "10m", voters=1)
    cluster.stop(second)
    await_states([first], {"h1": "alive", "h2": "left"})
    assert ask(first, "stats", "--all-hosts", "weft_raft_term")["missing"] == ["h2"]

    cluster.restart(first)
    query = first.start("weft", "events", "query", "weft.member.started", "--timeout", "60s")
    eventually(lambda: "h2 is missing" in first.run("weft", "events", "query", "--timeout", "1s", check=False).stderr)
    cluster.start(second)
    assert query.wait() == 0


@pytest.mark.full
def test_a_subscription_does_not_poll_an_absent_host_and_reads_it_when_it_returns(cluster: Cluster) -> None:
    def requests() -> int:
        lines = succeed(first, "stats", "weft_channel_received_messages_total").splitlines()
        return sum(int(line.split()[1]) for line in lines if "channel=weft.events " in line)

    first, away = cluster.up(2, "--grace", "1s", voters=1)
    cluster.kill(away)
    cluster.restart(first)
    tail = first.start("weft", "events", "tail", "app.*")
    tail.expect("cannot read the events of h2")
    began, before = time.monotonic(), requests()
    assert before
    time.sleep(3)
    assert requests() - before <= 2 * (time.monotonic() - began) + 3  # the list of hosts, and the reads of h1
    cluster.start(away)
    away.await_cluster()
    succeed(away, "events", "emit", "app.returned")
    tail.expect("app.returned")


@pytest.mark.full
def test_a_host_that_the_overlay_cuts_off_is_not_healthy(cluster):
    first, second, third = cluster.up(3, "--grace", "1s")
    eventually(lambda: ask(first, "status").get("state") == "healthy")
    succeed(first, "config", "set", "-n", "weft", "overlay/topology", "client-server:nobody")
    eventually(lambda: ask(first, "status").get("state") == "degraded")
    follower = second if cluster.leader() is first else first
    eventually(lambda: "cut off in the overlay" in follower.run("weft", "status").stdout)
    assert ask(follower, "status")["ready"] is False
    succeed(first, "overlay", "switch", "mesh")
    eventually(lambda: ask(first, "status").get("state") == "healthy")


@pytest.mark.full
def test_a_mirror_keeps_its_name_when_it_moves_to_another_address(cluster):
    first, mirror = cluster.up(2, voters=1, mirrors=1, data_dir=False)
    succeed(first, "config", "get", "-n", "weft", "mirrors/h2")
    cluster.restart(mirror, how=signal.SIGKILL, port=7001)
    eventually(lambda: ask(mirror, "status").get("ready"))
    assert ":7001" in succeed(first, "config", "get", "-n", "weft", "mirrors/h2")
    assert states(mirror) == {"h1": "alive", "h2": "alive"}


@pytest.mark.full
def test_a_leader_delists_a_passing_mirror_after_a_silent_minute_but_not_after_its_own_stall(cluster):
    leader, enrolled, dead, paused = cluster.up(4, voters=1, mirrors=3)
    for host in dead, paused:  # like hosts whose certificates were issued by hand
        succeed(leader, "config", "delete", "-n", "weft.enrollment", f"hosts/{host.name}")

    def is_listed(mirror):
        return leader.run("weft", "config", "get", "-n", "weft", f"mirrors/{mirror.name}", check=False).returncode == 0
    eventually(lambda: is_listed(dead) and is_listed(paused) and is_listed(enrolled))
    cluster.kill(enrolled)
    cluster.kill(dead)
    eventually(lambda: time.sleep(1) or not is_listed(dead), "the dead mirror is delisted", 120)
    for host in paused, leader:
        host.member.popen.send_signal(signal.SIGSTOP)
    time.sleep(2)
    leader.member.popen.send_signal(signal.SIGCONT)
    leader.member.expect("has stalled")
    time.sleep(5)
    assert is_listed(paused) and is_listed(enrolled)
    paused.member.popen.send_signal(signal.SIGCONT)


@pytest.mark.full
def test_a_mirror_that_restarts_without_a_leader_joins_the_overlay(cluster):
    first, second, third, mirror = cluster.up(4, mirrors=1)
    for host in second, third, mirror:
        cluster.kill(host)
    eventually(lambda: not ask(first, "status", "--timeout", "1s"))
    golden = (SOURCE / "tests/system/admitted-v1.txt").read_text()
    assert (cluster.directory / "h4-data/admitted").read_text() == golden
    cluster.start(mirror)
    eventually(lambda: states(mirror).get("h1") == "alive")
    eventually(lambda: boot_ids(first)["h4"] == boot_ids(mirror)["h4"] and states(first)["h4"] == "alive")
    cluster.kill(mirror)
    (cluster.directory / "h4-data/admitted").write_text(golden.replace("admitted 1", "admitted 2"))
    cluster.start(mirror).expect("is without a leader")
    assert_stays_out(mirror)


@pytest.mark.full
def test_a_host_whose_service_fails_to_start_is_not_ready(cluster):
    host, = cluster.up(1)
    eventually(lambda: ask(host, "status").get("ready"))
    names = set(re.findall(r"@(weft/\d+/@[0-9a-f]{16}@0)\n", host.run("cat", "/proc/net/unix").stdout))
    cluster.stop(host)
    occupy = """import signal, socket, sys
held = {name: socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET) for name in sys.argv[1:]}
for name, each in held.items():
    each.bind("\\0" + name)
print("bound", flush=True)
signal.pause()"""
    host.start("python3", "-c", occupy, *names).expect("bound")
    cluster.start(host)
    eventually(lambda: "a service has failed to start" in host.run("weft", "status", check=False).stdout)
    assert (ask(host, "status")["ready"], ask(host, "status")["state"]) == (False, "degraded")


@contextlib.contextmanager
def stopped_thread(process, name):
    """A signal would stop all threads of the process."""
    libc = ctypes.CDLL(None)
    thread, = threads_named(process.popen.pid, name)
    if libc.ptrace(PTRACE_SEIZE, thread, None, None) != 0:
        pytest.skip("ptrace is not allowed")
    try:
        assert libc.ptrace(PTRACE_INTERRUPT, thread, None, None) == 0
        os.waitpid(thread, WAIT_ALL)
        yield
    finally:
        libc.ptrace(PTRACE_DETACH, thread, None, None)


@pytest.mark.full
@pytest.mark.parametrize("thread, reason", [("data0", "a data worker"), ("mesh", "the overlay's thread")],
                         ids=["data", "overlay"])
def test_a_host_with_a_stuck_thread_is_not_ready(cluster, thread, reason):
    host, = cluster.up(1, voters=1, mode="listen")
    eventually(lambda: ask(host, "status").get("ready"))
    with stopped_thread(host.member, thread):
        eventually(lambda: f"{reason} does not respond" in host.run("weft", "status").stdout)
        assert ask(host, "status")["ready"] is False
    eventually(lambda: ask(host, "status").get("ready"))


@pytest.mark.full
def test_a_member_that_crashes_and_restarts_resets_its_encrypted_paths(cluster):
    first, second = cluster.up(2, voters=1, security="tls")

    def is_reset():  # a slow restart lets the paths time out first
        eventually(lambda: ask(second, "status").get("ready"))
        succeed(first, "ping", "h2", "--count", 3)
        before = len(first.member.stderr)
        cluster.restart(second, how=signal.SIGKILL)
        eventually(lambda: "has lost its link to h2" in first.member.stderr[before:])
        log = first.member.stderr[before:]
        return "has reset the path" in log and "does not answer" not in log
    eventually(is_reset)
