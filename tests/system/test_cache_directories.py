# SPDX-License-Identifier: Apache-2.0
"""Directories in the cache: on one host, between hosts, and under Slurm."""
import json
import os
import random
import shutil
import sys
import sysconfig
from pathlib import Path

import pytest

import slurm
from cache_helpers import unprivileged_weft
from cluster import ask
from harness import SOURCE
from seeds import SEED

MIB = 1 << 20
GOLDEN = SOURCE / "tests/fuzz/corpus/cache_directory/v1"
GOLDEN_PARTS = b"#!/bin/sh\necho hello\n".ljust(64, b"\0") + b"library", bytes(range(256)) * 4096


def cache(host, *arguments, **options):
    return host.run("weft", "cache", *arguments, **options)


def put(host, path, *options):
    return cache(host, "put", path, *options).stdout.strip()


def counter(host, name):
    return ask(host, "cache", "stat")[name]


def serve(host, *options):
    host.start("weft", "cache", "serve", *options).expect("ready")


def listing(root):
    """Each entry's mode, and its content or target."""
    def content(path):
        return os.readlink(path) if path.is_symlink() else path.is_file() and path.read_bytes()
    paths = [Path(parent, name) for parent, directories, files in os.walk(root) for name in directories + files]
    return {str(path.relative_to(root)): (path.lstat().st_mode, content(path)) for path in paths}


def make_tree(root, small_count=40, large_count=2):
    draw = random.Random(SEED)
    for number in range(small_count):
        path = root / f"d{number % 7}" / f"small {number}"
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_bytes(draw.randbytes(draw.randrange(10000)))
    for number in range(large_count):
        (root / f"large{number}").write_bytes(draw.randbytes(2 * MIB))
    return root


def make_golden_tree(root):
    for name, mode in ("bin", 0o755), ("empty", 0o700), ("lib", 0o755):
        (root / name).mkdir(parents=True)
        (root / name).chmod(mode)
    for name, mode, content in (("bin/hello", 0o755, b"#!/bin/sh\necho hello\n"), ("lib/a.so.1", 0o644, b"library"),
                                ("lib.txt", 0o600, b""), ("weights", 0o444, GOLDEN_PARTS[1])):
        (root / name).write_bytes(content)
        (root / name).chmod(mode)
    (root / "lib/a.so").symlink_to("a.so.1")
    (root / "outside").symlink_to("/etc/hostname")
    return root


def put_golden_parts(host):
    for part in GOLDEN_PARTS:
        cache(host, "put", input=part, text=False)


def test_a_manifest_of_version_1_opens_and_is_still_what_a_put_writes(host, scratch):
    serve(host)
    tree = make_golden_tree(scratch / "tree")
    put_golden_parts(host)
    blob = put(host, GOLDEN)
    cache(host, "get", blob, "-o", "copy/")
    assert listing(scratch / "copy") == listing(tree)
    assert put(host, tree) == blob
    assert ask(host, "cache", "stat", blob)["directory"]


def test_run_gives_a_read_only_tree_with_real_names(host, scratch):
    serve(host)
    put(host, make_golden_tree(scratch / "tree"), "--name", "app")
    script = "cd $0; bin/hello; cat lib/a.so; echo; cmp weights $1; find . ! -type l -perm /222"
    assert cache(host, "run", "app", "--", "sh", "-ec", script, "{}",
                 scratch / "tree/weights").stdout.split() == ["hello", "library"]


def test_run_does_not_hang_up_a_script_that_has_a_stopped_process(host, scratch):
    serve(host)
    put(host, make_golden_tree(scratch / "tree"), "--name", "app")
    script = """sleep 600 >&- 2>&- & kill -STOP $!
                until grep -q stopped /proc/$!/status; do sleep 0.01; done
                weft cache run app -- sh -c 'sleep 0.2' {}
                grep State /proc/$!/status; kill -KILL $!"""
    assert "stopped" in host.run("setsid", "--wait", "sh", "-ec", script).stdout


