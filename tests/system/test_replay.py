# SPDX-License-Identifier: Apache-2.0
"""Record and replay (docs/guide/replay.md)."""
import datetime
import json
import os
import random
import signal
import struct
import subprocess
import time
from pathlib import Path

import pytest

from access_helpers import NOBODY, USER
from clock_helpers import SteppedClock
from harness import BUILD, eventually
from replay_helpers import record, replay, store
from topic_helpers import account, numbers, publish, subscribe

pytestmark = pytest.mark.ci
FAULTY_DISK = BUILD / "tests/core_services/storage/faulty_disk"


def small_disk(host):
    disk = host.directory / "disk"  # a relative path would not see the host's mounts
    host.run("mount", "--mkdir", "-t", "tmpfs", "-o", "size=1m", "none", disk)
    return disk


def fill(host, disk):
    assert "No space left" in host.run("sh", "-c", f"head -c 2M /dev/zero >{disk}/filler", check=False).stderr


def size_of(directory):
    return sum(path.stat().st_size for path in directory.glob("*.wal"))


def test_a_replay_starts_at_the_start_the_last_values_or_a_time(host):
    record(host)
    everything = subscribe(host, ">")
    store(host, "t.a", "a1\na2\n", 2)
    store(host, "t.b", "b1\n\nb3\n", 2)
    middle = datetime.datetime.now(datetime.timezone.utc).isoformat()
    store(host, "t.a", "a3\n", 2)
    assert replay(host, 6, "--from", "start") == "a1\na2\nb1\n\nb3\na3\n"
    assert replay(host, 3, "--from", "1h", pattern="t.a") == "a1\na2\na3\n"
    assert replay(host, 1, "--from", middle) == "a3\n"
    last = subscribe(host, "t.*", "--from", "last", "--count", 3)
    last.expect("a3")
    store(host, "t.b", "b4\n", 2)
    assert (last.wait(), last.stdout) == (0, "t.b b3\nt.a a3\nt.b b4\n")
    everything.expect("b4")
    assert len(everything.stdout.splitlines()) == 7


def test_the_example_waits_for_a_recorder(host):
    example = host.start(BUILD / "apps/examples/replayer")
    record(host, pattern="news.>")
    store(host, "news.today", "rain\n")
    example.expect("news.today: rain")


def test_replays_join_busy_publishers_without_a_gap_or_duplicate(host):
    record(host)
    publishers = [publish(host, f"t.{i}", "--wait", 1) for i in range(3)]
    replays = []
    for first in range(1, 20000, 5000):
        replays.append(subscribe(host, "t.>", "--from", "start", "--json", "--count", 60000))
        for publisher in publishers:
            publisher.send(first, first + 4999)
    for reader in replays:
        assert (reader.wait(), list(account(reader).values())) == (0, [(20000, 0)] * 3)


def test_large_messages_are_replayed(host):
    record(host)
    lines = "".join(random.Random(size).randbytes(size).hex() + "\n" for size in (1, 2049, 3_000_000, 400_000, 5))
    store(host, "t.large", lines)
    assert bool(replay(host, 5, "--from", "start") == lines)


def test_a_cursor_resumes_in_the_log_and_after_live_messages(host, scratch):
    recorder = record(host)
    store(host, "t.a", numbers(3000))
    assert "".join(replay(host, 999, "--cursor", "cursor") for _ in range(3)) == numbers(2997)
    reader = subscribe(host, "t.a", "--cursor", "cursor", "--count", 8)
    publisher = publish(host, "t.a", "--wait", 2)
    publisher.send(3001, 3001)
    reader.expect("3001")
    recorder.popen.send_signal(signal.SIGSTOP)  # so that the cursor gets ahead of the log
    publisher.finish(3002, 3010)
    assert (reader.wait(), reader.stdout.replace("t.a ", "")) == (0, numbers(3005, 2998))
    recorder.popen.send_signal(signal.SIGCONT)
    assert replay(host, 5, "--cursor", "cursor") == numbers(3010, 3006)
    (scratch / "cursor").write_text("nonsense\n")
    refused = host.run("weft", "sub", "--cursor", "cursor", "t.a", check=False)
    assert refused.returncode == 1 and "holds no cursor" in refused.stderr


