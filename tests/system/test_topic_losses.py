# SPDX-License-Identifier: Apache-2.0
"""A subscriber is told of a loss also where it has never heard of the publisher."""
import itertools
import json
import shutil
import signal
import subprocess
import time

import pytest

from cluster import all_alive, await_states
from harness import BUILD, compile_c, eventually
from replay_helpers import record, store
from topic_helpers import publish, subscribe

WILLS_MAX = 64
DOWNTIME = 1
NOTICE = {"publisher": "0" * 16, "sequence": 1, "missed": None}
PRIVATE = "mount -t tmpfs none /var/tmp"
READ_ONLY = "mount --rbind /var/tmp /var/tmp; mount -o remount,bind,ro /var/tmp"
# A publisher that cannot leave an unrecorded marker fails before it needs the other kind.
ONLY_UNRECORDED = 'for dir in /var/tmp/weft-unrecorded-*; do mount --bind "$dir" "$dir"; done; ' + READ_ONLY
CLOSE_IN_SESSION = """
#include <weft/topic.h>
int main(void)
{
    struct weft_topics *topics;
    struct weft_publisher *publisher;

    if (weft_topics_open(NULL, NULL, NULL, &topics) || weft_publisher_open(topics, "t", NULL, &publisher) ||
        weft_publish(publisher, "1", 1))
        return 2;
    return weft_publisher_close(&publisher) != -WEFT_EUNREACHABLE || weft_topics_close(&topics);
}
"""
CLOSE_ON_COMMAND = r"""
#include <stdio.h>
#include <string.h>
#include <weft/topic.h>
int main(void)
{
    struct weft_topics *topics;
    struct weft_publisher *publisher;
    char line[64];

    if (weft_topics_open(NULL, NULL, NULL, &topics) || weft_publisher_open(topics, "t", NULL, &publisher))
        return 2;
    while (scanf("%63s", line) == 1) {
        int rc = strcmp(line, "publisher") == 0 ? weft_publisher_close(&publisher)
                 : strcmp(line, "session") == 0 ? weft_topics_close(&topics)
                 : strcmp(line, "flush") == 0   ? weft_publisher_flush(publisher, WEFT_NEVER)
                                                : weft_publish(publisher, line, strlen(line));

        dprintf(1, "%s: %s\n", line, rc == -WEFT_EUNREACHABLE ? "unreachable" : rc ? weft_last_error() : "ok");
    }
    return 0;
}
"""
PUBLISH_EACH_LINE = """
import sys, weft
with weft.Node() as node:
    for line in sys.stdin:
        with node.publisher("t") as publisher:
            publisher.publish(line.encode())
            publisher.flush()
"""
FLUSH_EACH_LINE = """
import sys, time, weft
with weft.Node() as node, node.publisher("t") as publisher:
    for command, number in map(str.split, sys.stdin):
        if command == "await":
            while publisher.subscribers != int(number):
                time.sleep(0.01)
            print("subscribers", number)
            continue
        publisher.publish(number.encode())
        print("published", number)
        try:
            publisher.flush()
            print("delivered", number)
        except weft.Error:
            print("failed", number)
"""
REQUIRED_SUBSCRIBER = """
import weft
with weft.Node() as node, node.subscribe("t", required=True) as subscriber:
    print("subscribed")
    for message in subscriber:
        print("took", bytes(message.data).decode())
"""


def reports(subscriber):
    lines = subscriber.stdout.split("\n")[:-1]
    return [message for message in map(json.loads, lines) if "missed" in message]


def markers(host):
    return list(host.directory.rglob("had-absent-*"))


def interest_marker_times(host):
    """Later versions must read these names and times."""
    return [path.stat().st_mtime for path in host.directory.rglob("had-interest-1-" + "?" * 16)]


def publish_line(session, line):
    session.popen.stdin.write(f"{line}\n".encode())
    session.popen.stdin.flush()


def start_session(host):
    return host.start("/usr/bin/python3", "-c", PUBLISH_EACH_LINE, stdin=subprocess.PIPE,
                      env={"PYTHONPATH": str(BUILD / "apps/bindings/python")})


def sandbox(script):
    return "unshare", "--mount", "sh", "-ec", f'{script}; exec "$@"', "-"


