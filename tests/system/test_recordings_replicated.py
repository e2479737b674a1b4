# SPDX-License-Identifier: Apache-2.0
"""A named recording is one replicated log (docs/guide/replay.md)."""
import os
import random
import shutil
import signal
from pathlib import Path

import pytest

from cluster import ask
from harness import BUILD, SOURCE, eventually
from repair_helpers import path_of
from replay_helpers import drain, join, record, reopen_upgrade, store
from seeds import SEED
from topic_helpers import numbers, publish, subscribe


def listing(host):
    return eventually(lambda: ask(host, "topics", "recordings", "ls"))["recordings"][0]


def join_all(hosts, *options):
    return {host: join(host, "--copies", 2, *options) for host in hosts}


def by_role(recorders):
    """Waits until all are in sync. Gives their hosts, the primary's first."""
    def settled():
        found = listing(next(iter(recorders)))
        return all(each["state"] in ("primary", "in-sync") for each in found["recorders"]) and found["primary"]
    primary = eventually(settled)
    return sorted(recorders, key=lambda host: recorders[host].id != primary)


def assert_all_replay(recorders, expected):
    for host, recorder in recorders.items():
        assert bool(drain(host, "--recorder", recorder.id) == expected), host.name


def replace_disks(recorders, *options):
    for host, recorder in recorders.items():
        assert recorder.stop() == 0
        shutil.rmtree(host.directory / f"{host.name}-log")
        host.run("weft", "topics", "recordings", "forget", "orders", recorder.id)
        recorders[host] = join(host, *options)


def damage(host, word):
    path, = (path for path in host.directory.glob(f"{host.name}-log/*.wal") if word in path.read_bytes())
    with path.open("r+b") as file:
        os.pwrite(file.fileno(), b"X", path.read_bytes().index(word))


def start_recorder(host, directory):
    return host.start("weft", "topics", "record", "t.>", "--dir", directory, "--name", "orders")


def restore(cluster, host):
    cluster.stop(host)
    data_dir = path_of(host, "data_dir")
    shutil.rmtree(data_dir)
    host.run("weft", "restore", "backup", "--name", host.name, "--data-dir", data_dir)
    cluster.start(host)
    host.await_cluster()


def test_a_recorder_that_was_down_gets_the_same_order_and_offsets(cluster):
    recorders = join_all(cluster.up(3, voters=1))
    first, second, _ = by_role(recorders)
    store(second, "t.a", "created\n", subscribers=3)
    recorders[first].kill()
    store(second, "t.a", "paid\n")
    eventually(lambda: sorted(each["state"] for each in listing(second)["recorders"]) == ["down", "in-sync", "primary"])
    publish(second, "t.a").send(1, 1)
    eventually(lambda: drain(second) == "created\npaid\n1\n")
    recorders[first] = join(first)
    assert_all_replay(recorders, "created\npaid\n1\n")
    found = listing(first)
    assert [(each["start"], each["end"], each["lag_bytes"]) for each in found["recorders"]] == \
        [(0, found["commit"], 0)] * 3


@pytest.mark.ci
@pytest.mark.parametrize("role", ["primary", "spare"])
def test_publishers_and_replays_outlast_the_host_of_a_recorder(cluster, network, role):
    client, *hosts = cluster.up(4, "--grace", "10m", voters=1)
    recorders = join_all(hosts)
    victim = by_role(recorders)[role == "spare"]
    steady, reader = publish(client, "t.a"), subscribe(client, "t.a", "--from", "start", "--count", 20000)
    steady.send(1, 5000)
    reader.expect("t.a 1\n")
    network.block(*((victim, other) for other in cluster.hosts if other is not victim))
    steady.finish(5001, 20000)
    assert client.run("weft", "pub", "t.b", input="new\n").stderr == ""
    assert steady.wait() == 0 and reader.wait() == 0 and "missed" not in reader.stderr
    assert bool(reader.stdout.replace("t.a ", "") == numbers(20000))
    network.block()
    by_role(recorders)
    assert_all_replay(recorders, drain(client))


def test_a_stopped_consumer_or_spare_holds_up_nobody(cluster):
    host, = cluster.up(1)
    _, spare = join(host), join(host, directory="spare")
    reader = subscribe(host, "t.a", "--from", "start", "--count", 20000)
    reader.expect("caught up")
    for process in reader, spare:
        process.popen.send_signal(signal.SIGSTOP)
    store(host, "t.a", numbers(20000))
    reader.popen.send_signal(signal.SIGCONT)
    assert reader.wait() == 0 and bool(reader.stdout.replace("t.a ", "") == numbers(20000))


