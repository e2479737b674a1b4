# SPDX-License-Identifier: Apache-2.0
"""Waiting until a subscription has taken effect."""
import signal
import subprocess
from pathlib import Path

import pytest

from harness import BUILD, eventually
from repair_helpers import weft
from topic_helpers import publish, subscribe

ENV = {"PYTHONPATH": str(BUILD / "apps/bindings/python")}
SYNC = "weft", "sub", "--sync"
# The requests go through a FIFO, which is faster than the subscription. No history can repair a loss.
SERVE = """
import sys, weft
with weft.Node() as node, node.publisher("feed.kept", history=0) as kept:
    print("ready", flush=True)
    for line in open("requests"):
        topic = line.strip()
        if topic == "feed.kept":
            kept.publish(b"reply")
        else:
            with node.publisher(topic, history=0) as publisher:
                publisher.publish(b"reply")
"""
REQUEST = """
import weft
with weft.Node() as node, open("requests", "w") as requests:
    for number in range(100):
        topic = "feed.kept" if number % 2 else f"réponse{number}"
        with node.subscribe(topic) as inbox:
            inbox.sync(timeout=30)
            print(topic, file=requests, flush=True)
            reply = inbox.receive(timeout=30)
            assert reply.data == b"reply", (number, reply)
"""
SYNC_ON_INPUT = """
import sys, weft
with weft.Node() as node, node.subscribe("t") as first:
    first.sync()
    print("ready", flush=True)
    for number, _ in enumerate(sys.stdin):
        with node.subscribe("t") as subscriber:
            print(number, "waiting", flush=True)
            try:
                subscriber.sync()
                print(number, "confirmed", flush=True)
            except weft.Error as error:
                print(number, "failed", error, flush=True)
"""
# The subscriptions fill the socket to a stopped weftd.
FILL_AND_PUBLISH = """
import os, signal, sys, weft
with weft.Node() as node, node.subscribe("first") as first:
    first.sync()
    print("ready", flush=True)
    input()
    for number in range(2000):
        node.subscribe(f"filler.{number}").close()
    with node.publisher("feed.a"):
        print("opened", flush=True)
        os.kill(os.getpid(), signal.SIGSTOP)
"""
CHURN = """
import weft
with weft.Node() as node:
    for number in range(500):
        with node.subscribe(f"inbox.{number}") as inbox:
            inbox.sync()
"""
REPLY_WHEN_CONTINUED = """
import os, signal, weft
with weft.Node() as node, node.subscribe("first") as first:
    first.sync()
    print("ready", flush=True)
    os.kill(os.getpid(), signal.SIGSTOP)
    with node.publisher("reply", history=0) as publisher:
        publisher.publish(b"late")
"""


@pytest.mark.parametrize("layout", [
    "remote", *(pytest.param(each, marks=pytest.mark.full) for each in ("local", "monitored", "sharded"))])
def test_a_request_that_takes_another_route_gets_its_reply(cluster, layout):
    first, second = cluster.up(2, *(["--data-workers", 2] if layout == "sharded" else []), voters=1)
    if layout in ("monitored", "sharded"):
        subscribe(second, "feed.>")
    first.run("mkfifo", "requests")
    server = first.start("/usr/bin/python3", "-c", SERVE, env=ENV)
    server.expect("ready")
    (first if layout == "local" else second).run("/usr/bin/python3", "-c", REQUEST, env=ENV)
    assert server.wait() == 0


def failure(host, *arguments, status=1):
    done = host.run(*SYNC, *arguments, check=False)
    assert done.returncode == status and "subscribed to" not in done.stderr, done
    return done.stderr


def started_publisher(host, topic):
    witness = subscribe(host, topic, "--count", 1)
    publisher = publish(host, topic, "--wait", 1)
    publisher.send(1, 1)
    assert witness.wait() == 0
    return publisher


@pytest.mark.virtual
def test_a_stopped_program_fails_it_only_if_it_may_publish_the_topic(cluster):
    first, second = cluster.up(2, voters=1)
    stopped = [subscribe(first, "feed.>"), started_publisher(first, "other"), started_publisher(first, "feed.a")]
    first.run(*SYNC, "--count", 0, ">")  # weftd has then met them all
    for process in stopped[:2]:
        process.popen.send_signal(signal.SIGSTOP)
    second.run("/usr/bin/python3", "-c", CHURN, env=ENV)  # it fills their sockets
    second.run(*SYNC, "--count", 0, "feed.a")
    stopped[2].popen.send_signal(signal.SIGSTOP)
    error = failure(second, "--count", 0, "feed.a")
    assert f"process {stopped[2].popen.pid} on {first.name} has not confirmed" in error
    error = failure(first, "--count", 0, "unrelated")  # they have never answered this session
    assert any(f"process {process.popen.pid} on this host" in error for process in stopped)
    waiting = second.start(*SYNC, "--count", 1, "feed.a")
    for process in stopped:
        process.popen.send_signal(signal.SIGCONT)
    waiting.expect("subscribed to")
    stopped[2].send(2, 2)
    assert waiting.wait() == 0 and waiting.stdout == "2\n"