def check_exit(publishing, subscribing, program):
    first, last = (subscribe(subscribing, f"many.{number}", "--json") for number in (0, WILLS_MAX))
    bystander = subscribe(subscribing, "other", "--json")
    for topic in "many.0", f"many.{WILLS_MAX}", "other":
        publishing.run("weft", "pub", "--wait", 1, topic, input="closes\n")
    publishing.run(program("many_topics"), "close", WILLS_MAX + 1)
    publishing.run(program("many_topics"), "exit", 1)
    report, = eventually(lambda: reports(first), "the report")
    assert int(report["publisher"], 16) and (report["topic"], report["sequence"]) == ("many.0", 1)
    publishing.run("weft", "pub", f"many.{WILLS_MAX}", input="later\n")
    last.expect("later")
    assert not reports(last)
    publishing.run(program("many_topics"), "exit", WILLS_MAX + 1)
    assert eventually(lambda: reports(last), "the notice") == [{"topic": f"many.{WILLS_MAX}", **NOTICE}]
    publishing.run("weft", "pub", "other", input="later\n")
    bystander.expect("later")
    assert not reports(bystander)


def test_a_publisher_that_exits_before_its_first_offer_is_reported(host, program):
    check_exit(host, host, program)


@pytest.mark.full
def test_a_publisher_that_exits_before_its_first_offer_is_reported_on_other_hosts(cluster, program):
    check_exit(*cluster.up(2, "--grace", "10m", voters=1), program)


@pytest.mark.full
def test_only_the_stopped_subscriber_whose_socket_is_full_gets_a_notice(host, program):
    subscriber, bystander = subscribers = [subscribe(host, pattern, "--json") for pattern in ("many.*", "other")]
    for each in subscribers:
        each.popen.send_signal(signal.SIGSTOP)
    host.run(program("many_topics"), "close", 2000)
    for each in subscribers:
        each.popen.send_signal(signal.SIGCONT)
    eventually(lambda: {"topic": "many.*", **NOTICE} in reports(subscriber), "the notice")
    host.run("weft", "pub", "--wait", 1, "other", input="later\n")
    bystander.expect("later")
    assert not reports(bystander)


@pytest.mark.full
@pytest.mark.parametrize("restarts", [True, False])
def test_a_weftd_remembers_an_absent_host_across_its_restart(cluster, restarts):
    first, second = cluster.up(2, "--grace", "1s", voters=1)
    subscriber = subscribe(second, "t", "--json")
    first.run("weft", "pub", "--wait", 1, "t", input="1\n")
    cluster.stop(second)
    await_states([first], {"h1": "alive", "h2": "left"})
    first.run("weft", "pub", "t", input="2\n", check=False)
    eventually(lambda: markers(first), "the marker")
    if restarts:
        cluster.restart(first, how=signal.SIGKILL)
    cluster.start(second)
    report, *repeats = eventually(lambda: reports(subscriber), "the report")
    assert report == {"topic": "t", **NOTICE} if restarts else report["missed"] == 1
    assert repeats in ([], [{"topic": "t", **NOTICE}] if restarts else [])
    eventually(lambda: not markers(first), "the marker's removal")


@pytest.mark.full
@pytest.mark.parametrize("topic", ["t", "local"])
def test_a_local_subscriber_reports_what_was_published_without_weftd(cluster, topic):
    first, second = cluster.up(2, "--grace", "10m", voters=1)
    local, remote = subscribe(first, "*"), subscribe(second, "t", "--json")
    bystander = subscribe(second, "other", "--json")
    first.run("weft", "pub", "--wait", 2, "other", input="before\n")
    first.run("weft", "pub", "--wait", 2, "t", input="before\n")
    cluster.stop(first)
    local.expect("weftd has gone")
    first.run("weft", "pub", topic, input="meanwhile\n")
    cluster.start(first)
    first.await_cluster()
    first.run("weft", "pub", "--wait", 2, "t", input="after\n")
    remote.expect("after")
    if topic == "t":
        assert eventually(lambda: reports(remote), "the notice") == [{"topic": "t", **NOTICE}]
    else:
        assert not reports(remote)
    first.run("weft", "pub", "--wait", 2, "other", input="after\n")
    bystander.expect("after")
    assert not reports(bystander)


