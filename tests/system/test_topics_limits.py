# SPDX-License-Identifier: Apache-2.0
"""Very many topics, and more than a session can hold."""
import signal
import subprocess

import pytest

from topic_helpers import numbers

STREAMS_MAX = 131072


@pytest.mark.parametrize("count", [3000, pytest.param(100000, marks=pytest.mark.full)])
def test_a_subscriber_gets_many_topics_once_although_its_weftd_restarts(cluster, program, count):
    first, second = cluster.up(2, "--grace", "2m", "--probe-interval", "1s", voters=1)
    subscriber = second.start(program("many_topics"), "sub", 2 * count)
    publisher = first.start(program("many_topics"), "pub", count, stdin=subprocess.PIPE)
    publisher.expect("published")
    subscriber.expect("messages")
    publisher.popen.stdin.close()
    cluster.restart(second, how=signal.SIGKILL)
    assert publisher.wait() == 0
    assert subscriber.stdout == f"{2 * count} messages, 0 duplicates, 0 reports\n"


@pytest.mark.full
def test_at_the_limit_the_next_publisher_gets_an_error(host, program):
    assert "at most 131072" in host.run(program("many_topics"), "pub", STREAMS_MAX + 1, check=False).stderr
    subscriber = host.start(program("many_topics"), "sub", 2 * STREAMS_MAX)
    publisher = host.start(program("many_topics"), "pub", STREAMS_MAX, stdin=subprocess.PIPE)
    subscriber.expect("messages")
    for options in ("--wait", 1), ():
        refused = host.run("weft", "pub", *options, "many.more", input=numbers(1), check=False)
        assert refused.returncode != 0 and "too many publishers" in refused.stderr
    publisher.popen.stdin.close()
    assert publisher.wait() == 0
    assert subscriber.stdout == f"{2 * STREAMS_MAX} messages, 0 duplicates, 0 reports\n"
