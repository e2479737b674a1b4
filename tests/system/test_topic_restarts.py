# SPDX-License-Identifier: Apache-2.0
"""A weftd that restarts knows which hosts have subscribers, and one that is killed loses no message silently."""
import json
import signal
import subprocess
import time

import pytest

from harness import eventually
from topic_helpers import publish, subscribe

pytestmark = pytest.mark.full

WAIT_SECONDS = 4  # of a starting weftd for a host that had subscribers
MARKER_OF_H3 = "had-subscribers-1-0a94d4dd70cd4e35"  # later versions must read this name
ALL_AGES = 2  # the time of an interest marker if publishers may have missed any subscription


def data_dir(host):
    return host.directory / host.name / "data/store"


def markers(host):
    return [path.name for path in data_dir(host).glob("had-subscribers-*")]


def received(subscriber):
    """The data of each message, and None for each report."""
    return [json.loads(line).get("data") for line in subscriber.stdout.split("\n")[:-1]]


def await_messages(subscriber, started):
    """After the publisher has ended. A report will do only if a slow machine has used up weftd's wait."""
    may_be_late = time.monotonic() - started >= WAIT_SECONDS
    eventually(lambda: received(subscriber) == ["1", "2", "3"] or (may_be_late and None in received(subscriber)),
               "the messages")


@pytest.mark.parametrize("how", [signal.SIGKILL, signal.SIGTERM], ids=["killed", "stopped"])
@pytest.mark.parametrize("outage", ["partition", "restart"])
def test_a_new_publisher_waits_for_a_host_that_had_subscribers(cluster, network, how, outage):
    first, second, third = cluster.up(3)
    subscriber = subscribe(third, "t", "--json", "--sync")
    assert markers(first) == [MARKER_OF_H3]
    first.member.stop(how)
    if outage == "restart":
        third.member.stop(how)
    else:
        network.block((first, third), (second, third))
    started = time.monotonic()
    cluster.start(first)
    publisher = publish(first, "t")
    publisher.finish(1, 3)
    first.await_cluster()
    time.sleep(0.5)  # in which a publisher that did not wait would end
    if outage == "restart":
        cluster.start(third)
    else:
        network.block()
    assert publisher.wait() == 0
    await_messages(subscriber, started)


def test_a_publisher_from_the_outage_does_not_end_with_the_first_host_that_weftd_finds(cluster, network):
    first, second, third = cluster.up(3)
    near, far = (subscribe(host, "t", "--json", "--sync") for host in (second, third))
    cluster.stop(first)
    network.block((first, third), (second, third))
    publisher = publish(first, "t")
    publisher.finish(1, 3)
    started = time.monotonic()
    cluster.start(first)
    eventually(lambda: "3" in received(near), "the messages on the reachable host")
    time.sleep(0.5)  # in which weftd would acknowledge the stream's end
    network.block()
    assert publisher.wait() == 0
    await_messages(far, started)


@pytest.mark.parametrize("restarts_again", [False, True], ids=["one-restart", "two-restarts"])
def test_a_host_that_returns_after_the_wait_gets_a_notice(cluster, network, restarts_again):
    first, second, third = cluster.up(3, "--grace", "10m")
    subscriber = subscribe(third, "t", "--json", "--sync")
    time.sleep(6)  # or it counts as opened during the partition
    cluster.stop(first)
    local, publisher = subscribe(first, "t"), publish(first, "t")
    publisher.send(1, 1)
    local.expect("t 1")
    network.block((first, third), (second, third))
    cluster.start(first).expect("weftd is ready")
    assert not markers(first)
    publisher.finish(2, 3)
    assert publisher.wait() == 0
    if restarts_again:
        cluster.restart(first)
    network.block()
    eventually(lambda: None in received(subscriber), "the notice")
    eventually(lambda: markers(first) == [MARKER_OF_H3], "the marker")


