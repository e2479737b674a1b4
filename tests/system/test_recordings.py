# SPDX-License-Identifier: Apache-2.0
"""Named recordings (docs/guide/replay.md)."""
import json
import os
import shutil
import subprocess
import sys

import pytest

from clock_helpers import SteppedClock
from cluster import ask
from harness import BUILD, SOURCE, eventually
from replay_helpers import drain, join, record, reopen_upgrade, store
from topic_helpers import numbers, publish, subscribe

# For what only private logs do. test_recordings_replicated.py has the counterparts.
LEGACY = pytest.mark.parametrize("form", ["legacy"])


@pytest.fixture(params=["replicated", pytest.param("legacy", marks=pytest.mark.full)])
def form(request):
    return request.param


@pytest.fixture
def cluster(cluster, form):
    """Recordings keep the legacy form while the cluster's upgrade is not finished."""
    def up_unfinished(*arguments, up=cluster.up, **keywords):
        hosts = up(*arguments, **keywords)
        reopen_upgrade(hosts)
        return hosts
    if form == "legacy":
        cluster.up = up_unfinished
    return cluster


def test_a_rolling_restart_under_traffic_loses_nothing(cluster):
    hosts = cluster.up(3, voters=1)
    recorders = {host: join(host) for host in hosts[1:]}
    steady = publish(hosts[0], "t.steady")
    live = subscribe(hosts[0], "t.>", "--cursor", "live", "--count", 30003)
    resumed = ""
    for number, host in enumerate([*recorders, hosts[1]]):
        steady.send(10000 * number + 1, 10000 * number + 2000)
        assert recorders[host].stop() == 0
        steady.send(10000 * number + 2001, 10000 * number + 9000)
        store(hosts[0], "t.brief", f"brief {number}\n")
        resumed += drain(hosts[0], "--cursor", "cursor")
        recorders[host] = join(host)
        steady.send(10000 * number + 9001, 10000 * number + 10000)
    steady.finish(1, 0)
    assert steady.wait() == 0 and live.wait() == 0 and "missed" not in live.stderr
    outputs = [resumed + drain(hosts[0], "--cursor", "cursor"),
               live.stdout.replace("t.steady ", "").replace("t.brief ", "")]
    for recorder in recorders.values():
        eventually(lambda: drain(hosts[0], "--recorder", recorder.id).count("\n") == 30003)
        outputs.append(drain(hosts[0], "--recorder", recorder.id))
    for lines in map(str.splitlines, outputs):
        assert sorted(line for line in lines if "brief" in line) == ["brief 0", "brief 1", "brief 2"]
        assert bool([line for line in lines if "brief" not in line] == numbers(30000).split())


@pytest.mark.full
@LEGACY
def test_recorders_that_never_ran_together_report_their_gaps_and_then_fill_them(cluster):
    first, second = cluster.up(2, voters=1)
    one, two = join(first), join(second)
    publisher = publish(first, "t.a", "--history", 10)
    assert two.stop() == 0
    publisher.send(1, 6000)
    store(first, "t.b", "only in one\n")
    eventually(lambda: drain(first).count("\n") == 6001)
    one.kill()
    two = join(second)
    publisher.finish(6001, 7000)
    assert publisher.wait() == 0
    partial = second.run("weft", "sub", "--until-caught-up", "t.>")
    assert "was not running" in partial.stderr and "missed messages 1 to" in partial.stderr
    one = join(first)
    for recorder in one, two:
        eventually(lambda: not first.run("weft", "sub", "--until-caught-up", "--recorder", recorder.id, "t.>").stderr)
        assert bool(drain(first, "--recorder", recorder.id).replace("only in one\n", "", 1) == numbers(7000))


@pytest.mark.full
def test_a_cursor_works_with_a_recorder_that_is_newer(cluster, scratch):
    first, second = cluster.up(2, voters=1)
    old = join(first)
    for start in range(1, 3000, 1000):
        store(second, "t.a", numbers(start + 999, start))
    assert drain(second, "--cursor", "cursor", "--count", 1500) == numbers(1500)
    join(second)
    old.kill()
    shutil.rmtree(scratch / f"{first.name}-log")
    first.run("weft", "topics", "recordings", "forget", "orders", old.id)
    join(first)
    assert bool(drain(second, "--cursor", "cursor") == numbers(3000, 1501))