@pytest.mark.virtual
def test_it_fails_while_a_weftd_is_away(cluster):
    first, second = cluster.up(2, voters=1)
    cluster.kill(second)
    failure(first, "--timeout", "500ms", "t", status=5)
    assert f"weftd on {second.name} has not confirmed" in failure(first, "t")
    assert "weftd on this host has not confirmed" in failure(second, "t")
    cluster.start(second)
    cluster.await_ready()
    for host in first, second:
        assert "subscribed to t" in host.run(*SYNC, "--count", 0, "t").stderr


def await_stop(process):
    eventually(lambda: ") T " in Path(f"/proc/{process.popen.pid}/stat").read_text())


def prompt(process):
    process.popen.stdin.write(b"\n")
    process.popen.stdin.flush()


@pytest.mark.virtual
def test_a_session_that_has_lost_its_weftd_waits_for_the_next(cluster):
    _, host = cluster.up(2, voters=1)
    client = host.start("/usr/bin/python3", "-c", SYNC_ON_INPUT, env=ENV, stdin=subprocess.PIPE)
    client.expect("ready")
    cluster.kill(host)
    prompt(client)
    client.expect("0 waiting")
    cluster.start(host)
    client.expect("0 confirmed")
    cluster.kill(host)
    prompt(client)
    client.expect("weftd on this host has not confirmed")


@pytest.mark.virtual
def test_an_absent_host_fails_it_across_a_restart_until_it_is_removed(cluster):
    first, second = cluster.up(2, voters=1)
    cluster.kill(second)
    cluster.restart(first)
    eventually(lambda: f"weftd on {second.name} has not confirmed" in failure(first, "t"))
    weft(first, "leave", second.name)
    eventually(lambda: first.run(*SYNC, "--count", 0, "t", check=False).returncode == 0)


@pytest.mark.virtual
def test_a_publisher_counts_although_it_opened_while_the_socket_to_weftd_was_full(cluster):
    first, second = cluster.up(2, "--grace", "10s", voters=1)
    program = second.start("/usr/bin/python3", "-c", FILL_AND_PUBLISH, env=ENV, stdin=subprocess.PIPE)
    program.expect("ready")
    second.member.popen.send_signal(signal.SIGSTOP)
    prompt(program)
    program.expect("opened")
    await_stop(program)
    second.member.popen.send_signal(signal.SIGCONT)
    cluster.await_ready()
    first.run(*SYNC, "--count", 0, "unrelated")
    assert f"process {program.popen.pid} on {second.name}" in failure(first, "--count", 0, "feed.a")


@pytest.mark.full
def test_a_stopped_program_that_was_not_asked_reaches_the_subscriber_when_it_continues(cluster):
    first, second = cluster.up(2, voters=1)
    program = second.start("/usr/bin/python3", "-c", REPLY_WHEN_CONTINUED, env=ENV)
    program.expect("ready")
    await_stop(program)
    first.run("/usr/bin/python3", "-c", CHURN, env=ENV)
    subscriber = first.start(*SYNC, "--count", 1, "reply")
    subscriber.expect("subscribed to")
    program.popen.send_signal(signal.SIGCONT)
    assert subscriber.wait() == 0 and subscriber.stdout == "late\n"


@pytest.mark.virtual
def test_a_synced_subscriber_is_told_of_a_host_that_joined_and_published_during_its_outage(cluster):
    first, second = cluster.up(2, voters=1)
    subscriber = second.start(*SYNC, "--json", "t")
    subscriber.expect("subscribed to")
    second.member.popen.send_signal(signal.SIGSTOP)
    cluster.join().run("weft", "pub", "t", input="1\n")
    second.member.popen.send_signal(signal.SIGCONT)
    eventually(lambda: subscriber.stdout, "the message or a report")


@pytest.mark.virtual
def test_it_stops_waiting_for_a_host_that_leaves_the_roster(cluster):
    first, second, third = cluster.up(3, voters=1)
    third.member.popen.send_signal(signal.SIGSTOP)
    waiting = second.start(*SYNC, "--count", 0, "t")
    weft(first, "leave", third.name)
    assert waiting.wait() == 0


@pytest.mark.virtual
def test_it_fails_if_the_named_member_does_not_run(network):
    assert "weftd on this host has not confirmed" in failure(network.host(), "--member", "absent", "--count", 0, "t")


def test_it_needs_no_weftd_on_a_single_host_and_takes_no_replay(network):
    host = network.host()
    publisher = host.start("weft", "pub", "t", stdin=subprocess.PIPE)
    subscriber = host.start(*SYNC, "--count", 1, "t")
    subscriber.expect("subscribed to t")
    publisher.popen.stdin.write(b"1\n")
    publisher.popen.stdin.close()
    assert subscriber.wait() == 0 and subscriber.stdout == "1\n"
    for option in "--from=start", "--group=g":
        assert "needs no --sync" in failure(host, option, "t", status=2)