@pytest.mark.full
def test_get_writes_a_whole_tree_or_nothing(host, scratch):
    serve(host)
    tree = make_tree(scratch / "tree")
    (tree / os.fsdecode(b"-\n\xff")).write_text("odd name")
    (tree / "d0").chmod(0o500)
    (tree / "large0").chmod(0o4755)
    blob = put(host, tree)
    (tree / "large0").chmod(0o755)
    (scratch / "empty").mkdir()
    cache(host, "get", blob, "-o", "empty")
    assert listing(scratch / "empty") == listing(tree)
    before = listing(scratch)
    (scratch / "link").symlink_to("tree")
    for output in "empty", "link", "tree/large0":
        assert "new or empty directory" in cache(host, "get", blob, "-o", output, check=False,
                                                 errors="replace").stderr
    (scratch / "link").unlink()
    assert "is a directory" in cache(host, "get", blob, check=False).stderr
    assert host.run("prlimit", "--fsize=100000", "weft", "cache", "get", blob, "-o", "cut", check=False).returncode
    assert listing(scratch) == before


@pytest.mark.full
def test_a_manifest_with_a_path_out_of_the_tree_writes_nothing(host, scratch):
    serve(host)
    put_golden_parts(host)
    for old, new in (b"bin/hello", b"../escape"), (b"weights", b"/escape"), (b"lib.txt", b"lib/../"):
        blob = cache(host, "put", input=GOLDEN.read_bytes().replace(old, new), text=False).stdout.decode().strip()
        before = listing(scratch)
        for command in ("get", blob, "-o", "copy"), ("run", blob, "--", "true"):
            assert "malformed" in cache(host, *command, check=False).stderr
        assert listing(scratch) == before


@pytest.mark.full
def test_trees_beyond_the_limits_are_refused_before_anything_is_stored(host, scratch):
    serve(host)
    tree = make_tree(scratch / "tree")
    deepest = tree.joinpath(*"z" * 64)
    deepest.mkdir(parents=True)
    (deepest / "z").touch()
    assert "limit of 64 levels" in cache(host, "put", tree, check=False).stderr
    (deepest / "z").unlink()
    os.mkfifo(tree / "pipe")
    assert "tree/pipe: it is a device, pipe or socket" in cache(host, "put", tree, check=False).stderr
    (tree / "pipe").unlink()
    (scratch / "many").mkdir()
    for number in range(25001):
        with open(scratch / "many" / str(number), "wb") as sparse:
            sparse.truncate(MIB)
    assert "limit of 25000 large files" in cache(host, "put", "many", check=False).stderr
    assert counter(host, "puts") == 0
    cache(host, "get", put(host, tree), "-o", "copy")
    assert listing(scratch / "copy") == listing(tree)


@pytest.mark.full
def test_versions_share_files_through_pins_eviction_and_removal(host, scratch):
    serve(host, "--budget", "16MiB")
    tree = make_tree(scratch / "tree", large_count=3)
    alone = put(host, tree / "large2")
    first = put(host, tree, "--pin")
    (tree / "large0").write_bytes(os.urandom(2 * MIB))
    second = put(host, tree, "--pin")
    assert 8 * MIB < counter(host, "pinned_bytes") < 9 * MIB
    assert "part of a pinned directory" in cache(host, "rm", alone, check=False).stderr
    cache(host, "pin", "--undo", first)
    assert 6 * MIB < counter(host, "pinned_bytes") < 7 * MIB
    cache(host, "rm", cache(host, "put", input=os.urandom(8 * MIB), text=False).stdout.decode().strip())
    assert cache(host, "get", first, "-o", "old", check=False).returncode == 3
    cache(host, "pin", "--undo", second)
    (tree / "large0").unlink()
    third = put(host, tree)
    for blob in first, second:
        cache(host, "rm", blob, check=False)
    cache(host, "get", third, "-o", "copy")
    assert listing(scratch / "copy") == listing(tree)
    cache(host, "rm", third)
    assert [blob["id"] for blob in json.loads(cache(host, "ls", "--json").stdout)] == [alone]
    assert counter(host, "pinned_bytes") == 0