@pytest.mark.full
@LEGACY
def test_a_cursor_of_many_publishers_stays_short_and_fails_over(cluster, program, scratch):
    first, second = cluster.up(2, voters=1)
    one, _ = join(first, "--copies", 2), join(second)
    first.run(program("many_publishers"), 3000)
    reader = subscribe(first, "t.>", "--cursor", "cursor", "--recorder", one.id)
    reader.expect("caught up")
    eventually(lambda: (scratch / "cursor").exists() and 3000 < (scratch / "cursor").read_text().count("-") < 3200)
    assert reader.stop() == 0 and reader.stdout.count("\n") == 3000
    store(first, "t.a", "next\n")
    one.kill()
    assert drain(second, "--cursor", "cursor") == "next\n"


def test_recordings_are_listed_changed_and_ended(cluster):
    host, = cluster.up(1)
    recorder = join(host, "--copies", 2)
    listed, = ask(host, "topics", "recordings", "ls")["recordings"]
    entry, = listed["recorders"]
    assert listed.items() >= {"name": "orders", "pattern": "t.>", "copies": 2}.items()
    assert entry.items() >= {"id": recorder.id, "host": host.name, "disk_failing": False}.items()
    host.run("weft", "topics", "recordings", "set", "orders", "t.>", "--copies", 1)
    table = host.run("weft", "topics", "recordings", "ls").stdout
    assert table.splitlines()[1].split()[:5] == ["orders", "t.>", "1", recorder.id, host.name]
    for status, text, command in [(4, "has the pattern", "recordings set orders u"),
                                  (3, "no recording", "recordings end x"),
                                  (4, "has the pattern", "record u --dir other --name orders"),
                                  (4, "1 copies, not 3", "record t.> --dir other --name orders --copies 3"),
                                  (2, "name is", "recordings set a/b u"),
                                  (2, "invalid pattern", "recordings set a u..v"),
                                  (2, "--copies", "recordings set a u --copies 9"),
                                  (2, "--name", "record u -d d --copies 1"),
                                  (3, "no recorder", "recordings forget orders 0123456789abcdef")]:
        done = host.run("weft", "topics", *command.split(), check=False)
        assert done.returncode == status and text in done.stderr, done
    assert recorder.stop() == 0
    recorder = join(host, "--copies", 2)
    assert "1 copies, not 2" in recorder.stderr
    host.run("weft", "topics", "recordings", "end", "orders")
    assert recorder.stop() == 0
    assert "has ended" in join(host).stderr
    assert ask(host, "topics", "recordings", "ls") == {"recordings": []}


@pytest.mark.full
def test_the_limits_of_recordings_refuse_one_more(cluster):
    host, = cluster.up(1)
    for number in range(8):
        join(host, directory=f"log{number}")
    ninth = host.run("weft", "topics", "record", "t.>", "--dir", "ninth", "--name", "orders", check=False)
    assert "has 8 recorders" in ninth.stderr
    for number in range(63):
        host.run("weft", "topics", "recordings", "set", f"r{number}", f"other.{number}")
    assert "at most 64" in host.run("weft", "topics", "recordings", "set", "more", "t", check=False).stderr
    store(host, "t.a", "1\n")
    assert json.loads(drain(host, "--json", "--recording", "orders"))["data"] == "1"


def test_a_publisher_succeeds_only_with_enough_copies(cluster):
    hosts = cluster.up(3, voters=1)
    recorders = [join(host, "--copies", 2) for host in hosts[:2]]
    dashboard = subscribe(hosts[2], "t.>")
    for recorder in recorders:
        recorder.kill()
    assert hosts[2].run("weft", "pub", "other", input="not recorded\n").returncode == 0
    refused = hosts[2].run("weft", "pub", "--timeout", "1s", "t.a", input="0\n", check=False)
    assert refused.returncode == 5 and "recording" in refused.stderr
    publishers = [publish(host, f"t.{host.name}", "--history", 0) for host in hosts]
    for publisher, count in zip(publishers, (10, 10000, 10)):
        publisher.finish(1, count)
    dashboard.expect(f"t.{hosts[2].name} 10\n")
    recorders[0] = join(hosts[0])
    with pytest.raises(subprocess.TimeoutExpired):
        publishers[0].popen.wait(1)
    assert all(publisher.popen.poll() is None for publisher in publishers)
    recorders[1] = join(hosts[1])
    assert all(publisher.wait() == 0 for publisher in publishers)
    recorders[0].kill()
    assert drain(hosts[2]).count("\n") == 10020
    waiting = publish(hosts[2], "t.b")
    waiting.finish(1, 1)
    dashboard.expect("t.b 1\n")
    hosts[0].run("weft", "topics", "recordings", "end", "orders")
    assert waiting.wait() == 0


