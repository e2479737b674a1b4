# SPDX-License-Identifier: Apache-2.0
"""What the readers and publishers of named recordings can rely on (docs/guide/replay.md)."""
import json
import os
import subprocess
from pathlib import Path

import pytest

from harness import eventually
from replay_helpers import drain, join, record, reopen_upgrade, store
from topic_helpers import numbers, subscribe

pytestmark = pytest.mark.ci


def test_a_follower_hears_that_its_recording_ends_and_reads_the_new_log(cluster):
    host, = cluster.up(1)
    recorder = join(host)
    host.run("weft", "pub", "--producer", "p", "t.a", input="1\n")
    reader = subscribe(host, "t.a", "--from", "last", "--cursor", "cursor", "--count", 3)
    reader.expect("caught up")
    assert recorder.stop() == 0
    host.run("weft", "topics", "recordings", "end", "orders")
    reader.expect("the recording has ended")
    join(host, directory="new")
    host.run("weft", "pub", "--producer", "p", "t.a", input=numbers(4, 2))
    assert reader.wait() == 0 and reader.stdout.replace("t.a ", "") == numbers(3)
    assert reader.stderr.count("has ended") == reader.stderr.count("has a new log") == 1
    assert drain(host, "--cursor", "cursor", pattern="t.a") == "4\n"


@pytest.mark.parametrize("is_down", [False, pytest.param(True, marks=pytest.mark.full)])
def test_a_replay_reads_the_oldest_recording_or_says_what_it_may_lack(cluster, is_down):
    far, near = cluster.up(2, voters=1)
    oldest = join(far)
    store(far, "t.a", "1\n")
    record(near, "--name", "audit", pattern=">")
    store(far, "t.a", "2\n")
    for _ in range(5):
        both = near.run("weft", "sub", "--until-caught-up", "t.>")
        warning, = both.stderr.splitlines()
        assert both.stdout == numbers(2) and "from the recording orders, but audit also covers it" in warning
    assert drain(near, "--recording", "audit") == "2\n"
    drain(near, "--recording", "audit", "--cursor", "cursor")
    assert drain(near, "--recording", "audit", "--cursor", "cursor") == ""
    assert "another log" in near.run("weft", "sub", "--until-caught-up", "--recording", "orders", "--cursor", "cursor",
                                     "t.>").stderr
    wide = near.run("weft", "sub", "--until-caught-up", "*.a")
    assert wide.stdout == "2\n" and "orders may have earlier messages" in wide.stderr
    assert near.run("weft", "sub", "--until-caught-up", "u.*").stderr == ""
    if is_down:
        oldest.kill()
        partial = near.run("weft", "sub", "--until-caught-up", "t.a")
        assert partial.stdout == "2\n" and "may have missed" in partial.stderr


def test_a_cursor_reports_that_it_has_passed_the_topics_that_a_pattern_adds(host):
    def resume(pattern):
        done = host.run("weft", "sub", "--until-caught-up", "--cursor", "cursor", pattern)
        return done.stdout, "may have missed messages: the cursor is from another pattern" in done.stderr

    record(host)
    store(host, "t.b", "skipped\n")
    store(host, "t.a", "1\n")
    assert resume("t.a") == ("1\n", False)
    store(host, "t.b", "2\n")
    assert resume("t.>") == ("2\n", True)
    assert resume("t.>") == resume("t.*") == resume("t.a") == ("", False)
    assert resume("t.b") == ("", True)


