# SPDX-License-Identifier: Apache-2.0
"""New versions, removals and restarts neither lose nor revive data, and the disk keeps room for Raft."""
import json
import os
import signal

import pytest

from cache_helpers import MIB, PATIENT, cache, counter, memory_only
from cluster import all_alive, ask, await_states, states, succeed
from harness import SOURCE, eventually

GOLDEN = SOURCE / "tests/fuzz/corpus/cache_disk_index/v2"
GOLDEN_REMOVAL = SOURCE / "tests/fabric/cache/golden/removal-1"


def put(host, data, *options):
    return cache(host, "put", *options, input=data, text=False).stdout.decode().strip()


def is_pinned(host, blob):
    return ask(host, "cache", "stat", blob).get("pinned", False)


def disks_with(scratch, blob):
    return sorted(path.parent.name for path in scratch.glob(f"*-cache/{blob}.blob"))


def with_disks(cluster, count, *options, **keywords):
    disks = {f"h{number}": ("--cache-dir", f"h{number}-cache") for number in range(1, count + 1)}
    return cluster.up(count, *PATIENT, *options, host_options=disks, **keywords)


def crash_all(cluster):
    for host in cluster.hosts:
        cluster.kill(host)
    for host in cluster.hosts:
        cluster.start(host)
    cluster.await_ready()


def records(host):
    return succeed(host, "config", "ls", "-n", "weft.cache.removals")


@pytest.mark.parametrize("copies", [pytest.param("all", marks=pytest.mark.full), "2"])
def test_the_old_version_stays_until_the_new_one_is_on_disk(cluster, scratch, copies):
    first, second, _ = with_disks(cluster, 3, "--cache-dir-budget", "2MiB")
    old = put(first, b"old", "--name", "model", "--copies", copies, "--wait")
    assert len(disks_with(scratch, old)) >= 2
    lost = put(first, os.urandom(3 * MIB), "--name", "model")
    eventually(lambda: "cannot save it" in ask(second, "cache", "copies", "model").get("missing", ""))
    crash_all(cluster)

    missed = cache(second, "get", "model", check=False)
    assert missed.returncode == 3 and f"weft cache name model {old}" in missed.stderr
    state = ask(second, "cache", "copies", "model")
    assert (state["id"], state["previous"], state["complete"]) == (lost, old, False)
    cache(second, "name", "model", old)
    assert cache(second, "get", "model").stdout == "old"

    new = put(second, b"new", "--name", "model", "--wait")
    assert len(disks_with(scratch, new)) >= 2
    eventually(lambda: not disks_with(scratch, old))


@pytest.mark.full
def test_a_host_without_room_for_both_versions_keeps_the_old_one(cluster):
    roomy, small = cluster.up(2, *PATIENT, voters=1, host_options={"h2": memory_only("8M")})
    old = put(roomy, os.urandom(5 * MIB), "--name", "model", "--copies", "all", "--wait")
    new = put(roomy, os.urandom(5 * MIB), "--name", "model")
    failed = cache(roomy, "pin", "model", "--copies", "all", "--wait", check=False)
    assert failed.returncode == 1 and "h2 (no room beside the previous version)" in failed.stderr
    assert is_pinned(roomy, old) and is_pinned(small, old)
    cache(roomy, "rm", old, "--everywhere")
    eventually(lambda: is_pinned(small, new))


@pytest.mark.full
def test_keeps_of_both_index_versions_load(cluster, scratch):
    (scratch / "h1-cache").mkdir()
    host, = with_disks(cluster, 1, voters=1)
    kept, left = (put(host, data) for data in (b"kept", b"left"))
    put(host, b"lost", "--name", "model")
    cache(host, "rm", cache(host, "name", "model").stdout.split()[0])
    cache(host, "pin", "model", "--copies", "all")
    for index in GOLDEN.read_text(), f"weft cache index 1\n{kept} --c- 0\nend\n":
        cluster.stop(host)
        (scratch / "h1-cache/weft-cache.index").write_text(index)
        (scratch / f"h1-cache/{kept}.blob").write_text("kept")
        (scratch / f"h1-cache/{left}.blob").write_text("left")
        cluster.start(host)
        host.await_cluster()
        eventually(lambda: "no host has" in ask(host, "cache", "copies", "model").get("missing", ""))
        assert is_pinned(host, kept) and is_pinned(host, left) == (left in index)
        assert ask(host, "cache", "copies", "model")["previous"] == (kept if left in index else None)
    put(host, b"lost")
    eventually(lambda: not disks_with(scratch, kept))