@pytest.mark.full
def test_a_weftd_that_is_not_ready_holds_publishers_to_the_recordings_on_its_disk(cluster):
    first, *_ = cluster.up(3, "--grace", "1s")
    first.run("weft", "topics", "recordings", "set", "orders", "t.>")
    first.run("weft", "config", "set", "later", "1")  # a record on disk says how far the earlier ones are committed
    for host in cluster.hosts:
        cluster.kill(host)
    cluster.start(first)

    def needs_copies():
        done = first.run("weft", "pub", "--timeout", "2s", "t.a", input="1\n", check=False)
        return done.returncode == 5 and "recording" in done.stderr
    eventually(needs_copies)
    subscribe(first, "other")
    assert first.run("weft", "pub", "other", input="1\n").returncode == 0


@pytest.mark.full
@pytest.mark.parametrize("side", ["leader", "minority"])
@LEGACY
def test_a_recorder_that_is_cut_off_reports_that_until_it_has_caught_up(cluster, network, side):
    first, second = cluster.up(2, "--grace", "1s", voters=1)
    near, far = (first, second) if side == "leader" else (second, first)
    join(far)
    isolated = join(near)
    assert drain(near, "--recorder", isolated.id) == ""

    def replay(*options):
        return near.run("weft", "sub", "--until-caught-up", "--recorder", isolated.id, *options, "t.>")
    network.block((first, second))
    for options in (), ("--cursor", "cursor"), ("--cursor", "cursor"), ("--from", "1s"):
        assert "cut off" in replay(*options).stderr, options
    eventually(lambda: far.run("weft", "pub", "t.a", input="meanwhile\n", check=False).returncode == 0)
    network.block()
    assert "meanwhile" in eventually(lambda: not (done := replay()).stderr and done.stdout)


@pytest.mark.full
@LEGACY
def test_a_recorder_that_is_cut_off_from_the_leader_reports_what_a_new_recorder_may_have(cluster, network):
    first, second = cluster.up(2, "--grace", "1s", voters=1)
    isolated = join(second)
    assert drain(second) == ""

    def replay():
        return second.run("weft", "sub", "--until-caught-up", "--recorder", isolated.id, "t.>")
    network.block((first, second))
    assert "cut off" in replay().stderr
    join(first)
    eventually(lambda: first.run("weft", "pub", "t.a", input="meanwhile\n", check=False).returncode == 0)
    assert "cut off" in replay().stderr
    network.block()
    assert "meanwhile" in eventually(lambda: not (done := replay()).stderr and done).stdout


@pytest.mark.full
@LEGACY
def test_a_log_keeps_its_downtime_if_its_first_start_with_a_name_is_interrupted(cluster, scratch):
    host, = cluster.up(1)
    assert record(host).stop() == 0
    shutil.copytree(scratch / "log", scratch / "copy")
    assert join(host, directory="copy").stop() == 0
    shutil.copy(scratch / "copy/identity", scratch / "log")
    join(host, directory="log")
    assert "was not running" in host.run("weft", "sub", "--until-caught-up", "t.>").stderr


def test_a_recording_that_is_created_again_reports_the_time_between(cluster):
    host, = cluster.up(1)
    recorder = join(host)
    store(host, "t.a", "1\n")
    host.run("weft", "topics", "recordings", "end", "orders")
    assert recorder.stop() == 0
    host.run("weft", "topics", "recordings", "set", "orders", "t.>", "--copies", 1)
    join(host)
    store(host, "t.a", "3\n")
    replayed = host.run("weft", "sub", "--until-caught-up", "t.>")
    assert replayed.stdout == "1\n3\n" and "was not running" in replayed.stderr


@pytest.mark.full
def test_forgetting_the_only_copy_keeps_its_loss_reported(cluster):
    first, second = cluster.up(2, voters=1)
    one, two = join(first), join(second)
    store(first, "t.a", "1\n")
    eventually(lambda: drain(first, "--recorder", one.id) == "1\n")
    assert one.stop() == 0
    store(first, "t.a", "2\n")
    two.kill()
    join(first)
    first.run("weft", "topics", "recordings", "forget", "orders", two.id)
    store(first, "t.a", "3\n")
    replayed = first.run("weft", "sub", "--until-caught-up", "t.>")
    assert replayed.stdout == "1\n3\n" and "was not running" in replayed.stderr


