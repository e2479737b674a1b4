# SPDX-License-Identifier: Apache-2.0
"""The cache on one host: `weft cache`, with real files, users, kills and limits."""
import hashlib
import json
import os
import random
import re
import shutil
import signal
import subprocess
import time
from pathlib import Path

import pytest

from harness import BUILD, eventually
from seeds import SEED

MIB = 1 << 20
NOBODY = 65534


class Cache:
    """`weft cache` on a host, as one user."""

    def __init__(self, host, *prefix):
        self.host, self.prefix = host, prefix

    def serve(self, *options):
        holder = self.host.start(*self.prefix, "weft", "cache", "serve", *options)
        holder.expect("ready")
        return holder

    def run(self, *arguments, **options):
        return self.host.run(*self.prefix, "weft", "cache", *arguments, **options)

    def status(self, *arguments, **options):
        return self.run(*arguments, check=False, **options).returncode

    def put(self, data, *options):
        return self.run("put", *options, input=data, text=False).stdout.decode().strip()

    def get(self, key):
        return self.run("get", key, text=False).stdout

    def json(self, *arguments):
        return json.loads(self.run(*arguments, "--json").stdout)


@pytest.fixture
def cache(host):
    return Cache(host)


@pytest.fixture
def user(program):
    return program("cache_user", "-lweft-cache")


@pytest.fixture
def nobody(host, scratch):
    """Another user, who may not be able to enter the build directory."""
    if Path("/proc/self/uid_map").read_text().split()[2:] == ["1"]:
        pytest.skip("this namespace has only one user")
    for file in [BUILD / "apps/weft/weft", *BUILD.glob("libweft*.so.0")]:
        shutil.copy(file, scratch)
    host.env["WEFT_ALLOWED_UIDS"] = f"0,{NOBODY}"
    return Cache(host, "setpriv", f"--reuid={NOBODY}", f"--regid={NOBODY}", "--clear-groups",
                 "env", f"LD_LIBRARY_PATH={scratch}", f"PATH={scratch}:/usr/bin:/bin")


def id_of(data):
    digests = b"".join(hashlib.sha256(data[at:at + MIB]).digest() for at in range(0, len(data), MIB))
    return hashlib.sha256(len(data).to_bytes(8, "little") + digests).hexdigest()


def memfds(process):
    links = []
    for fd in Path(f"/proc/{process.pid}/fd").iterdir():
        try:
            links.append(os.readlink(fd))
        except FileNotFoundError:
            pass
    return [link for link in links if "memfd:weft-cache" in link]


@pytest.mark.parametrize("count, max_bytes", [(12, 4 * MIB), pytest.param(300, 1 << 40, marks=pytest.mark.full)])
def test_files_of_usr_lib_come_back_unchanged(cache, host, count, max_bytes):
    cache.serve("--budget", "1G")
    found = Path("/usr/lib").glob("*/*" if count < 100 else "**/*")
    files = sorted(p for p in found if p.is_file() and os.access(p, os.R_OK) and p.stat().st_size <= max_bytes)
    for file in random.Random(SEED).sample(files, min(count, len(files))):
        sums = host.run("bash", "-ec", 'weft cache get "$(weft cache put "$0")" | sha256sum; sha256sum <"$0"', file)
        copy, original = sums.stdout.splitlines()
        assert copy == original, file


def test_pipes_and_files_of_any_size_are_stored_once_and_copies_are_counted(cache, scratch):
    cache.serve()
    sizes = [0, 1, 65536, 65537, 2 * MIB, 5 * MIB + 1]
    for size in sizes:
        data = random.randbytes(size)
        (scratch / "in").write_bytes(data)
        assert cache.put(data) == cache.run("put", "in").stdout.strip() == id_of(data)
        assert cache.json("get", id_of(data), "-o", "out")["size_bytes"] == size
        assert (scratch / "out").read_bytes() == data
    stats = cache.json("stat")
    assert stats["blobs"] == stats["duplicates"] == len(sizes)
    assert stats["used_bytes"] < sum(sizes) + MIB
    assert stats["put_copied_bytes"] == (4 + 3) * sum(sizes[:3]) + 2 * sum(sizes[3:])
    assert sorted(blob["size_bytes"] for blob in cache.json("ls")) == sizes


