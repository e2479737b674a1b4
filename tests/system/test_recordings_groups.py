# SPDX-License-Identifier: Apache-2.0
"""Consumer groups (docs/guide/consumer-groups.md). consumer_sim explores their faults."""
import json
import os
import shutil
import signal
import subprocess
import sys
from datetime import datetime, timezone

import pytest

from access_helpers import NOBODY, USER
from cluster import ask
from harness import BUILD, SOURCE, eventually
from replay_helpers import drain, join, record, store
from topic_helpers import numbers, subscribe

pytestmark = pytest.mark.ci
MEMBER = "weft", "sub", "t.>", "--group", "g"
GROUPS = "weft", "topics", "groups"


def show(host):
    return json.loads(host.run(*GROUPS, "show", "g", "--json").stdout)


def lag_metrics(host):
    return [each["value"] for each in ask(host, "stats", "weft_consumer_lag_bytes").get("series", [])]


def await_owners(host, count):
    def balanced():
        owners = [each["owner"] for each in show(host)["partitions"]]
        return None not in owners and list(map(owners.count, set(owners))) == [len(owners) // count] * count
    eventually(balanced)


def publish_all(host, first, last):
    for topic in "abcdef":
        store(host, f"t.{topic}", numbers(last, first))


def assert_handled_once(host, members, last):
    eventually(lambda: show(host)["lag_bytes"] == 0)
    outputs = [member.stdout.splitlines() for member in members]
    assert sorted(sum(outputs, [])) == sorted(f"t.{topic} {n + 1}" for topic in "abcdef" for n in range(last))
    for lines in outputs:
        by_topic = sorted(map(str.split, lines), key=lambda line: line[0])
        assert by_topic == sorted(by_topic, key=lambda line: (line[0], int(line[1])))


def test_members_share_a_log_and_outlast_a_member_and_the_primary(cluster):
    first, second = hosts = cluster.up(2, voters=1)
    primary, _ = map(join, hosts)
    members = [subscribe(host, "t.>", "--group", "g") for host in hosts]
    await_owners(first, 2)
    publish_all(first, 1, 100)
    assert_handled_once(first, members, 100)
    assert all(member.stdout for member in members)
    members[0].kill()
    primary.kill()
    publish_all(second, 101, 200)
    members.append(subscribe(first, "t.>", "--group", "g"))
    await_owners(first, 2)
    assert_handled_once(first, members, 200)
    assert all(member.stop() == 0 and "missed" not in member.stderr for member in members[1:])


@pytest.mark.full
@pytest.mark.parametrize("fault", ["stopped", "cut off"])
def test_a_silent_member_is_replaced_and_joins_again(cluster, network, fault):
    first, second = hosts = cluster.up(2, voters=1)
    join(first)
    members = [subscribe(host, "t.>", "--group", "g", "--session-timeout", "4s") for host in hosts]
    await_owners(first, 2)
    if fault == "stopped":
        members[1].popen.send_signal(signal.SIGSTOP)
    else:
        network.block((first, second))
    publish_all(first, 1, 10)
    assert_handled_once(first, members[:1], 10)
    members[1].popen.send_signal(signal.SIGCONT)
    network.block()
    await_owners(first, 2)
    publish_all(first, 11, 20)
    assert_handled_once(first, members, 20)


def test_a_failing_message_is_named_holds_up_only_its_partition_and_can_be_skipped(cluster):
    host, = cluster.up(1)
    join(host)
    store(host, "t.a", "1\nbad\n3\n")
    store(host, "t.b", "1\n")
    member = host.start(*MEMBER, "--", "sh", "-c",
                        '[ "$(cat)" != bad ] && echo $WEFT_MESSAGE_TOPIC $WEFT_MESSAGE_SEQUENCE')
    member.expect("t.b 1")
    stuck, = eventually(lambda: [each for each in show(host)["partitions"]
                                 if each["failure"] and each["failure"]["attempts"] > 1])
    assert stuck["failure"].items() >= {"topic": "t.a", "sequence": 2}.items() and "message 2" in member.stderr
    assert "t.a" in host.run(*GROUPS, "show", "g").stdout
    assert host.run(*GROUPS, "ls").stdout.splitlines()[1].split()[:6] == ["g", "t.>", "orders", "1", "16", "1"]
    eventually(lambda: lag_metrics(host) == [stuck["lag_bytes"]])
    host.run(*GROUPS, "skip", "g", stuck["partition"])
    eventually(lambda: show(host)["lag_bytes"] == 0)
    assert host.run(*GROUPS, "delete", "g", check=False).returncode == 4
    assert member.stdout == "t.a 1\nt.b 1\nt.a 3\n"
    host.run(*GROUPS, "reset", "g", "start")
    eventually(lambda: member.stdout.count("t.b 1") == 2)


@pytest.mark.full
def test_the_lag_metric_outlasts_the_members_and_the_primary_and_ends_with_the_group(cluster):
    host, = cluster.up(1)
    primary, _ = (join(host, directory=name) for name in "ab")
    member = subscribe(host, "t.>", "--group", "g")
    eventually(lambda: lag_metrics(host) == [0])
    for fault in lambda: member.popen.send_signal(signal.SIGSTOP), member.kill, primary.kill:
        fault()
        store(host, "t.a", numbers(100))
        eventually(lambda: lag_metrics(host) == [show(host)["lag_bytes"]] != [0])
    host.run(*GROUPS, "delete", "g")
    eventually(lambda: not lag_metrics(host))


@pytest.mark.full
def test_failing_messages_in_a_row_can_be_skipped(cluster):
    host, = cluster.up(1)
    join(host)
    store(host, "t.a", "1\nbad\nbad\n4\n")
    member = host.start(*MEMBER, "--count", 2, "--", "grep", "-v", "bad")
    eventually(lambda: host.run(*GROUPS, "show", "g", check=False).returncode == 0)
    for sequence in 2, 3:
        stuck, = eventually(lambda: [each for each in show(host)["partitions"]
                                     if each["failure"] and each["failure"]["sequence"] == sequence])
        host.run(*GROUPS, "skip", "g", stuck["partition"])
    assert member.wait() == 0 and member.stdout == "1\n4\n"


@pytest.mark.full
@pytest.mark.parametrize("signal_number", [signal.SIGTERM, signal.SIGKILL])
def test_a_member_takes_its_handlers_processes_along_and_leaves_the_message(cluster, scratch, signal_number):
    host, = cluster.up(1)
    join(host)
    store(host, "t.a", "1\n")
    member = host.start(*MEMBER, "--", "sh", "-c", "trap 'exit 0' TERM; flock lock sh -c 'echo held; sleep 600' & wait")
    member.expect("held")
    os.kill(member.pid, signal_number)
    member.wait()
    eventually(lambda: host.run("flock", "-n", "lock", "true", check=False).returncode == 0)
    assert host.run(*MEMBER, "--count", 1).stdout == "1\n"


@pytest.mark.full
def test_neither_a_terminal_nor_a_stopped_handler_hangs_a_member(cluster):
    host, = cluster.up(1)
    join(host)
    store(host, "t.a", numbers(2))
    on_terminal = sys.executable, "-c", "import pty, sys; sys.exit(pty.spawn(sys.argv[1:]) != 0)"
    assert "refused" in host.run(*on_terminal, *MEMBER, "--count", 1, "--",
                                 "sh", "-c", "cat /dev/tty || echo refused", input="").stdout
    member = host.start(*MEMBER, "--", "sh", "-c", "sh -c 'kill -STOP $PPID; echo stopped'; sleep 600")
    member.expect("stopped")
    assert member.stop() == 0
    assert host.run(*MEMBER, "--count", 1).stdout == "2\n"


@pytest.mark.full
def test_a_python_member_that_outlasts_its_session_is_warned(cluster):
    host, = cluster.up(1)
    join(host)
    store(host, "t.a", numbers(2))
    done = host.run(sys.executable, "-c", """if True:
        import time, weft
        with weft.Consumer("g", "t.>", session_timeout=3) as consumer:
            consumer.receive()
            time.sleep(3.1)
            consumer.receive()
        """, env={"PYTHONPATH": str(BUILD / "apps/bindings/python")}, check=False)
    assert "longer than its session_timeout" in done.stderr


def test_a_group_gets_the_messages_that_fill_a_gap_behind_its_position(cluster):
    host, = cluster.up(1)
    join(host)

    def produce(first, last):
        host.run("weft", "pub", "--producer", "p", "--first-sequence", first, "t.a", input=numbers(last, first))
    produce(1, 1)
    produce(4, 5)
    follower = subscribe(host, "t.>", "--group", "follower", "--count", 6)
    follower.expect("t.a 5")
    before = host.run(*MEMBER, "--count", 3)
    assert before.stdout == "1\n4\n5\n" and "missed messages 2 to 3" in before.stderr
    between = datetime.now(timezone.utc).strftime("%Y-%m-%dT%H:%M:%S.%fZ")
    produce(1, 6)
    after = host.run(*MEMBER, "--count", 3)
    assert after.stdout == "2\n3\n6\n" and "missed" not in after.stderr
    assert follower.wait() == 0 and follower.stdout.replace("t.a ", "") == before.stdout + after.stdout
    assert host.run("weft", "sub", "t.>", "--group", "new", "--count", 6).stdout == before.stdout + after.stdout
    assert drain(host) == numbers(6)
    host.run(*GROUPS, "reset", "g", between)
    assert host.run(*MEMBER, "--count", 1).stdout == "2\n"


def test_a_handler_is_stopped_when_its_partition_is_taken_away(cluster):
    host, = cluster.up(1)
    join(host)
    store(host, "t.a", "600\n")
    member = host.start(*MEMBER, "--count", 1, "--", "sh", "-c", "read time; echo sleeps $time; exec sleep $time")
    member.expect("sleeps 600")
    host.run(*GROUPS, "reset", "g", "end")
    store(host, "t.a", "0.2\n")
    assert member.wait() == 0 and member.stdout == "sleeps 600\nsleeps 0.2\n" and "retried" not in member.stderr


def test_a_group_keeps_its_position_and_is_reset_and_deleted(cluster):
    host, = cluster.up(1)
    join(host)
    store(host, "t.a", numbers(5))
    assert host.run(*MEMBER, "--count", 2, "--partitions", 64).stdout == numbers(2)
    piped = host.start(*MEMBER, stdout=subprocess.PIPE)
    os.read(piped.popen.stdout.fileno(), 1)
    piped.popen.stdout.close()
    assert piped.popen.wait(60) != 0
    for status, command in [(1, "sub t.> --group g -- ./missing"), (4, "sub t.a --group g"), (3, "sub u --group h"),
                            (4, "sub t.> --group g --partitions 2"), (2, "sub t.> --group h --partitions 65"),
                            (2, f"sub t.> --group {'x' * 49}"), (2, "sub t.> --group g --cursor c"),
                            (2, "sub t.> --group g --session-timeout 1ms"), (2, "sub t.> --group g true"),
                            (3, "topics groups skip g 0"), (3, "topics groups show h")]:
        assert host.run("weft", *command.split(), check=False).returncode == status, command
    assert host.run(*MEMBER, "--count", 1).stdout == "3\n"
    host.run(*GROUPS, "reset", "g", "end")
    store(host, "t.a", "6\n")
    assert host.run(*MEMBER, "--count", 1).stdout == "6\n"
    host.run(*GROUPS, "reset", "g", "1h")
    assert host.run(*MEMBER, "--count", 1).stdout == "1\n"
    host.run(*GROUPS, "delete", "g")
    assert ask(host, "topics", "groups", "ls") == {"groups": []}


@pytest.mark.full
def test_a_group_reports_what_has_expired_and_follows_a_new_log(cluster):
    host, = cluster.up(1)
    recorder = join(host, "--max-size", "64K")
    host.run(*MEMBER, "--count", 0)
    store(host, "t.a", numbers(20000))
    late = host.run(*MEMBER, "--count", 1)
    assert "deleted" in late.stderr and int(late.stdout) > 18000
    for when in "start", "1h":
        host.run(*GROUPS, "reset", "g", when)
        assert 0 < show(host)["lag_bytes"] <= 64 << 10
        assert "deleted" in host.run(*MEMBER, "--count", 1).stderr
    assert recorder.stop() == 0
    host.run("weft", "topics", "recordings", "end", "orders")
    join(host, directory="new")
    store(host, "t.a", numbers(2))
    runs = [host.run(*MEMBER, "--count", 1) for _ in range(2)]
    assert [(run.stdout, run.stderr.count("new log")) for run in runs] == [("1\n", 1), ("2\n", 0)]


def test_python_and_c_continue_after_what_was_acknowledged(cluster):
    host, = cluster.up(1)
    record(host, "--name", "orders", pattern="orders.>")
    store(host, "orders.a", numbers(3))
    host.run(sys.executable, "-c", """if True:
        import asyncio, weft
        with weft.Consumer("billing", "orders.>") as consumer:
            assert consumer.receive().data == b"1"
            consumer.ack()
            assert consumer.receive().data == b"2"
            consumer.reject()
            assert asyncio.run(consumer.receive_async()).data == b"2"
            consumer.ack()
            consumer.commit()
            assert next(iter(consumer)).data == b"3"
        """, env={"PYTHONPATH": str(BUILD / "apps/bindings/python")})
    example = host.start(BUILD / "apps/examples/group_consumer")
    example.expect("orders.a: 3")
    assert example.stdout == "orders.a: 3\n"


@pytest.mark.full
@pytest.mark.skipif(os.geteuid() != 0, reason="needs a second user")
def test_a_member_needs_grants_for_its_group_and_its_topics(cluster, scratch):
    (scratch / "rules").write_text(f'rules: [{{users: [{USER}], read: ["topic:t.a"], '
                                   'write: ["config:weft.consumers.own*", "registry:weft.consumers.own*"]}]')
    host, = cluster.up(1, "--rules", scratch / "rules", "--allowed-uids", USER)
    join(host)
    store(host, "t.a", numbers(2))
    assert [host.run(*NOBODY, "sub", "t.a", "--group", "own", "--count", 1).stdout for _ in "12"] == ["1\n", "2\n"]
    for pattern, group in ("t.a", "other"), ("t.>", "own2"):
        refused = host.run(*NOBODY, "sub", pattern, "--group", group, check=False)
        assert (refused.returncode, refused.stdout) == (1, "")
    assert [each["name"] for each in ask(host, "topics", "groups", "ls")["groups"]] == ["own"]


def test_a_stored_group_keeps_opening(cluster, scratch):
    host, = cluster.up(1)
    golden = SOURCE / "tests/core_services/replay"
    shutil.copytree(golden / "golden-3", scratch / "log")
    host.run("weft", "topics", "recordings", "set", "orders", "t.>")
    host.run("weft", "config", "set", "-n", "weft.recordings", "--file", "log/view.yaml", "orders/view")
    join(host, directory="log")
    host.run("weft", "config", "import", "-n", "weft.consumers.g", golden / "consumer-group-1.yaml")
    assert host.run(*MEMBER, "--count", 2).stdout == "2\n3\n"
