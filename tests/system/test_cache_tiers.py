# SPDX-License-Identifier: Apache-2.0
"""Caches whose disks hold more than their memory."""
import os
import re
import signal
from collections.abc import Callable
from pathlib import Path

import pytest

from cache_helpers import MIB, PATIENT, assert_gets, cache, counter, put, random_file, unprivileged_weft
from cache_users import Users
from cluster import Cluster, ask
from harness import Host, Process, eventually

WITHOUT_INOTIFY = "unshare", "-Ur", "sh", "-c", 'echo 0 >/proc/sys/user/max_inotify_instances && exec "$@"', "-"


def serve(host: Host, *options: str, **settings: dict[str, str]) -> Process:
    holder = host.start("weft", "cache", "serve", "--dir", host.directory / "disk", "--budget=4MiB", *options,
                        **settings)
    holder.expect("ready")
    return holder


def state(host: Host, blob: str) -> set[str]:
    found = ask(host, "cache", "stat", blob)
    return {key for key in ("pinned", "in_memory", "on_disk", "pinned_in_memory", "damaged") if found.get(key)}


def make_tree(scratch: Path, count: int, size: int) -> Path:
    (scratch / "tree").mkdir()
    for number in range(count):
        (scratch / f"tree/{number}").write_bytes(os.urandom(size))
    (scratch / "tree/small").write_text("small")
    return scratch / "tree"


def flip(path: Path) -> None:
    with open(path, "r+b") as file:
        os.pwrite(file.fileno(), bytes([os.pread(file.fileno(), 1, 1000)[0] ^ 1]), 1000)


def test_saved_pins_leave_memory_and_come_back(host: Host, scratch: Path) -> None:
    holder = serve(host)
    paths = [random_file(scratch, size) for size in (0, 100, 4 * MIB, 4 * MIB - 1)]
    blobs = [put(host, path, "--pin", "--wait") for path in paths]
    assert [state(host, blob) for blob in blobs[:3]] == [{"pinned", "on_disk"}] * 3
    assert counter(host, "disk_only_bytes") == 4 * MIB + 100 and "memory,disk" in cache(host, "ls").stdout
    for blob, path in zip(blobs, paths):
        assert_gets(host, blob, path)
        assert state(host, blob) == {"pinned", "on_disk", "in_memory"}
    cache(host, "pin", "--undo", *blobs[1:])
    assert [state(host, blob) for blob in blobs[2:]] == [{"on_disk"}, {"in_memory"}]
    cache(host, "pin", "--wait", blobs[2])
    assert_gets(host, blobs[1], paths[1])
    holder.kill()
    holder = serve(host)
    assert_gets(host, blobs[2], paths[2])
    assert not state(host, blobs[1]) and holder.stop() == 0
    assert set(os.listdir(scratch / "disk")) == {"weft-cache.index", f"{blobs[0]}.blob", f"{blobs[2]}.blob"}


def test_a_pin_in_memory_stays_there_and_the_rest_goes_to_disk(host: Host, scratch: Path) -> None:
    holder = serve(host)
    kept = put(host, random_file(scratch, 4 * MIB), "--pin", "--wait")
    put(host, random_file(scratch, MIB))
    cache(host, "pin", "--memory", "--wait", kept)
    assert (scratch / "disk/weft-cache.index").read_text() == (
        f"weft cache index 1\n{kept} -p-- 0\n{kept} -p-d 0\nend\n")
    holder.kill()
    holder = serve(host)
    eventually(lambda: "pinned_in_memory" in state(host, kept))
    for path in (random_file(scratch, size) for size in (0, 100, MIB)):
        assert_gets(host, other := put(host, path), path)
    assert "no room" in cache(host, "pin", "--memory", other, check=False).stderr
    assert state(host, other) == {"on_disk"} and "in_memory" in state(host, kept)
    cache(host, "pin", "--undo", kept)
    cache(host, "pin", "--memory", other)
    assert "pinned_in_memory" in state(host, other) and holder.stop() == 0