@pytest.mark.full
def test_a_publisher_without_weftd_leaves_a_marker_for_the_next_one(cluster):
    first, second = cluster.up(2, "--grace", "10m", voters=1)
    remote, bystander = subscribe(second, "t", "--json"), subscribe(second, "other", "--json")
    cluster.stop(first)
    local = subscribe(first, "t", "--count", 1)
    first.run("weft", "pub", "t", input="meanwhile\n")
    assert local.wait() == 0
    first.run("sh", "-c", "test -f /var/tmp/weft-unsent-1-????????????????-43-??????")  # later versions must read it
    cluster.start(first)
    assert eventually(lambda: reports(remote), "the notice") == [{"topic": "t", **NOTICE}]
    cluster.restart(first)
    for topic, subscriber in ("t", remote), ("other", bystander):
        first.run("weft", "pub", "--wait", 1, topic, input="after\n")
        subscriber.expect("after")
    assert len(reports(remote)) == 1 and not reports(bystander)


@pytest.mark.full
def test_a_publisher_with_a_private_tmp_leaves_its_marker_for_the_packaged_weftd(cluster):
    first, second = cluster.up(2, "--grace", "10m", voters=1)
    first.run("sh", "-ec", "mount -t tmpfs none /var/cache; mkdir -m 1777 /var/cache/weft-topics")
    cluster.restart(first)
    eventually(lambda: first.run("find", "/var/cache", "-name", "weft-recordings-*").stdout)
    remote = subscribe(second, "t", "--json")
    cluster.stop(first)
    local = subscribe(first, "t", "--count", 1)
    first.run(*sandbox(PRIVATE), "weft", "pub", "t", input="meanwhile\n")
    assert local.wait() == 0
    cluster.start(first)
    assert eventually(lambda: reports(remote), "the notice") == [{"topic": "t", **NOTICE}]


@pytest.mark.full
def test_a_long_lived_session_renews_its_marker_for_a_younger_subscription(cluster):
    first, second = cluster.up(2, "--grace", "10m", voters=1)
    cluster.stop(first)
    local = subscribe(first, "t")
    session = start_session(first)
    publish_line(session, "early")
    local.expect("early")
    eventually(lambda: first.run("sh", "-c", "find /var/tmp -name 'weft-unsent-*' -cmin +0.02").stdout, "an old marker")
    remote = subscribe(second, "t", "--json")
    session.popen.stdin.write(b"late\n")
    session.popen.stdin.close()
    assert session.wait() == 0
    cluster.start(first)
    assert eventually(lambda: reports(remote), "the notice") == [{"topic": "t", **NOTICE}]


@pytest.mark.full
@pytest.mark.parametrize("mount", [PRIVATE, ONLY_UNRECORDED], ids=["private", "read-only"])
def test_a_local_subscriber_reports_for_a_publisher_that_cannot_leave_a_marker(cluster, mount):
    first, second = cluster.up(2, "--grace", "10m", voters=1)
    local, remote = subscribe(first, "t"), subscribe(second, "t", "--json")
    first.run("weft", "pub", "--wait", 2, "t", input="before\n")
    cluster.stop(first)
    local.expect("weftd has gone")
    first.run(*sandbox(mount), "weft", "pub", "t", input="meanwhile\n")
    cluster.start(first)
    assert eventually(lambda: reports(remote), "the notice") == [{"topic": "t", **NOTICE}]


@pytest.mark.full
@pytest.mark.parametrize("mount, warning", [(ONLY_UNRECORDED, "cannot create the marker file"),
                                            (READ_ONLY, "a new recording may lack")], ids=["unsent", "unrecorded"])
def test_a_publisher_fails_if_nobody_can_report_its_messages(cluster, scratch, mount, warning):
    first, _ = cluster.up(2, voters=1)
    cluster.stop(first)
    subscribe(first, "t")
    done = first.run(*sandbox(mount), "weft", "pub", "t", input="meanwhile\n", check=False)
    assert done.returncode == 1 and warning in done.stderr
    (scratch / "close.c").write_text(CLOSE_IN_SESSION)
    compile_c(scratch / "close.c", scratch / "close")
    first.run(*sandbox(mount), scratch / "close")


