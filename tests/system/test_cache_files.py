# SPDX-License-Identifier: Apache-2.0
"""What goes into the cache and comes out: changing files, links, holes, outputs, and the trees of `run`."""
import mmap
import os
import signal
from pathlib import Path

import pytest

from cache_helpers import MIB, cache, counter, put, unprivileged_weft
from clock_helpers import SteppedClock
from harness import SOURCE, eventually

GOLDEN_SPARSE = SOURCE / "tests/fuzz/corpus/cache_directory/sparse"


@pytest.fixture(name="holder", autouse=True)
def holder_fixture(host, scratch):
    (scratch / "tmp").mkdir()
    (scratch / "tmp").chmod(0o1777)
    (scratch / "tree/lib").mkdir(parents=True)
    (scratch / "tree/lib/small").write_text("small")
    (scratch / "tree/weights").write_bytes(b"a" * 2 * MIB)
    host.env.update(TMPDIR=str(scratch / "tmp"), WEFT_ALLOWED_UIDS="0,65534")
    holder = host.start("weft", "cache", "serve")
    holder.expect("ready")
    return holder


def put_with_pause(host, program, change, *arguments):
    """The put stops after its first large read, until change() has run."""
    pause = program("stop_after_read", "-shared", "-fPIC", "-U_FORTIFY_SOURCE")
    putter = host.start("weft", "cache", "put", *arguments, "--name", "model", env={
        "LD_PRELOAD": f"{pause} {host.env.get('LD_PRELOAD', '')}",
        "ASAN_OPTIONS": os.environ.get("ASAN_OPTIONS", "") + ":verify_asan_link_order=0"})
    eventually(lambda: ") T " in Path(f"/proc/{putter.pid}/stat").read_text())
    change()
    putter.popen.send_signal(signal.SIGCONT)
    assert putter.wait() == 1 and "changed while" in putter.stderr
    assert cache(host, "name", "model", check=False).returncode == 3
    return putter.stderr


@pytest.mark.parametrize("source, named, change", [
    ("tree/weights", "tree/weights", lambda tree: (tree / "weights").write_bytes(b"b" * 2 * MIB)),
    ("tree", "tree/weights", lambda tree: os.truncate(tree / "weights", 5)),
    ("tree", "tree/lib/small", lambda tree: (tree / "lib/small").write_text("other")),
    ("tree", "tree/lib", lambda tree: (tree / "lib/small").unlink()),
    ("tree", "tree/", lambda tree: (tree / "new").touch())])
def test_a_change_fails_the_put_and_is_named(host, scratch, program, source, named, change):
    assert named in put_with_pause(host, program, lambda: change(scratch / "tree"), source)


def test_a_change_through_a_mapping_fails_the_put(host, scratch, program):
    with open(scratch / "tree/weights", "r+b") as file, mmap.mmap(file.fileno(), 0) as mapping:
        mapping[0] = 1  # the page is dirty now, so the next store leaves the timestamps as they are
        assert "tree/weights" in put_with_pause(host, program, lambda: mapping.write(b"2"), "tree")


def test_a_change_through_a_mapping_fails_the_put_of_a_file_that_is_over_a_minute_old(host, scratch, program):
    """Such a file is read only once, so its timestamps have to show the change."""
    clock = SteppedClock(scratch)
    clock.step(host, 65)
    host.env.update(clock.env(host))
    with open(scratch / "tree/weights", "r+b") as file, mmap.mmap(file.fileno(), 0) as mapping:
        mapping[0] = 1
        os.fsync(file.fileno())  # as the kernel's writeback does within that minute
        assert "tree/weights" in put_with_pause(host, program, lambda: mapping.write(b"2"), "tree")