def test_the_disk_evicts_only_unpinned_blobs_and_keeps_the_reserve(host: Host, scratch: Path) -> None:
    (scratch / "disk").mkdir()
    host.run("mount", "-t", "tmpfs", "-o", "size=16m", "small", scratch / "disk")
    holder = serve(host)
    paths = [random_file(scratch, 5 * MIB + number) for number in range(3)]
    pinned, evicted, last = put(host, paths[0], "--pin", "--wait"), put(host, paths[1]), put(host, paths[2])
    assert "reserve for Raft" in cache(host, "put", random_file(scratch, 8 * MIB), check=False).stderr
    assert not state(host, evicted) and state(host, last) == {"on_disk"}
    put(host, random_file(scratch, 3 * MIB), "--pin", "--wait")
    assert not state(host, last)
    assert_gets(host, pinned, paths[0])
    assert holder.stop() == 0


@pytest.mark.parametrize("is_read_only", [True, False])
def test_a_put_that_fits_in_memory_needs_no_disk(host: Host, scratch: Path, is_read_only: bool) -> None:
    (scratch / "disk").mkdir()
    host.run("mount", "-t", "tmpfs", "-o", "size=64m", "small", scratch / "disk")
    holder = serve(host, "--budget=16MiB", "--dir-budget=12MiB")
    put(host, random_file(scratch, 100), "--pin", "--wait")
    if is_read_only:
        host.run("mount", "--options-mode=ignore", "-o", "remount,ro", scratch / "disk")
    put(host, random_file(scratch, 10 * MIB))
    from_file = put(host, random_file(scratch, 10 * MIB + 1))
    assert state(host, from_file) == {"in_memory"}
    from_pipe = cache(host, "put", input="x" * 13 * MIB).stdout.strip()
    assert state(host, from_pipe) == {"in_memory"} and holder.stop() == 0


@pytest.mark.ci
def test_another_user_maps_the_file_within_its_share_and_cannot_change_it(host: Host, scratch: Path) -> None:
    nobody, path = unprivileged_weft(scratch), random_file(scratch, 9 * MIB)
    host.env["WEFT_ALLOWED_UIDS"] = "0,65534"
    holder = serve(host, "--budget=8MiB", "--share=4MiB", "--dir-budget=24MiB")
    blob = host.run(*nobody, "cache", "put", "--pin", "--wait", input=path.read_bytes(), text=False).stdout.split()[0]
    inode = host.run(*nobody, "cache", "run", "--no-copy", blob.decode(), "--", "sh", "-c",
                     f"cmp $0 {path} && ! echo >>$0 && stat -Lc %i $0", "{}").stdout
    assert int(inode) == (scratch / f"disk/{blob.decode()}.blob").stat().st_ino
    more = random_file(scratch, 5 * MIB)
    assert "share of 12 MiB" in host.run(*nobody, "cache", "put", more, check=False).stderr
    put(host, more, "--pin", "--wait")
    assert holder.stop() == 0


def test_a_put_repairs_a_damaged_part_and_the_others_stay_readable(host: Host, scratch: Path) -> None:
    holder, tree = serve(host), make_tree(scratch, 1, 5 * MIB)
    blob = put(host, tree, "--pin", "--wait")
    part = max((scratch / "disk").iterdir(), key=lambda path: path.stat().st_size)
    flip(part)
    assert "damaged" in cache(host, "get", blob, "--file=0", check=False).stderr
    assert holder.stop() == 0
    holder = serve(host)
    assert cache(host, "get", blob, "--file=small").stdout == "small"
    eventually(lambda: state(host, part.stem) == {"pinned", "damaged"})
    put(host, tree, "--pin", "--wait")
    assert_gets(host, blob, tree / "0", "--file=0")
    flip(part)  # this time, the put is the first to read it
    put(host, tree, "--pin", "--wait")
    host.run("cmp", part, tree / "0")
    assert holder.stop() == 0


