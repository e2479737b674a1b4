# SPDX-License-Identifier: Apache-2.0
"""Across a restart of a weftd, no subscriber hides the loss of another."""
import signal

import pytest

from topic_programs import CLOSE, OPEN, OPEN_OTHER, OPEN_PUBLISHER, PUBLISH, TAKE, flushes, program


@pytest.mark.parametrize("is_behind", [False, True])
def test_a_close_in_the_outage_fails_the_publisher_only_if_it_misses_a_message(cluster, is_behind):
    first, second = cluster.up(2, "--grace", "10m", voters=1)
    early, late, staying = program(second, OPEN, OPEN_OTHER), program(second, OPEN), program(second, OPEN)
    publisher = program(first, OPEN_PUBLISHER, "publisher.wait_for_subscribers(4)", PUBLISH)
    for process in early, late, staying:
        process.run(TAKE)
    assert flushes(publisher)
    cluster.kill(second)
    publisher.run(*[PUBLISH] * is_behind)
    early.run(CLOSE)
    early.popen.send_signal(signal.SIGSTOP)
    cluster.start(second)
    staying.run(*[TAKE] * is_behind)
    late.run(*[TAKE] * is_behind, CLOSE)
    second.await_cluster()
    early.popen.send_signal(signal.SIGCONT)
    assert flushes(publisher) != is_behind


@pytest.mark.parametrize("dies", [False, True])
def test_a_subscriber_that_has_not_answered_the_publisher_hides_no_death(cluster, dies):
    first, second = cluster.up(2, "--grace", "10m", voters=1)
    stopped, other = program(second, OPEN, "required.sync()"), program(second, OPEN)
    stopped.popen.send_signal(signal.SIGSTOP)
    publisher = program(first, OPEN_PUBLISHER, "publisher.wait_for_subscribers(1)", PUBLISH)
    other.run(TAKE)
    cluster.kill(second)
    publisher.run(PUBLISH)
    if dies:
        other.kill()
    cluster.start(second)
    stopped.popen.send_signal(signal.SIGCONT)
    stopped.run(TAKE, TAKE)
    other.run(*[TAKE] * (not dies))
    assert flushes(publisher) != dies


@pytest.mark.parametrize("is_lost", [False, True])
def test_a_new_subscriber_does_not_stand_in_for_a_blocking_one_on_a_lost_host(cluster, is_lost):
    first, second, third, fourth = cluster.up(4, "--grace", "10s", voters=1)
    blocking = "other = node.subscribe('t', policy='block')"
    old = program(third, blocking)
    program(fourth, "other = node.subscribe('unrelated')", "other.sync()")
    publisher = program(second, OPEN_PUBLISHER, "publisher.wait_for_subscribers(1)", PUBLISH)
    old.run("other.receive()")
    assert flushes(publisher)
    cluster.kill(second)
    cluster.kill(third if is_lost else fourth)
    program(first, OPEN_OTHER)
    publisher.run(PUBLISH)
    cluster.start(second)
    old.run(*["other.receive()"] * (not is_lost))
    assert flushes(publisher) != is_lost