def test_links_out_of_the_tree_are_reported_or_followed(host, scratch):
    tree = scratch / "tree"
    (scratch / "blobs/inner").mkdir(parents=True)
    (scratch / "blobs/one").write_text("one")
    (scratch / "blobs/inner/up").symlink_to("../one")
    (tree / "lib/root").symlink_to("..")
    (tree / "inside").symlink_to("lib/../weights")
    assert cache(host, "put", tree).stderr == ""
    outside = {"relative": "../blobs/one", "absolute": scratch / "blobs/one", "directory": "../blobs/inner",
               "indirect": "lib/root/../blobs/one"}
    for name, target in outside.items():
        (tree / name).symlink_to(target)
    warnings = cache(host, "put", "tree").stderr
    assert all(f"tree/{name} is a link out" in warnings for name in outside) and "targets of 4 links" in warnings
    cache(host, "get", put(host, tree, "--follow-links"), "-o", "copy")
    for name in "relative", "absolute", "directory/up", "indirect":
        assert not (scratch / "copy" / name).is_symlink() and (scratch / "copy" / name).read_text() == "one"
    assert (scratch / "copy/inside").is_symlink()
    (tree / "dangling").symlink_to("../missing")
    followed = cache(host, "put", "tree", "--follow-links")
    assert "tree/dangling is a dangling link" in followed.stderr and "tree/relative" not in followed.stderr
    assert cache(host, "run", followed.stdout.strip(), "--", "readlink", "{}/dangling").stdout == "../missing\n"
    (scratch / "loop").symlink_to("loop")
    for target, why in ("../loop", "cannot follow"), (tree, "directory that contains it"):
        (tree / "bad").symlink_to(target)
        assert why in cache(host, "put", tree, "--follow-links", check=False).stderr
        (tree / "bad").unlink()