@pytest.mark.full
def test_a_blob_may_exceed_4_gib(cache, host, scratch):
    cache.serve("--budget", "5G")
    with open(scratch / "large", "wb") as file:
        for at in (0, (1 << 31) - 3, (1 << 32) - 3, (1 << 32) + MIB):
            file.seek(at)
            file.write(random.randbytes(7))
    key = cache.run("put", "large", timeout=600).stdout.strip()
    host.run("bash", "-c", f"weft cache get {key} | cmp - large", timeout=600)
    cache.run("run", key, "--no-copy", "--", "cmp", "{}", "large", timeout=600)


def test_get_replaces_a_file_only_by_a_complete_copy(cache, host, scratch):
    cache.serve()
    small, large = cache.put(b"new"), cache.put(bytes(2 * MIB))

    def shell(script):
        return host.run("sh", "-c", f"cd {scratch}/disk; {script}").stdout.split()
    host.run("sh", "-c", f"mkdir disk && mount -t tmpfs -o size=1M tmpfs {scratch}/disk")
    shell("echo old >file; chmod 750 file; ln -s file link")
    for name in ("file", "absent"):
        assert "No space" in cache.run("get", large, "-o", scratch / "disk" / name, check=False).stderr
    assert shell(f"(ulimit -c 0; ulimit -f 1; weft cache get {large} -o file); ls -A; cat file") == [
        "file", "link", "old"]
    assert shell(f"weft cache get {small} -o file; stat -c %a file; cat file") == ["750", "new"]
    assert shell(f"umask 027; weft cache get {small} -o fresh; stat -c %a fresh") == ["640"]
    assert shell(f"echo old >file; weft cache get {small} -o link; readlink link; cat file") == ["file", "new"]


@pytest.mark.ci
def test_an_output_is_synced_before_it_replaces_a_file(cache, host, scratch):
    cache.serve()
    (scratch / "out").write_text("old")
    trace = host.run("strace", "--trace=fsync,/^rename", "weft", "cache", "get", cache.put(b"new"), "-o", "out").stderr
    assert re.findall("^(fsync|rename)", trace, re.MULTILINE) == ["fsync", "rename", "fsync"]
    assert (scratch / "out").read_text() == "new"


def test_a_refused_name_or_option_changes_nothing(cache):
    cache.serve()
    key = cache.put(b"one", "--name", "model")
    assert cache.status("put", "--pin", "--name", "a b", input="two") == 1
    assert cache.status("put", "--pin", "--name", "model", "--if-version", "0", input="two") == 4
    assert cache.status("rm", key, "--if-version", "1") == cache.status("name", "model", "--if-version", "1") == 2
    assert cache.status("broadcast", key, "--to", "") == 2
    assert [blob["id"] for blob in cache.json("ls")] == [key]


def test_a_repeated_get_makes_no_system_call(cache, host, user):
    cache.serve()
    for size in (1024, MIB):
        host.start(user, "repeat", cache.put(bytes(size))).expect("no system call")


def test_run_gives_a_path_to_read_or_execute(cache):
    cache.serve()
    for program in ("/bin/dash", "/bin/bash"):
        cache.run("put", program, "--name", "shell")
        assert cache.status("run", "shell", "--", "{}", "-c", "exit 7") == 7
    cache.put(b"neighbour")
    key = cache.put(b"#!/bin/sh\necho script\n")
    assert cache.run("run", key, "--", "{}").stdout == "script\n"
    assert cache.run("run", key, "--", "dd", "if={}").stdout == "#!/bin/sh\necho script\n"
    assert cache.status("run", key, "--no-copy", "--", "sh", "-c", "echo x >>{}") != 0
    assert cache.status("run", key, "--", "no-such-command") == 127
    assert "interpreter" in cache.run("run", cache.put(b"#!/no/such\n"), "--", "{}", check=False).stderr