@pytest.mark.parametrize("source", ["sub", "events"])
def test_a_cursor_does_not_pass_what_is_in_a_pipe(cluster, scratch, source):
    host, = cluster.up(1)
    if source == "sub":
        record(host)
        store(host, "t.a", numbers(3))
        command = "weft", "sub", "t.a", "--cursor", "cursor"
    else:
        for _ in range(3):
            host.run("weft", "events", "emit", "shop.sale", "sold")
        command = "weft", "events", "tail", "shop.sale", "--from-start", "--cursor", "cursor"
    expected = host.run(*command, "--count", 3).stdout.splitlines(True)
    (scratch / "cursor").unlink()
    piped = host.start(*command, "--count", 3, stdout=subprocess.PIPE)
    os.read(piped.popen.stdout.fileno(), 1)
    piped.popen.stdout.close()
    piped.popen.wait(60)
    assert [host.run(*command, "--count", 1).stdout for _ in expected] == expected

    def exited() -> subprocess.Popen:
        child = host.start("sh", "-c", 'exec "$@" 2>errors', "sh", *command, "--count", 1, stdout=subprocess.PIPE)
        assert (scratch / "errors").read_text() == "" and child.popen.wait(60) == 0
        return child.popen

    def read(child: subprocess.Popen) -> str:
        return os.fsdecode(child.communicate(timeout=60)[0])

    # A parent reads only after the exit, and the end of standard error.
    os.mkfifo(scratch / "errors")
    (scratch / "cursor").unlink()
    assert read(exited()) == expected[0]
    after_first = (scratch / "cursor").read_text()
    # The next run repeats what is unread, and needs no end of file to pass what is read.
    unread, taken = exited(), exited()
    assert os.read(taken.stdout.fileno(), 4096).decode() == expected[1]
    assert host.run(*command, "--count", 1).stdout == expected[2]
    after_last = (scratch / "cursor").read_text()
    assert (read(unread), read(taken)) == (expected[1], "")
    assert (scratch / "cursor").read_text() == after_last
    # A closed pipe skips nothing, and a removed cursor stays removed.
    (scratch / "cursor").write_text(after_first)
    exited().stdout.close()
    eventually(lambda: not (scratch / "cursor.weft-lock").exists())
    late = exited()
    (scratch / "cursor").unlink()
    assert read(late) == expected[1] and not list(scratch.glob("cursor*"))


@pytest.mark.full
def test_a_parent_that_stops_reading_can_wait_for_the_exit(cluster):
    host, = cluster.up(1)
    join(host)
    store(host, "t.a", numbers(3))
    cases = [("--cursor cursor --count 3", 0), ("--group g --count 1", 1), ("--group h --timeout 20s", 1)]
    children = [host.start("weft", "sub", "t.a", *options.split(), stdout=subprocess.PIPE) for options, _ in cases]
    for child in children:
        os.read(child.popen.stdout.fileno(), 1)
    for child, (options, status) in zip(children, cases):
        assert child.popen.wait(90) == status
        child.popen.stdout.close()
        assert host.run("weft", "sub", "t.a", *options.split()[:2], "--count", 3).stdout == numbers(3)


@pytest.mark.full
def test_a_cursor_on_an_idle_log_reports_a_loss_only_if_it_has_one(host, scratch):
    record(host, "--max-age", "3s")
    readers = [subscribe(host, "t.a", "--cursor", f"cursor{count}", "--until-caught-up") for count in (0, 1)]
    assert all(reader.wait() == 0 for reader in readers)
    store(host, "t.a", "1\n")
    host.run("weft", "sub", "--cursor", "cursor1", "--until-caught-up", "t.a")
    for _ in range(2):
        newest = max(scratch.glob("log/*.wal"))
        eventually(lambda: not newest.exists())
    assert drain(host, "--cursor", "cursor1", pattern="t.a") == ""
    assert "deleted" in host.run("weft", "sub", "--cursor", "cursor0", "--until-caught-up", "t.a").stderr


@pytest.mark.full
def test_a_recorder_that_is_cut_off_first_leaves_a_cursor_to_the_primary(cluster, network):
    first, second = cluster.up(2, "--grace", "10m", voters=1)
    join(first)
    join(second)
    assert drain(second, "--cursor", "cursor") == ""
    network.block((first, second))
    assert "cut off" in second.run("weft", "sub", "--until-caught-up", "t.a").stderr
    early = second.run("weft", "sub", "--until-caught-up", "--cursor", "cursor", "--timeout", "1s", "t.a", check=False)
    assert early.returncode == 5 and "missed" not in early.stderr