@pytest.mark.ci
def test_history_and_cursors_outlast_all_disks(cluster, scratch):
    hosts = cluster.up(3, voters=1)
    recorders = join_all(hosts, "--max-size", "256K")
    publisher = publish(hosts[0], "t.a")

    def read(*options):
        return hosts[0].run("weft", "sub", "--until-caught-up", *options, "t.a").stdout
    publisher.send(1, 10000)
    eventually(lambda: read("--from", "last") == "10000\n")
    assert read("--from", "last", "--cursor", "cursor") == "10000\n"
    assert len((scratch / "cursor").read_text()) < 64
    replace_disks(recorders, "--max-size", "256K")
    publisher.finish(10001, 11000)
    assert publisher.wait() == 0
    assert bool(drain(hosts[0], "--cursor", "cursor", pattern="t.a") == numbers(11000, 10001))
    for host, recorder in recorders.items():
        assert read("--recorder", recorder.id).endswith(numbers(11000, 7001))
        assert sum(path.stat().st_size for path in scratch.glob(f"{host.name}-log/*.wal")) <= 256 << 10


@pytest.mark.ci
def test_damage_is_repaired_from_an_intact_copy(cluster, scratch):
    recorders = join_all(cluster.up(2, voters=1))
    first, second = recorders
    text = "".join(f"message {number}\n" for number in range(4))
    for line in text.splitlines(True):
        store(first, "t.a", line)
    damage(first, b"message 1")
    damage(second, b"message 3")
    assert_all_replay(recorders, text)
    for host, spoil in (first, os.unlink), (second, lambda path: os.truncate(path, 60)):
        recorders[host].kill()
        for path in scratch.glob(f"{host.name}-log/*.wal"):
            spoil(path)
        recorders[host] = join(host)
        assert_all_replay(recorders, text)
    for host in recorders:
        damage(host, b"message 2")
    done = first.run("weft", "sub", "--until-caught-up", "t.a")
    assert done.stdout == text.replace("message 2\n", "") and done.stderr.count("damaged") == 1


@pytest.mark.ci
def test_a_recording_changes_over_under_traffic_and_keeps_its_cursors(cluster, scratch):
    hosts = cluster.up(3, voters=1)
    reopen_upgrade(hosts)
    recorders = join_all(hosts)
    publisher, reader = publish(hosts[0], "t.a"), subscribe(hosts[1], "t.a", "--from", "start", "--count", 20000)
    publisher.send(1, 1000)
    for host, recorder in recorders.items():
        eventually(lambda: drain(host, "--recorder", recorder.id) == numbers(1000))
        drain(host, "--recorder", recorder.id, "--from", "last", "--cursor", f"{host.name}-last")
        drain(host, "--recorder", recorder.id, "--count", 500, "--cursor", f"{host.name}-middle")
    assert listing(hosts[0])["epoch"] == 0 and not list(scratch.glob("*-log/replica"))
    hosts[0].run("weft", "upgrade", "finish")
    sent = 1000
    while sent < 19000 and not listing(hosts[0])["primary"]:
        publisher.send(sent + 1, sent := sent + 100)
    by_role(recorders)
    publisher.finish(sent + 1, 20000)
    assert publisher.wait() == 0 and reader.wait() == 0 and "missed" not in reader.stderr
    assert bool(reader.stdout.replace("t.a ", "") == numbers(20000))
    for host in hosts:
        recorders[host].kill()
        recorders[host] = join(host)
        assert bool(drain(host, "--cursor", f"{host.name}-last") == numbers(20000, 1001))
    replace_disks(recorders)
    assert_all_replay(recorders, numbers(20000))
    for host in hosts:
        assert drain(host, "--cursor", f"{host.name}-last") == ""
        assert bool(drain(host, "--cursor", f"{host.name}-middle") == numbers(20000, 501))


@pytest.mark.full
def test_the_changeover_waits_for_a_recorder_that_has_the_only_copy(cluster):
    first, second = hosts = cluster.up(2, voters=1)
    reopen_upgrade(hosts)
    recorders = {host: join(host) for host in hosts}
    assert recorders[second].stop() == 0
    store(first, "t.a", "1\n")
    recorders[first].kill()
    first.run("weft", "upgrade", "finish")
    recorders[second] = join(second)
    store(first, "t.a", "2\n")
    assert listing(first)["epoch"] == 0
    recorders[first] = join(first)
    by_role(recorders)
    assert sorted(drain(first).split()) == ["1", "2"]
    assert_all_replay(recorders, drain(first))


