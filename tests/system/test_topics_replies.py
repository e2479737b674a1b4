# SPDX-License-Identifier: Apache-2.0
"""Replies whose publishers close before their host knows of the subscription."""
import signal
import subprocess

import pytest

from harness import BUILD
from topic_helpers import subscribe

pytestmark = pytest.mark.full

ENV = {"PYTHONPATH": str(BUILD / "apps/bindings/python")}
LINGER_BYTES = 16 << 20
SERVE = """
import sys, weft
with weft.Node() as node, node.subscribe("request") as requests:
    for _ in range(200):
        with node.publisher(bytes(requests.receive().data).decode()) as reply:
            reply.publish(b"reply")
    sys.stdin.read()
"""
REQUEST = """
import weft
with weft.Node() as node, node.publisher("request") as requests:
    requests.wait_for_subscribers()
    for number in range(200):
        with node.subscribe(f"inbox.{number}") as inbox:
            requests.publish(f"inbox.{number}".encode())
            assert inbox.receive(timeout=30).data == b"reply"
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


def test_replies_are_delivered_although_requests_race_with_their_subscriptions(cluster):
    first, second = cluster.up(2, voters=1)
    first.start("/usr/bin/python3", "-c", SERVE, env=ENV, stdin=subprocess.PIPE)
    second.run("/usr/bin/python3", "-c", REQUEST, env=ENV)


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
