# SPDX-License-Identifier: Apache-2.0
"""Times the cache's transfers between weftd in network namespaces, beside their baselines."""
import os
import random
import shutil
import statistics
import sys
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from groups import FIRST_PORT, MIB, SWITCH, Group, Process, address_of, expect
from runner import WEFT, Run

LINK_MBIT = 200
BLOB_MIB = 128
RECEIVERS = 8
TLS_PORT = 7200
# tar at each end of a TLS connection. The client times it, so that the start of Python does not count.
TLS_SERVER = f"""
import socket, ssl, subprocess, sys
context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
context.load_cert_chain(sys.argv[1])
server = socket.create_server(("", {TLS_PORT}))
print("listening", flush=True)
with context.wrap_socket(server.accept()[0], server_side=True) as link:
    with subprocess.Popen(["tar", "-cf", "-", "-C", sys.argv[2], "."], stdout=subprocess.PIPE, bufsize=0) as tar:
        while data := tar.stdout.read(1 << 20):
            link.sendall(data)
"""
TLS_CLIENT = f"""
import socket, ssl, subprocess, sys, time
context = ssl.create_default_context(cafile=sys.argv[1])
context.check_hostname = False
start = time.monotonic()
with context.wrap_socket(socket.create_connection(("{address_of(0)}", {TLS_PORT}))) as link:
    with subprocess.Popen(["tar", "-xf", "-", "-C", sys.argv[2]], stdin=subprocess.PIPE) as tar:
        while data := link.recv(1 << 20):
            tar.stdin.write(data)
print(time.monotonic() - start)
sys.exit(tar.returncode)
"""


def limit_link(group: Group, host: int) -> None:
    group.limit_rate(host, "eth0", LINK_MBIT)
    group.limit_rate(SWITCH, f"port{host}", LINK_MBIT)


def put_random(group: Group, size_mib: int) -> str:
    return group.run("sh", "-c", f"head -c {size_mib * MIB} /dev/urandom | weft cache put -", host=0).strip()


def seconds(group: Group, host: int, *command: object) -> float:
    start = time.monotonic()
    group.run(*command, host=host)
    return time.monotonic() - start


def fetch_seconds(group: Group, blob: str, host: int = 1) -> float:
    return seconds(group, host, "weft", "cache", "run", blob, "--", "true")


def measure_broadcast(run: Run, group: Group) -> None:
    hosts, size_mib = (range(3), 2) if run.is_smoke else (range(RECEIVERS + 1), BLOB_MIB)
    group.add_members(len(hosts))
    for host in hosts:
        limit_link(group, host)
    single = fetch_seconds(group, put_random(group, size_mib))
    blob = put_random(group, size_mib)
    broadcast = seconds(group, 0, "weft", "cache", "broadcast", blob)
    for host in hosts:
        group.run("weft", "cache", "rm", blob, host=host)
    blob, start = put_random(group, size_mib), time.monotonic()
    with ThreadPoolExecutor(len(hosts)) as pool:
        list(pool.map(lambda host: fetch_seconds(group, blob, host), hosts[1:]))
    for label, taken in ("broadcast to", broadcast), ("simultaneous gets on", time.monotonic() - start):
        run.add("cache", f"{label} {len(hosts) - 1} hosts", "s", {WEFT: taken, "one transfer": single},
                is_baseline=True, at_most=1.2)


def measure_links(run: Run, group: Group) -> None:
    group.add_hosts(2)
    group.ip(0, f"link add eth1 type veth peer name eth1 netns {group.namespaces[1]}")
    for host in 0, 1:
        group.ip(host, f"addr add 10.1.0.{host + 1}/24 dev eth1", "link set eth1 up")
        limit_link(group, host)
        group.limit_rate(host, "eth1", LINK_MBIT)

    def timed_fetch(second_share: str) -> float:
        members = [group.start_member(host, "--share", group.member_address(host) + second_share.format(host + 1),
                                      founders=1) for host in (0, 1)]
        expect(members, "weftd is serving")
        group.await_members([0, 1])
        result = fetch_seconds(group, put_random(group, 2 if run.is_smoke else BLOB_MIB))
        for member in members:
            member.kill()
        return result

    one, two = timed_fetch(""), timed_fetch(f",second=udp:10.1.0.{{}}:{FIRST_PORT}")
    run.add("cache", "fetch over two links", "s", {WEFT: two, "one link": one}, is_baseline=True, at_most=0.556)