def publish_in_outage(cluster, host, scratch, *wrapper):
    """Gives a session that has met weftd, and has published without it."""
    local = subscribe(host, "t")
    (scratch / "close.c").write_text(CLOSE_ON_COMMAND)
    session = host.start(*wrapper, compile_c(scratch / "close.c", scratch / "close"), stdin=subprocess.PIPE)
    publish_line(session, "before")
    local.expect("before")
    cluster.stop(host)
    local.expect("weftd has gone")
    publish_line(session, "meanwhile")
    local.expect("meanwhile")
    return session


def close(session, what):
    publish_line(session, what)
    session.expect(f"{what}: ")
    return session.stdout.split(f"{what}: ")[1].strip()


def limit_var_tmp(cluster, host, option):
    host.run("mount", "-t", "tmpfs", "-o", option, "none", "/var/tmp")
    cluster.restart(host)
    eventually(lambda: host.run("find", "/var/tmp", "-name", "weft-recordings-*").stdout, "the saved list")


@pytest.mark.full
@pytest.mark.parametrize("what", ["publisher", "session"])
def test_a_session_that_has_lost_weftd_and_cannot_save_its_will_fails_to_close(cluster, scratch, what):
    first, _ = cluster.up(2, "--grace", "10m", voters=1)
    session = publish_in_outage(cluster, first, scratch, *sandbox(ONLY_UNRECORDED))
    assert close(session, what) == "unreachable"


@pytest.mark.full
def test_a_session_that_cannot_save_its_will_closes_if_it_published_only_before_the_outage(cluster, scratch):
    first, _ = cluster.up(2, "--grace", "10m", voters=1)
    local = subscribe(first, "t")
    (scratch / "close.c").write_text(CLOSE_ON_COMMAND)
    program = compile_c(scratch / "close.c", scratch / "close")
    session = first.start(*sandbox(ONLY_UNRECORDED), program, stdin=subprocess.PIPE)
    publish_line(session, "before")
    assert close(session, "flush") == "ok"
    cluster.kill(first)
    local.expect("weftd has gone")
    assert close(session, "publisher") == "ok"
    assert close(session, "session") == "ok"


@pytest.mark.full
def test_a_session_that_cannot_leave_its_last_marker_fails_to_close(cluster, scratch):
    first, _ = cluster.up(2, "--grace", "10m", voters=1)
    limit_var_tmp(cluster, first, "nr_inodes=64")
    session = publish_in_outage(cluster, first, scratch)
    assert close(session, "publisher") == "ok"
    assert "No space" in first.run("sh", "-c", "cd /var/tmp && touch $(seq 64)", check=False).stderr
    assert close(session, "session") == "unreachable"


@pytest.mark.full
def test_a_session_that_is_killed_with_a_full_disk_is_reported(cluster):
    first, second = cluster.up(2, "--grace", "10m", voters=1)
    limit_var_tmp(cluster, first, "size=64k")
    assert "No space" in first.run("dd", "if=/dev/zero", "of=/var/tmp/filler", check=False).stderr
    bystander, local, publisher = subscribe(second, "other", "--json"), subscribe(first, "t"), publish(first, "t")
    publisher.send(1, 1)
    local.expect("t 1")
    cluster.stop(first)
    publisher.expect("weftd has gone")
    publisher.send(2, 2)
    local.expect("t 2")
    eventually(lambda: first.run("sh", "-c", "find /var/tmp -name 'weft-unsent-*' -cmin +0.02").stdout, "an old marker")
    subscriber = subscribe(second, "t", "--json")
    publisher.send(3, 3)
    local.expect("t 3")
    publisher.kill()
    local.kill()
    cluster.start(first)
    eventually(lambda: {"topic": "t", **NOTICE} in reports(subscriber), "the notice")
    first.run("weft", "pub", "--wait", 1, "other", input="after\n")
    bystander.expect("after")
    assert not reports(bystander)