def test_a_file_that_is_deleted_under_the_holder_is_saved_again(host: Host, scratch: Path) -> None:
    holder, large, small = serve(host), random_file(scratch, 5 * MIB), random_file(scratch, 3 * MIB)
    only_on_disk, in_memory = (put(host, path, "--pin", "--wait") for path in (large, small))
    files = [scratch / f"disk/{blob}.blob" for blob in (only_on_disk, in_memory)]
    files[0].unlink()
    put(host, large, "--pin", "--wait")
    host.run("cmp", files[0], large)
    files[1].unlink()
    cache(host, "pin", "--wait", in_memory)
    host.run("cmp", files[1], small)
    files[1].unlink()
    put(host, random_file(scratch, 4 * MIB))  # which would evict the only copy
    assert_gets(host, in_memory, small)
    files[0].unlink()
    assert cache(host, "pin", "--wait", only_on_disk, check=False).returncode and holder.stop() == 0


def test_a_file_that_comes_back_keeps_its_pin(host: Host, scratch: Path) -> None:
    holder, path = serve(host), random_file(scratch, 5 * MIB)
    blob = put(host, path, "--pin", "--wait")
    for restore in "mv", "ln", "cp":
        (scratch / f"disk/{blob}.blob").rename(scratch / "away")
        eventually(lambda: state(host, blob) == {"pinned", "damaged"})
        host.run(restore, scratch / "away", scratch / f"disk/{blob}.blob")
        (scratch / "away").unlink(missing_ok=True)
        eventually(lambda: state(host, blob) == {"pinned", "on_disk"})
    assert holder.stop() == 0
    serve(host)
    assert_gets(host, blob, path)  # which leaves the file open
    (scratch / f"disk/{blob}.blob").unlink()
    eventually(lambda: "damaged" in state(host, blob))
    (scratch / f"disk/{blob}.blob").write_bytes(bytes(5 * MIB))
    eventually(lambda: counter(host, "blobs") == 0)


def test_a_restored_file_replaces_a_truncated_one_that_is_open(host: Host, scratch: Path) -> None:
    holder, path = serve(host), random_file(scratch, 5 * MIB)
    blob = put(host, path, "--pin", "--wait")
    assert_gets(host, blob, path)  # which leaves the file open
    saved = scratch / f"disk/{blob}.blob"
    saved.chmod(0o600)
    os.truncate(saved, MIB)
    eventually(lambda: "damaged" in state(host, blob))
    host.run("cp", path, scratch / "backup")
    (scratch / "backup").rename(saved)
    eventually(lambda: state(host, blob) == {"pinned", "on_disk"})
    assert_gets(host, blob, path)
    assert holder.stop() == 0


@pytest.mark.full
def test_a_deleted_index_is_noticed_after_an_overflow_of_events(host: Host, scratch: Path) -> None:
    holder, path = serve(host), random_file(scratch, MIB)
    blob = put(host, path, "--pin", "--wait")
    os.kill(holder.pid, signal.SIGSTOP)
    (scratch / "disk/0").touch()
    for number in range(int(Path("/proc/sys/fs/inotify/max_queued_events").read_text())):
        (scratch / f"disk/{number}").rename(scratch / f"disk/{number + 1}")
    (scratch / "disk/weft-cache.index").unlink()
    os.kill(holder.pid, signal.SIGCONT)
    eventually((scratch / "disk/weft-cache.index").exists)
    assert holder.stop() == 0
    serve(host)
    assert_gets(host, blob, path)


def test_a_deleted_file_is_noticed_without_inotify(host: Host, scratch: Path) -> None:
    holder = host.start(*WITHOUT_INOTIFY, "weft", "cache", "serve", "--budget=4MiB", "--dir", scratch / "disk")
    path = random_file(scratch, 3 * MIB)
    holder.expect("ready")
    blob = put(host, path, "--pin", "--wait")
    (scratch / f"disk/{blob}.blob").unlink()
    cache(host, "pin", "--wait", blob)
    (scratch / f"disk/{blob}.blob").unlink()
    put(host, random_file(scratch, 2 * MIB))  # which would evict the only copy
    assert_gets(host, blob, path)
    assert holder.stop() == 0 and "cannot watch" in holder.stderr