@pytest.mark.full
@pytest.mark.parametrize("is_forgotten", [False, True])
def test_a_recorder_that_lacks_messages_leads_only_once_the_others_are_forgotten(cluster, is_forgotten):
    first, second = cluster.up(2, voters=1)
    one, two = join(first), join(second)
    store(first, "t.a", "1\n")
    assert two.stop() == 0
    store(first, "t.a", "2\n")
    assert drain(first, "--cursor", "cursor") == "1\n2\n"
    one.kill()
    join(second).expect("no working primary")
    publisher = publish(first, "t.a")
    publisher.finish(3, 3)
    assert "may have missed" in first.run("weft", "sub", "--until-caught-up", "t.a").stderr
    assert publisher.popen.poll() is None
    if not is_forgotten:
        join(first)
        assert publisher.wait() == 0 and drain(first) == numbers(3)
        return
    first.run("weft", "topics", "recordings", "forget", "orders", one.id)
    assert publisher.wait() == 0
    assert first.run("weft", "sub", "--until-caught-up", "--cursor", "cursor", "t.a").stdout == "3\n"
    refused = first.run("weft", "topics", "record", "t.>", "--dir", "h1-log", "--name", "orders", check=False)
    assert refused.returncode != 0 and "not part of the recording" in refused.stderr
    refused = first.run("weft", "topics", "record", "t.>", "--dir", "h1-log", check=False)
    assert refused.returncode == 4 and "belongs to a named recording" in refused.stderr
    (first.directory / "h1-log/replica").unlink()
    record(first, directory="h1-log")
    assert first.run("weft", "sub", "--until-caught-up", "--recorder", one.id, "t.a").stdout == "1\n2\n"


@pytest.mark.full
def test_a_primary_that_is_cut_off_acknowledges_nothing_and_drops_its_tail(cluster, network):
    first, second = cluster.up(2, "--grace", "10m", voters=1)
    recorders = {host: join(host) for host in (second, first)}
    store(first, "t.a", "1\n")
    store(first, "t.bulk", ("x" * 9999 + "\n") * 400)
    before = drain(first)

    def read_bytes():
        return int(Path(f"/proc/{recorders[second].pid}/io").read_text().split()[1])
    network.block((first, second))
    waiting = publish(second, "t.a")
    waiting.finish(3, 3)
    store(first, "t.a", "2\n")
    partial = second.run("weft", "sub", "--until-caught-up", "t.a")
    assert "cut off" in partial.stderr and "3" not in partial.stdout and waiting.popen.poll() is None
    already_read = read_bytes()
    network.block()
    assert waiting.wait() == 0
    by_role(recorders)
    assert read_bytes() - already_read < len(before) / 2, "the truncation has read the log again"
    assert_all_replay(recorders, before + numbers(3, 2))


@pytest.mark.full
def test_publishers_go_on_without_a_primary_that_is_stopped(cluster):
    hosts = cluster.up(2, voters=1)
    stopped, _ = map(join, hosts)
    readers = [subscribe(host, "t.>", "--count", 20002) for host in hosts]
    publishers = [publish(host, f"t.{host.name}") for host in hosts]
    for publisher in publishers:
        publisher.send(1, 1)
    eventually(lambda: drain(hosts[1]) == "1\n1\n")
    stopped.popen.send_signal(signal.SIGSTOP)
    for publisher in publishers:
        publisher.finish(2, 10000)
    assert all(publisher.wait() == 0 for publisher in publishers)
    for host in hosts:
        assert host.run("weft", "pub", "t.new", input="1\n").stderr == ""
    assert all(reader.wait() == 0 and "missed" not in reader.stderr for reader in readers)
    stopped.popen.send_signal(signal.SIGCONT)
    assert drain(hosts[1], "--recorder", stopped.id).count("\n") == 20002


@pytest.mark.full
def test_a_primary_with_a_full_disk_hands_over(cluster, scratch):
    host, = cluster.up(1)
    disk = scratch / "disk"
    host.run("mount", "--mkdir", "-t", "tmpfs", "-o", "size=256k", "none", disk)
    full, spare = join(host, directory=disk / "log"), join(host)
    store(host, "t.a", numbers(20000))
    assert listing(host)["primary"] == spare.id
    host.run("mount", "--options-mode=ignore", "-o", "remount,size=16m", disk)
    assert bool(drain(host, "--recorder", full.id) == numbers(20000))


