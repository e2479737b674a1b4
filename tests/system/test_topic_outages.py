# SPDX-License-Identifier: Apache-2.0
"""Sessions that publish while their weftd is down or hangs."""
import itertools
import signal
import subprocess

import pytest

from cluster import all_alive, await_states
from harness import compile_c, eventually
from topic_helpers import subscribe

pytestmark = pytest.mark.full

# With an argument, the session is on a worker that only its own calls poll.
PUBLISH_EACH_LINE = r"""
#include <stdio.h>
#include <string.h>
#include <weft/topic.h>
#include <weft/weft.h>
int main(int argc, char **argv)
{
    struct weft_node *node = NULL;
    struct weft_topics *topics;
    struct weft_publisher *publisher;
    char line[64];
    struct weft_node_opts opts;

    weft_node_opts_init(&opts, sizeof opts);
    opts.worker_count = 0;
    if ((argc > 1 && weft_node_open(&opts, &node)) ||
        weft_topics_open(node, node ? weft_node_worker(node, 0) : NULL, NULL, &topics))
        return 2;
    while (scanf("%63s", line) == 1) {
        int rc = weft_publisher_open(topics, "t", NULL, &publisher) ?: weft_publish(publisher, line, strlen(line))
                 ?: weft_publisher_flush(publisher, WEFT_NEVER);

        rc = weft_publisher_close(&publisher) ?: rc;
        printf("%s: %s\n", line, rc ? weft_last_error() : "ok");
        fflush(stdout);
    }
    return weft_topics_close(&topics) < 0;
}
"""


def start_session(host, scratch, *arguments):
    (scratch / "session.c").write_text(PUBLISH_EACH_LINE)
    return host.start(compile_c(scratch / "session.c", scratch / "session"), *arguments, stdin=subprocess.PIPE)


def publishes(session, word):
    session.popen.stdin.write(f"{word}\n".encode())
    session.popen.stdin.flush()
    session.expect(f"{word}: ")
    return f"{word}: ok" in session.stdout


@pytest.mark.parametrize("arguments", [(), ("worker",)], ids=["blocking", "worker"])
@pytest.mark.parametrize("has_subscriber", [True, False], ids=["read", "unread"])
@pytest.mark.parametrize("outage", ["stop", "hang"])
def test_the_first_publisher_after_a_long_outage_succeeds(cluster, scratch, arguments, has_subscriber, outage):
    first, second = hosts = cluster.up(2, "--grace", "1s", voters=1)
    topic = "t" if has_subscriber else "other"
    subscriber = subscribe(second, topic)
    first.run("weft", "pub", "--wait", 1, topic, input="known\n")
    session = start_session(first, scratch, *arguments)
    assert publishes(session, "before")
    if outage == "stop":
        cluster.stop(first)
    else:
        first.member.popen.send_signal(signal.SIGSTOP)
    await_states([second], {"h1": "left" if outage == "stop" else "dead", "h2": "alive"})
    numbers = itertools.count()
    eventually(lambda: not publishes(session, f"meanwhile{next(numbers)}"), "a failure")
    if outage == "stop":
        cluster.start(first)
    else:
        first.member.popen.send_signal(signal.SIGCONT)
    await_states(hosts, all_alive(hosts))
    first.await_cluster()
    first.run("weft", "pub", "--wait", 1, topic, input="back\n")
    assert [publishes(session, f"after{number}") for number in range(3)] == [True] * 3, session.stdout
    if has_subscriber:
        subscriber.expect("after0")
