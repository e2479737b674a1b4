# SPDX-License-Identifier: Apache-2.0
"""Sessions that publish while their weftd is down or hangs."""
import contextlib
import fcntl
import itertools
import json
import signal
import struct
import subprocess
import time
from pathlib import Path

import pytest

from cluster import all_alive, await_states
from harness import SOURCE, compile_c, eventually
from topic_helpers import publish, subscribe

pytestmark = pytest.mark.full

ENDED_WILLS_MAX = 64
WATCHED_WILLS_MAX = 512
NOTICE = {"topic": "t", "publisher": "0" * 16, "sequence": 1, "missed": None}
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


def reports(subscriber):
    return [message for message in map(json.loads, subscriber.stdout.split("\n")[:-1]) if "missed" in message]


def assert_no_report(host, topic, subscriber):
    host.run("weft", "pub", "--wait", 1, topic, input="last\n")
    subscriber.expect("last")
    assert not reports(subscriber)


@pytest.fixture
def wills():
    """Lists the files of this test's saved wills."""
    def find():
        return set(Path("/var/tmp").glob("weft-will-1-????????????????-??????"))

    earlier = find()
    return lambda: find() - earlier


def kill_a_publisher(host, topic):
    local, publisher = subscribe(host, topic), publish(host, topic)
    publisher.send(1, 1)
    local.expect(f"{topic} 1")
    publisher.kill()
    local.kill()


@pytest.mark.parametrize("has_met_weftd, restarts", [(True, 0), (False, 0), (True, 1), (True, 2)])
def test_a_session_that_is_killed_before_it_reaches_the_next_weftd_is_reported(cluster, wills, has_met_weftd, restarts):
    first, second = cluster.up(2, "--grace", "10m", voters=1)
    spared = "t.old" if has_met_weftd else "other"
    bystander = subscribe(second, spared, "--json")
    first.run("weft", "pub", "--wait", 1, spared, input="known\n")
    if not has_met_weftd:
        cluster.stop(first)
    local, publisher = subscribe(first, "t"), publish(first, "t")
    publisher.send(1, 1)
    local.expect("t 1")
    if has_met_weftd:
        cluster.stop(first)
        publisher.expect("weftd has gone")
    subscriber = subscribe(second, "t", "--json")
    publisher.send(2, 2)
    local.expect("t 2")
    if restarts:  # weftd finds the will locked
        publisher.popen.send_signal(signal.SIGSTOP)
        for start in (cluster.start, cluster.restart)[:restarts]:
            start(first)
            first.await_cluster()
        first.run("weft", "pub", "--wait", 2, "t", input="locked\n")
        subscriber.expect("locked")
        assert wills() and not reports(subscriber)
    publisher.kill()
    if not restarts:
        cluster.start(first)
    eventually(lambda: NOTICE in reports(subscriber), "the notice")
    assert_no_report(first, spared, bystander)
    assert not wills()


@pytest.mark.parametrize("is_killed", [True, False])
def test_a_publisher_that_waits_for_weftd_is_reported_only_if_it_is_killed(cluster, scratch, wills, is_killed):
    first, second = cluster.up(2, "--grace", "10m", voters=1)
    local, subscriber = subscribe(first, "t"), subscribe(second, "t", "--json")
    first.run("weft", "pub", "--wait", 2, "t", input="known\n")
    session = start_session(first, scratch)
    assert publishes(session, "before")
    cluster.stop(first)
    session.popen.stdin.write(b"meanwhile\n")
    session.popen.stdin.flush()
    local.expect("meanwhile")
    eventually(lambda: any(path.read_bytes() for path in wills()), "the will")
    session.popen.send_signal(signal.SIGKILL if is_killed else signal.SIGSTOP)
    cluster.start(first)
    first.await_cluster()
    if is_killed:
        eventually(lambda: NOTICE in reports(subscriber), "the notice")
        return
    assert wills()
    session.popen.send_signal(signal.SIGCONT)
    session.expect("meanwhile: ok")
    eventually(lambda: not wills(), "the will's removal")
    session.kill()
    descriptors = f"/proc/{first.member.popen.pid}/fd"
    eventually(lambda: "weft-will" not in first.run("ls", "-l", descriptors, check=False).stdout, "the watch's end")
    assert_no_report(first, "t", subscriber)