@pytest.mark.full
def test_a_restored_file_is_noticed_without_inotify(host: Host, scratch: Path) -> None:
    holder = host.start(*WITHOUT_INOTIFY, "weft", "cache", "serve", "--budget=4MiB", "--dir", scratch / "disk")
    holder.expect("ready")
    paths = {put(host, path, "--pin", "--wait"): path for path in (random_file(scratch, n * MIB) for n in (5, 6))}
    for blob in paths:
        (scratch / f"disk/{blob}.blob").unlink()
        assert cache(host, "pin", "--wait", blob, check=False).returncode and "damaged" in state(host, blob)
    for blob, path in paths.items():  # the second is still missing at the first check
        host.run("cp", path, scratch / f"disk/{blob}.blob")
        eventually(lambda: state(host, blob) == {"pinned", "on_disk"})
        assert_gets(host, blob, path)
    assert holder.stop() == 0


@pytest.mark.full
def test_restored_files_are_noticed_among_more_than_are_polled_at_once(host: Host, scratch: Path) -> None:
    holder = host.start(*WITHOUT_INOTIFY, "weft", "cache", "serve", "--budget=4MiB", "--dir", scratch / "disk")
    holder.expect("ready")
    blobs = [cache(host, "put", "--pin", input=str(number)).stdout.strip() for number in range(1030)]
    put(host, random_file(scratch, 4 * MIB), "--pin", "--wait")  # displaces them from memory
    for blob in blobs:
        (scratch / f"disk/{blob}.blob").rename(scratch / blob)
        assert cache(host, "pin", "--wait", blob, check=False).returncode
    for blob in blobs[-1], blobs[0], blobs[-2]:
        assert "damaged" in state(host, blob)
        (scratch / blob).rename(scratch / f"disk/{blob}.blob")
        eventually(lambda: "damaged" not in state(host, blob))
        assert cache(host, "get", blob).stdout == str(blobs.index(blob))
    assert holder.stop() == 0


@pytest.mark.full
@pytest.mark.parametrize("wrapper", [(), WITHOUT_INOTIFY], ids=["inotify", "no_inotify"])
def test_copies_do_not_count_a_file_that_is_deleted_on_another_host(cluster: Cluster, scratch: Path,
                                                                    wrapper: tuple[str, ...]) -> None:
    first, = cluster.up(1, *PATIENT, voters=1)
    second = cluster.join("--cache-dir", scratch / "disk", "--cache-budget=4MiB", weftd=(*wrapper, "weftd"))
    cluster.await_ready()
    for path in random_file(scratch, MIB), random_file(scratch, 5 * MIB):
        blob = put(first, path, "--copies=2", "--wait")
        (scratch / f"disk/{blob}.blob").unlink()
        cache(first, "pin", blob, "--copies=2", "--wait")
        first.run("cmp", scratch / f"disk/{blob}.blob", path)
    (scratch / "disk/weft-cache.index").unlink()
    eventually(lambda: ask(first, "cache", "copies", blob)["complete"] and (scratch / "disk/weft-cache.index").exists())
    assert ("cannot watch" in second.member.stderr) == bool(wrapper)


@pytest.mark.full
def test_a_named_directory_that_is_complete_nowhere_is_no_loss(cluster: Cluster, scratch: Path) -> None:
    _, leaving = cluster.up(2, *PATIENT, voters=1)
    tree = make_tree(scratch, 1, MIB)
    put(leaving, tree, "--name=tree")
    cache(leaving, "rm", put(leaving, tree / "0"))
    assert leaving.member.stop() == 0 and "are lost" not in leaving.member.stderr


def test_a_small_blob_runs_while_nothing_can_be_evicted(host: Host, scratch: Path) -> None:
    serve(host)
    small = random_file(scratch, 100)
    blob = put(host, small)
    cache(host, "pin", "--memory", blob, put(host, random_file(scratch, 3 * MIB)))
    for option in "--copy", "--no-copy":
        cache(host, "run", option, blob, "--", "cmp", "{}", small)


