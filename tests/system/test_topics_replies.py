# SPDX-License-Identifier: Apache-2.0
"""Replies for subscriptions that have just opened."""
import signal
import subprocess
import time

import pytest

from harness import BUILD
from topic_helpers import publish, subscribe

pytestmark = pytest.mark.full

ENV = {"PYTHONPATH": str(BUILD / "apps/bindings/python")}
LINGER_BYTES = 16 << 20
SERVE = """
import contextlib, sys, weft
with weft.Node() as node, node.subscribe("request", policy=sys.argv[2]) as requests:
    kept = contextlib.nullcontext(node.publisher("inbox.all")) if sys.argv[1] == "kept" else None
    for _ in range(200):
        topic, number = bytes(requests.receive().data).split()
        with kept or node.publisher(topic.decode()) as reply:
            reply.publish(number)
    sys.stdin.read()
"""
REQUEST = """
import json, sys, weft
with weft.Node() as node, node.publisher("request", **json.loads(sys.argv[2])) as requests:
    requests.wait_for_subscribers()
    for number in range(200):
        topic = sys.argv[1].format(number)
        with node.subscribe(topic) as inbox:
            requests.publish(f"{topic} {number}".encode())
            reply = inbox.receive(timeout=30)
            assert reply.data == b"%d" % number, reply
"""
REQUEST_ON_INPUT = """
import sys, weft
with weft.Node() as node, node.publisher("request") as requests:
    requests.wait_for_subscribers()
    print("ready", flush=True)
    for number in map(int, sys.stdin):
        with node.subscribe("inbox.all") as inbox:
            requests.publish(b"inbox.all %d" % number)
            print(f"sent {number}.", flush=True)
            assert inbox.receive(timeout=20).data == b"%d" % number
        print(f"answered {number}.", flush=True)
"""
REPLY_ON_INPUT = """
import sys, weft
with weft.Node() as node, node.subscribe("request") as requests:
    requests.receive()
    size = int(input())
    with node.publisher("inbox") as reply:
        reply.publish(b"x" * size)
    print("closed", flush=True)
    sys.stdin.read()
"""


@pytest.mark.parametrize("topic, publisher", [("inbox.{}", "new"), ("inbox.all", "new"), ("inbox.all", "kept")])
@pytest.mark.parametrize("layout", ["local", "remote", "monitored", "sharded"])
def test_replies_are_delivered_although_requests_race_with_their_subscriptions(cluster, layout, topic, publisher):
    first, second, third = cluster.up(3, *(["--data-workers", 2] if layout == "sharded" else []), voters=1)
    if layout == "monitored":
        subscribe(third, "inbox.*")
    first.start("/usr/bin/python3", "-c", SERVE, publisher, "block", env=ENV, stdin=subprocess.PIPE)
    (first if layout == "local" else second).run("/usr/bin/python3", "-c", REQUEST, topic, "{}", env=ENV)


@pytest.mark.virtual
@pytest.mark.parametrize("options, policy", [
    ('{"high_priority": true}', "block"), ('{"block_limit": 1}', "block"), ("{}", "latest")])
def test_requests_that_favour_latency_get_their_replies(cluster, options, policy):
    first, second = cluster.up(2, voters=1)
    first.start("/usr/bin/python3", "-c", SERVE, "kept", policy, env=ENV, stdin=subprocess.PIPE)
    second.run("/usr/bin/python3", "-c", REQUEST, "inbox.all", options, env=ENV)


@pytest.mark.parametrize("outage, side", [
    ("restart", 0), ("restart", 1), ("stall", 0), ("stall", 1), ("partition", 0)])
def test_a_request_from_an_outage_gets_its_reply(cluster, outage, side):
    _, *hosts = cluster.up(3, "--grace", "20s", voters=1)
    hosts[0].start("/usr/bin/python3", "-c", SERVE, "kept", "block", env=ENV, stdin=subprocess.PIPE)
    client = hosts[1].start("/usr/bin/python3", "-c", REQUEST_ON_INPUT, env=ENV, stdin=subprocess.PIPE)
    client.expect("ready")
    host = hosts[side]
    begin, end = {
        "restart": (lambda: cluster.stop(host), lambda: cluster.start(host)),
        "stall": (lambda: host.member.popen.send_signal(signal.SIGSTOP),
                  lambda: host.member.popen.send_signal(signal.SIGCONT)),
        "partition": (lambda: cluster.network.block(*((host, other) for other in cluster.hosts)),
                      cluster.network.block)}[outage]
    for number, seconds in enumerate((0.5, 1.5, 2.5, 4)):
        begin()
        client.popen.stdin.write(b"%d\n" % number)
        client.popen.stdin.flush()
        client.expect(f"sent {number}.")
        time.sleep(seconds)
        end()
        client.expect(f"answered {number}.")
        cluster.await_ready()


@pytest.mark.parametrize("workers", [1, 2])
def test_a_subscriber_whose_first_offer_is_lost_with_a_weftd_misses_nothing(cluster, workers):
    _, first, second = cluster.up(3, "--grace", "60s", "--data-workers", workers, voters=1)
    local = subscribe(first, "feed.numbers")
    feed = publish(first, "feed.numbers")
    feed.send(1, 1)
    local.expect("feed.numbers 1")
    feed.popen.send_signal(signal.SIGSTOP)
    remote = subscribe(second, "feed.>")
    first.run("weft", "pub", "--wait", 2, "feed.numbers", input="weftd has the pattern\n")
    first.member.popen.send_signal(signal.SIGSTOP)
    feed.popen.send_signal(signal.SIGCONT)
    for number in range(2, 10):  # the first may precede the pattern
        feed.send(number, number)
        local.expect(f"feed.numbers {number}")
    cluster.restart(first, how=signal.SIGKILL)
    remote.expect("".join(f"feed.numbers {number}\n" for number in range(4, 10)))


def reply_before_the_pattern(cluster, size, stops_subscriber=False):
    first, second = cluster.up(2, "--grace", "10m", voters=1)
    server = first.start("/usr/bin/python3", "-c", REPLY_ON_INPUT, env=ENV, stdin=subprocess.PIPE)
    second.run("weft", "pub", "--wait", 1, "request", input="1\n")
    second.member.popen.send_signal(signal.SIGSTOP)
    try:
        inbox = subscribe(second, "inbox", "--json")
        server.popen.stdin.write(f"{size}\n".encode())
        server.popen.stdin.flush()
        server.expect("closed")
        if stops_subscriber:
            inbox.popen.send_signal(signal.SIGSTOP)
    finally:
        second.member.popen.send_signal(signal.SIGCONT)
    return server, inbox


@pytest.mark.virtual
@pytest.mark.parametrize("size", [10, 100_000, LINGER_BYTES + 1])
def test_a_reply_is_delivered_or_else_reported_if_it_is_too_large_to_keep(cluster, size):
    _, inbox = reply_before_the_pattern(cluster, size)
    inbox.expect("x" * size if size <= LINGER_BYTES else '"missed"')


@pytest.mark.virtual
def test_a_stopped_subscriber_does_not_keep_the_server_from_exiting(cluster):
    server, inbox = reply_before_the_pattern(cluster, 10, stops_subscriber=True)
    server.popen.stdin.close()
    assert server.wait() == 0
    inbox.kill()