def write_tree(root: Path, file_count: int) -> None:
    """Files of 4 KiB on average, 100 in each directory."""
    sizes = random.Random(1)
    for index in range(file_count):
        directory = root / str(index // 10000) / str(index // 100)
        if index % 100 == 0:
            directory.mkdir(parents=True)
        (directory / f"file{index}").write_bytes(os.urandom(int(sizes.expovariate(1 / 4096))))


def tar_seconds(group: Group, tree: Path, copy: Path) -> float:
    pem = group.directory / "tls.pem"
    group.run("openssl", "req", "-x509", "-newkey", "ed25519", "-nodes", "-subj", "/CN=h0", "-keyout", pem, "-out", pem)
    expect([group.start(sys.executable, "-c", TLS_SERVER, pem, tree, host=0)], "listening")
    copy.mkdir()
    return float(group.run(sys.executable, "-c", TLS_CLIENT, pem, copy, host=1))


def tree_seconds(group: Group, file_count: int) -> tuple[float, float, float]:
    """Of tar, the put and the get. The files are in tmpfs, so that no disk's writeback disturbs them."""
    with tempfile.TemporaryDirectory(dir="/dev/shm") as directory:
        tree, copy = Path(directory, "tree"), Path(directory, "copy")
        write_tree(tree, file_count)
        tar = tar_seconds(group, tree, copy)
        shutil.rmtree(copy)
        put = seconds(group, 0, "weft", "cache", "put", tree, "--name", f"tree{file_count}")
        return tar, put, seconds(group, 1, "weft", "cache", "get", f"tree{file_count}", "-o", copy)


def measure_tree(run: Run, group: Group) -> None:
    group.add_members(2)
    for count in (200,) if run.is_smoke else (10_000, 100_000):
        tar, put, get = tree_seconds(group, count)
        run.add("cache", f"copying {count:,} files", "s", {WEFT: put + get, "tar over TLS": tar}, at_most=1)


def measure_run(run: Run, group: Group) -> None:
    """Eight ranks, and then further commands, from a tree of 8,000 files and 48 MiB in a tmpfs of its own."""
    group.add_members(2)
    tree = group.directory / "environment"
    for index in range(100 if run.is_smoke else 8000):
        (tree / str(index // 100)).mkdir(parents=True, exist_ok=True)
        (tree / str(index // 100) / str(index)).write_bytes(os.urandom(48 * MIB // 8000))
    group.run("weft", "cache", "put", tree, "--name", "environment", host=0)
    with tempfile.TemporaryDirectory(dir="/dev/shm") as directory:
        prefix = "env", f"TMPDIR={directory}", "weft", "cache", "run", "environment", "--"
        ranks = [group.start(*prefix, "sh", "-c", "echo in {}; sleep 600", host=1) for _ in range(8)]
        expect(ranks, "in /")
        files = sum(path.stat().st_size for path in Path(directory).rglob("*") if path.is_file())
        start = statistics.median(seconds(group, 1, *prefix, "test", "-d", "{}") for _ in range(21))
        for rank in ranks:
            rank.kill()
        while os.listdir(directory):
            time.sleep(0.01)
    run.add("cache", "files of 8 ranks that run from 48 MiB", "MiB", {WEFT: files / MIB}, at_most=49)
    run.add("cache", "a further `weft cache run`", "ms", {WEFT: 1000 * start}, at_most=20)


def measure_version(run: Run, group: Group) -> None:
    group.add_members(2)
    path, data = group.directory / "blob", bytearray(os.urandom((4 if run.is_smoke else 100) * MIB))
    for changed_chunks in (), (2,):
        for chunk in changed_chunks:
            data[chunk * MIB] ^= 1
        path.write_bytes(data)
        blob, before = group.run("weft", "cache", "put", path, host=0).strip(), group.received_bytes(1)
        fetch_seconds(group, blob)
    received = group.received_bytes(1) - before
    run.add("cache", "traffic for a version with 1 % new chunks", "MiB",
            {WEFT: received / MIB, "the whole blob": len(data) / MIB}, is_baseline=True, at_most=0.03)


def write_distinct(path: Path, size_mib: int) -> Path:
    """The rest is a hole, so that the source takes no disk space. The cache stores every byte."""
    with path.open("wb") as file:
        file.write(os.urandom(64))
        file.truncate(size_mib * MIB)
    return path


def drop_page_cache(path: Path) -> None:
    with path.open("rb") as file:
        os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)


def measure_loading(run: Run, group: Group, disk: Path, blobs: list[str]) -> None:
    for blob in blobs:
        if group.weft(0, "cache", "stat", blob)["in_memory"]:
            raise RuntimeError("a blob that should be loaded is still in memory")
        drop_page_cache(disk / f"{blob}.blob")
        hashing = seconds(group, 0, "openssl", "sha256", disk / f"{blob}.blob")
        drop_page_cache(disk / f"{blob}.blob")
        loading = seconds(group, 0, "weft", "cache", "run", "--no-copy", blob, "--", "true")
        run.add("cache", "loading a blob from disk", "s", {WEFT: loading, "reading and hashing": hashing},
                is_baseline=True, at_most=1.2)


def measure_one_file(run: Run, group: Group, tree: str, file_mib: int, file_count: int) -> None:
    expect([group.start_member(1, founders=1)], "weftd is serving")
    group.await_members([0, 1])
    before = group.received_bytes(1)
    group.run("weft", "cache", "get", tree, "--file=1", "-o", group.directory / "one", host=1)
    received, listing = group.received_bytes(1) - before, group.weft(1, "cache", "stat", tree)["size_bytes"]
    run.add("cache", f"traffic for one file of {file_count:,}", "MiB",
            {WEFT: received / MIB, "the file and the listing": file_mib + listing / MIB}, is_baseline=True, at_most=1.3)


def measure_disk(run: Run, group: Group) -> None:
    """A directory and some blobs make 10 GiB of pins."""
    file_count, file_mib, blob_count, blob_mib, samples = (3, 1, 3, 4, 1) if run.is_smoke else (1000, 8, 9, 256, 5)
    full, empty, source = (group.directory / name for name in ("full", "empty", "source"))
    total_mib = file_count * file_mib + blob_count * blob_mib
    members: list[Process] = []

    def restart_seconds(disk: Path, blob: str) -> float:
        for member in members:
            member.kill()
        start = time.monotonic()
        members.extend(group.start_cluster(1, "--cache-dir", disk, "--cache-budget", f"{2 * blob_mib}MiB"))
        if blob:
            group.run("weft", "cache", "get", blob, host=0)
        return time.monotonic() - start

    def pin(*arguments: object) -> str:
        return group.run("weft", "cache", "put", "--pin", "--wait", "--expand", *arguments, host=0, stdin="a").strip()

    group.add_hosts(2)
    for disk in empty, full:
        restart_seconds(disk, "")
        small = pin()
    blobs = [pin(write_distinct(group.directory / "blob", blob_mib)) for _ in range(blob_count)]
    measure_loading(run, group, full, blobs[:samples])
    source.mkdir()
    for number in range(file_count):
        write_distinct(source / str(number), file_mib)
    tree = pin(source)
    for _ in range(samples):
        run.add("cache", f"first get after a restart with {total_mib:,} MiB of pins", "s",
                {"with one small pin": restart_seconds(empty, small), WEFT: restart_seconds(full, small)},
                is_baseline=True, at_most=1)
    measure_one_file(run, group, tree, file_mib, file_count)


PARTS = {"broadcast": measure_broadcast, "links": measure_links, "tree": measure_tree, "run": measure_run,
         "version": measure_version, "disk": measure_disk}


def measure(run: Run) -> None:
    run.repeat_in_groups(PARTS)