def test_a_command_cannot_overwrite_a_saved_file(host: Host, scratch: Path) -> None:
    holder, tree = serve(host), make_tree(scratch, 1, 5 * MIB)
    file, directory = (put(host, path, "--pin", "--wait") for path in (tree / "0", tree))
    saved = scratch / f"disk/{file}.blob"
    for blob, path in (file, "{}"), (directory, "{}/0"):
        cache(host, "run", "--no-copy", blob, "--", "sh", "-c", f"cmp $0 {tree}/0 && (echo >>$0 || true)", path)
        host.run("cmp", saved, tree / "0")
    assert not saved.stat().st_mode & 0o222 and holder.stop() == 0


def test_a_get_loads_a_blob_that_was_verified_while_memory_was_full(host: Host, scratch: Path) -> None:
    holder = serve(host)
    paths = {put(host, path, "--pin", "--wait"): path for path in (random_file(scratch, 3 * MIB + n) for n in (0, 1))}
    assert holder.stop() == 0
    holder = serve(host)
    eventually(lambda: counter(host, "loaded_bytes") > 6 * MIB)
    for blob, path in paths.items():
        assert_gets(host, blob, path)
        assert "in_memory" in state(host, blob)
    assert holder.stop() == 0


@pytest.mark.full
def test_a_file_is_read_again_after_a_read_error(host: Host, scratch: Path, program: Callable[..., Path]) -> None:
    holder, path = serve(host), random_file(scratch, MIB)
    blob = put(host, path, "--pin", "--wait")
    assert holder.stop() == 0
    holder = serve(host, env={"LD_PRELOAD": str(program("fail_reads", "-shared", "-fPIC", "-U_FORTIFY_SOURCE")),
                              "ASAN_OPTIONS": os.environ.get("ASAN_OPTIONS", "") + ":verify_asan_link_order=0"})
    eventually(lambda: cache(host, "get", blob, "-o", "copy", check=False).returncode == 0)
    assert_gets(host, blob, path)
    assert "pinned" in state(host, blob) and holder.stop() == 0 and "cannot read its file" in holder.stderr


@pytest.mark.ci
def test_a_part_that_is_missing_at_the_start_is_fetched(cluster: Cluster, scratch: Path) -> None:
    first, second = cluster.up(2, *PATIENT, voters=1, host_options={"h2": ["--cache-dir", scratch / "disk"]})
    tree = make_tree(scratch, 1, MIB)
    blob, _ = (put(host, tree, "--pin", "--wait") for host in (first, second))
    part = max((scratch / "disk").iterdir(), key=lambda path: path.stat().st_size)
    part.unlink()
    cluster.restart(second, how=signal.SIGKILL)
    eventually(part.exists)
    assert "pinned" in state(second, blob)
    assert_gets(second, blob, tree / "0", "--file=0", "--local")


def lost_pins(host: Host) -> str:
    return "".join(line for line in host.run("weft", "status").stdout.splitlines() if "cache directory pins" in line)


