#!/usr/bin/python3
# SPDX-License-Identifier: Apache-2.0
"""Measures weft's lock beside etcd's: lock and unlock alone, hand-over among 16 contenders, and a killed holder.

Each system has three members with disks in $TMPDIR, on the loopback interface of a private network namespace.
Clients use the leader. Exit status: 0 all targets met, 1 one is missed.
"""
import argparse
import os
import shutil
import socket
import statistics
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from itertools import count
from pathlib import Path

from runner import Group, Process, expect, wait_until

CONTENDERS = 1, 16
DATA, HEADERS, SETTINGS, PING, WINDOW_UPDATE = 0, 1, 4, 6, 8  # HTTP/2 frame types
END_STREAM = ACK = 1
END_HEADERS = 4


class EtcdClient:
    """Unary gRPC calls with short messages. etcd's JSON gateway would add to its time."""

    def __init__(self, port: int) -> None:
        self.socket = socket.create_connection(("127.0.0.1", port))
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.input = self.socket.makefile("rb")
        self.streams = count(1, 2)
        self.socket.sendall(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n" + self.frame(SETTINGS, 0, 0, b"")
                            + self.frame(WINDOW_UPDATE, 0, 0, (1 << 30).to_bytes(4, "big")))

    @staticmethod
    def frame(kind: int, flags: int, stream: int, body: bytes) -> bytes:
        return len(body).to_bytes(3, "big") + bytes([kind, flags]) + stream.to_bytes(4, "big") + body

    def call(self, path: str, message: bytes) -> None:
        fields = {":method": "POST", ":scheme": "http", ":path": path, ":authority": "localhost",
                  "content-type": "application/grpc", "te": "trailers"}
        headers = "".join(f"\0{len(name):c}{name}{len(value):c}{value}" for name, value in fields.items()).encode()
        stream, has_reply = next(self.streams), False
        self.socket.sendall(self.frame(HEADERS, END_HEADERS, stream, headers)
                            + self.frame(DATA, END_STREAM, stream, len(message).to_bytes(5, "big") + message))
        while header := self.input.read(9):
            kind, flags, body = header[3], header[4], self.input.read(int.from_bytes(header[:3], "big"))
            has_reply |= kind == DATA
            if kind in (SETTINGS, PING) and not flags & ACK:
                self.socket.sendall(self.frame(kind, ACK, 0, body if kind == PING else b""))
            elif kind == HEADERS and flags & END_STREAM:
                break
        if not has_reply:
            raise RuntimeError(f"etcd failed {path}")


def etcd_contender(port: int, lease: int, seconds: float) -> int:
    client, key = EtcdClient(port), f"bench/{lease:x}".encode()
    client.call("/etcdserverpb.Lease/LeaseGrant", bytes([0x08, 120, 0x10, lease]))  # TTL, ID
    end, cycles = time.monotonic() + seconds, 0
    while time.monotonic() < end:
        client.call("/v3lockpb.Lock/Lock", b"\x0a\x05bench\x10" + bytes([lease]))  # name, lease
        client.call("/v3lockpb.Lock/Unlock", bytes([0x0a, len(key)]) + key)
        cycles += 1
    client.call("/etcdserverpb.Lease/LeaseRevoke", bytes([0x08, lease]))
    return cycles


def etcd_leader() -> int:
    for port in 23790, 23791, 23792:
        status = subprocess.run(["etcdctl", "--endpoints", f"127.0.0.1:{port}", "endpoint", "status"],
                                env={**os.environ, "ETCDCTL_API": "3"}, capture_output=True, text=True)
        if "B, true," in status.stdout:
            return port
    return 0


def measure_etcd(group: Group, seconds: float) -> list[float]:
    """Microseconds per grant, for each number of contenders."""
    peers = [f"http://127.0.0.1:2380{i}" for i in range(3)]
    for i, peer in enumerate(peers):
        client = f"http://127.0.0.1:2379{i}"
        group.start("etcd", "--name", f"e{i}", "--data-dir", group.directory / f"e{i}", "--listen-client-urls", client,
                    "--advertise-client-urls", client, "--listen-peer-urls", peer, "--initial-advertise-peer-urls",
                    peer, "--initial-cluster", ",".join(f"e{j}={url}" for j, url in enumerate(peers)))
    wait_until(etcd_leader, "etcd has a leader")
    port, results = etcd_leader(), []
    for contenders in CONTENDERS:
        start = time.monotonic()
        with ThreadPoolExecutor(contenders) as pool:
            cycles = sum(pool.map(lambda lease: etcd_contender(port, lease, seconds), range(1, contenders + 1)))
        results.append((time.monotonic() - start) * 1e6 / cycles)
    return results


def start_drivers(group: Group, host: int, number: int, seconds: float) -> list[Process]:
    drivers = [group.start(group.build / "perf/lock-driver", int(seconds * 1000), host=host) for _ in range(number)]
    expect(drivers, "ready")
    for driver in drivers:
        driver.write("\n")
    return drivers


def measure_weft(group: Group, seconds: float) -> tuple[list[float], float]:
    """Microseconds per grant for each number of contenders, and milliseconds from a kill to the next grant."""
    group.start_cluster(3)
    host, results, delays = int(group.weft(0, "status")["leader"][1:]), [], []
    for contenders in CONTENDERS:
        drivers = start_drivers(group, host, contenders, seconds)
        start = time.monotonic()
        expect(drivers, "count")
        results.append((time.monotonic() - start) * 1e6 / sum(int(each.output().split()[-1]) for each in drivers))
    holder, = start_drivers(group, host, 1, 0)
    for _ in range(9):
        expect([holder], "granted")
        waiter, = start_drivers(group, host, 1, 0)
        time.sleep(0.1)
        killed_ns = time.monotonic_ns()
        holder.kill()
        expect([waiter], "granted")
        delays.append((int(waiter.output().split()[-1]) - killed_ns) / 1e6)
        holder = waiter
    return results, statistics.median(delays)


def measure(build: Path, seconds: float) -> bool:
    with Group(build) as group:
        ours, delay_ms = measure_weft(group, seconds)
    with Group(build) as group:
        theirs = measure_etcd(group, seconds)
    for label, weft_us, etcd_us in zip(("lock and unlock", "hand-over among 16"), ours, theirs):
        print(f"{label:20} weft {weft_us:7.0f} us  etcd {etcd_us:7.0f} us  {etcd_us / weft_us:5.1f}x  target 3x")
    print(f"{'killed holder':20} weft {delay_ms:7.1f} ms  target 50 ms")
    return delay_ms <= 50 and all(3 * weft_us <= etcd_us for weft_us, etcd_us in zip(ours, theirs))


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--build", type=Path, default=Path(__file__).resolve().parents[1] / "build/release",
                        help="a release build (default: build/release)")
    parser.add_argument("--seconds", type=float, default=2, help="of each measurement (default: 2)")
    parser.add_argument("--isolated", action="store_true", help=argparse.SUPPRESS)
    arguments = parser.parse_args()
    if not shutil.which("etcd") or not shutil.which("etcdctl"):
        parser.error("it needs etcd and etcdctl: install etcd-server and etcd-client")
    if not arguments.isolated:
        os.execvp("unshare", ["unshare", "--map-root-user", "--net", sys.executable, "-B", *sys.argv, "--isolated"])
    os.environ["PATH"] += ":/usr/sbin"
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
    return 0 if measure(arguments.build.resolve(), arguments.seconds) else 1


if __name__ == "__main__":
    sys.exit(main())