@pytest.mark.parametrize("restarts_again, has_published", [(False, False), (True, False), (True, True)],
                         ids=["one-restart", "two-restarts", "two-restarts-with-interest-marker"])
@pytest.mark.parametrize("outage", ["partition", "restart"])
def test_a_host_without_a_marker_gets_a_notice(cluster, network, outage, restarts_again, has_published):
    first, second, third = cluster.up(3)
    subscriber, bystander = (subscribe(third, topic, "--json", "--sync") for topic in ("t", "other"))
    if has_published:
        first.run("weft", "pub", "x", input="unread\n")
    time.sleep(6)  # or it counts as opened during the outage
    cluster.kill(first)
    (data_dir(first) / MARKER_OF_H3).unlink()  # as after an upgrade
    if outage == "restart":
        cluster.kill(third)
    else:
        network.block((first, third), (second, third))
    cluster.start(first).expect("weftd is ready")
    first.run("weft", "pub", "t", input="1\n")
    if restarts_again:
        cluster.restart(first, how=signal.SIGKILL)
    if outage == "restart":
        cluster.start(third)
    else:
        network.block()
    eventually(lambda: received(subscriber) == [None], "the notice")
    first.run("weft", "pub", "--wait", 1, "other", input="later\n")
    bystander.expect("later")
    assert received(bystander) == ["later"]


@pytest.mark.parametrize("delay, probe_interval, seconds_alive",
                         [(0.15, "100ms", 0), (0.25, "100ms", 0), (0.2, "1s", 5.5)])
def test_an_unreachable_host_that_still_counts_as_alive_gets_a_notice_after_two_restarts(
        cluster, network, delay, probe_interval, seconds_alive):
    first, *others, far = cluster.up(6, "--probe-interval", probe_interval)
    subscriber = subscribe(far, "t", "--json", "--sync")
    time.sleep(6)  # or it counts as opened during the outage
    cluster.kill(first)
    (data_dir(first) / markers(first)[0]).unlink()
    member = cluster.start(first)
    time.sleep(delay)  # in which weftd may learn of the host, but not of its subscriber
    network.block(*((host, far) for host in (first, *others)))
    member.expect("weftd is ready")
    first.run("weft", "pub", "t", input="1\n", check=False)
    time.sleep(seconds_alive)
    cluster.restart(first, how=signal.SIGKILL)
    network.block()
    eventually(lambda: received(subscriber), "the message or a report")


def test_a_rolling_restart_of_hosts_without_subscribers_causes_no_later_notice(cluster):
    first, *others = cluster.up(6)  # more than a starting weftd queries
    cluster.restart(first)
    first.run("weft", "pub", "t", input="unread\n")
    time.sleep(7)  # or the publisher counts as ended during the restarts
    for host in others:
        cluster.restart(host)
    eventually(lambda: all(path.stat().st_mtime != ALL_AGES for path in data_dir(first).glob("had-interest-*")),
               "current interest markers")
    cluster.stop(first)
    subscribers = [subscribe(host, "t", "--json") for host in others]
    cluster.start(first).expect("weftd is ready")
    first.run("weft", "pub", "--wait", len(others), "t", input="later\n")
    for subscriber in subscribers:
        subscriber.expect("later")
        assert received(subscriber) == ["later"]


@pytest.mark.parametrize("starts", [[8], [0, 8], [8, 12]], ids=["slow", "fast-then-slow", "slow-twice"])
def test_a_program_that_is_briefly_stopped_after_a_slow_restart_misses_nothing_silently(cluster, starts):
    first, _, third = cluster.up(3, "--grace", "10s")
    subscriber = subscribe(third, "t", "--json", "--sync")
    time.sleep(6)  # or it counts as opened during the outage
    subscriber.popen.send_signal(signal.SIGSTOP)
    killed = time.monotonic()
    for seconds in starts:
        cluster.kill(third)
        time.sleep(max(0, killed + seconds - time.monotonic()))
        cluster.start(third)
        third.await_cluster()
    time.sleep(max(0, killed + starts[-1] + 3.5 - time.monotonic()))  # past the grace time, but not half of it
    publisher = publish(first, "t")
    publisher.finish(1, 3)
    time.sleep(0.5)  # in which a publisher that did not wait would end
    subscriber.popen.send_signal(signal.SIGCONT)
    assert publisher.wait() == 0
    eventually(lambda: received(subscriber) == ["1", "2", "3"] or None in received(subscriber), "messages or a report")


