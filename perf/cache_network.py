#!/usr/bin/python3
# SPDX-License-Identifier: Apache-2.0
"""Times the cache's transfers between weftd in network namespaces, beside their baselines."""
import argparse
import hashlib
import json
import os
import random
import shutil
import statistics
import sys
import tempfile
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from runner import FIRST_PORT, SWITCH, Group, address_of, expect, make_parser, run_benchmark

MIB = 1 << 20
LINK_MBIT = 200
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

Figures = dict[str, float]


def start_cluster(group: Group, count: int) -> list[int]:
    group.add_hosts(count)
    group.start_cluster(count)
    group.await_members(list(range(count)))
    return list(range(count))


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


def remove(group: Group, blob: str, hosts: list[int]) -> None:
    for host in hosts:
        group.run("weft", "cache", "rm", blob, host=host)


def received_bytes(group: Group, device: str) -> int:
    link, = json.loads(group.run("ip", "-json", "-stats", "link", "show", device, host=1))
    return int(link["stats64"]["rx"]["bytes"])


def hashing_rate() -> float:
    """Bytes per second of libcrypto's SHA-256 on one core."""
    chunk = os.urandom(MIB)
    start = time.monotonic()
    for _ in range(1024):
        hashlib.sha256(chunk).digest()
    return 1024 * MIB / (time.monotonic() - start)


def network_rate(group: Group) -> float:
    command = "weft", "perf", "bw", "--key-file", group.key_file(), "--cores", "none"
    address = f"udp:{address_of(1)}:7100"
    expect([group.start(*command, "--listen", address, host=1)], "listens on")
    return float(json.loads(group.run(*command, "--to", address, "--json", host=0))["bytes_per_second"])


def measure_fetch(group: Group, arguments: argparse.Namespace) -> Figures:
    start_cluster(group, 2)
    network, hashing = network_rate(group), hashing_rate()
    fetch = arguments.fetch_mib * MIB / fetch_seconds(group, put_random(group, arguments.fetch_mib))
    return {"weft perf bw (MB/s)": network / 1e6, "hashing alone (MB/s)": hashing / 1e6, "fetch (MB/s)": fetch / 1e6,
            "fetch / slower baseline (target: at least 0.7)": fetch / min(network, hashing)}


def measure_broadcast(group: Group, arguments: argparse.Namespace) -> Figures:
    hosts, size_mib = start_cluster(group, arguments.hosts + 1), arguments.broadcast_mib
    for host in hosts:
        limit_link(group, host)
    single = fetch_seconds(group, put_random(group, size_mib))

    def served() -> list[int]:
        return [group.weft(host, "cache", "stat")["served_bytes"] for host in hosts]

    before = served()
    blob = put_random(group, size_mib)
    broadcast = seconds(group, 0, "weft", "cache", "broadcast", blob)
    busiest = max(after - first for after, first in zip(served(), before))
    remove(group, blob, hosts)
    blob = put_random(group, size_mib)
    start = time.monotonic()
    with ThreadPoolExecutor(len(hosts)) as pool:
        list(pool.map(lambda host: fetch_seconds(group, blob, host), hosts[1:]))
    gets = time.monotonic() - start
    return {"one transfer (s)": single, f"broadcast to {len(hosts) - 1} hosts (s)": broadcast,
            "broadcast / one transfer (target: at most 1.2)": broadcast / single,
            "gets at once / one transfer (target: at most 1.2)": gets / single,
            "sent by the busiest host (copies)": busiest / (size_mib * MIB)}


def measure_links(group: Group, arguments: argparse.Namespace) -> Figures:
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
        result = fetch_seconds(group, put_random(group, arguments.broadcast_mib))
        for member in members:
            member.kill()
        return result

    one, two = timed_fetch(""), timed_fetch(f",second=udp:10.1.0.{{}}:{FIRST_PORT}")
    return {"fetch over one link (s)": one, "fetch over two links (s)": two,
            "bytes on the second link / the blob": received_bytes(group, "eth1") / (arguments.broadcast_mib * MIB),
            "two links / one, in throughput (target: at least 1.8)": one / two}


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