def test_a_replay_at_its_limit_of_publishers_repeats_nothing_and_refuses_one_more(host, scratch):
    recorder = record(host)
    for text in "a", "b", "c", "taken live", "d":
        store(host, "t.a", f"{text}\n")
    taken = json.loads(replay(host, 4, "--from", "start", "--json").splitlines()[-1])["publisher"]
    others = "".join(f"-{number:x}-4" for number in range(1, 2**20 - 1))
    (scratch / "cursor").write_text(f"1-{recorder.id}-0-0-0-0-{taken}-4{others}\n")
    reader = subscribe(host, "t.a", "--cursor", "cursor")
    store(host, "t.a", "", 2)
    recorder.kill()
    store(host, "t.a", "last\n")
    store(host, "t.a", "too many\n")
    assert reader.wait() == 1 and "publishers are ahead of the log" in reader.stderr
    assert reader.stdout.replace("t.a ", "").split() == ["a", "b", "c", "d", "last"]


def test_a_live_replay_outlasts_its_recorder(host):
    recorder = record(host)
    store(host, "t.a", numbers(10))
    reader = subscribe(host, "t.a", "--from", "start", "--count", 10000)
    store(host, "t.a", "", 2)
    recorder.kill()
    store(host, "t.a", numbers(10000, 11))
    assert (reader.wait(), reader.stdout.replace("t.a ", "")) == (0, numbers(10000))


def test_a_killed_recorder_recovers_from_the_history_and_reports_the_rest(host, scratch):
    recorder = record(host)
    publisher = publish(host, "t.a", "--wait", 1)
    witness = subscribe(host, "t.a", "--history", 4096)
    for first in 1, 1001, 2001:
        publisher.send(first, first + 999)
        witness.expect(f" {first + 999}\n")
        recorder.kill()
        for segment in sorted(scratch.glob("log/*.wal"))[-1:]:
            segment.write_bytes(segment.read_bytes() + segment.read_bytes()[:70])
        recorder = record(host)
    assert replay(host, 3000, "--from", "start") == numbers(3000)
    recorder.kill()
    publisher.send(3001, 8000)
    witness.expect(" 8000\n")
    record(host)
    reader = subscribe(host, "t.a", "--from", "start", "--json", "--count", 7096)
    assert (reader.wait(), list(account(reader).values())) == (0, [(7096, 904)])
    assert reader.stdout.count('"0000000000000000"') == 4  # one report for each restart


def test_replays_and_cursors_survive_a_recorder_that_is_killed_while_it_writes(host):
    recorder = record(host)
    publishers = [publish(host, f"t.{i}", "--wait", 1) for i in range(2)]
    reader = subscribe(host, "t.>", "--from", "start", "--json", "--count", 8000)
    resumed = []
    for first in range(1, 4000, 1000):
        for publisher in publishers:
            publisher.send(first, first + 999)
        recorder.kill()
        recorder = record(host)
        resumed += map(json.loads, replay(host, 2000, "--cursor", "cursor", "--json").splitlines())
    assert (reader.wait(), list(account(reader).values())) == (0, [(4000, 0)] * 2)
    for topic in "t.0", "t.1":
        assert [message["data"] for message in resumed if message["topic"] == topic] == numbers(4000).split()


def test_publishers_wait_while_the_disk_is_full_and_replays_go_on(host):
    disk = small_disk(host)
    recorder = record(host, directory=disk / "log")
    store(host, "t.a", numbers(100))
    fill(host, disk)
    publisher = publish(host, "t.a")
    publisher.finish(101, 6000)
    recorder.expect("No space left on device")
    assert replay(host, 100, "--from", "start") == numbers(100)
    assert host.run("weft", "pub", "--wait", 1, "--timeout", "1s", "t.b", input="1\n", check=False).returncode == 5
    assert publisher.popen.poll() is None
    host.run("rm", disk / "filler")
    assert publisher.wait() == 0
    recorder.kill()
    record(host, directory=disk / "log")
    assert replay(host, 6000, "--from", "start", pattern="t.a") == numbers(6000)


