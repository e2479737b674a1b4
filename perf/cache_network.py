#!/usr/bin/python3
# SPDX-License-Identifier: Apache-2.0
"""Times the cache's fetch and broadcast between weftd in network namespaces, beside their baselines. Needs root."""
import argparse
import contextlib
import hashlib
import importlib
import json
import os
import sys
import tempfile
import time
from pathlib import Path
from typing import Any

MIB = 1 << 20


def start_cluster(harness: Any, network: Any, count: int) -> list[Any]:
    hosts = [network.host() for _ in range(count)]
    # Otherwise every weftd would pin its overlay to the same core of this machine, and poll there.
    unpinned = ("--control-cores", ",".join(map(str, os.sched_getaffinity(0))), "--control-idle", "block")
    for host in hosts:
        host.weftd("--security", "none", "--listen", f"udp:{host.address}:7000", "--founders", int(host is hosts[0]),
                   "--discovery", f"static udp:{hosts[0].address}:7000", "--voters", 1, *unpinned)
    for host in hosts:
        harness.eventually(lambda: host.run("weft", "members", check=False).stdout.count("alive") == count)
    return hosts


def put_random(host: Any, size_mib: int) -> str:
    return str(host.run("sh", "-c", f"head -c {size_mib * MIB} /dev/urandom | weft cache put -").stdout.strip())


def seconds(host: Any, *command: str) -> float:
    start = time.monotonic()
    host.run(*command, timeout=600)
    return time.monotonic() - start


def fetch_seconds(host: Any, blob: str) -> float:
    return seconds(host, "weft", "cache", "run", blob, "--", "true")


def hashing_rate() -> float:
    """Bytes per second of libcrypto's SHA-256 on one core."""
    chunk = os.urandom(MIB)
    start = time.monotonic()
    for _ in range(1024):
        hashlib.sha256(chunk).digest()
    return 1024 * MIB / (time.monotonic() - start)


def network_rate(source: Any, target: Any) -> float:
    options = ("weft", "perf", "bw", "--security", "none", "--cores", "none")
    address = f"udp:{target.address}:7100"
    target.start(*options, "--listen", address).expect("listens on")
    return float(json.loads(source.run(*options, "--to", address, "--json").stdout)["bytes_per_second"])


def measure_fetch(hosts: list[Any], size_mib: int) -> dict[str, float]:
    source, target = hosts
    network, hashing = network_rate(source, target), hashing_rate()
    fetch = size_mib * MIB / fetch_seconds(target, put_random(source, size_mib))
    return {"weft perf bw (MB/s)": network / 1e6, "hashing alone (MB/s)": hashing / 1e6, "fetch (MB/s)": fetch / 1e6,
            "fetch / slower baseline (target: at least 0.7)": fetch / min(network, hashing)}


def measure_broadcast(hosts: list[Any], size_mib: int, switch: Any) -> dict[str, float]:
    shape = ("root", "tbf", "rate", "200mbit", "burst", "128k", "latency", "20ms")
    for host in hosts:  # both directions
        host.run("tc", "qdisc", "add", "dev", "eth0", *shape)
        switch.run("tc", "qdisc", "add", "dev", host.name, *shape)
    origin = hosts[0]
    single = fetch_seconds(hosts[1], put_random(origin, size_mib))

    def served() -> list[int]:
        return [json.loads(host.run("weft", "cache", "stat", "--json").stdout)["served_bytes"] for host in hosts]

    before = served()
    broadcast = seconds(origin, "weft", "cache", "broadcast", put_random(origin, size_mib))
    busiest = max(after - first for after, first in zip(served(), before))
    return {"one transfer (s)": single, f"broadcast to {len(hosts) - 1} hosts (s)": broadcast,
            "broadcast / one transfer (target: at most 1.5)": broadcast / single,
            "sent by the busiest host (copies)": busiest / (size_mib * MIB)}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("build", type=Path, help="the build directory")
    parser.add_argument("--fetch-mib", type=int, default=1024)
    parser.add_argument("--broadcast-mib", type=int, default=128)
    parser.add_argument("--hosts", type=int, default=8, help="receivers of the broadcast")
    arguments = parser.parse_args()
    os.environ["WEFT_BUILD"] = str(arguments.build.resolve())
    sys.path.insert(0, str(Path(__file__).resolve().parents[1] / "tests/system"))
    sys.dont_write_bytecode = True
    harness = importlib.import_module("harness")

    for is_broadcast in (False, True):
        with tempfile.TemporaryDirectory() as directory, open(os.devnull, "w") as null:
            network = harness.Network(Path(directory))
            try:
                hosts = start_cluster(harness, network, arguments.hosts + 1 if is_broadcast else 2)
                figures = (measure_broadcast(hosts, arguments.broadcast_mib, network.switch) if is_broadcast
                           else measure_fetch(hosts, arguments.fetch_mib))
            finally:
                with contextlib.redirect_stdout(null):  # the members' logs
                    network.close()
        for name, value in figures.items():
            print(f"{name:<48} {value:9.2f}")


if __name__ == "__main__":
    main()