def measure_tree(group: Group, arguments: argparse.Namespace) -> Figures:
    start_cluster(group, 2)
    count = arguments.files
    tar, put, get = tree_seconds(group, count)
    large_tar, large_put, large_get = tree_seconds(group, 10 * count)
    return {f"tar over TLS, {count} files (s)": tar, "put (s)": put, "get on another host (s)": get,
            "get / tar": get / tar, "put and get / tar (target: at most 1)": (put + get) / tar,
            f"put and get / tar, {10 * count} files": (large_put + large_get) / large_tar,
            "put and get, ten times the files (target: about 10)": (large_put + large_get) / (put + get)}


def measure_run(group: Group, _: argparse.Namespace) -> Figures:
    """Eight ranks, and then further commands, from a tree of 8,000 files and 48 MiB in a tmpfs of its own."""
    start_cluster(group, 2)
    tree = group.directory / "environment"
    for index in range(8000):
        (tree / str(index // 100)).mkdir(parents=True, exist_ok=True)
        (tree / str(index // 100) / str(index)).write_bytes(os.urandom(48 * MIB // 8000))
    group.run("weft", "cache", "put", tree, "--name", "environment", host=0)
    with tempfile.TemporaryDirectory(dir="/dev/shm") as directory:
        run = "env", f"TMPDIR={directory}", "weft", "cache", "run", "environment", "--"
        ranks = [group.start(*run, "sh", "-c", "echo in {}; sleep 600", host=1) for _ in range(8)]
        expect(ranks, "in /")
        files = sum(path.stat().st_size for path in Path(directory).rglob("*") if path.is_file())
        start = statistics.median(seconds(group, 1, *run, "test", "-d", "{}") for _ in range(21))
        for rank in ranks:
            rank.kill()
        while os.listdir(directory):
            time.sleep(0.01)
    return {"8 ranks, copies of the tree (target: 1)": files / (48 * MIB),
            "starting a further process (ms; target: at most 20)": 1000 * start}


def measure_version(group: Group, _: argparse.Namespace) -> Figures:
    start_cluster(group, 2)
    path, data = group.directory / "blob", bytearray(os.urandom(200 * MIB))
    for changed_chunks in (), (33, 150):
        for chunk in changed_chunks:
            data[chunk * MIB] ^= 1
        path.write_bytes(data)
        blob, before = group.run("weft", "cache", "put", path, host=0).strip(), received_bytes(group, "eth0")
        fetch_seconds(group, blob)
    received = received_bytes(group, "eth0") - before
    return {"bytes for 1 % new chunks, in % (target: at most 3)": 100 * received / len(data)}


MEASUREMENTS: dict[str, Callable[[Group, argparse.Namespace], Figures]] = {
    "fetch": measure_fetch, "broadcast": measure_broadcast, "links": measure_links, "tree": measure_tree,
    "run": measure_run, "version": measure_version}


def measure(arguments: argparse.Namespace) -> None:
    for measurement in arguments.only or MEASUREMENTS:
        with Group(arguments.build) as group:
            figures = MEASUREMENTS[measurement](group, arguments)
        for name, value in figures.items():
            print(f"{name:<55} {value:9.2f}", flush=True)


def main() -> int:
    parser = make_parser(__doc__, positional_build=True)
    parser.add_argument("--only", action="append", choices=MEASUREMENTS, help="may be repeated (default: all)")
    parser.add_argument("--fetch-mib", type=int, default=1024)
    parser.add_argument("--broadcast-mib", type=int, default=128, help="of each blob on a link of limited rate")
    parser.add_argument("--hosts", type=int, default=8, help="receivers of the broadcast")
    parser.add_argument("--files", type=int, default=20000, help="in the smaller tree")
    return run_benchmark(parser, measure)


if __name__ == "__main__":
    sys.exit(main())
