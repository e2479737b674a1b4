# SPDX-License-Identifier: Apache-2.0
"""Locks, elections, barriers, groups and monitors (docs/guide/coordination.md)."""
import json
import re
import signal

import pytest

from harness import BUILD, eventually

PATIENT = "--doubt", "60s"
HOLD = "--", "sh", "-c", "echo holds $WEFT_LOCK_TOKEN; exec sleep infinity"


@pytest.fixture
def member(host):
    host.weftd("--founders", 1).expect("is serving")
    return host


def await_queue(host, name, count):
    eventually(lambda: host.run("weft", "registry", "ls", name, check=False).stdout.count(f"default/{name}") == count,
               f"{count} instances of {name}")


def await_events(host, *types):
    eventually(lambda: all(each in host.run("weft", "events", "query", "weft.*", check=False).stdout for each in types),
               f"the events {types}")


def token(process):
    process.expect("holds")
    return int(process.stdout.split()[1])


def test_only_an_inheriting_child_keeps_a_held_session(member, program):
    def is_registered():
        return "demo/held" in member.run("weft", "registry", "ls").stdout

    assert member.start(program("held_session"), "fork").wait() == 0
    eventually(lambda: not is_registered(), "the name goes with the parent")
    parent = member.start(program("held_session"), "inherit")
    assert parent.wait() == 0
    member.run("weft", "config", "set", "later", "1")
    assert is_registered()
    parent.kill()
    eventually(lambda: not is_registered(), "the name goes with the child")


def test_library_calls(member, program):
    member.run(program("lock_user"), "api")


def test_a_killed_holder_passes_the_lock_on(member):
    first = member.start("weft", "lock", "job", *PATIENT, *HOLD)
    first.expect("holds")
    assert first.stderr == ""
    second = member.start("weft", "lock", "job", *PATIENT, *HOLD)
    await_queue(member, "job", 2)
    refused = member.run("weft", "lock", "job", "--no-wait", "--timeout", "60s", "--", "true", check=False)
    assert refused.returncode == 4 and f"pid {first.pid}" in refused.stderr
    assert member.run("weft", "lock", "job", "--timeout", "100ms", "--", "true", check=False).returncode == 5
    assert member.run("weft", "lock", "job", "--permits", 2, "--", "true", check=False).returncode == 4
    assert second.stdout == ""
    first.stop(signal.SIGKILL)
    assert token(second) > token(first)
    assert re.search(r"weft_lock_grants_total +1\b", member.run("weft", "stats", "weft_lock_*").stdout)
    assert second.stop() == 128 + signal.SIGTERM
    assert member.run("weft", "lock", "job", *PATIENT, "--", "sh", "-c", "exit 7", check=False).returncode == 7
    await_events(member, "weft.lock.requested", "weft.lock.lost", "weft.lock.released")


@pytest.mark.full
def test_a_stopped_holder_has_its_command_killed(member):
    holder = member.start("weft", "lock", "job", "--doubt", "3s", "--", "flock", "busy", *HOLD[1:])
    holder.expect("holds")
    holder.popen.send_signal(signal.SIGSTOP)
    member.run("flock", "busy", "true")
    assert holder.stop(signal.SIGCONT) == 4 and "the command was killed" in holder.stderr


@pytest.mark.parametrize("arguments", ["lock", "lock a", "lock a b -- true", "lock a --", "lock a -p 0 -- true",
                                       "lock a -d 1ms -- true", "elect a -z east", "barrier a", "barrier a -n 1025"])
def test_usage_errors(host, arguments):
    assert host.run("weft", *arguments.split(), check=False).returncode == 2


def test_a_barrier_opens_in_rounds_and_does_not_count_the_dead(member):
    def arrive():
        return member.start("weft", "barrier", "stage", "--count", 3, "--json")
    dead = arrive()
    await_queue(member, "stage", 1)
    dead.kill()
    await_queue(member, "stage", 0)
    waiting = [arrive(), arrive()]
    await_queue(member, "stage", 2)
    assert member.run("weft", "barrier", "stage", "--count", 2, check=False).returncode == 4
    assert [process.popen.poll() for process in waiting] == [None, None]
    waiting += [arrive() for _ in range(7)]
    assert [process.wait() for process in waiting] == [0] * 9
    rounds = [json.loads(process.stdout)["round"] for process in waiting]
    assert [rounds.count(number) for number in rounds] == [3] * 9 and rounds[0] == rounds[1] == min(rounds)
    assert member.run("weft", "barrier", "stage", "--count", 3, "--timeout", "100ms", check=False).returncode == 5