def test_a_will_covers_the_older_subscriptions_of_a_host_that_was_unreachable(cluster, network):
    first, second = hosts = cluster.up(2, "--grace", "10m", voters=1)
    local, other = subscribe(first, "t"), subscribe(second, "other")
    publish(first, "other", "--wait", 1).send(1, 1)
    other.expect("other 1")
    network.block(hosts)
    await_states([first], {"h1": "alive", "h2": "dead"})
    subscriber, publisher = subscribe(second, "t", "--json"), publish(first, "t")
    publisher.send(1, 1)
    local.expect("t 1")
    cluster.kill(first)
    assert [path.stat().st_mtime for path in first.directory.rglob("had-interest-1-*")] == [4]
    publisher.expect("weftd has gone")
    publisher.send(2, 2)
    local.expect("t 2")
    publisher.kill()
    network.block()
    cluster.start(first)
    eventually(lambda: NOTICE in reports(subscriber), "the notice")


def test_wills_beyond_the_limit_become_markers(cluster, wills):
    first, second = cluster.up(2, "--grace", "10m", voters=1)
    subscriber, bystander = subscribe(second, "t", "--json"), subscribe(second, "other", "--json")
    cluster.stop(first)
    kill_a_publisher(first, "t")
    will, = wills()
    content = will.read_bytes()
    empty, outdated = b"", bytes(8) + content[8:]
    for number, each in enumerate([empty, outdated] + [content] * ENDED_WILLS_MAX):
        Path(f"{str(will)[:-6]}{number:06}").write_bytes(each)
    kill_a_publisher(first, "local")
    assert len(wills()) == ENDED_WILLS_MAX
    for path in wills():
        assert path.read_bytes() not in (empty, outdated)
        path.unlink()
    cluster.start(first)
    assert eventually(lambda: reports(subscriber), "the notice") == [NOTICE]
    assert_no_report(first, "other", bystander)


@pytest.mark.parametrize("count", [WATCHED_WILLS_MAX, WATCHED_WILLS_MAX + 1])
def test_a_locked_will_is_reported_only_if_weftd_cannot_watch_it(cluster, wills, count):
    first, second = cluster.up(2, "--grace", "10m", voters=1)
    subscriber = subscribe(second, "t", "--json")
    cluster.stop(first)
    kill_a_publisher(first, "t")
    will, = wills()
    with contextlib.ExitStack() as files:
        for number in range(count):
            copy = files.enter_context(open(f"{str(will)[:-6]}{number:06}", "wb", buffering=0))
            copy.write(will.read_bytes())
            fcntl.lockf(copy, fcntl.LOCK_EX)
        will.unlink()
        cluster.start(first)
        first.await_cluster()
        if count > WATCHED_WILLS_MAX:
            eventually(lambda: NOTICE in reports(subscriber), "the notice")
        else:
            assert_no_report(first, "t", subscriber)
        assert len(wills()) == WATCHED_WILLS_MAX
    eventually(lambda: NOTICE in reports(subscriber) and not wills(), "the execution of the unlocked wills")


def test_weftd_reads_a_will_of_version_1_and_ignores_invalid_files(cluster, scratch, wills):
    first, second = cluster.up(2, "--grace", "10m", voters=1)
    subscriber, bystander = subscribe(second, "t", "--json"), subscribe(second, "other", "--json")
    cluster.stop(first)
    kill_a_publisher(first, "other")
    will, = wills()
    content = will.read_bytes()
    # The first field must stay the time of this host's saved list.
    will.write_bytes(content[:8] + (SOURCE / "tests/compat/topic-will-1").read_bytes()[8:])
    empty, short, outdated, link, fifo = (Path(f"{str(will)[:-6]}{number:06}") for number in range(5))
    empty.touch()
    short.write_bytes(content[:-1])
    outdated.write_bytes(bytes(8) + content[8:])
    (scratch / "target").write_bytes(content)
    link.symlink_to(scratch / "target")
    first.run("mkfifo", fifo)
    cluster.start(first)
    assert eventually(lambda: reports(subscriber), "the notice") == [NOTICE]
    assert_no_report(first, "other", bystander)
    assert wills() == {link, fifo}
    link.unlink()
    fifo.unlink()


def test_a_will_of_all_ones_does_not_mark_all_topics_as_published(cluster, wills):
    first, second = cluster.up(2, "--grace", "10m", voters=1)
    subscriber = subscribe(second, "t", "--json")
    cluster.stop(first)
    kill_a_publisher(first, "other")
    will, = wills()
    will.write_bytes(will.read_bytes()[:8] + struct.pack("<3q", -1, -1, -1))
    cluster.start(first)
    assert eventually(lambda: reports(subscriber), "the notice") == [NOTICE]
    assert not list(first.directory.rglob("had-published-1-" + "f" * 16))