def test_names_and_exit_statuses(cache, host):
    assert cache.status("ls") == 5
    cache.serve()
    assert cache.status("serve") == 1
    watch = host.start("weft", "cache", "watch", "model", "--count", "3")
    first = cache.put(b"one", "--name", "model", "--if-version", "0")
    watch.expect(first)
    assert cache.status("put", "--name", "model", "--if-version", "0", input="two") == 4
    version = cache.json("name", "model")["version"]
    second = cache.put(b"two", "--name", "model", "--if-version", str(version))
    watch.expect(second)
    assert cache.get("model") == b"two"
    assert [(name["name"], name["id"]) for name in cache.json("ls", "--names")] == [("model", second)]
    cache.run("rm", "model", first)
    assert watch.wait() == 0 and watch.stdout.endswith("- 0\n")
    assert cache.status("get", "model") == cache.status("get", first) == 3
    assert cache.status("watch", "model", "--timeout", "10ms") == 5
    assert "no cluster" in cache.run("broadcast", second, check=False).stderr
    assert cache.status("get") == 2


def test_a_watch_ends_with_the_reader_of_its_output(cache, host):
    cache.serve()
    key = cache.put(b"one", "--name", "model")
    assert host.run("bash", "-o", "pipefail", "-c", "weft cache watch model | head -1").stdout.startswith(key)


def test_placement_is_reported_and_an_unknown_node_is_refused(cache):
    cache.serve()
    for numa in ("0", "interleave"):
        blob = cache.json("stat", cache.put(random.randbytes(3 * MIB), "--numa", numa))
        assert (blob["numa"], blob["misplaced_bytes"]) == (numa, 0)
    assert "no NUMA node 999" in cache.run("put", "--numa", "999", input="x", check=False).stderr


def test_members_are_selected_and_one_takes_over_as_the_default(cache, host, scratch):
    host.env["WEFT_RUNTIME_DIR"] = str(scratch / "run")
    first = cache.serve("--member", "a")
    cache.serve("--member", "b")
    key = cache.put(b"x", "--member", "b")
    assert cache.status("get", key) == cache.status("get", key, "--member", "a") == 3
    first.kill()
    eventually(lambda: cache.status("get", key) == 0)


def test_a_user_reads_only_what_the_owner_allows(cache, nobody, host, user):
    cache.serve()
    secret, common = cache.put(b"secret", "--name", "mine"), cache.put(b"common")
    large = cache.put(bytes(MIB))
    public, withdrawn = cache.put(b"public", "--shared"), cache.put(b"withdrawn", "--shared")
    for key in (secret, large):
        assert [nobody.status(verb, key) for verb in ("get", "pin", "stat", "rm")] == [3] * 4
    assert {blob["id"] for blob in nobody.json("ls")} == {public, withdrawn}
    assert nobody.status("rm", public) == nobody.status("name", "mine", public) == 1
    assert f"stored as {id_of(b'late')}" in nobody.run("put", "--name", "mine", input="late", check=False).stderr

    def sees(key, text):
        return host.run(*nobody.prefix, user, "search", key, text).stdout == "found\n"
    assert sees(public, "withdrawn") and not sees(public, "secret")
    cache.run("rm", withdrawn)
    assert not sees(public, "withdrawn")
    assert nobody.put(b"common") == common and sees(common, "common") and not sees(common, "secret")

    assert nobody.put(bytes(MIB)) == large and cache.json("stat")["duplicates"] == 2
    cache.run("rm", large)
    assert nobody.get(large) == bytes(MIB) and cache.status("get", large) == 3


