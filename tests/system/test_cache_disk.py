# SPDX-License-Identifier: Apache-2.0
"""The directory that keeps pinned blobs through restarts."""
import json
import os
import signal

import pytest

from cluster import ask
from harness import SOURCE, eventually

MIB = 1 << 20
GOLDEN = SOURCE / "tests/fuzz/corpus/cache_disk_index/v1"


def cache(host, *arguments, **options):
    return host.run("weft", "cache", *arguments, **options)


def put(host, data, *options):
    return cache(host, "put", *options, input=data, text=False).stdout.decode().strip()


def get(host, key, *options):
    return cache(host, "get", key, *options, text=False).stdout


def serve(host, *options, env=None):
    holder = host.start("weft", "cache", "serve", "--dir", host.directory / "disk", *options, env=env)
    holder.expect("ready")
    return holder


def await_saved(host):
    def is_saved():
        stats = ask(host, "cache", "stat")
        return stats and 0 < stats["pinned_bytes"] == stats["disk_bytes"]
    eventually(is_saved)


def blobs(host):
    cache(host, "get", "0" * 64, "--local", check=False)  # a miss waits for the load
    return {blob["id"]: blob for blob in json.loads(cache(host, "ls", "--json").stdout)}


def test_a_directory_of_version_1_loads(host, scratch):
    (scratch / "disk").mkdir()
    (scratch / "disk/weft-cache.index").write_bytes(GOLDEN.read_bytes())
    pinned, kept = (line.split()[0] for line in GOLDEN.read_text().splitlines()[1:3])
    (scratch / f"disk/{pinned}.blob").write_text("pinned")
    (scratch / f"disk/{kept}.blob").write_text("kept")
    holder = serve(host)
    assert get(host, pinned) == b"pinned"
    assert {key: (blob["pinned"], blob["shared"], blob["owner"]) for key, blob in blobs(host).items()} == {
        pinned: (True, True, 0), kept: (True, False, 1000)}
    assert holder.stop() == 0
    assert (scratch / "disk/weft-cache.index").read_bytes() == GOLDEN.read_bytes()


@pytest.mark.full
def test_pins_outlast_a_kill_and_damaged_files_are_never_served(host, scratch):
    holder = serve(host)
    (scratch / "disk/notes").write_text("not the cache's")
    (scratch / "tree").mkdir()
    (scratch / "tree/large").write_bytes(os.urandom(9 * MIB))
    (scratch / "tree/small").write_text("small")
    tree = cache(host, "put", "tree", "--pin").stdout.strip()
    contents = {put(host, data, "--pin"): data for data in (b"", b"intact", os.urandom(MIB))}
    flipped, cut, missing, unpinned = (put(host, os.urandom(size), "--pin") for size in (2 * MIB, 100, 200, 300))
    plain = put(host, b"never pinned")
    await_saved(host)
    cache(host, "pin", "--undo", unpinned)
    eventually(lambda: not (scratch / f"disk/{unpinned}.blob").exists())
    assert "another cache" in cache(host, "serve", "--dir", "disk", "--member", "other", check=False).stderr
    holder.kill()
    with open(scratch / f"disk/{flipped}.blob", "r+b") as file:
        file.write(bytes(16))
    os.truncate(scratch / f"disk/{cut}.blob", 50)
    (scratch / f"disk/{missing}.blob").unlink()

    holder = serve(host)
    assert all(get(host, key) == data for key, data in contents.items())
    cache(host, "get", tree, "-o", "copy")
    host.run("diff", "-r", "tree", "copy")
    assert all(cache(host, "get", key, check=False).returncode == 3 for key in (flipped, cut, missing))
    found = blobs(host)
    assert all(blob["pinned"] for blob in found.values()) and not {flipped, cut, missing, unpinned, plain} & set(found)
    cache(host, "rm", tree, *contents)
    last = put(host, b"saved by the stop", "--pin")
    assert holder.stop() == 0 and all(key in holder.stderr for key in (flipped, cut, missing))
    assert all(f"on blob {key}: a file is missing or damaged" in holder.stderr for key in (flipped, cut, missing))
    assert set(os.listdir(scratch / "disk")) == {"notes", "weft-cache.index", f"{last}.blob"}


