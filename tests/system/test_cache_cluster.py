# SPDX-License-Identifier: Apache-2.0
"""The cache between the weftd of several hosts: fetches, broadcasts and names."""
import json
import os
import re
import signal
from pathlib import Path

import pytest

from cache_helpers import MIB, PATIENT, assert_gets, cache, counter, limit, memory_only, put, random_file
from cluster import NEEDS_DPDK, NETWORKS, all_alive, ask, await_states
from harness import eventually

NOBODY = ("setpriv", "--reuid=65534", "--regid=65534", "--clear-groups", "env", "WEFT_ALLOWED_UIDS=0")


@pytest.mark.parametrize("kind", NETWORKS)
def test_real_files_are_fetched_with_one_copy(cluster, scratch, kind):
    source, target = cluster.up(2, *PATIENT, voters=1, **kind)
    files = sorted({path.resolve() for path in Path("/usr/lib").glob("*/lib[cm]*.so.*") if path.exists()},
                   key=lambda path: path.stat().st_size)
    files = [path for path in files if path.stat().st_size < 8 * MIB]
    files = [files[0], files[len(files) // 2], files[-1], random_file(scratch, 0), random_file(scratch, 2 * MIB)]
    for path in files:
        assert_gets(target, put(source, path), path)
    total = sum(path.stat().st_size for path in files)
    eventually(lambda: counter(source, "served_bytes") == total)
    short = sum(tail for tail in (path.stat().st_size % MIB for path in files) if tail <= 64 << 10)
    assert [counter(host, "transfer_copied_bytes") for host in (source, target)] == [short, total]

    missing = cache(target, "get", "ab" * 32, check=False)
    assert missing.returncode != 0 and "no host has" in missing.stderr and "2 of 2 members" in missing.stderr
    assert source.member.stop() == 0


def test_many_gets_cause_one_fetch_from_several_sources(cluster, scratch):
    *sources, target = cluster.up(3, *PATIENT, voters=1)
    eventually(lambda: len(ask(target, "overlay", "status").get("neighbours", ())) == 2)
    path = random_file(scratch, 12 * MIB)
    for source in sources:
        blob = put(source, path)
        limit(source, "40mbit")
    readers = [target.start("weft", "cache", "get", blob, "-o", f"copy{number}") for number in range(4)]
    assert [reader.wait() for reader in readers] == [0] * 4
    assert all((scratch / f"copy{number}").read_bytes() == path.read_bytes() for number in range(4))
    assert counter(target, "transfer_copied_bytes") == 12 * MIB
    assert all(counter(source, "served_bytes") > 0 for source in sources)


@pytest.mark.full
def test_only_the_changed_chunks_of_a_new_version_are_sent(cluster, scratch):
    source, target = cluster.up(2, *PATIENT, voters=1)
    path = random_file(scratch, 10 * MIB + 5)
    assert_gets(target, put(source, path), path)
    for offset, command in (3 * MIB, "get"), (10 * MIB + 5, "broadcast"):
        before = counter(target, "transfer_copied_bytes")
        with open(path, "r+b") as file:
            file.seek(offset)
            file.write(os.urandom(100))
        blob = put(source, path)
        if command == "broadcast":
            cache(source, command, blob)
        assert_gets(target, blob, path)
        assert counter(target, "transfer_copied_bytes") - before == (MIB if command == "get" else 105)
    assert counter(target, "reused_bytes") == 19 * MIB + 5


def test_a_search_passes_through_members_without_the_blob_or_a_cache(cluster, scratch):
    first, _, _, last = cluster.up(4, *PATIENT, "--topology", "static:h1+h2,h2+h3,h3+h4", voters=1,
                                   host_options={"h2": ("--cache", "off"), "h4": memory_only("8MiB")})
    path = random_file(scratch, 100000)
    assert_gets(last, put(first, path), path)
    assert "4 of 4 members" in cache(last, "get", "ab" * 32, check=False).stderr
    assert "h2" in cache(first, "broadcast", put(first, path), "--to", "h2", check=False).stderr
    too_large = cache(last, "get", put(first, random_file(scratch, 9 * MIB)), check=False)
    assert too_large.returncode != 0 and "budget" in too_large.stderr


@pytest.mark.parametrize("fault, kind", [
    ("corrupt", {}), *(pytest.param(fault, {}, marks=pytest.mark.full) for fault in ("killed", "stopped")),
    pytest.param("killed", {"driver": "dpdk"}, marks=NEEDS_DPDK)])
def test_a_fetch_resumes_elsewhere_when_its_source_fails(cluster, network, scratch, program, fault, kind):
    preload = {"LD_PRELOAD": str(program("corrupt_chunks", "-shared", "-fPIC")),
               "ASAN_OPTIONS": os.environ.get("ASAN_OPTIONS", "") + ":verify_asan_link_order=0"}
    target, spare, source = cluster.create(3, *PATIENT, voters=1, **kind)
    for host in cluster.hosts:
        cluster.start(host, env=preload if host is source else None)
    cluster.await_ready()
    path = random_file(scratch, 32 * MIB)
    blob = put(source, path)
    network.switch.run("tc", "qdisc", "add", "dev", target.name, "root", "tbf", "rate", "20mbit", "burst", "128k",
                       "latency", "50ms")
    reader = target.start("weft", "cache", "get", blob, "-o", "copy")
    eventually(lambda: counter(target, "transfer_copied_bytes") > 0)
    put(spare, path)
    if fault == "corrupt":
        (scratch / "corrupt").touch()
    else:
        source.member.popen.send_signal(signal.SIGKILL if fault == "killed" else signal.SIGSTOP)
    network.switch.run("tc", "qdisc", "del", "dev", target.name, "root")
    assert reader.wait() == 0
    assert (scratch / "copy").read_bytes() == path.read_bytes()
    assert 0 < counter(spare, "served_bytes") < 32 * MIB
    if fault == "corrupt":
        assert "corrupt data from member h3" in target.member.stderr
        alone = cache(target, "get", put(source, random_file(scratch, 2 * MIB)), check=False)
        assert alone.returncode != 0 and "h3 sent corrupt data" in alone.stderr and not alone.stdout
        eventually(lambda: counter(target, "reserved_bytes") == 0)


@pytest.mark.full
def test_a_get_outlasts_a_restart_of_its_own_holder(cluster, scratch):
    source, target = cluster.up(2, *PATIENT, voters=1)
    path = random_file(scratch, 16 * MIB)
    blob = put(source, path)
    limit(source, "20mbit")
    reader = target.start("weft", "cache", "get", blob, "-o", "copy")
    eventually(lambda: counter(target, "transfer_copied_bytes") > 0)
    target.member.kill()
    source.run("tc", "qdisc", "del", "dev", "eth0", "root")
    source.member.popen.send_signal(signal.SIGSTOP)  # so that the get precedes the join
    cluster.start(target)
    eventually(lambda: ask(target, "cache", "stat").get("clients") == 2)
    source.member.popen.send_signal(signal.SIGCONT)
    assert reader.wait() == 0, reader.stderr
    assert (scratch / "copy").read_bytes() == path.read_bytes()


@pytest.mark.full
def test_a_member_that_stays_alone_reports_a_miss(cluster):
    host, = cluster.up(1, *PATIENT, voters=1)
    assert cache(host, "get", "ab" * 32, check=False).returncode == 3


@pytest.mark.full
def test_a_restarted_holder_serves_what_its_clients_still_hold(cluster, scratch):
    target, source = cluster.up(2, *PATIENT, voters=1)
    path = random_file(scratch, 3 * MIB)
    blob = put(source, path)
    source.start("weft", "cache", "run", blob, "--", "sh", "-c", "echo mapped; sleep 600").expect("mapped")
    source.member.kill()
    cluster.start(source)
    eventually(lambda: ask(source, "cache", "stat").get("recovered") == 1)
    eventually(lambda: cache(target, "get", blob, "-o", "copy", check=False).returncode == 0)
    assert (scratch / "copy").read_bytes() == path.read_bytes()


@pytest.mark.full
def test_ending_either_side_of_a_fetch_frees_its_memory(cluster, scratch):
    source, target = cluster.up(2, *PATIENT, voters=1)
    blob = put(source, random_file(scratch, 64 * MIB))
    limit(source, "40mbit")

    def start_fetch():
        before = counter(target, "transfer_copied_bytes")
        reader = target.start("weft", "cache", "get", blob, "-o", "copy")
        eventually(lambda: counter(target, "transfer_copied_bytes") > before)
        return reader

    start_fetch().kill()
    eventually(lambda: counter(target, "reserved_bytes") == 0)
    reader = start_fetch()
    assert target.member.stop() == 0
    reader.kill()
    cluster.start(target)
    await_states([source, target], all_alive([source, target]))
    reader = start_fetch()
    assert source.member.stop() == 0
    cluster.start(source)
    assert reader.wait() != 0 and "from member h1" in reader.stderr
    eventually(lambda: counter(target, "reserved_bytes") == 0)
    assert counter(target, "blobs") == 0


@pytest.mark.full
def test_gets_and_broadcasts_wait_for_a_stalled_host_and_name_it(cluster, scratch):
    target, source = cluster.up(2, "--grace", "1m", voters=1)
    path, small = random_file(scratch, 8 * MIB), random_file(scratch, 1000)
    blob, other, own = put(source, path), put(source, small), put(target, random_file(scratch, 2000))
    limit(source, "8mbit")
    running = target.start("weft", "cache", "get", blob, "-o", "copy")
    eventually(lambda: counter(target, "transfer_copied_bytes") > 0)
    source.member.popen.send_signal(signal.SIGSTOP)
    await_states([target], {"h1": "alive", "h2": "dead"})
    late = target.start("weft", "cache", "get", other, "-o", "small")
    broadcast = target.start("weft", "cache", "broadcast", own)
    for command in ("get", other), ("broadcast", own):
        impatient = cache(target, *command, "--timeout", "3s", check=False)
        assert impatient.returncode == 5 and "h2 (unreachable)" in impatient.stderr
    source.run("tc", "qdisc", "del", "dev", "eth0", "root")
    source.member.popen.send_signal(signal.SIGCONT)
    assert [command.wait() for command in (running, late, broadcast)] == [0, 0, 0]
    assert (scratch / "copy").read_bytes() == path.read_bytes()
    assert (scratch / "small").read_bytes() == small.read_bytes()
    assert_gets(source, own, scratch / "random2000", "--local")


@pytest.mark.full
@pytest.mark.parametrize("how", [signal.SIGTERM, signal.SIGKILL])
def test_a_broadcast_reaches_a_receiver_that_restarts(cluster, scratch, how):
    origin, receiver = cluster.up(2, *PATIENT, voters=1)
    path = random_file(scratch, 16 * MIB)
    blob = put(origin, path)
    limit(origin, "8mbit")
    broadcast = origin.start("weft", "cache", "broadcast", blob)
    eventually(lambda: counter(receiver, "transfer_copied_bytes") > 0)
    (cluster.stop if how == signal.SIGTERM else cluster.kill)(receiver)
    await_states([origin], {"h1": "alive", "h2": "left" if how == signal.SIGTERM else "dead"})
    origin.run("tc", "qdisc", "del", "dev", "eth0", "root")
    cluster.start(receiver)
    assert broadcast.wait() == 0, broadcast.stderr
    assert_gets(receiver, blob, path, "--local")


def test_permissions_travel_with_a_blob(cluster, scratch):
    if Path("/proc/self/uid_map").read_text().split()[2] == "1":
        pytest.skip("needs a second user")
    source, target = cluster.up(2, *PATIENT, "--allowed-uids", 65534, voters=1)
    private, shared = put(source, random_file(scratch, 1000)), put(source, random_file(scratch, 2000), "--shared")

    def may_read(blob):
        return target.run(*NOBODY, "weft", "cache", "get", blob, check=False, text=False).returncode == 0

    assert may_read(shared) and not may_read(private)
    assert counter(target, "blobs") == 1
    assert_gets(target, private, scratch / "random1000")
    assert not may_read(private)


@pytest.mark.full
def test_users_search_separately_and_share_a_transfer(cluster, scratch):
    if Path("/proc/self/uid_map").read_text().split()[2] == "1":
        pytest.skip("needs a second user")
    target, source, stalled = hosts = cluster.up(3, "--allowed-uids", 65534, voters=1)
    path = random_file(scratch, 1000)
    private, shared = put(source, path), put(stalled, random_file(scratch, 3 * MIB), "--shared")
    await_states([target], all_alive(hosts))
    stalled.member.popen.send_signal(signal.SIGSTOP)
    await_states([target], {"h1": "alive", "h2": "alive", "h3": "dead"})
    refused = target.start(*NOBODY, "weft", "cache", "get", private)
    readers = [target.start(*user, "weft", "cache", "get", shared) for user in (NOBODY, ())]
    eventually(lambda: counter(target, "misses") == 3)
    assert_gets(target, private, path)
    assert refused.popen.poll() is None

    stalled.member.popen.send_signal(signal.SIGCONT)
    assert [reader.wait() for reader in readers] == [0, 0]
    assert refused.wait() != 0 and not refused.stdout
    assert counter(target, "transfer_copied_bytes") == 3 * MIB + 1000


def test_a_member_that_another_user_runs_on_the_host_exchanges_no_blobs(host, scratch):
    if Path("/proc/self/uid_map").read_text().split()[2] == "1":
        pytest.skip("needs a second user")
    (scratch / "theirs").mkdir()
    os.chown(scratch / "theirs", 65534, 65534)
    options = ("--discovery", "static ours", "--voters", 1)
    host.start("weftd", "--name", "ours", "--data-dir", "ours", "--founders", 1, "--allowed-uids", 65534, *options)
    host.start(*NOBODY, "weftd", "--name", "theirs", "--data-dir", "theirs", "--founders", 0, "--allowed-uids", 0,
               *options)
    host.env["WEFT_ALLOWED_UIDS"] = "65534"
    status = ("weft", "overlay", "status", "--json", "--member", "ours")
    eventually(lambda: re.search(r'"foreign": *[1-9]', host.run(*status, check=False).stdout))
    for source, target, size in (("ours", "theirs", 1000), ("theirs", "ours", 2000)):
        path = random_file(scratch, size)
        blob = eventually(lambda: cache(host, "put", path, "--member", source, check=False).stdout.strip())
        assert cache(host, "get", blob, "--member", source, "-o", "copy").returncode == 0
        assert cache(host, "get", blob, "--member", target, "-o", "copy", "--timeout", "3s", check=False).returncode


def test_a_copy_is_shared_only_by_the_user_who_shared_it(cluster, scratch):
    if Path("/proc/self/uid_map").read_text().split()[2] == "1":
        pytest.skip("needs a second user")
    source, target = cluster.up(2, *PATIENT, "--allowed-uids", 65534, voters=1)
    path = random_file(scratch, 1000)
    blob = put(source, path)
    source.run(*NOBODY, "weft", "cache", "put", "--shared", input=path.read_bytes(), text=False)
    assert_gets(target, blob, path)
    source.run(*NOBODY, "weft", "cache", "rm", blob)
    assert target.run(*NOBODY, "weft", "cache", "get", blob, check=False, text=False).returncode != 0


def test_a_broadcast_sends_one_copy_per_host_and_names_the_host_that_is_full(cluster, scratch):
    origin, *others = cluster.up(6, *PATIENT, host_options={"h4": memory_only("20MiB")}, voters=1)
    path = random_file(scratch, 16 * MIB)
    blob = put(origin, path)
    cache(origin, "broadcast", blob, "--pin")
    for host in others:
        assert_gets(host, blob, path, "--local")
        assert counter(host, "pinned_bytes") >= 16 * MIB
    served = [counter(host, "served_bytes") for host in (origin, *others)]
    assert max(served) <= 16 * MIB, served

    path = random_file(scratch, 8 * MIB)
    blob = put(origin, path)
    failed = cache(origin, "broadcast", blob, check=False)
    assert failed.returncode != 0 and "reached 4 of 5 hosts; it is missing on h4 (no space left)" in failed.stderr
    for host in others:
        if host.name != "h4":
            assert_gets(host, blob, path, "--local")

    blob = put(others[0], random_file(scratch, 1000))
    cache(origin, "broadcast", blob, "--to", "h3,h5")
    assert [cache(host, "get", blob, "--local", "-o", "copy", check=False).returncode == 0 for host in others] == [
        True, True, False, True, False]
    assert "h9" in cache(origin, "broadcast", blob, "--to", "h9", check=False).stderr


@pytest.mark.full
def test_a_broadcast_on_slow_links_suspects_nobody_and_survives_a_killed_host(cluster, scratch):
    hosts = origin, *others = cluster.up(6, *PATIENT, voters=1)
    for host in hosts:
        limit(host, "40mbit")

    def suspicions():
        return sum(ask(host, "overlay", "status")["counters"]["suspicions"] for host in hosts)

    def broadcast_causes_none():
        before = suspicions()
        cache(origin, "broadcast", put(origin, random_file(scratch, 20 * MIB)))
        return suspicions() == before
    assert any(broadcast_causes_none() for _ in range(3))  # a stalled machine causes some too

    path = random_file(scratch, 32 * MIB)
    blob = put(origin, path)
    before = {host: counter(host, "served_bytes") for host in others}
    broadcast = origin.start("weft", "cache", "broadcast", blob)
    victim, *_ = eventually(lambda: [host for host in others if counter(host, "served_bytes") > before[host]])
    victim.member.kill()
    assert broadcast.wait() != 0 and f"reached 4 of 5 hosts; it is missing on {victim.name}" in broadcast.stderr
    for host in set(others) - {victim}:
        assert_gets(host, blob, path, "--local")


def test_names_are_cluster_wide_also_on_a_mirror(cluster, scratch):
    voter, mirror = cluster.up(2, *PATIENT, mirrors=1, voters=1)
    old, new = random_file(scratch, 1000), random_file(scratch, 2000)
    first = put(voter, old, "--name", "models//current")
    assert_gets(mirror, "models//current", old)
    watcher = mirror.start("weft", "cache", "watch", "models//current", "--json")
    watcher.expect(first)
    version = json.loads(watcher.stdout.splitlines()[0])["version"]

    second = put(mirror, new, "--name", "models//current", "--if-version", version)
    assert_gets(voter, "models//current", new)
    watcher.expect(second)
    late = cache(voter, "put", old, "--name", "models//current", "--if-version", version, check=False)
    assert late.returncode != 0 and "version" in late.stderr
    assert "models//current" in cache(mirror, "ls", "--names").stdout

    cache(voter, "rm", "models//current")
    assert cache(mirror, "get", "models//current", check=False).returncode != 0
    assert [host.member.stop() for host in (mirror, voter)] == [0, 0]


def test_a_stopping_member_hands_over_pinned_and_named_blobs(cluster, scratch):
    staying, leaving = cluster.up(2, *PATIENT, voters=1)
    pinned, named, copied, plain = (random_file(scratch, size) for size in (3 * MIB, 1000, 2000, 3000))
    ids = [put(leaving, path, "--pin") for path in (pinned, copied)]
    put(staying, copied)
    put(leaving, named, "--name", "model")
    put(leaving, plain)
    assert leaving.member.stop() == 0 and "are lost" not in leaving.member.stderr
    assert (counter(staying, "blobs"), counter(staying, "fetched_bytes")) == (3, 3 * MIB + 1000)
    blobs = json.loads(cache(staying, "ls", "--json").stdout)
    assert sorted(blob["id"] for blob in blobs if blob["pinned"]) == sorted(ids)
    assert_gets(staying, ids[0], pinned)
    assert_gets(staying, "model", named)
    assert staying.member.stop() == 0 and "no other host took 3 of 3" in staying.member.stderr


@pytest.mark.full
def test_a_push_of_version_0_1_brings_and_pins_a_whole_directory(cluster, scratch, program):
    preload = {"LD_PRELOAD": str(program("released_pushes", "-shared", "-fPIC")),
               "ASAN_OPTIONS": os.environ.get("ASAN_OPTIONS", "") + ":verify_asan_link_order=0"}
    origin, receiver = cluster.create(2, *PATIENT, voters=1)
    cluster.start(origin, env=preload)
    cluster.start(receiver)
    cluster.await_ready()
    (scratch / "tree").mkdir()
    random_file(scratch / "tree", 2 * MIB)
    tree = put(origin, "tree")
    # The report echoes the missing flag, so this origin takes the receiver for an old one.
    assert "version" in cache(origin, "broadcast", tree, "--pin", check=False).stderr
    assert ask(receiver, "cache", "stat", tree)["pinned"]
    cache(receiver, "get", tree, "--local", "-o", "copy")
    receiver.run("diff", "-r", "tree", "copy")


@pytest.mark.full
def test_a_hand_over_of_blobs_outlasts_a_pause_and_a_slow_link(cluster, scratch):
    leaving, staying = cluster.up(2, voters=1)
    put(leaving, random_file(scratch, 16 * MIB), "--pin")
    leaving.run(*"tc qdisc add dev eth0 root tbf rate 4mbit burst 64k latency 100ms".split())
    leaving.member.popen.terminate()
    eventually(lambda: counter(staying, "fetched_bytes"))
    staying.run("sh", "-c", "kill -STOP $0; sleep 6; kill -CONT $0", staying.member.pid)
    assert leaving.member.wait() == 0 and "are lost" not in leaving.member.stderr
    assert counter(staying, "blobs") == 1


def test_a_hand_over_of_blobs_skips_a_member_without_room(cluster, scratch):
    leaving, _, roomy = cluster.up(3, *PATIENT, voters=1, host_options={"h2": memory_only("4M")})
    for size in 5 * MIB, 6 * MIB:
        put(leaving, random_file(scratch, size), "--pin")
    assert leaving.member.stop() == 0 and "are lost" not in leaving.member.stderr
    assert counter(roomy, "blobs") == 2