def test_a_removed_blob_is_not_readable_in_the_slab_that_it_was_copied_out_of(cache, nobody, host, user):
    cache.serve()
    public, withdrawn = cache.put(b"public", "--shared"), cache.put(b"withdrawn", "--shared")
    cache.run("run", withdrawn, "--", "true")
    cache.run("rm", withdrawn)
    assert host.run(*nobody.prefix, user, "search", public, "withdrawn").stdout == "absent\n"


def test_recovery_does_not_share_a_private_blob_that_another_user_once_shared(cache, nobody, host, user):
    holder = cache.serve()
    key = cache.put(bytes(MIB))
    nobody.put(bytes(MIB), "--shared")
    host.start(user, "hold", key).expect("checked 0")
    nobody.run("rm", key)
    holder.kill()
    cache.serve()
    eventually(lambda: cache.status("stat", key) == 0)
    assert nobody.status("stat", key) == 3


def test_a_user_who_is_not_allowed_is_told_so(cache, nobody):
    Cache(cache.host, "env", "WEFT_ALLOWED_UIDS=none").serve()
    assert "allowed_uids" in nobody.run("ls", check=False).stderr


def test_a_user_evicts_only_its_own_blobs_to_stay_within_its_share(cache, nobody):
    cache.serve("--budget", "16M", "--share", "6M")
    mine = cache.put(bytes(2 * MIB))
    for _ in range(8):
        nobody.put(random.randbytes(2 * MIB))
    assert nobody.json("stat")["own_bytes"] == 6 * MIB and cache.status("stat", mine) == 0
    nobody.put(random.randbytes(5 * MIB), "--pin")
    error = nobody.run("put", input="x" * 2 * MIB, check=False).stderr
    assert "share" in error and f"user {NOBODY} has 5.0 MiB, 5.0 MiB pinned" in error


def test_a_full_cache_names_the_reader_and_its_death_frees_the_memory(cache, host, user):
    cache.serve("--budget", "8M")
    reader = host.start(user, "hold", cache.put(bytes(6 * MIB)))
    reader.expect("checked 0")
    error = cache.run("put", input="x" * 4 * MIB, check=False).stderr
    assert f"process {reader.pid} of user 0 maps 6.0 MiB" in error
    reader.kill()
    cache.put(bytes(4 * MIB))


@pytest.mark.full
def test_a_stopped_reader_does_not_block_writers_for_ever(cache, host, user):
    cache.serve("--budget", "8M")
    reader = host.start(user, "hold", cache.put(bytes(6 * MIB)))
    reader.expect("checked 0")
    reader.popen.send_signal(signal.SIGSTOP)
    assert "does not respond" in cache.run("put", input="x" * 4 * MIB, check=False).stderr


def test_a_killed_writer_leaves_nothing(cache, host):
    holder = cache.serve()
    writer = host.start("weft", "cache", "put", stdin=subprocess.PIPE)
    writer.popen.stdin.write(bytes(3 * MIB))
    eventually(lambda: cache.json("stat")["reserved_bytes"] > 2 * MIB)
    writer.kill()
    writer.popen.stdin.close()
    eventually(lambda: cache.json("stat")["used_bytes"] == 0 and not memfds(holder))
    assert cache.json("ls") == []


def test_mappings_outlive_the_holder_and_the_next_recovers_them(cache, host, user):
    holder = cache.serve()
    blobs = {cache.put(data): data for data in (b"", b"small", random.randbytes(3 * MIB))}
    lost = cache.put(b"nobody maps this")
    readers = [host.start(user, "hold", *blobs) for _ in range(2)]
    for reader in readers:
        reader.expect("checked 0")
    holder.kill()
    readers[0].popen.send_signal(signal.SIGUSR1)
    readers[0].expect("checked 1")
    cache.serve()
    eventually(lambda: [blob["mappings"] for blob in cache.json("ls")] == [2] * 3)
    assert cache.json("stat")["hashed_bytes"] < 4 * MIB
    for reader in readers:
        reader.kill()
    assert all(cache.get(key) == data for key, data in blobs.items()) and cache.status("get", lost) == 3