@pytest.mark.full
def test_followers_share_reads_and_outlast_the_backup_that_serves_them(cluster):
    host, = cluster.up(1)
    recorders = [join(host, directory=name) for name in "abc"]
    readers = [subscribe(host, "t.a", "--from", "start", "--count", 2) for _ in range(40)]

    def read_bytes():
        return sum(int(Path(f"/proc/{each.pid}/io").read_text().split()[1]) for each in recorders)
    for reader in readers:
        reader.expect("caught up")
    before, bulk = read_bytes(), ("x" * 9999 + "\n") * 400
    store(host, "t.bulk", bulk)
    store(host, "t.a", "1\n")
    for reader in readers:
        reader.expect("t.a 1\n")
    assert read_bytes() - before < 30 * len(bulk)
    recorders[1].kill()
    store(host, "t.a", "2\n")
    assert all(reader.wait() == 0 and reader.stdout == "t.a 1\nt.a 2\n" and "missed" not in reader.stderr
               for reader in readers)


def test_a_producer_repeats_nothing_across_a_failover_with_a_full_quota(cluster):
    host, other = cluster.up(2, voters=1)
    primary, _ = join(host), join(host, directory="backup")

    def produce(first, last, topic="t.a"):
        other.run("weft", "pub", "--producer", "p", "--first-sequence", first, topic, input=numbers(last, first))
    produce(1, 500)
    host.run("weft", "config", "limits", "--quota", 1)
    primary.kill()
    produce(1, 700)
    produce(601, 1000)
    produce(1, 1, "t.b")
    messages = [json.loads(line) for line in drain(host, "--json").splitlines()]
    assert [(each["sequence"], each["data"]) for each in messages] == [(n, str(n)) for n in (*range(1, 1001), 1)]
    for options in ("--first-sequence", 2), ("--producer", ""), ("--producer", "p", "--first-sequence", 2**55 + 1):
        assert host.run("weft", "pub", *options, "t.a", input="", check=False).returncode == 2


def test_copies_are_needed_on_a_host_that_has_just_joined_and_should_not_share_a_host(cluster):
    host, = cluster.up(1)
    for name in "ab":
        join(host, "--copies", 2, directory=name)
    eventually(lambda: "share a host" in host.run("weft", "status", check=False).stdout)
    new = cluster.add()
    cluster.start(new, weftd=("true",))
    refused = new.run("weft", "pub", "--timeout", "1s", "t.a", input="1\n", check=False)
    assert refused.returncode == 5 and "recording" in refused.stderr
    subscribe(new, "other")
    unconfirmed = new.run("weft", "pub", "--timeout", "1s", "other", input="1\n", check=False)
    assert unconfirmed.returncode == 5 and "may lack the messages" in unconfirmed.stderr


@pytest.mark.full
@pytest.mark.parametrize("is_replicated", [True, False])
def test_a_loss_notice_is_no_loss_of_a_named_recording(cluster, program, is_replicated):
    """The notice is about messages that no flush has reported as recorded."""
    host, = cluster.up(1)
    if not is_replicated:
        reopen_upgrade([host])
    record(host, "--name", "orders", pattern="many.*")
    live = subscribe(host, "many.*")
    host.run(program("many_topics"), "exit", 65)
    live.expect("unknown publishers")
    store(host, "many.last", "last\n", subscribers=2)
    done = host.run("weft", "sub", "--json", "--until-caught-up", "many.*")
    lines = [json.loads(line) for line in done.stdout.splitlines()]
    assert any(line.get("data") == "last" for line in lines) and all(int(line["publisher"], 16) for line in lines)