@pytest.mark.parametrize("how", [signal.SIGKILL, pytest.param(signal.SIGTERM, marks=pytest.mark.full)])
def test_a_returning_host_applies_a_removal(cluster, network, scratch, how):
    first, second, away = with_disks(cluster, 3, voters=1)
    (scratch / "tree").mkdir()
    (scratch / "tree/weights").write_bytes(os.urandom(MIB))
    tree = cache(first, "put", "tree").stdout.strip()
    mapped, stays = put(first, os.urandom(MIB)), put(away, b"stays", "--pin")
    for blob in tree, mapped:
        cache(first, "broadcast", blob, "--pin")
        cache(away, "pin", blob, "--wait")
    away.start("weft", "cache", "run", mapped, "--", "sh", "-c", "echo mapped; sleep 600").expect("mapped")
    away.member.stop(how)
    cache(first, "rm", tree, mapped, "--everywhere")
    assert disks_with(scratch, tree) == ["h3-cache"] and tree in records(first)

    # The program offers its mapping to the new holder before that can learn of the removal.
    network.block((away, first), (away, second))
    cluster.start(away)
    eventually(lambda: ask(away, "cache", "stat").get("recovered"), "the mapped blob is back")
    assert cache(away, "get", mapped, "-o", "copy", "--timeout", "200ms", check=False).returncode == 5
    network.block()
    for host in away, second:
        for blob in mapped, tree:
            assert cache(host, "get", blob, "-o", "copy", check=False).returncode in (3, 5)
    eventually(lambda: tree not in records(first) and mapped not in records(first))
    assert [path.name for path in scratch.glob("h3-cache/*.blob")] == [f"{stays}.blob"]
    assert counter(away, "blobs") == 1

    assert cache(away, "put", "tree", "--pin", "--wait").stdout.strip() == tree
    cluster.restart(away, how=signal.SIGKILL)
    cache(second, "get", tree, "-o", "copy")


@pytest.mark.full
def test_a_host_that_returns_to_no_majority_revives_no_blob(cluster):
    voter, away, other = with_disks(cluster, 3, voters=1)
    removed, stays = (put(away, data, "--pin", "--wait") for data in (b"removed", b"stays"))
    for host in away, other:
        cluster.kill(host)
    cache(voter, "rm", removed, "--everywhere")
    cluster.kill(voter)
    for host in away, other:
        cluster.start(host)
    assert succeed(away, "cache", "get", stays, "--local") == "stays"
    refused = cache(away, "get", removed, check=False)
    assert refused.returncode == 5 and "may have been removed" in refused.stderr
    eventually(lambda: states(other).get(away.name) == "alive")
    assert cache(other, "get", removed, "--timeout", "3s", check=False).returncode == 5
    assert cache(away, "get", put(away, b"new", "--pin", "--wait")).stdout == "new"
    waiting = away.start("weft", "cache", "get", stays, "--timeout", "60s")
    impatient = cache(away, "get", stays, "--timeout", "1s", check=False)
    assert impatient.returncode == 5 and "waiting for a majority" in impatient.stderr
    cluster.start(voter)
    assert (waiting.wait(), waiting.stdout) == (0, "stays")
    assert cache(away, "get", removed, "--local", check=False).returncode == 3


@pytest.mark.full
def test_a_removal_that_cannot_be_recorded_names_the_host(cluster):
    voter, other = with_disks(cluster, 2, voters=1)
    blob = put(voter, b"content", "--pin", "--wait")
    cluster.kill(voter)
    failed = cache(other, "rm", blob, "--everywhere", "--timeout", "2s", check=False)
    assert failed.returncode == 5 and "h1" in failed.stderr
    removal = other.start("weft", "cache", "rm", blob, "--everywhere")
    cluster.start(voter)
    assert removal.wait() == 0, removal.stderr
    eventually(lambda: cache(voter, "get", blob, check=False).returncode == 3)