@pytest.mark.full
def test_a_marker_that_weftd_did_not_find_at_its_start_is_read_before_it_is_outdated(cluster):
    first, second = cluster.up(2, "--grace", "10m", voters=1)
    subscriber = subscribe(second, "t", "--json")
    cluster.stop(first)
    subscribe(first, "t")
    first.run("weft", "pub", "t", input="meanwhile\n")
    marker = first.run("find", "/var/tmp", "-name", "weft-unsent-*").stdout.strip()
    first.run("rm", marker)
    cluster.start(first)
    first.await_cluster()
    first.run("weft", "pub", "--wait", 2, "t", input="after\n")
    subscriber.expect("after")
    assert not reports(subscriber)
    lists = first.run("find", "/var/tmp", "-name", "weft-recordings-*").stdout.split()
    for number, saved in enumerate(lists):  # one of them is this host's
        first.run("touch", "--reference", saved, f"{marker[:-6]}{number:06}")
    record(second, "--name", "unrelated", "--copies", 1, pattern="unrelated.>")  # weftd saves the new list
    eventually(lambda: {"topic": "t", **NOTICE} in reports(subscriber), "the notice")


@pytest.mark.full
def test_a_subscription_that_opens_while_its_weftd_is_down_is_told_of_a_publisher_that_has_closed(cluster):
    first, second = cluster.up(2, "--grace", "10m", voters=1)
    cluster.stop(second)
    await_states([first], {"h1": "alive", "h2": "left"})
    subscriber, bystander = subscribe(second, "t", "--json"), subscribe(second, "other", "--json")
    first.run("weft", "pub", "t", input="meanwhile\n")
    cluster.start(second)
    assert eventually(lambda: reports(subscriber), "the notice") == [{"topic": "t", **NOTICE}]
    first.run("weft", "pub", "--wait", 1, "other", input="after\n")
    bystander.expect("after")
    assert not reports(bystander)


@pytest.mark.full
def test_a_message_from_an_outage_is_reported_if_the_next_weftd_dies_while_it_starts(cluster, network):
    first, second = hosts = cluster.up(2, "--grace", "10m", voters=1)
    local, publisher = subscribe(first, "t"), publish(first, "t")
    publisher.send(1, 1)
    local.expect("t 1")
    cluster.kill(first)
    publisher.expect("weftd has gone")
    subscriber = subscribe(second, "t", "--json")
    publisher.send(2, 2)
    local.expect("t 2")
    local.kill()
    network.block(hosts)

    def loses_another_weftd():
        cluster.start(first).expect("weftd is serving")
        time.sleep(DOWNTIME)  # in which the publisher reconnects, as a rule
        cluster.kill(first)
        time.sleep(DOWNTIME)
        return publisher.stderr.count("weftd has gone") > 1

    eventually(loses_another_weftd)
    publisher.popen.stdin.close()
    assert publisher.wait() == 0
    network.block()
    cluster.start(first)
    eventually(lambda: {"topic": "t", **NOTICE} in reports(subscriber), "the notice")


@pytest.mark.full
def test_a_weftd_remembers_its_publishers_for_a_host_that_it_has_never_met(cluster):
    first, second = cluster.up(2, "--grace", "1s", voters=1)
    subscriber, bystander = subscribe(second, "t", "--json"), subscribe(second, "other", "--json")
    cluster.stop(second)
    cluster.restart(first)
    subscribe(first, "t")
    first.run("weft", "pub", "t", input="meanwhile\n")
    eventually(lambda: list(first.directory.rglob("had-published-1-0000080000000000")), "the marker")
    cluster.restart(first, how=signal.SIGKILL)
    time.sleep(2)  # the grace time passes
    cluster.start(second)
    assert eventually(lambda: reports(subscriber), "the notice") == [{"topic": "t", **NOTICE}]
    first.run("weft", "pub", "--wait", 1, "other", input="after\n")
    bystander.expect("after")
    assert not reports(bystander)


@pytest.mark.full
def test_a_host_that_returns_right_after_a_second_restart_is_told_of_the_publishers_between_them(cluster):
    first, second = cluster.up(2, "--grace", "10m", voters=1)
    subscriber, bystander = subscribe(second, "t", "--json"), subscribe(second, "other", "--json")
    first.run("weft", "pub", "--wait", 1, "t", input="before\n")
    eventually(lambda: interest_marker_times(first) == [0], "the marker")
    cluster.stop(second)
    cluster.restart(first)
    first.run("weft", "pub", "t", input="meanwhile\n")
    eventually(lambda: interest_marker_times(first) == [2], "the outdated marker")
    cluster.kill(first)
    cluster.start(second)
    cluster.start(first)
    assert eventually(lambda: reports(subscriber), "the notice") == [{"topic": "t", **NOTICE}]
    first.run("weft", "pub", "--wait", 1, "other", input="after\n")
    bystander.expect("after")
    assert not reports(bystander)
    eventually(lambda: interest_marker_times(first) == [0], "the current marker")