@pytest.mark.parametrize("kills", [30, pytest.param(1000, marks=pytest.mark.full)])
def test_random_kills_leak_nothing_and_show_no_partial_blob(cache, host, user, kills):
    commands = [("weft", "cache", "serve", "--budget", "16M"), *[(user, role) for role in ("write", "read") * 2]]
    running = [host.start(*command) for command in commands]
    running[2].expect("read")
    draw = random.Random(SEED + 1)
    for _ in range(kills):
        time.sleep(draw.uniform(0, 0.04))
        index = draw.randrange(len(commands)) if draw.random() < 0.5 else draw.randrange(1, len(commands))
        assert running[index].stop(signal.SIGKILL) == -signal.SIGKILL, running[index].stdout + running[index].stderr
        running[index] = host.start(*commands[index])
    host.start(user, "read").expect("read")
    for process in host.processes:
        if process is not running[0]:
            assert process.stop(signal.SIGKILL) == -signal.SIGKILL
    eventually(lambda: (stats := cache.json("stat"))["clients"] == 1 and stats["reserved_bytes"] == 0)
    for blob in cache.json("ls"):
        data = cache.get(blob["id"])
        assert id_of(data) == blob["id"] and data == data[:1] * len(data)
        cache.run("rm", blob["id"])
    eventually(lambda: cache.json("stat")["used_bytes"] == 0 and not memfds(running[0]))
    assert running[0].stop() == 0
    host.processes.clear()  # all have ended, and their output is of no interest


@pytest.fixture
def cgroup(host):
    """A memory cgroup of 128 MiB below this process's own."""
    paths = dict(line.split(":", 2)[1:] for line in Path("/proc/self/cgroup").read_text().splitlines())
    parent = Path(f"/sys/fs/cgroup/memory{paths['memory']}" if "memory" in paths else f"/sys/fs/cgroup{paths['']}")
    group = parent / f"weft-test-{random.getrandbits(32):x}"
    try:
        group.mkdir()
    except OSError as error:
        pytest.skip(f"cannot create a cgroup: {error}")
    try:
        limit = group / ("memory.limit_in_bytes" if "memory" in paths else "memory.max")
        if not limit.exists():
            pytest.skip("the memory controller is not delegated to this cgroup")
        limit.write_text(str(128 * MIB))
        yield Cache(host, "sh", "-c", f'echo 0 >{group}/cgroup.procs && exec "$@"', "-")
    finally:
        for process in host.processes:
            process.kill()
        eventually(lambda: not (group / "cgroup.procs").read_text())
        group.rmdir()


@pytest.mark.full
def test_a_cgroup_limit_gives_errors_and_no_kill(cgroup, cache, host, scratch):
    assert "128 MiB" in cgroup.run("serve", "--budget", "1G", check=False).stderr
    holder = cgroup.serve("--budget", "128M")
    host.run(*cgroup.prefix, "sh", "-c", "head -c 150M /dev/urandom >large && sync large")  # fills the page cache
    for _ in range(2):
        cgroup.put(random.randbytes(40 * MIB), "--pin")
    refused = cgroup.run("put", input=random.randbytes(45 * MIB), text=False, check=False)
    assert refused.returncode == 1 and b"cgroup" in refused.stderr
    assert cache.json("stat")["blobs"] == 2 and holder.stop() == 0

    holder = cgroup.serve()
    for _ in range(10):
        cgroup.put(random.randbytes(30 * MIB))
    assert cache.json("stat")["budget_bytes"] == 64 * MIB and holder.stop() == 0

    cache.serve()  # a writer's own limit does not count
    cgroup.run("put", "large")


def test_the_example_follows_a_name(cache, host):
    cache.serve()
    example = BUILD / "apps/examples/blobs"
    follower = host.start(example)
    for words in ("first", "second"):
        host.run(example, words)
        follower.expect(words)