@pytest.mark.full
def test_a_small_budget_or_an_unreadable_index_deletes_nothing(host, scratch):
    holder, data = serve(host), os.urandom(6 * MIB)
    blob = put(host, data, "--pin")
    assert holder.stop() == 0
    holder = serve(host, "--budget", "4M")
    assert get(host, blob) == data
    put(host, b"other", "--pin")
    assert holder.stop() == 0
    index = scratch / "disk/weft-cache.index"
    text = index.read_text()
    for bad, why in ((text[:-4], "truncated"), (text.replace("index 1", "index 4"), "another format"),
                     (text.replace("-p--", "-x--"), "line 2"), ("", "not an index")):
        index.write_text(bad)
        assert why in cache(host, "serve", "--dir", "disk", check=False).stderr
    index.write_text(text)
    serve(host)
    assert get(host, blob) == data


@pytest.mark.full
def test_a_directory_outlasts_a_start_with_too_small_a_budget(host, scratch):
    holder = serve(host)
    (scratch / "tree").mkdir()
    (scratch / "tree/large").write_bytes(os.urandom(6 * MIB))
    tree = cache(host, "put", "tree", "--pin").stdout.strip()
    assert holder.stop() == 0
    holder = serve(host, "--budget", "8M", "--share", "4M", "--dir-budget", "4M")
    assert not blobs(host)[tree]["pinned"]
    assert holder.stop() == 0
    serve(host)
    cache(host, "get", tree, "-o", "copy")
    host.run("diff", "-r", "tree", "copy")
    assert blobs(host)[tree]["pinned"]


@pytest.mark.full
def test_a_stop_during_the_load_keeps_old_and_new_pins(host, program):
    holder = serve(host)
    contents = {put(host, data, "--pin"): data for data in (b"loaded", os.urandom(2 * MIB), b"not loaded")}
    assert holder.stop() == 0
    holder = serve(host, env={"LD_PRELOAD": str(program("stall_reads", "-shared", "-fPIC", "-U_FORTIFY_SOURCE")),
                              "ASAN_OPTIONS": os.environ.get("ASAN_OPTIONS", "") + ":verify_asan_link_order=0"})
    contents[put(host, b"new", "--pin")] = b"new"
    eventually(lambda: ask(host, "cache", "stat").get("blobs") == 4)
    assert holder.stop() == 0

    holder = serve(host)
    assert {key: blob["pinned"] for key, blob in blobs(host).items()} == dict.fromkeys(contents, True)
    assert all(get(host, key) == data for key, data in contents.items())
    cache(host, "rm", *contents)
    assert holder.stop() == 0 and os.listdir(host.directory / "disk") == ["weft-cache.index"]


@pytest.mark.full
def test_a_full_disk_is_reported_and_the_save_repeated(host, scratch):
    (scratch / "disk").mkdir()
    host.run("mount", "-t", "tmpfs", "-o", "size=3m", "small", scratch / "disk")
    holder = serve(host)
    first = put(host, os.urandom(2 * MIB), "--pin")
    await_saved(host)
    second = put(host, os.urandom(2 * MIB), "--pin")
    holder.expect("No space left")
    cache(host, "pin", "--undo", first)
    eventually(lambda: second in host.run("cat", scratch / "disk/weft-cache.index").stdout)


@pytest.mark.full
@pytest.mark.parametrize("how", [signal.SIGTERM, signal.SIGKILL])
def test_cluster_wide_pins_outlast_a_restart_of_all_hosts(cluster, scratch, how):
    hosts = cluster.up(2, "--probe-interval", "1s", voters=1,
                       host_options={"h2": ("--cache-dir", "disk")})
    data = os.urandom(3 * MIB)
    blob = put(hosts[0], data, "--name", "model")
    cache(hosts[0], "pin", "model", "--copies", "all")
    await_saved(hosts[1])
    for host in hosts:
        (cluster.stop if how == signal.SIGTERM else cluster.kill)(host)
    for host in hosts:
        cluster.start(host)
    cluster.await_ready()
    eventually(lambda: ask(hosts[0], "cache", "stat", blob).get("pinned"))
    assert get(hosts[0], "model", "--local") == data
    cache(hosts[0], "pin", "model", "--copies", 0)
    eventually(lambda: not (scratch / f"disk/{blob}.blob").exists())