@pytest.mark.full
@pytest.mark.parametrize("exits", [True, False])
def test_a_session_that_has_lost_its_weftd_reports_to_the_subscriptions_that_it_cannot_know(cluster, exits):
    first, second = cluster.up(2, "--grace", "10m", voters=1)
    local, older = subscribe(first, "t"), subscribe(second, "t.old", "--json")
    session = start_session(first)
    publish_line(session, "before")
    local.expect("before")
    cluster.stop(first)
    for line in "without weftd", "the session has noticed":
        publish_line(session, line)
        local.expect(line)
    subscriber = subscribe(second, "t", "--json")
    publish_line(session, "meanwhile")
    publish_line(session, "the previous publisher has closed")
    local.expect("has closed")
    if exits:
        session.popen.stdin.close()
        assert session.wait() == 0
    cluster.start(first)
    eventually(lambda: {"topic": "t", **NOTICE} in reports(subscriber), "the notice")
    first.run("weft", "pub", "--wait", 1, "t.old", input="after\n")
    older.expect("after")
    assert exits or not reports(older)


@pytest.mark.full
def test_a_publisher_that_is_idle_in_an_outage_of_its_weftd_exits_without_a_notice(cluster):
    first, second = cluster.up(2, "--grace", "10m", voters=1)
    local, other = subscribe(first, "t.local"), subscribe(second, "t.other", "--json")
    publisher = publish(first, "t.local")
    publisher.send(1, 1)
    local.expect("t.local 1")
    cluster.stop(first)
    publisher.expect("weftd has gone")
    publisher.popen.stdin.close()
    assert publisher.wait() == 0
    cluster.start(first)
    first.run("weft", "pub", "--wait", 1, "t.other", input="after\n")
    other.expect("after")
    assert not reports(other)


@pytest.mark.full
def test_a_marker_outlasts_the_runtime_directory(cluster, scratch):
    first, second = cluster.create(2, "--grace", "10m", voters=1, security="enrolled")
    runtime_dir = scratch / "run"
    first.env["WEFT_RUNTIME_DIR"] = str(runtime_dir)
    cluster.start_all()
    remote = subscribe(second, "t", "--json")
    cluster.stop(first)
    local = subscribe(first, "t", "--count", 1)
    first.run("weft", "pub", "t", input="meanwhile\n")
    assert local.wait() == 0
    shutil.rmtree(runtime_dir)  # as in a reboot
    cluster.start(first)
    assert eventually(lambda: reports(remote), "the notice") == [{"topic": "t", **NOTICE}]


@pytest.mark.full
@pytest.mark.parametrize("restarts", [True, False])
def test_a_subscription_from_a_partition_is_told_of_a_publisher_that_has_closed(cluster, network, restarts):
    first, second = hosts = cluster.up(2, "--grace", "10m", voters=1)
    older = subscribe(second, "t.old", "--json")
    first.run("weft", "pub", "--wait", 1, "t.old", input="before\n")
    subscribe(first, "t.new")
    network.block(hosts)
    await_states([first], {"h1": "alive", "h2": "dead"})
    subscriber, bystander = subscribe(second, "t.new", "--json"), subscribe(second, "other", "--json")
    first.run("weft", "pub", "t.new", input="meanwhile\n")
    if restarts:
        cluster.stop(first)
    network.block()
    if restarts:
        cluster.start(first)
    await_states(hosts, all_alive(hosts))
    assert eventually(lambda: reports(subscriber), "the notice") == [{"topic": "t.new", **NOTICE}]
    for topic, each in ("t.old", older), ("other", bystander):
        first.run("weft", "pub", "--wait", 1, topic, input="after\n")
        each.expect("after")
        assert not reports(each)