def test_restarts_with_a_stopped_program_cause_no_notice_for_others(cluster):
    first, _, third = cluster.up(3, "--grace", "10s")
    stopped, running = (subscribe(third, topic, "--json", "--sync") for topic in ("other", "t"))
    stopped.popen.send_signal(signal.SIGSTOP)
    cluster.restart(third, how=signal.SIGKILL)
    time.sleep(11)  # until the other hosts have given up the stopped program
    cluster.kill(third)
    time.sleep(5)
    cluster.start(third).expect("weftd is ready")
    time.sleep(7)  # the same again
    first.run("weft", "pub", "--wait", 1, "t", input="later\n")
    running.expect("later")
    assert received(running) == ["later"]


def test_a_publisher_without_subscribers_succeeds_while_weftd_waits(cluster):
    first, _, third = cluster.up(3)
    subscribe(third, "other", "--sync")
    cluster.kill(first)
    cluster.kill(third)
    cluster.start(first)
    first.await_cluster()
    first.run("weft", "pub", "t", input="unread\n")


def test_only_a_program_that_is_stopped_through_a_restart_gets_a_notice(cluster):
    first, second = cluster.up(2, voters=1)
    stopped, running = (subscribe(second, topic, "--json", "--sync") for topic in ("t", "other"))
    stopped.popen.send_signal(signal.SIGSTOP)
    cluster.restart(second, how=signal.SIGKILL)
    first.run("weft", "pub", "t", input="1\n", check=False)  # it waits until the grace time ends
    first.run("weft", "pub", "t", input="2\n")
    stopped.popen.send_signal(signal.SIGCONT)
    eventually(lambda: "0" * 16 in stopped.stdout, "the notice")
    first.run("weft", "pub", "--wait", 1, "other", input="later\n")
    running.expect("later")
    assert received(running) == ["later"]


def test_a_host_that_is_gone_is_forgotten(cluster):
    first, _, third = cluster.up(3, "--grace", "1s")
    subscribe(third, "t", "--sync")
    assert markers(first)
    cluster.stop(third)
    eventually(lambda: not markers(first), "the marker's removal")


def test_a_host_that_returns_without_subscribers_is_forgotten(cluster):
    first, second = cluster.up(2, "--grace", "10m", voters=1)
    subscribe(second, "t", "--sync").kill()
    assert markers(first)
    cluster.restart(second)
    eventually(lambda: not markers(first), "the marker's removal")


def test_a_dropping_subscriber_learns_of_messages_that_its_weftd_held_when_it_was_killed(cluster, program):
    first, second = cluster.up(2, "--grace", "10m", voters=1)
    cluster.restart(second, env={"LD_PRELOAD": str(program("slow_allocation", "-shared", "-fPIC"))})
    subscribe(second, "bulk", "--sync", stdout=subprocess.DEVNULL)
    subscriber = subscribe(second, "t", "--json", "--sync", "--policy", "drop-oldest")
    first.start("sh", "-c", "head -c 200000000 /dev/zero | weft pub --wait 1 --whole bulk")
    second.member.expect("slow allocation")
    first.run("weft", "pub", "--whole", "t", input="1" * 8000)
    time.sleep(1)  # longer than weftd waits for a dropping subscriber that it can reach
    cluster.restart(second, how=signal.SIGKILL, env=None)
    eventually(lambda: received(subscriber), "the message or a report")