@pytest.mark.skipif(not os.access("/dev/fuse", os.W_OK), reason="needs FUSE")
def test_a_failing_sync_is_not_acknowledged(host, scratch):
    backing, disk = scratch / "backing", scratch / "disk"
    host.run("mkdir", backing, disk)
    host.start(FAULTY_DISK, backing, disk)
    eventually(lambda: host.run("test", "-e", disk / ".fault", check=False).returncode == 0)
    recorder = record(host, directory=disk / "log")
    store(host, "t.a", "1\n")
    host.run("sh", "-c", f"echo failing-sync >{disk}/.fault")
    publisher = publish(host, "t.a", "--wait", 1)
    publisher.finish(2, 3)
    recorder.expect("cannot be synced")
    assert host.run("weft", "sub", "--from", "start", "--duration", "1s", "t.a").stdout in ("", "1\n")
    assert publisher.popen.poll() is None
    host.run("sh", "-c", f"echo well >{disk}/.fault")
    assert publisher.wait() == 0 and replay(host, 3, "--from", "start") == numbers(3)


def test_the_size_limit_deletes_old_messages_and_a_cursor_there_is_told(host, scratch):
    recorder = record(host, "--max-size", "64K")
    quiet = publish(host, "t.quiet", "--wait", 1)
    quiet.send(1, 1)
    assert replay(host, 1, "--cursor", "cursor") == "1\n"
    store(host, "t.a", numbers(20000))
    assert recorder.stop() == 0
    record(host, "--max-size", "64K")
    quiet.finish(2, 2)
    assert quiet.wait() == 0
    assert replay(host, 1, "--from", "start", pattern="t.quiet") == "2\n"
    assert 32 << 10 < size_of(scratch / "log") < 65 << 10
    late = host.run("weft", "sub", "--cursor", "cursor", "--count", 1, "t.a")
    assert "deleted or damaged" in late.stderr and int(late.stdout) > 18000


def test_the_age_limit_empties_an_idle_log(host, scratch):
    record(host, "--max-age", "1s")
    store(host, "t.a", numbers(1000))
    eventually(lambda: not (scratch / "log/000000000000.wal").exists())


def test_a_replay_fails_over_to_a_second_recorder(host):
    first, second = record(host), record(host, directory="second")
    lines = "".join(f"{number:01000}\n" for number in range(6000))
    store(host, "t.a", lines, 2)
    assert bool(replay(host, 6000, "--from", "start") == lines)
    assert replay(host, 1, "--recorder", second.id) == lines[:1001]
    second.kill()
    reader = host.start("weft", "sub", "--from", "start", "--count", 6000, "t.a", stdout=subprocess.PIPE)
    begin = os.read(reader.popen.stdout.fileno(), 1)
    first.kill()
    record(host, directory="second")
    assert bool((begin + reader.popen.communicate(timeout=60)[0]).decode() == lines)
    assert reader.wait() == 0 and "missed messages 1" not in reader.stderr


def test_a_stopped_recorder_of_all_topics_does_not_block_replays_from_another(host):
    first, _ = record(host, pattern=">"), record(host, pattern=">", directory="second")
    lines = "".join(f"{number:0100000}\n" for number in range(400))
    store(host, "t.a", lines, 2)
    first.popen.send_signal(signal.SIGSTOP)
    assert bool(replay(host, 400, "--from", "start", pattern="t.a") == lines)


def test_a_reply_counts_only_on_the_topic_that_is_authorized_for_the_whole_pattern(host, scratch):
    reader = subscribe(host, "t.>", "--from", "start", "--count", 1)
    host.run("sh", "-c", "weft sub --raw --history 1 --count 1 '_weft.replay.fetch.>' >request")
    query = (scratch / "request").read_bytes()[:296]
    for scope, data in ("t.own", b"narrower"), ("t.+", b"complete"):
        header = query + struct.pack("<6Q", 1, 88, 0, 0, 0, 0)
        (scratch / "reply").write_bytes(header + struct.pack("<5QB7s", 0, 40, 7, 1, 8, 1, b"t.a") + data)
        topic = f"_weft.replay.reply.{struct.unpack_from('<2Q', query)[1]:016x}.{scope}"
        host.run("sh", "-c", f"weft pub --whole {topic} <reply")
    assert (reader.wait(), reader.stdout) == (0, "t.a complete\n")