def test_lost_pins_are_fetched_and_reported_until_then(cluster: Cluster, scratch: Path) -> None:
    first, second = cluster.up(2, *PATIENT, voters=1, host_options={"h2": ["--cache-dir", scratch / "disk"]})
    trees = [make_tree(scratch, 1, MIB).rename(scratch / name) for name in ("listing", "header")]
    sources = [random_file(scratch, MIB), *trees]
    late, unwanted, unpinned, removed = others = [random_file(scratch, size) for size in (100, 200, 300, 400)]
    for source in *sources, removed:
        put(first, source)
    missing, listing, header = blobs = [put(second, source, "--pin", "--wait") for source in sources]
    late, unwanted, unpinned, removed = (put(second, source, "--pin", "--wait") for source in others)
    cache(second, "pin", "--memory", "--wait", missing)
    cache(second, "rm", removed)
    cluster.kill(second)
    for blob in missing, late, unwanted, unpinned:
        (scratch / f"disk/{blob}.blob").unlink()
    for blob, offset in (listing, -1), (header, 0):
        data = bytearray((scratch / f"disk/{blob}.blob").read_bytes())
        data[offset] ^= 1
        (scratch / f"disk/{blob}.blob").write_bytes(data)
    member = cluster.start(second)
    second.await_cluster()
    eventually(lambda: "more in the log" in lost_pins(first))
    cache(second, "rm", unwanted)
    cache(second, "pin", "--undo", unpinned)
    eventually(lambda: re.search(f"h2: .* blob {late}; .*`weft cache put --pin`.*`weft cache rm`$", lost_pins(first))
               and all("pinned" in state(second, blob) for blob in blobs))
    cluster.kill(second)
    assert sorted(re.findall(r"lost the pin of user \d+ on blob (\w+)", member.stderr)) == sorted(
        [*blobs, late, unwanted, unpinned])
    for source in others:
        put(first, source)
    cluster.start(second)
    second.await_cluster()
    eventually(lambda: all("pinned" in state(second, blob) for blob in [*blobs, late]) and not lost_pins(first))
    assert not any(state(second, blob) for blob in (unwanted, unpinned, removed))
    assert "pinned_in_memory" in state(second, missing)
    for blob, tree in zip((listing, header), trees):
        cache(second, "pin", "--wait", blob)
        assert_gets(second, blob, tree / "0", "--file=0", "--local")


@pytest.mark.full
@pytest.mark.parametrize("is_older_version", [False, True])
def test_a_removal_that_cannot_write_the_index_is_not_taken_for_a_loss(cluster: Cluster, scratch: Path,
                                                                       is_older_version: bool) -> None:
    first, second = cluster.up(2, *PATIENT, voters=1, host_options={"h2": ["--cache-dir", scratch / "disk"]})
    blob, _ = (put(host, random_file(scratch, 0), "--pin", "--wait") for host in (first, second))
    index = scratch / "disk/weft-cache.index"
    eventually(lambda: "@" not in index.read_text())
    (scratch / "disk/weft-cache.index.new").mkdir()
    cache(second, "rm", blob)
    cluster.kill(second)
    assert blob in index.read_text()
    if is_older_version:
        index.chmod(0o600)
    (scratch / "disk/weft-cache.index.new").rmdir()
    cluster.start(second)
    eventually(lambda: blob not in index.read_text())
    assert not state(second, blob)


@pytest.mark.full
def test_a_removal_that_cannot_mark_the_index_frees_the_space_and_fails(cluster: Cluster, scratch: Path) -> None:
    host, = cluster.up(1, *PATIENT, "--cache-dir", scratch / "disk", voters=1)
    saved, lost = (put(host, random_file(scratch, size), "--pin", "--wait") for size in (100, 200))
    index = scratch / "disk/weft-cache.index"
    eventually(lambda: "@" not in index.read_text())
    cluster.kill(host)
    (scratch / f"disk/{lost}.blob").unlink()
    host.run("mount", "--bind", "-o", "ro", index, index)
    cluster.start(host)
    host.await_cluster()
    eventually(lambda: lost in lost_pins(host))
    for blob in lost, saved:
        assert "a restart would undo this" in cache(host, "rm", blob, check=False).stderr
    assert not (scratch / f"disk/{saved}.blob").exists()
    cache(host, "rm", put(host, random_file(scratch, 300)))  # which the index does not list
    host.run("umount", index)
    eventually(lambda: lost not in index.read_text() and saved not in index.read_text())