def test_an_election_prefers_a_zone_and_a_group_spans_hosts(cluster):
    east, west = cluster.up(2, host_options={"h1": ("--zone", "east"), "h2": ("--zone", "west")})
    candidates = []
    for host in west, west, east:
        candidates.append(host.start("weft", "elect", "boss", "-z", "east", "-e", f"c{len(candidates)}", *PATIENT,
                                     *HOLD))
        candidates[0].expect("holds")
        await_queue(west, "boss", len(candidates))
    assert candidates[2].stdout == ""
    candidates[0].stop()
    assert token(candidates[2]) > token(candidates[0]) and candidates[1].stdout == ""
    eventually(lambda: '"endpoint":"c2"' in west.run("weft", "elect", "boss", "--json", check=False).stdout)
    candidates[2].kill()
    assert token(candidates[1]) > token(candidates[2])
    candidates[1].stop()
    eventually(lambda: west.run("weft", "elect", "boss", check=False).returncode == 3)
    await_events(east, "weft.election.won")

    members = [host.start(BUILD / "apps/examples/group", "team", 3) for host in (east, west, west)]
    for process in members:
        eventually(lambda: process.stdout.count("hello from") == 3, "a greeting from each member")
    members[1].kill()
    members[2].expect(f"group-{members[1].pid}: exited")


@pytest.mark.full
def test_lock_histories_under_faults(cluster, network, scratch, program):
    hosts = cluster.up(3)
    contenders, history = {}, scratch / "history"
    history.touch()

    def contend(host):
        process = host.start(program("lock_user"), "contend", history)
        contenders[process.pid] = host, process

    def entries():
        text = history.read_text()
        return [tuple(map(int, line.split())) for line in text[:text.rfind("\n") + 1].splitlines()]

    def await_grants(count):
        before = len(set(entries()))
        eventually(lambda: len(set(entries())) >= before + count, "the lock passes on")

    def pin_holder():
        await_grants(10)
        (scratch / "hold").touch()
        eventually(lambda: len(set(entries()[-10:])) == 1, "one process keeps the lock")
        return contenders[entries()[-1][1]]

    for host in hosts * 2:
        contend(host)
    for fault in "kill", "stop", "restart weftd", "stop weftd", "partition":
        host, holder = pin_holder()
        if fault == "kill":
            holder.kill()
            contend(host)
        elif fault == "stop":
            holder.popen.send_signal(signal.SIGSTOP)
            (scratch / "hold").unlink()
            host.run("weft", "lock", "history", "--timeout", "1s", "--", "sh", "-c", f"echo 0 0 >>{history}",
                     check=False)
            holder.popen.send_signal(signal.SIGCONT)
        elif fault == "restart weftd":
            cluster.restart(host, how=signal.SIGKILL)
        elif fault == "stop weftd":
            losses = holder.stderr.count("lost:")
            host.member.popen.send_signal(signal.SIGSTOP)
            await_grants(1)
            eventually(lambda: holder.stderr.count("lost:") > losses, "the holder learns of its loss")
            host.member.popen.send_signal(signal.SIGCONT)
            host.await_cluster()
        else:
            losses = holder.stderr.count("lost:")
            members = [each.start(BUILD / "apps/examples/group", "team", 3) for each in hosts]
            observer, victim = members[hosts.index(host) - 1], members[hosts.index(host)]
            observer.expect(f"hello from group-{victim.pid}")
            network.switch.run("ip", "link", "set", host.name, "nomaster")
            await_grants(1)
            eventually(lambda: holder.stderr.count("lost:") > losses, "the holder learns of its loss")
            observer.expect(f"group-{victim.pid}: host-lost")
            network.switch.run("ip", "link", "set", host.name, "master", "br0")
        (scratch / "hold").unlink(missing_ok=True)

    mark = len(entries())
    alive = {pid for pid, (_, process) in contenders.items() if process.popen.poll() is None}
    assert len(alive) == 6
    eventually(lambda: {pid for _, pid in entries()[mark:]} == alive, "every contender gets the lock again")
    written = entries()
    tokens = [number for number, _ in written]
    assert tokens == sorted(tokens), "somebody wrote after a later holder"
    assert len(set(written)) == len(set(tokens)), "two processes had one token"