def test_a_recorder_and_a_live_replay_pass_a_notice_on(host, program):
    def notices(output):
        return [line for line in map(json.loads, output.split("\n")[:-1]) if not int(line["publisher"], 16)]

    def logged():
        return notices(host.run("weft", "sub", "--json", "--until-caught-up", "many.*").stdout)

    recorder = record(host, pattern="many.*")
    store(host, "many.first", "1\n")
    assert not logged()
    live = host.start("weft", "sub", "--json", "--from", "start", "many.*")
    store(host, "many.first", "2\n", subscribers=2)
    host.run(program("many_topics"), "exit", WILLS_MAX + 1)
    notice, = eventually(logged, "the notice in the log")
    assert (notice["topic"], notice["sequence"], notice["missed"]) == ("many.*", DOWNTIME, None)
    eventually(lambda: notices(live.stdout), "the first notice")
    assert recorder.stop() == 0
    count = len(notices(live.stdout))
    host.run(program("many_topics"), "exit", WILLS_MAX + 1)
    eventually(lambda: len(notices(live.stdout)) > count, "the notice without a recorder")
    store(host, "many.first", "last\n")
    live.expect("last")


@pytest.mark.full
def test_short_lived_publishers_and_a_rolling_restart_without_one_host_cause_no_notice(cluster):
    *running, down = cluster.up(4)
    subscribers = [subscribe(host, "t", "--json") for host in running]
    subscribe(down, "t")
    running[0].run("weft", "pub", "--wait", 4, "t", input="first\n")
    cluster.stop(down)
    await_states(running, {**{host.name: "alive" for host in running}, down.name: "left"})
    for restarted in running:
        cluster.restart(restarted)
        for host in running:
            host.run("weft", "pub", "--wait", 3, "t", input="1\n", check=False)
            host.run("bash", "-c", "for i in {1..10}; do echo $i | weft pub t; echo $i | weft pub unread; done",
                     check=False)
    running[0].run("weft", "pub", "--wait", 3, "t", input="last\n", check=False)
    for subscriber in subscribers:
        subscriber.expect("last")
        assert not reports(subscriber)


@pytest.mark.full
@pytest.mark.parametrize("restarted", [0, 1])
@pytest.mark.parametrize("is_behind", [True, False])
def test_a_recorder_that_dies_beside_another_while_weftd_is_down_fails_the_publisher(cluster, restarted, is_behind):
    first, second = hosts = cluster.up(2, "--grace", "10m", voters=1)
    dying, _ = (record(second, pattern="t", directory=name) for name in ("dying", "staying"))
    session = first.start("/usr/bin/python3", "-u", "-c", FLUSH_EACH_LINE, stdin=subprocess.PIPE,
                          env={"PYTHONPATH": str(BUILD / "apps/bindings/python")})
    publish_line(session, "await 2\npublish 1")
    session.expect("delivered 1")
    if not is_behind:
        dying.popen.kill()
        publish_line(session, "await 1")
        session.expect("subscribers 1")
    cluster.kill(hosts[restarted])
    publish_line(session, "publish 2")
    session.expect("published 2")
    dying.popen.kill()
    dying.popen.wait()
    cluster.start(hosts[restarted])
    session.expect("failed 2" if is_behind else "delivered 2")


@pytest.mark.parametrize("dies", [True, False])
def test_a_late_required_subscriber_does_not_stand_in_for_another(cluster, dies):
    def required():
        process = second.start("/usr/bin/python3", "-u", "-c", REQUIRED_SUBSCRIBER,
                               env={"PYTHONPATH": str(BUILD / "apps/bindings/python")})
        process.expect("subscribed")
        return process

    first, second = cluster.up(2, "--grace", "10m", voters=1)
    early, staying, bystander = required(), required(), subscribe(second, "other")
    publisher = publish(first, "t", "--wait", 2)
    publisher.send(1, 1)
    early.expect("took 1")
    bystander.popen.send_signal(signal.SIGSTOP)  # so that the next weftd stays incomplete
    cluster.kill(second)
    early.popen.send_signal(signal.SIGKILL if dies else signal.SIGSTOP)
    publisher.send(2, 2)
    cluster.start(second)
    staying.expect("took 2")
    late, numbers = required(), itertools.count(3)
    eventually(lambda: publisher.send(number := next(numbers), number) or "took" in late.stdout, "its first message")
    publisher.popen.stdin.close()
    for process in early, bystander:
        process.popen.send_signal(signal.SIGCONT)
    assert publisher.popen.wait(60) == (1 if dies else 0)
    if not dies:
        early.expect("took 2")