@pytest.mark.full
@pytest.mark.parametrize("restarts, how", [("", None), ("h2", signal.SIGKILL), ("h3", signal.SIGKILL),
                                           ("h3", signal.SIGTERM)])
def test_a_host_that_is_cut_off_orders_its_puts_and_removals(cluster, network, scratch, restarts, how):
    first, origin, away = hosts = with_disks(cluster, 3, voters=1)
    before, after = (put(away, data, "--pin", "--wait") for data in (b"before", b"after"))
    network.block((first, away), (origin, away))
    eventually(lambda: states(origin)["h3"] not in ("alive", "suspect"))
    during = put(away, b"during", "--pin", "--wait")
    cache(origin, "rm", before, during, after, "--everywhere")
    assert put(away, b"after", "--pin", "--wait") == after
    if restarts == origin.name:
        cluster.restart(origin, how=how)
    elif restarts:
        away.member.stop(how)
        cluster.start(away)
        eventually(lambda: cache(away, "get", after, "--local", check=False).stdout == "after")
    network.block()
    await_states(hosts, all_alive(hosts))
    eventually(lambda: not any(blob in records(first) for blob in (before, during, after)))
    assert [path.name for path in scratch.glob("h3-cache/*.blob")] == [f"{after}.blob"]
    assert is_pinned(away, after) and counter(away, "blobs") == 1
    eventually(lambda: cache(first, "get", after, check=False).stdout == "after")
    eventually(lambda: "@" not in (scratch / "h3-cache/weft-cache.index").read_text())


def test_a_healthy_host_keeps_an_index_of_version_1(cluster, scratch):
    host, = with_disks(cluster, 1, voters=1)
    blob = put(host, b"recent", "--pin", "--wait")
    index = scratch / "h1-cache/weft-cache.index"
    eventually(lambda: index.read_text() == f"weft cache index 1\n{blob} -p-- 0\nend\n")


def test_an_index_with_times_of_an_earlier_boot_loads(cluster, scratch):
    (scratch / "h1-cache").mkdir()
    (scratch / "h1-cache/weft-cache.index").write_text(GOLDEN.with_name("v3").read_text())
    blobs = [line.split()[0] for line in GOLDEN.with_name("v3").read_text().splitlines()[1:-1]]
    for blob, content in zip(blobs, ("kept", "left")):
        (scratch / f"h1-cache/{blob}.blob").write_text(content)
    host, = with_disks(cluster, 1, voters=1)
    assert [cache(host, "get", blob).stdout for blob in blobs] == ["kept", "left"]
    assert all(is_pinned(host, blob) for blob in blobs)


def store_keys(host, namespace, keys, value):
    text = "".join(f"{json.dumps(key)}: {value}\n" for key in keys)
    host.run("weft", "config", "import", "--batch", "-n", namespace, "-", input=text)


def test_a_removal_record_of_version_1_is_applied(cluster, scratch):
    host, = with_disks(cluster, 1, voters=1)
    removed, stays = (put(host, data, "--pin", "--wait") for data in (b"removed", b"stays"))
    eventually(lambda: "@" not in (scratch / "h1-cache/weft-cache.index").read_text())
    cluster.restart(host)
    store_keys(host, "weft.cache.removals", GOLDEN_REMOVAL.read_text().split(), 1)
    eventually(lambda: removed not in records(host))
    assert [cache(host, "get", blob, check=False).returncode for blob in (removed, stays)] == [3, 0]


@pytest.mark.full
def test_the_limit_of_pins_refuses_only_a_new_pin(cluster):
    host, = cluster.up(1, voters=1)
    last, refused = put(host, b"last"), put(host, b"refused")
    store_keys(host, "weft.cache.pins", (f"name{number}" for number in range(1023)), "!map {copies: all, owner: 0}")
    cache(host, "pin", last, "--copies", "all", "--wait")
    failed = cache(host, "pin", refused, "--copies", "all", check=False)
    assert failed.returncode != 0 and "has 1024 pins" in failed.stderr
    cache(host, "pin", last, "--copies", 1, "--wait")
    assert len(ask(host, "cache", "ls", "--pins")) == 1024 and not is_pinned(host, refused)
    cache(host, "pin", "name0", "--copies", 0)
    cache(host, "pin", refused, "--copies", "all", "--wait")
    assert is_pinned(host, last)