def test_hard_links_and_holes_take_no_room(host, scratch):
    tree = scratch / "tree"
    (tree / "medium").write_bytes(os.urandom(MIB // 2))
    for number in range(40):
        os.link(tree / "medium", tree / f"lib/medium{number}")
        os.link(tree / "weights", tree / f"lib/weights{number}")
    (tree / "equal").write_bytes((tree / "weights").read_bytes())
    with open(tree / "image", "wb") as image, open(tree / "hole", "wb") as hole:
        for offset in 0, 70000, 100 * MIB + 1, 200 * MIB + 5:
            os.pwrite(image.fileno(), b"data", offset)
        hole.truncate(10 * MIB)
    blob = put(host, tree)
    assert counter(host, "used_bytes") < 6 * MIB and counter(host, "put_bytes") < 6 * MIB
    cache(host, "get", blob, "-o", "copy")
    host.run("diff", "-r", "tree", "copy")
    assert int(host.run("du", "-sm", "copy").stdout.split()[0]) <= 6
    assert [(scratch / "copy" / name).stat().st_nlink for name in ("medium", "weights", "equal")] == [41, 41, 1]
    assert int(cache(host, "run", blob, "--copy", "--", "du", "-sm", "{}").stdout.split()[0]) <= 6


def test_hard_links_change_the_id_only_if_they_save_much(host, scratch):
    tree = scratch / "tree"
    (tree / "other").write_bytes(os.urandom(3 * MIB))
    for name in "weights", "lib/small":
        os.link(tree / name, tree / f"{name}2")
    host.run("cp", "-r", "tree", "plain")
    assert put(host, tree) == put(host, scratch / "plain")
    for directory, make in (tree, "ln"), (scratch / "plain", "cp"):
        host.run(make, directory / "weights", directory / "weights3")
    assert put(host, tree) != put(host, tree, "--expand") == put(host, scratch / "plain")


def test_a_single_sparse_file_can_keep_its_holes(host, scratch):
    with open(scratch / "image", "wb") as image:
        for offset in 5, 70 * MIB:
            os.pwrite(image.fileno(), b"data", offset)
        image.truncate(80 * MIB)
    blob = put(host, scratch / "image", "--keep-holes")
    assert counter(host, "used_bytes") < 2 * MIB
    cache(host, "get", blob, "-o", "copy")
    assert (scratch / "copy").stat().st_blocks * 512 < MIB
    host.run("sh", "-ec", f"cmp image copy; weft cache get {blob} | cmp - image")
    cache(host, "run", blob, "--", "cmp", "{}", "image")
    assert counter(host, "run_copied_bytes") < MIB
    assert "--keep-holes" in cache(host, "put", "image").stderr
    assert cache(host, "put", "--keep-holes", input="", check=False).returncode == 2


def test_a_stored_sparse_file_opens(host, scratch):
    part = b"data".ljust(1 << 16, b"\0") + b"".join(n.to_bytes(8, "little") for n in (MIB, 1 << 16, 1))
    cache(host, "put", input=part, text=False)
    cache(host, "get", put(host, GOLDEN_SPARSE), "-o", "copy")
    assert (scratch / "copy/image").read_bytes() == (bytes(MIB) + b"data").ljust(4 * MIB, b"\0")


def test_get_writes_wherever_cp_does(host, scratch):
    weft = unprivileged_weft(scratch)
    (scratch / "tree/lib").chmod(0o555)
    tree, file = (put(host, scratch / path, "--shared") for path in ("tree", "tree/lib/small"))
    host.run("sh", "-ec", f"""
        cd {scratch}; mkdir -m 777 mounted working target used; mkdir locked; mkdir -m 777 locked/out; touch used/other
        ln -s target link; mount -t tmpfs none mounted
        touch locked/file bound source; chmod 666 locked/file source; chown 65534 source bound
        mount --bind source bound""")
    for output in "mounted", "link", "used", "locked/out":
        host.run(*weft, "cache", "get", tree, "-o", scratch / output)
        host.run("diff", "-r", "--exclude=other", "tree", f"{scratch}/{output}/")
    host.run("sh", "-ec", 'cd working; "$@"; diff -r ../tree .', "-", *weft, "cache", "get", tree, "-o", ".")
    for output in "locked/file", "bound", "used":
        host.run(*weft, "cache", "get", file, "-o", scratch / output)
    assert host.run("cat", "locked/file", "source", f"used/{file}").stdout == "small" * 3


@pytest.mark.parametrize("mask", ["077", "002"])
def test_get_follows_the_umask_and_a_setgid_directory_as_cp_does(host, scratch, mask):
    weft = unprivileged_weft(scratch)
    host.run("sh", "-ec", """
        mkdir tree/locked; touch tree/locked/file; chmod 777 tree tree/lib tree/weights; chmod 555 tree/locked
        mkdir -p team/empty team/used/other; chgrp -R 65534 team; chmod -R 2777 team""")
    blob = put(host, scratch / "tree", "--shared")
    for number, words in enumerate([["weft"], weft]):
        outputs = f"new{number}", ("empty", "used")[number]
        for output in outputs:
            host.run("sh", "-ec", f'umask {mask}; "$@"', "-", *words, "cache", "get", blob, "-o", f"team/{output}")
        host.run("sh", "-ec", f"umask {mask}; cp -r tree team/cp{number}")
        new, existing, copied = (host.run("sh", "-ec", f"cd team/{name}; stat -c '%A %g' . weights l* l*/*")
                                 .stdout.splitlines() for name in (*outputs, f"cp{number}"))
        assert new == copied and existing == ["drwxrwsrwx 65534", *copied[1:]]


CHECK_PATH = "import os, sys; p = sys.argv[1]; assert os.path.realpath(p) == p; os.open(p, os.O_NOFOLLOW)"


def test_run_gives_ordinary_paths_or_copies_nothing(host, scratch):
    weft = unprivileged_weft(scratch)
    tree, file = (put(host, scratch / path, "--shared") for path in ("tree", "tree/weights"))
    for blob, path in (tree, "{}/weights"), (file, "{}"):
        host.run(*weft, "cache", "run", blob, "--no-copy", "--", "cmp", path, "tree/weights")
    assert counter(host, "run_copied_bytes") == len("small")
    for blob, path in (tree, "{}/weights"), (file, "{}"):
        host.run(*weft, "cache", "run", blob, "--", "/usr/bin/python3", "-c", CHECK_PATH, path)
    assert counter(host, "run_copied_bytes") == 2 * len("small") + 4 * MIB
    assert not os.listdir(scratch / "tmp")
    no_room = cache(host, "run", file, "--", "cmp", "{}", "tree/weights", env={"TMPDIR": "/nonexistent"})
    assert "path in /proc" in no_room.stderr


def test_root_runs_large_files_without_a_copy(host, scratch):
    release = tuple(map(int, os.uname().release.split(".")[:2]))
    can_mount = release >= (6, 9) and os.path.exists("/dev/fuse") and "4294967295" in Path(
        "/proc/self/uid_map").read_text()
    host.run("sh", "-c", "cat /bin/bash tree/weights >tree/lib/shell; chmod +x tree/lib/shell")
    blob = put(host, scratch / "tree")
    script = 'cmp "$0/weights" tree/weights; /usr/bin/python3 -c "$1" "$0/weights"; find "$0" -type f | wc -l'
    assert cache(host, "run", blob, "--", "{}/lib/shell", "-ec", script, "{}", CHECK_PATH).stdout == "3\n"
    assert (counter(host, "run_copied_bytes") == len("small")) == can_mount
    rank = start_rank(host, ["weft"], blob)
    assert (path_of(rank) / "weights").exists() != can_mount
    rank.kill()
    eventually(lambda: not os.listdir(scratch / "tmp"))
    before = counter(host, "run_copied_bytes")
    cache(host, "run", blob, "--copy", "--", "cmp", "{}/weights", "tree/weights")
    assert counter(host, "run_copied_bytes") - before > 4 * MIB


def start_rank(host, weft, blob):
    return host.start(*weft, "cache", "run", blob, "--", "sh", "-c", "echo {} is up; sleep 600")


def path_of(rank):
    rank.expect("is up")
    return Path(rank.stdout.split()[0])


def test_ranks_share_one_tree_which_goes_with_the_last(host, scratch):
    weft = unprivileged_weft(scratch)
    blob = put(host, scratch / "tree", "--shared")
    first, *others = ranks = [start_rank(host, weft, blob) for _ in range(8)]
    path, = set(map(path_of, ranks))
    assert counter(host, "run_copied_bytes") == 2 * MIB + len("small")
    (path.parent / "watches").unlink()  # as if the process that had them has ended
    others.append(start_rank(host, weft, blob))
    assert path_of(others[-1]) == path
    for rank in others:
        rank.stop()
    assert (path / "lib/small").read_text() == "small"
    first.kill()
    eventually(lambda: not os.listdir(scratch / "tmp"))


@pytest.mark.parametrize("damage", ["rm lib/small", "echo other >lib/small", "touch lib/new", "chmod 0 weights",
                                    "rm ../list ../watches", "rm ../watches; echo other >lib/small"])
def test_a_damaged_tree_is_left_to_its_users(host, scratch, damage):
    weft = unprivileged_weft(scratch)
    blob = put(host, scratch / "tree", "--shared")
    first = start_rank(host, weft, blob)
    host.run("sh", "-ec", f"cd {path_of(first)}; {damage}")
    ranks = [start_rank(host, weft, blob) for _ in range(2)]
    path, = set(map(path_of, ranks))
    assert path != path_of(first) and path_of(first).exists()
    host.run("diff", "-r", "tree", path)
    for rank in first, *ranks:
        rank.stop()
    eventually(lambda: not os.listdir(scratch / "tmp"))


@pytest.mark.parametrize("as_root", [False, True])
def test_background_processes_keep_the_tree(host, scratch, as_root):
    weft = ["weft"] if as_root else unprivileged_weft(scratch)
    blob = put(host, scratch / "tree", "--shared")
    host.run("sh", "-ec", "mkfifo -m 666 go; touch result; chmod 666 result")
    later = "read line <go; cmp $0/weights tree/weights && cat $0/lib/small"
    ended = host.run(*weft, "cache", "run", blob, "--", "sh", "-c", 'setsid sh -c "$0" {} >result 2>&1 & exit 7', later,
                     check=False)
    assert ended.returncode == 7
    host.run(*weft, "cache", "run", blob, "--", "true", "{}")
    (scratch / "go").write_text("\n")
    assert eventually((scratch / "result").read_text) == "small"
    eventually(lambda: not os.listdir(scratch / "tmp"))


@pytest.mark.parametrize("source", ["tree", "tree/lib"])
def test_a_command_can_drop_root_but_not_write_to_its_tree(host, scratch, source):
    drop_root = unprivileged_weft(scratch)[:4]
    blob = put(host, scratch / source)
    cache(host, "run", blob, "--", *drop_root, "diff", "-r", "{}", source)
    assert "Read-only" in cache(host, "run", blob, "--", "touch", "{}/new", check=False).stderr
    rank = start_rank(host, ["weft"], blob)
    assert "denied" in host.run(*drop_root, "ls", path_of(rank), check=False).stderr


def test_a_tree_of_another_user_or_of_killed_processes_is_not_used(host, scratch):
    weft = unprivileged_weft(scratch)
    blob = put(host, scratch / "tree", "--shared")
    rank = start_rank(host, weft, blob)
    path = path_of(rank)
    rank.stop()
    for owner in 12345, 65534:
        (path / "lib").mkdir(parents=True)
        (path / "lib/small").write_text("wrong")
        path.parent.chmod(0o700)
        host.run("chown", "-R", owner, path.parent)
        assert host.run(*weft, "cache", "run", blob, "--", "cat", "{}/lib/small").stdout == "small"
        assert path.exists() == (owner == 12345)
        host.run("rm", "-rf", path.parent)