@contextlib.contextmanager
def hang(first, second):
    first.member.popen.send_signal(signal.SIGSTOP)
    try:
        yield lambda: await_states([second], {"h1": "dead", "h2": "alive"})
    finally:
        first.member.popen.send_signal(signal.SIGCONT)
    await_states([first, second], all_alive([first, second]))


@pytest.mark.parametrize("is_detected", [True, False], ids=["after-detection", "before-detection"])
@pytest.mark.parametrize("ending", ["closes", "killed"])
def test_a_subscription_that_opens_while_the_publishers_weftd_hangs_is_told(cluster, scratch, is_detected, ending):
    first, second = cluster.up(2, "--grace", "10m", voters=1)
    local, older = subscribe(first, "t"), subscribe(second, "t.old", "--json")
    first.run("weft", "pub", "--wait", 1, "t.old", input="known\n")
    session, publisher = start_session(first, scratch), publish(first, "t")
    assert publishes(session, "before")
    publisher.send(1, 1)
    local.expect("t 1")
    time.sleep(3)  # so that the earlier publishers cause no notice
    with hang(first, second) as await_detection:
        if is_detected:
            await_detection()
        subscriber, bystander = subscribe(second, "t", "--json"), subscribe(second, "other", "--json")
        if ending == "closes":
            assert publishes(session, "meanwhile")
        else:
            publisher.send(2, 2)
            local.expect("t 2")
            publisher.kill()
        await_detection()
    assert eventually(lambda: reports(subscriber), "the notice") == [NOTICE]
    assert_no_report(first, "other", bystander)
    assert_no_report(first, "t.old", older)


@pytest.mark.parametrize("is_detected", [True, False], ids=["after-detection", "before-detection"])
def test_a_publisher_that_waits_out_a_hang_is_delivered_or_reported(cluster, scratch, is_detected):
    first, second = cluster.up(2, "--grace", "10m", voters=1)
    session = start_session(first, scratch)
    assert publishes(session, "before")
    with hang(first, second) as await_detection:
        if is_detected:
            await_detection()
        subscriber, awaited = subscribe(second, "t", "--json"), subscribe(second, "other", "--json")
        patient = first.start("sh", "-c", "echo awaited | weft pub --wait 1 other")
        session.popen.stdin.write(b"meanwhile\n")
        session.popen.stdin.flush()
        await_detection()
    session.expect("meanwhile: ok")
    eventually(lambda: reports(subscriber) or "meanwhile" in subscriber.stdout, "the message or a notice")
    assert patient.wait() == 0
    assert_no_report(first, "other", awaited)


@pytest.mark.parametrize("is_detected", [True, False], ids=["after-detection", "before-detection"])
@pytest.mark.parametrize("ending", ["closes", "killed"])
def test_a_program_that_starts_and_ends_while_its_weftd_hangs_is_reported(cluster, is_detected, ending):
    first, second = cluster.up(2, "--grace", "1s", voters=1)
    subscribe(first, "t")
    with hang(first, second) as await_detection:
        if is_detected:
            await_detection()
        subscriber, bystander = subscribe(second, "t", "--json"), subscribe(second, "other", "--json")
        if ending == "closes":
            first.run("weft", "pub", "t", input="meanwhile\n")
        else:
            kill_a_publisher(first, "t")
        await_detection()
    eventually(lambda: reports(subscriber), "a report")
    assert_no_report(first, "other", bystander)


def test_a_hang_in_which_no_publisher_ends_causes_no_notice(cluster):
    first, second = cluster.up(2, "--grace", "10m", voters=1)
    with hang(first, second) as await_detection:
        subscriber = subscribe(second, "t", "--json")
        await_detection()
    first.run("weft", "pub", "--wait", 1, "t", input="known\n")
    time.sleep(2)  # until weftd counts the subscription as known to all sessions
    first.run("weft", "pub", "t.unread", input="later\n")
    assert_no_report(first, "t", subscriber)


@pytest.mark.parametrize("probe_interval", ["100ms", "1s", "2s"])
def test_a_subscription_from_before_a_partition_is_detected_gets_a_notice(cluster, network, probe_interval):
    first, second, third = cluster.up(3, "--probe-interval", probe_interval)
    network.block((first, third), (second, third))
    subscriber, bystander = (subscribe(third, topic, "--json") for topic in ("t", "other"))
    first.run("weft", "pub", "t", input="1\n")
    await_states([first], {"h1": "alive", "h2": "alive", "h3": "dead"})
    network.block()
    eventually(lambda: subscriber.stdout, "the notice")
    first.run("weft", "pub", "--wait", 1, "other", input="later\n")
    bystander.expect("later")
    assert json.loads(subscriber.stdout.split("\n")[0]) == NOTICE
    assert len(bystander.stdout.splitlines()) == 1