@pytest.mark.full
@pytest.mark.skipif(not os.access("/dev/fuse", os.W_OK), reason="needs FUSE")
def test_a_backup_gets_a_block_before_the_primary_syncs_and_keeps_it_if_that_fails(cluster, scratch):
    host, = cluster.up(1)
    backing, disk = scratch / "backing", scratch / "disk"
    host.run("mkdir", backing, disk)
    host.start(BUILD / "tests/core_services/storage/faulty_disk", backing, disk)
    eventually(lambda: host.run("test", "-e", disk / ".fault", check=False).returncode == 0)
    recorders = [join(host, "--copies", 2, directory=directory) for directory in (disk / "log", "backup")]
    store(host, "t.a", "1\n")
    host.run("sh", "-c", f"echo failing-sync >{disk}/.fault")
    publisher = publish(host, "t.early")
    publisher.finish(2, 2)
    eventually(lambda: any(b"t.early" in path.read_bytes() for path in scratch.glob("backup/*.wal")))
    recorders[0].expect("cannot be synced")
    assert publisher.popen.poll() is None
    host.run("sh", "-c", f"echo well >{disk}/.fault")
    assert publisher.wait() == 0
    assert [drain(host, "--recorder", recorder.id) for recorder in recorders] == [numbers(2)] * 2


@pytest.mark.full
def test_large_messages_are_replicated(cluster):
    recorders = join_all(cluster.up(2, voters=1))
    lines = "".join(random.Random(size).randbytes(size).hex() + "\n" for size in (1, 2049, 12_000_000, 400_000, 5))
    store(cluster.hosts[0], "t.large", lines)
    assert_all_replay(recorders, lines)


@pytest.mark.full
def test_the_age_limit_empties_all_replicas(cluster, scratch):
    join_all(cluster.up(2, voters=1), "--max-age", "1s")
    store(cluster.hosts[0], "t.a", numbers(1000))
    eventually(lambda: all(each["start"] > 40000 for each in listing(cluster.hosts[0])["recorders"]))
    assert not list(scratch.glob("*-log/000000000000.wal"))


@pytest.mark.full
@pytest.mark.parametrize("change", ["in-sync set", "recorders"])
def test_a_restored_store_waits_for_the_recorder_that_has_all_messages(cluster, change):
    host, = cluster.up(1)
    directories = ["ahead", "behind"] if change == "in-sync set" else ["behind"]
    recorders = {directory: join(host, directory=directory) for directory in directories}
    store(host, "t.a", "1\n")
    host.run("weft", "backup", "backup")
    ahead = recorders.get("ahead") or join(host, directory="ahead")
    recorders["behind"].kill()
    store(host, "t.a", "2\n")
    ahead.kill()
    restore(cluster, host)
    start_recorder(host, "behind").expect("no working primary")
    assert not listing(host)["primary"]
    join(host, directory="ahead")
    store(host, "t.a", "3\n")
    assert drain(host) == drain(host, "--recorder", recorders["behind"].id) == numbers(3)


@pytest.mark.ci
@pytest.mark.parametrize("is_lost", [False, pytest.param(True, marks=pytest.mark.full)])
def test_a_restore_reports_a_loss_only_without_the_last_primary(cluster, is_lost):
    host, = cluster.up(1)
    first, second = join(host), join(host, directory="second")
    host.run("weft", "backup", "backup")
    first.kill()
    store(host, "t.a", "1\n")
    if is_lost:
        second.kill()
    restore(cluster, host)
    if is_lost:
        host.run("weft", "topics", "recordings", "forget", "orders", second.id)
    join(host)
    store(host, "t.a", "2\n")
    done = host.run("weft", "sub", "--until-caught-up", "t.a")
    assert (done.stdout, "missed" in done.stderr) == ("2\n" if is_lost else "1\n2\n", is_lost)


