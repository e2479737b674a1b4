#!/usr/bin/python3
# SPDX-License-Identifier: Apache-2.0
"""Times the cache's fetch and broadcast between weftd in network namespaces, beside their baselines."""
import argparse
import hashlib
import json
import os
import sys
import time
from concurrent.futures import ThreadPoolExecutor

from runner import SWITCH, Group, address_of, expect, make_parser, run_benchmark

MIB = 1 << 20


def put_random(group: Group, size_mib: int) -> str:
    return group.run("sh", "-c", f"head -c {size_mib * MIB} /dev/urandom | weft cache put -", host=0).strip()


def seconds(group: Group, host: int, *command: str) -> float:
    start = time.monotonic()
    group.run(*command, host=host)
    return time.monotonic() - start


def fetch_seconds(group: Group, size_mib: int) -> float:
    return seconds(group, 1, "weft", "cache", "run", put_random(group, size_mib), "--", "true")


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


def measure_fetch(group: Group, size_mib: int) -> dict[str, float]:
    network, hashing = network_rate(group), hashing_rate()
    fetch = size_mib * MIB / fetch_seconds(group, size_mib)
    return {"weft perf bw (MB/s)": network / 1e6, "hashing alone (MB/s)": hashing / 1e6, "fetch (MB/s)": fetch / 1e6,
            "fetch / slower baseline (target: at least 0.7)": fetch / min(network, hashing)}


def measure_broadcast(group: Group, hosts: list[int], size_mib: int) -> dict[str, float]:
    for host in hosts:  # both directions
        group.limit_rate(host, "eth0", 200)
        group.limit_rate(SWITCH, f"port{host}", 200)
    single = fetch_seconds(group, size_mib)

    def served() -> list[int]:
        return [group.weft(host, "cache", "stat")["served_bytes"] for host in hosts]

    before = served()
    broadcast = seconds(group, 0, "weft", "cache", "broadcast", put_random(group, size_mib))
    busiest = max(after - first for after, first in zip(served(), before))
    blob = put_random(group, size_mib)
    start = time.monotonic()
    with ThreadPoolExecutor(len(hosts)) as pool:
        list(pool.map(lambda host: group.run("weft", "cache", "run", blob, "--", "true", host=host), hosts[1:]))
    gets = time.monotonic() - start
    return {"one transfer (s)": single, f"broadcast to {len(hosts) - 1} hosts (s)": broadcast,
            "broadcast / one transfer (target: at most 1.2)": broadcast / single,
            "gets at once / one transfer (target: at most 1.2)": gets / single,
            "sent by the busiest host (copies)": busiest / (size_mib * MIB)}


def measure(arguments: argparse.Namespace) -> None:
    for is_broadcast in (False, True):
        with Group(arguments.build) as group:
            hosts = list(range(arguments.hosts + 1 if is_broadcast else 2))
            group.add_hosts(len(hosts))
            group.start_cluster(len(hosts))
            group.await_members(hosts)
            figures = (measure_broadcast(group, hosts, arguments.broadcast_mib) if is_broadcast
                       else measure_fetch(group, arguments.fetch_mib))
        for name, value in figures.items():
            print(f"{name:<50} {value:9.2f}")


def main() -> int:
    parser = make_parser(__doc__, positional_build=True)
    parser.add_argument("--fetch-mib", type=int, default=1024)
    parser.add_argument("--broadcast-mib", type=int, default=128)
    parser.add_argument("--hosts", type=int, default=8, help="receivers of the broadcast")
    return run_benchmark(parser, measure)


if __name__ == "__main__":
    sys.exit(main())