def test_a_replay_gives_times_and_says_when_it_has_caught_up(host):
    record(host)
    before = time.time_ns()
    store(host, "t.a", "old\n")
    middle = time.time_ns()
    assert host.run("weft", "sub", "--until-caught-up", "t.a").stdout == "old\n"
    reader = subscribe(host, "t.a", "--from", "start", "--json", "--count", 2)
    reader.expect("caught up")
    store(host, "t.a", "new\n", 2)
    assert reader.wait() == 0
    old, new = (json.loads(line)["time_ns"] for line in reader.stdout.splitlines())
    assert before < old < middle < new < time.time_ns()


def test_a_replay_from_any_start_reports_downtime_and_damage(host, scratch):
    def reports(start):
        return host.run("weft", "sub", "--from", start, "--until-caught-up", "t.>").stderr

    recorder = record(host)
    store(host, "t.a", "first\n")
    assert reports("start") == reports("last") == reports("1h") == ""
    assert recorder.stop() == 0
    recorder = record(host)
    assert all("was not running" in reports(start) for start in ("start", "last", "1h"))
    store(host, "t.b", "newest\n")
    recorder.kill()
    segment = max(scratch.glob("log/*.wal"))
    segment.write_bytes(segment.read_bytes().replace(b"newest", b"nevest"))
    record(host)
    assert all("damaged" in reports(start) for start in ("start", "1h")) and "may have missed" in reports("last")


@pytest.mark.parametrize("step", [86400, -86400])
def test_a_clock_that_was_wrong_affects_neither_queries_nor_expiry(host, scratch, step):
    clock = SteppedClock(scratch)
    recorder = record(host, "--max-age", "1h", env=clock.env(host))
    store(host, "t.a", "before\n")
    clock.step(host, step)
    store(host, "t.a", "during\n")
    clock.step(host, 0)
    store(host, "t.a", "after\n")
    middle = datetime.datetime.now(datetime.timezone.utc).isoformat()
    store(host, "t.a", "new\n")
    for _ in range(2):
        recent = host.run("weft", "sub", "--from", "10m", "--until-caught-up", "t.a").stdout
        assert recent.split() == ["before", "during", "after", "new"]
        assert host.run("weft", "sub", "--from", middle, "--until-caught-up", "t.a").stdout == "new\n"
        assert recorder.stop() == 0
        recorder = record(host, "--max-age", "1h")


@pytest.mark.full
def test_a_replay_makes_progress_on_a_slow_link(cluster):
    first, second = cluster.up(2, voters=1)
    record(first)
    lines = "".join(f"{number:01000}\n" for number in range(2000))
    store(first, "t.a", lines[:100100] + "x" * 500000 + "\n" + lines)
    first.run(*"tc qdisc add dev eth0 root tbf rate 500kbit burst 16k latency 100ms".split())
    assert second.run("weft", "sub", "--from", "start", "--count", 1, "--timeout", "8s", "t.a").stdout == lines[:1001]
    done = second.run("weft", "sub", "--from", "start", "--count", 102, "t.a")
    assert (len(done.stdout), done.stderr) == (601102, "")


@pytest.mark.full
def test_a_replay_beyond_the_recorders_limit_gets_an_error(host, program):
    record(host)
    store(host, "t.a", "1\n")
    assert host.run(program("many_replays"), "t.a").stdout == "1024 are served, and the next once one has closed\n"


def test_mistakes_are_explained(host):
    record(host)
    for status, text, command in [(1, "is in use", "topics record t --dir log"), (2, "--dir", "topics record t"),
                                  (2, "invalid pattern", "topics record a..b --dir other"),
                                  (2, "64 KiB", "topics record t --dir other --max-size 1K"),
                                  (2, "invalid pattern", "sub --from start >.a"), (2, "last", "sub --from first t"),
                                  (2, "--policy", "sub --from start --policy latest t.a"),
                                  (5, "no recorder", "sub --from start --timeout 300ms >")]:
        done = host.run("weft", *command.split(), check=False)
        assert done.returncode == status and text in done.stderr, done