@pytest.mark.full
@pytest.mark.parametrize("directory", ["first", "empty"])
def test_a_cursor_of_a_recorder_that_the_restored_store_never_knew_reports_the_loss(cluster, directory):
    host, = cluster.up(1)
    first = join(host, directory="first")
    host.run("weft", "backup", "backup")
    first.kill()
    forget = "weft", "topics", "recordings", "forget", "orders", first.id
    resume = "weft", "sub", "--until-caught-up", "--cursor", "cursor", "t.a"
    host.run(*forget)
    second = join(host, directory="second")
    store(host, "t.a", numbers(100))
    assert host.run(*resume).stdout == numbers(100)
    second.kill()
    restore(cluster, host)
    if directory == "empty":
        host.run(*forget)
    join(host, directory=directory)
    assert "may have missed" in host.run(*resume).stderr
    store(host, "t.a", "new\n")
    assert drain(host, "--cursor", "cursor", pattern="t.a") == "new\n"


@pytest.mark.full
def test_the_changeover_waits_until_damaged_logs_are_merged(cluster):
    first, second = hosts = cluster.up(2, voters=1)
    reopen_upgrade(hosts)
    recorders = join_all(hosts)
    lines = [f"message {number}\n" for number in range(5)]
    for line in lines[:4]:
        store(first, "t.a", line)
    damage(first, b"message 1")
    damage(second, b"message 2")
    first.run("weft", "upgrade", "finish")
    recorders[first].expect("every log is damaged")
    store(first, "t.a", lines[4])
    join(first, directory="empty")
    by_role(recorders)
    for recorder in recorders.values():
        done = first.run("weft", "sub", "--until-caught-up", "--recorder", recorder.id, "t.a")
        assert sorted(done.stdout.splitlines(True)) == lines


@pytest.mark.full
def test_recording_goes_on_if_a_recorder_dies_during_the_changeover(cluster, scratch):
    host, = cluster.up(1)
    reopen_upgrade([host])
    victim, *others = (join(host, "--copies", 2, directory=directory) for directory in "abc")
    store(host, "t.a", "1\n")
    os.mkfifo(scratch / "a/identity.draft")  # the victim hangs when it freezes
    assert others[0].stop() == 0
    host.run("weft", "upgrade", "finish")
    start_recorder(host, "b")
    eventually(lambda: (scratch / "c/replica").exists())
    victim.kill()
    store(host, "t.a", "2\n")
    assert listing(host)["epoch"] == 0
    (scratch / "a/identity.draft").unlink()
    join(host, directory="a")
    eventually(lambda: listing(host)["primary"])
    store(host, "t.a", "3\n")
    assert drain(host) == numbers(3)


def test_a_stored_replica_and_its_view_keep_opening(cluster, scratch):
    host, = cluster.up(1)
    golden = SOURCE / "tests/core_services/replay/golden-3"
    shutil.copytree(golden, scratch / "log")
    host.run("weft", "topics", "recordings", "set", "orders", "t.>")
    host.run("weft", "config", "set", "-n", "weft.recordings", "--file", golden / "view.yaml", "orders/view")
    join(host, directory="log")
    store(host, "t.a", "4\n")
    assert drain(host) == numbers(4) and drain(host, "--cursor", "log/cursor") == numbers(4, 2)


@pytest.mark.full
def test_acknowledged_messages_outlast_restarts_of_all_hosts(cluster):
    """WEFT_TEST_RUNS sets the number of restarts."""
    hosts = cluster.up(3)
    recorders, draw, resumed = join_all(hosts), random.Random(SEED), ""
    rounds = int(os.environ.get("WEFT_TEST_RUNS", 5))
    for turn in range(rounds):
        busy = draw.choice(hosts).start("sh", "-c", "while seq 20; do sleep 0.01; done | weft pub t.busy")
        store(draw.choice(hosts), "t.a", numbers(100 * turn + 100, 100 * turn + 1))
        resumed += hosts[0].run("weft", "sub", "--cursor", "cursor", "--count", 100, "t.a").stdout
        processes = [*recorders.values(), *(host.member for host in hosts)]
        for process in draw.sample(processes, len(processes)):
            assert process.stop(signal.SIGKILL) == -signal.SIGKILL and "Sanitizer" not in process.stderr
        busy.kill()
        for host in hosts:
            cluster.start(host)
            recorder = start_recorder(host, f"{host.name}-log")
            recorder.id, recorders[host] = recorders[host].id, recorder
        for recorder in recorders.values():
            recorder.expect(" as recorder ")
    by_role(recorders)
    assert bool(resumed == numbers(100 * rounds))
    assert bool(hosts[0].run("weft", "sub", "--until-caught-up", "t.a").stdout == resumed)
    assert_all_replay(recorders, drain(hosts[0]))