@pytest.mark.full
def test_the_limit_of_removal_records_refuses_only_a_new_removal(cluster, scratch):
    first, away = with_disks(cluster, 2, voters=1)
    last, refused = (put(away, data, "--pin", "--wait") for data in (b"last", b"refused"))
    store_keys(first, "weft.cache.removals",
               (f"{number:064x}.v1.{1:016x}.{2:016x}.{number:016x}.0" for number in range(4095)), 1)
    cluster.kill(away)
    cache(first, "rm", last, "--everywhere")
    failed = cache(first, "rm", refused, "--everywhere", "--timeout", "20s", check=False)
    assert failed.returncode != 0 and "h2 (away, and too many removals are recorded)" in failed.stderr
    assert records(first).count(".v1.") == 4096
    cluster.start(away)
    eventually(lambda: records(first).count(".v1.") == 4095)
    assert not disks_with(scratch, last) and is_pinned(away, refused)


def test_an_unpin_or_removal_outlasts_a_crash_on_a_full_disk(host, scratch):
    (scratch / "disk").mkdir()
    host.run("mount", "-t", "tmpfs", "-o", "size=4m", "small", scratch / "disk")
    holder = host.start("weft", "cache", "serve", "--dir", scratch / "disk")
    holder.expect("ready")
    unpinned, removed, stays = (put(host, data, "--pin", "--wait") for data in (b"", b"removed", b"stays"))
    refused = cache(host, "put", "--pin", "--wait", input=bytes(3 * MIB + 1), text=False, check=False)
    assert refused.returncode == 1 and b"cannot be saved" in refused.stderr
    for command in ("pin", "--undo", unpinned), ("rm", removed):
        host.run("sh", "-c", f"cat /dev/zero >>{scratch}/disk/filler", check=False)
        cache(host, *command)
    holder.kill()
    host.start("weft", "cache", "serve", "--dir", scratch / "disk").expect("ready")
    assert [cache(host, "get", blob, check=False).returncode for blob in (unpinned, removed, stays)] == [3, 3, 0]


@pytest.mark.full
@pytest.mark.parametrize("has_disks", [False, True])
def test_a_rolling_restart_leaves_plain_pins_where_they_were(cluster, has_disks):
    hosts = with_disks(cluster, 3) if has_disks else cluster.up(3, *PATIENT)
    own, common = put(hosts[0], b"own", "--pin"), put(hosts[0], b"common")
    cache(hosts[0], "broadcast", common, "--pin")

    def is_as_before():
        return [[is_pinned(host, blob) for host in hosts] for blob in (own, common)] == [
            [True, False, False], [True] * 3]
    for host in hosts:
        cluster.restart(host)
        cluster.await_ready()
    eventually(is_as_before)
    for host in hosts[:2]:  # the second passes on what the first has left with it
        cluster.stop(host)
    assert is_pinned(hosts[2], own)
    for host in hosts[:2]:
        cluster.start(host)
    eventually(is_as_before)
    for host in hosts:
        cache(host, "pin", "--undo", common)
    assert [counter(host, "pinned_bytes") for host in hosts] == [len("own"), 0, 0]


@pytest.mark.full
def test_pins_leave_room_for_raft(cluster, scratch):
    host, = cluster.create(1, "--data-dir", scratch / "disk", "--cache-dir", scratch / "disk/cache", voters=1,
                           data_dir=False)
    (scratch / "disk").mkdir()
    host.run("mount", "-t", "tmpfs", "-o", "size=64m", "small", scratch / "disk")
    cluster.start(host)
    host.await_cluster()
    blobs = [put(host, os.urandom(4 * MIB), "--copies", "all") for _ in range(16)]
    host.member.expect("reserve for Raft")
    (scratch / "value").write_bytes(os.urandom(MIB // 2))
    for _ in range(20):
        host.run("weft", "config", "set", "--bytes", "--file", "value", "key")
    cache(host, "pin", *blobs, "--copies", 0)
    eventually(lambda: counter(host, "disk_bytes") == 0)