def test_a_replay_on_another_host_joins_the_live_stream(cluster):
    first, second, third = cluster.up(3, voters=1)
    record(second)
    publisher = publish(first, "t.a", "--wait", 1)
    publisher.send(1, 10000)
    reader = subscribe(third, "t.*", "--from", "start", "--json", "--count", 30000)
    publisher.finish(10001, 30000)
    assert (reader.wait(), list(account(reader).values())) == (0, [(30000, 0)])
    assert publisher.wait() == 0
    assert json.loads(replay(first, 1, "--from", "last", "--json"))["data"] == "30000"


def test_publishers_on_any_host_fail_if_the_recorder_dies_without_their_messages(cluster):
    hosts = cluster.up(2, voters=1)
    recorder, witness = record(hosts[0]), subscribe(hosts[0], "t.>")
    publishers = [publish(host, f"t.{host.name}", "--wait", 2) for host in hosts]
    for host, publisher in zip(hosts, publishers):
        publisher.send(1, 1)
        witness.expect(f"t.{host.name} 1\n")
    recorder.popen.send_signal(signal.SIGSTOP)
    eventually(lambda: Path(f"/proc/{recorder.pid}/stat").read_text().split()[2] == "T")
    for host, publisher in zip(hosts, publishers):
        publisher.finish(2, 2)
        witness.expect(f"t.{host.name} 2\n")
    recorder.kill()
    for publisher in publishers:
        assert publisher.wait() == 1 and "a recorder" in publisher.stderr


def test_a_publisher_on_another_host_waits_until_its_messages_are_durable(cluster):
    first, second = cluster.up(2, voters=1)
    disk = small_disk(second)
    recorder = record(second, directory=disk / "log")
    fill(second, disk)
    publisher = publish(first, "t.a", "--wait", 1)
    publisher.finish(1, 100)
    recorder.expect("No space left on device")
    with pytest.raises(subprocess.TimeoutExpired):
        publisher.popen.wait(1)
    second.run("rm", disk / "filler")
    assert publisher.wait() == 0
    recorder.kill()
    reader = subscribe(first, "t.a", "--from", "start", "--json", "--count", 100)
    record(second, directory=disk / "log")
    assert (reader.wait(), list(account(reader).values())) == (0, [(100, 0)])


@pytest.mark.skipif(os.geteuid() != 0, reason="only root can be a second user")
def test_a_replay_needs_a_grant_for_its_whole_pattern(host, scratch):
    (scratch / "rules").write_text(
        f'rules: [{{users: [{USER}], read: ["topic:t.public.>", topic:t.one], write: ["topic:own.>"]}}]')
    host.weftd("--founders", 1, "--rules", "rules", "--allowed-uids", USER)
    host.await_cluster()
    record(host)
    for topic in "t.secret", "t.public.a", "t.one":
        store(host, topic, topic)
    for pattern, topic in ("t.public.*", "t.public.a"), ("t.one", "t.one"):
        assert host.run(*NOBODY, "sub", "--from", "start", "--count", 1, pattern).stdout == f"{topic}\n"
    for pattern in "t.secret", "t.>", "t.*":
        refused = host.run(*NOBODY, "sub", "--from", "start", pattern, check=False)
        assert (refused.returncode, refused.stdout) == (1, "") and "rules deny it" in refused.stderr
    listener = host.start(*NOBODY, "sub", "--verbose", "_weft.replay.reply.>")
    listener.expect("subscribed to")
    assert replay(host, 1, "--from", "start", pattern="t.secret") == "t.secret\n"
    eventually(lambda: replay(host, 1, "--from", "start", pattern="t.one") and "t.one" in listener.stdout)
    assert "secret" not in listener.stdout
    listener.stop()
    subscribe(host, "_weft.replay.reply.1.t.one")
    forger = host.run(*NOBODY, "pub", "--wait", 1, "_weft.replay.reply.1.t.one", input="forged\n", check=False)
    assert forger.returncode == 1 and "rules deny it" in forger.stderr
    host.start(*NOBODY, "topics", "record", "own.>", "--dir", "own").expect(" as recorder ")
    store(host, "own.a", "1\n")
    assert replay(host, 1, "--from", "start", pattern="own.*") == "1\n"