def is_refused(host, *wrapper):
    done = host.run(*wrapper, "weft", "pub", "--timeout", "1s", "t.a", input="refused\n", check=False)
    assert done.returncode == 0 or "a weftd that this user can reach" in done.stderr, done
    return done.returncode != 0


def has_other_users():
    return os.geteuid() == 0 and "4294967295" in open("/proc/self/uid_map").read()


def saved_files(host):
    return set(host.run("find", "/var/tmp", "-name", "weft-recordings-*").stdout.split())


def test_a_publisher_needs_its_copies_while_its_weftd_is_down(cluster):
    first, second = cluster.up(2, voters=1)
    before = saved_files(second)
    join(first, "--copies", 1)
    store(second, "t.a", "1\n")
    cluster.kill(second)
    assert is_refused(second)
    local = subscribe(second, "other", "--count", 1)
    second.run("weft", "pub", "other", input="1\n")
    assert local.wait() == 0
    assert not is_refused(cluster.add()), "it has never had a weftd"
    waiting = publish(second, "t.a")
    waiting.finish(2, 3)
    cluster.start(second)
    assert waiting.wait() == 0 and drain(first) == numbers(3)
    first.run("weft", "topics", "recordings", "end", "orders")
    eventually(lambda: not any(b"orders" in second.run("cat", path, text=False, check=False).stdout
                               for path in saved_files(second) - before))
    cluster.kill(second)
    subscribe(second, "t.a")
    assert not is_refused(second)


@pytest.mark.full
@pytest.mark.parametrize("outage", ["down", "cut off"])
def test_a_host_that_has_missed_the_creation_of_a_recording_reports_no_success(cluster, network, outage):
    first, second = cluster.up(2, "--grace", "5s", voters=1)
    if outage == "down":
        cluster.kill(second)
    else:
        network.block((first, second))
        eventually(lambda: second.run("weft", "config", "ls", "--timeout", "1s", check=False).returncode)
    join(first)
    python = second.start(sys.executable, "-c", """if True:
        import weft
        publisher = weft.Node().publisher("t.b")
        publisher.publish(b"lost")
        publisher.close()""", env={"PYTHONPATH": str(BUILD / "apps/bindings/python")})
    refused = second.run("weft", "pub", "t.a", input="lost\n", check=False)
    assert refused.returncode == python.wait() == 1
    assert "may lack the messages" in refused.stderr and "may lack the messages" in python.stderr
    waiting = publish(second, "t.a")
    waiting.send(1, 3)
    network.block()
    if outage == "down":
        cluster.start(second)
    # A publisher that closes earlier leaves a marker if it has found the recorder, and that is a possible loss.
    eventually(lambda: not first.run("weft", "topics", "recordings", "ls").stderr, "the host confirms the recording")
    store(second, "t.c", "back\n")
    waiting.finish(4, 4)
    assert waiting.wait() == 0 and drain(first).replace("back\n", "") == numbers(4)


@pytest.mark.full
def test_a_publisher_that_no_recording_can_reach_needs_no_current_list(cluster):
    first, second = cluster.up(2, voters=1)

    def succeeds(host, *wrapper):
        return host.run(*wrapper, "weft", "pub", "--timeout", "3s", "t.a", input="1\n", check=False).returncode == 0
    stranger = "setpriv", "--reuid", 65534, "--regid", 65534, "--clear-groups"
    assert not has_other_users() or succeeds(second, *stranger)
    cluster.kill(second)
    assert not succeeds(second)
    assert not has_other_users() or succeeds(second, *stranger)
    cluster.start(second, "--overlay", "off", "--enrollment=")
    second.await_cluster()
    assert succeeds(second)
    cluster.kill(second)
    assert succeeds(second)


@pytest.mark.full
def test_the_saved_recordings_have_a_stable_format_and_only_trusted_owners(cluster):
    host, = cluster.up(1)
    before = saved_files(host)
    host.run("weft", "topics", "recordings", "set", "orders", "t.>", "--copies", 2)
    files = eventually(lambda: len(new := saved_files(host) - before) == 2 and new)
    golden = bytes.fromhex((SOURCE / "tests/system/saved-recordings-v1.hex").read_text())
    assert all(host.run("cat", path, text=False).stdout == golden for path in files)
    if has_other_users():
        assert is_refused(host, "setpriv", "--reuid", 65534, "--regid", 65534, "--clear-groups")
    cluster.kill(host)
    for path in files:
        host.run("truncate", "--size", 12, path)
    assert "is damaged" in host.run("weft", "pub", "t.a", input="1\n").stderr
    if not has_other_users():
        return
    for path in files:
        host.run("sh", "-c", f"cat >{path}; chown 33 {path}", input=golden, text=False)
    assert not is_refused(host), "its owner is not trusted"
    cluster.start(host)
    eventually(lambda: len(saved_files(host) - before - files) == 2, "weftd needs no name that is taken")