def make_environment(host, root):
    """Python's standard library, and a large program that finds a large library relative to itself."""
    shutil.copytree(sysconfig.get_path("stdlib"), root / "lib" / Path(sysconfig.get_path("stdlib")).name, symlinks=True,
                    ignore=shutil.ignore_patterns("test", "site-packages", "config-*"))
    (root / "bin").mkdir()
    host.run("cc", "-shared", "-fPIC", "-o", root / "lib/libanswer.so", "-xc", "-",
             input="char table[2 << 20] = {42}; int answer(void) { return table[0]; }")
    host.run("cc", "-o", root / "bin/program", "-xc", "-", f"-L{root}/lib", "-lanswer", "-Wl,-rpath,$ORIGIN/../lib",
             input="char own[2 << 20] = {1}; int answer(void); int main(void) { return answer() != 42; }")
    return root


PYTHON = "env", "PYTHONHOME={}", sys.executable, "-BSc", "import json, decimal, sqlite3; print(json.__file__)"


@pytest.mark.full
def test_an_unprivileged_user_runs_python_and_a_program_with_its_library(host, scratch):
    run = *unprivileged_weft(scratch), "cache", "run", "environment", "--"
    host.env["WEFT_ALLOWED_UIDS"] = "0,65534"
    serve(host)
    put(host, make_environment(host, scratch / "tree"), "--name", "environment", "--shared")
    shutil.rmtree(scratch / "tree")
    host.run(*run, "{}/bin/program")
    assert host.run(*run, *PYTHON).stdout.startswith(f"{scratch}/tmp/")
    assert "Permission denied" in host.run(*run, "touch", "{}/bin/new", check=False).stderr
    assert not os.listdir(scratch / "tmp")


@pytest.mark.full
def test_the_tasks_of_a_slurm_job_run_from_a_cached_directory():
    with slurm.cluster(2) as cluster:
        tree = make_environment(cluster.login, cluster.directory / "tree")
        for node in cluster.nodes:
            serve(node)
            put(node, tree, "--name", "environment")
        shutil.rmtree(tree)
        run = *slurm.TWO_BY_TWO, "weft", "cache", "run", "environment", "--"
        cluster.srun(*run, "{}/bin/program")
        paths = cluster.srun(*run, *PYTHON).stdout.split()
        assert len(paths) == 4 and all("weft-cache-run-" in path and not Path(path).exists() for path in paths)


@pytest.mark.full
def test_directories_are_fetched_broadcast_and_handed_over(cluster, scratch):
    origin, second, third = cluster.up(3, "--probe-interval", "1s")
    tree = make_tree(scratch / "tree", small_count=2000, large_count=10)
    first = put(origin, tree, "--name", "model")
    watcher = second.start("weft", "cache", "watch", "model")
    watcher.expect(first)
    assert cache(second, "get", "model", "--local", "-o", "copy", check=False).returncode == 3
    cache(second, "get", "model", "-o", "copy")
    assert listing(scratch / "copy") == listing(tree)

    fetched = counter(second, "fetched_bytes")
    (tree / "d3/small 3").write_text("changed")
    watcher.expect(put(origin, tree, "--name", "model"))
    cache(origin, "broadcast", "model", "--pin")
    assert counter(second, "fetched_bytes") - fetched < 9 * MIB
    assert len({counter(host, "pinned_bytes") for host in cluster.hosts}) == 1
    cache(third, "get", "model", "--local", "-o", "broadcast")
    assert listing(scratch / "broadcast") == listing(tree)

    (tree / "large0").write_bytes(os.urandom(3 * MIB))
    last = put(origin, tree, "--pin")
    cluster.stop(origin)
    assert "are lost" not in origin.member.stderr
    heir, = (host for host in (second, third) if ask(host, "cache", "stat", last).get("pinned"))
    cache(heir, "get", last, "--local", "-o", "inherited")
    assert listing(scratch / "inherited") == listing(tree)