def test_one_file_of_a_directory_is_fetched_alone(cluster: Cluster, scratch: Path) -> None:
    origin, reader = cluster.up(2, *PATIENT, voters=1)
    tree = make_tree(scratch, 4, MIB)
    (tree / "inner").mkdir()
    blob = put(origin, tree)
    assert_gets(reader, blob, tree / "2", "--file=2")
    assert counter(reader, "fetched_bytes") == MIB + ask(reader, "cache", "stat", blob)["size_bytes"]
    assert cache(reader, "get", blob, "--file=missing", check=False).returncode == 3
    assert "is a directory" in cache(reader, "get", blob, "--file=inner", check=False).stderr
    cache(reader, "rm", blob)
    assert counter(reader, "blobs") == 0


def peak_bytes(host: Host) -> int:
    return int(re.search(r"VmHWM:\s*(\d+)", Path(f"/proc/{host.member.pid}/status").read_text())[1]) << 10


@pytest.mark.parametrize("count, budget", [(3, 4 * MIB), pytest.param(5, 24 * MIB, marks=pytest.mark.full)])
def test_ten_times_the_memory_is_put_broadcast_and_read(cluster: Cluster, scratch: Path, count: int,
                                                        budget: int) -> None:
    origin, *others = hosts = cluster.up(count, *PATIENT, "--cache-budget", budget, voters=1)
    path, tree = random_file(scratch, 10 * budget), make_tree(scratch, 20, budget // 2)
    before = list(map(peak_bytes, hosts))
    file, directory = put(origin, path), put(origin, tree, "--pin")
    for blob in file, directory:
        cache(origin, "broadcast", blob, "--pin")
        growth = [peak_bytes(host) - earlier for host, earlier in zip(hosts, before)]
        print("growth of weftd's peak memory in MiB:", [size // MIB for size in growth])
    assert count < 5 or max(growth) <= budget  # a budget below 24 MiB cannot hold all buffers
    for host in others:
        cache(host, "run", "--local", "--no-copy", file, "--", "cmp", "{}", path)
        cache(host, "run", "--local", directory, "--", "diff", "-r", "{}", tree)
    assert all(counter(host, "used_bytes") <= budget for host in hosts)


@pytest.mark.full
def test_a_removal_reaches_the_disk_of_a_host_whose_cache_is_off(cluster: Cluster) -> None:
    first, second = cluster.up(2, *PATIENT, voters=1)
    removed, stays = (cache(second, "put", "--pin", "--wait", input=text).stdout.strip() for text in "ab")
    cluster.restart(second, "--cache=off", how=signal.SIGKILL)
    cluster.await_ready()
    cache(first, "rm", removed, "--everywhere")
    cluster.restart(second, "--cache=on")
    assert [cache(second, "get", blob, check=False).returncode for blob in (removed, stays)] == [3, 0]


@pytest.mark.full
def test_copies_go_to_different_zones(cluster: Cluster) -> None:
    *east, west = cluster.up(4, *PATIENT, "--zone=east", voters=1, host_options={"h4": ["--zone=west"]})
    blobs = [cache(east[0], "put", "--copies=2", input=text).stdout.strip() for text in "abcdef"]
    for blob in blobs:
        eventually(lambda: "pinned" in state(west, blob) and sum("pinned" in state(host, blob) for host in east) == 1)


@pytest.mark.full
def test_copies_find_the_only_hosts_with_room(cluster: Cluster) -> None:
    roomy = dict.fromkeys(("h1", "h2"), ["--cache-budget=64MiB"])
    first, second, *_ = cluster.up(9, *PATIENT, "--cache-budget=4MiB", "--cache-dir=", voters=1, host_options=roomy)
    blobs = [cache(first, "put", "--copies=2", input=text * 5 * MIB).stdout.strip() for text in "abcdefgh"]
    for blob in blobs:
        eventually(lambda: "pinned" in state(second, blob))


@pytest.mark.parametrize("rounds", [pytest.param(1, marks=pytest.mark.ci), pytest.param(4, marks=pytest.mark.full)])
def test_faults_lose_no_pin_undo_no_removal_and_change_no_byte(cluster: Cluster, program: Callable[..., Path],
                                                               rounds: int) -> None:
    Users(cluster, program("record_syncs", "-shared", "-fPIC")).run(rounds)