def test_the_recordings_of_a_trial_cluster_end_with_it(host):
    before = saved_files(host)
    trial = host.start("weft", "up", "--members", 1)
    trial.expect("is up")
    host.run("weft", "topics", "recordings", "set", "orders", "t.>")
    eventually(lambda: len(saved_files(host) - before) == 2)
    assert trial.stop() == 0
    assert saved_files(host) == before and not is_refused(host)


def test_a_copy_of_a_recorders_directory_is_refused(cluster, scratch):
    first, second = cluster.up(2, voters=1)
    original = join(first)
    store(first, "t.a", "1\n")
    shutil.copytree(scratch / "h1-log", scratch / "copy")
    for host in first, second:
        done = host.run("weft", "topics", "record", "t.>", "--dir", "copy", "--name", "orders", check=False)
        assert done.returncode != 0 and f"running recorder {original.id}" in done.stderr
    assert original.stop() == 0
    assert join(second, directory="copy").id == original.id and drain(first) == "1\n"


def test_one_full_disk_holds_up_nobody_and_shows_in_the_status(cluster, scratch):
    host, = cluster.up(1)
    disk = scratch / "disk"
    host.run("mount", "--mkdir", "-t", "tmpfs", "-o", "size=256k", "none", disk)
    join(host)
    full = join(host, directory=disk / "log")
    host.run("sh", "-c", f"cat /dev/zero >{disk}/filler", check=False)
    store(host, "t.a", numbers(10000))
    eventually(lambda: f"{full.id} of orders on h1 cannot write" in host.run("weft", "status").stdout)
    assert ask(host, "status")["state"] == "degraded"
    assert bool(drain(host) == numbers(10000))

    def replay():
        return host.run("weft", "sub", "--until-caught-up", "--recorder", full.id, "t.>")
    assert "was not running" in replay().stderr
    host.run("mount", "--options-mode=ignore", "-o", "remount,size=16m", disk)
    assert bool(eventually(lambda: not (done := replay()).stderr and done.stdout) == numbers(10000))
    eventually(lambda: ask(host, "status")["state"] == "healthy")


@pytest.mark.full
@pytest.mark.parametrize("wrong", ["source", "fetcher"])
def test_a_clock_that_was_wrong_leaves_no_trace_in_fetched_times(cluster, scratch, wrong):
    host, = cluster.up(1)
    clock = SteppedClock(scratch)
    source = join(host, env=clock.env(host) if wrong == "source" else None)
    store(host, "t.a", "1\n")
    recorded_ns = json.loads(drain(host, "--json"))["time_ns"]
    clock.step(host, 86400)
    store(host, "t.b", "2\n")
    for _ in range(2):
        fetcher = join(host, directory="new", env=clock.env(host) if wrong == "fetcher" else None)
        clock.step(host, 0)
        store(host, "t.c", "3\n")
        fetched = json.loads(drain(host, "--json", "--recorder", fetcher.id).splitlines()[0])
        assert abs(fetched["time_ns"] - recorded_ns) < 60e9
        assert fetcher.stop() == 0
    assert source.stop() == 0


@pytest.mark.full
@pytest.mark.parametrize("has_intact_copy", [True, False])
def test_a_new_recorder_reports_damage_only_if_no_other_has_that_part(cluster, scratch, has_intact_copy):
    host, = cluster.up(1)
    if has_intact_copy:
        join(host, directory="intact")
    damaged = join(host, directory="damaged")
    for start in range(1, 3000, 1000):
        store(host, "t.a", numbers(start + 999, start), subscribers=1 + has_intact_copy)
    assert damaged.stop() == 0
    with max((scratch / "damaged").glob("*.wal"), key=lambda path: path.stat().st_size).open("r+b") as file:
        file.seek(60000)
        file.write(b"XXXXXXXX")
    join(host, directory="damaged").expect("is damaged")
    new = join(host, directory="new")

    def replay():
        return host.run("weft", "sub", "--until-caught-up", "--recorder", new.id, "t.>")
    if has_intact_copy:
        lines = eventually(lambda: not (done := replay()).stderr and done.stdout).split()
        assert bool(sorted(lines, key=int) == numbers(3000).split())
    else:
        eventually(lambda: "damaged" in replay().stderr)
