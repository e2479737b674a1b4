#!/usr/bin/python3
# SPDX-License-Identifier: Apache-2.0
"""Measures what encryption costs: beside `security none`, and beside TLS 1.3 over TCP by OpenSSL.

Both ends share the loopback interface of a private network namespace, on cores 0 and 1.
"""
import json
import os
import statistics
import sys
from collections.abc import Callable
from pathlib import Path
from typing import Any

import instructions
from runner import Group, compare, expect, make_parser, run_benchmark, show

PARTS = "udp", "dpdk", "throughput", "cipher", "first", "instructions"
MODES = {"none": {"WEFT_SECURITY": "none"}, "key": {"WEFT_KEY_FILE": "key"}, "tls": {"WEFT_TLS_DIR": "bench"}}


def perf(group: Group, mode: str, network: str, *test: object) -> Any:
    """One `weft perf` between a server and a client."""
    server, client, address = dict(MODES[mode]), dict(MODES[mode]), "udp:127.0.0.1:7000"
    if network == "dpdk":
        address, socket = "dpdk:10.9.0.1:7000", group.directory / f"memif{len(group.processes)}"
        server["WEFT_DPDK_DEVICE"] = f"net_memif0,role=server,socket={socket},socket-abstract=no"
        client["WEFT_DPDK_DEVICE"] = server["WEFT_DPDK_DEVICE"].replace("role=server", "role=client")
        client["WEFT_LISTEN"] = "dpdk:10.9.0.2:7000"
    command = "weft", "perf", *test, "--cores", "0,1", "--spin"
    process = group.start(*command, "--listen", address, env=server)
    expect([process], "listens on")
    result = json.loads(group.run(*command, "--json", "--duration", "0.5", "--to", address, env=client))
    process.kill()
    return result


def round_trips(group: Group, network: str, target: str, rounds: int) -> list[float]:
    def of(mode: str) -> Callable[[], float]:
        return lambda: float(perf(group, mode, network, "lat", "--size", 64)["round_trip_ns"]["p50"]) / 1e3
    return compare(f"64 B round trip over {network} (target: {target})", "us", rounds,
                   {"none": of("none"), "key": of("key")})


def throughput(group: Group, mtu: int, rounds: int) -> bool:
    def of(mode: str) -> Callable[[], float]:
        return lambda: float(perf(group, mode, "udp", "bw", "--size", 1 << 20)["bytes_per_second"]) / 1e9

    def over_tcp() -> float:
        return float(group.run(group.build / "perf/security-driver", "tls", "bench")) / 1e9
    group.run("ip", "link", "set", "lo", "mtu", mtu)
    none, key, tcp = compare(f"1 MiB over udp, MTU {mtu} (targets: at least 0.75x, and at least TLS over TCP)", "GB/s",
                             rounds, {"none": of("none"), "key": of("key"), "TLS over TCP": over_tcp})
    return key >= 0.75 * none and key >= tcp


def beside_cipher(group: Group, rounds: int) -> bool:
    """Both ends together, without the work of the NIC model. The cipher alone has its data in the cache."""
    program, settings = group.build / "perf/round-trips-i40e", {"WEFT_SECURITY": "key", **MODES["key"]}
    runs = [[float(word) for word in group.run(program, "dpdk", "times", env=settings).split()] for _ in range(rounds)]
    cipher, stream = show("CPU time per packet of encrypted DPDK bulk (target: at most 1.4x)", "ns",
                          {"cipher alone": [run[1] for run in runs], "weft": [run[0] for run in runs]})
    counts = {}
    for label, workload in ("cipher alone", "cipher"), ("weft", "bulk"):
        total, _, packets = instructions.cheapest_batch(program, ["dpdk", workload], instructions.WITHOUT_MODEL,
                                                        settings)
        counts[label] = [total / packets]
    show("Instructions per packet", "", counts)
    return stream <= 1.4 * cipher


def first_message(group: Group, rounds: int) -> bool:
    def of(mode: str) -> Callable[[], float]:
        command = group.build / "perf/security-driver", "first"
        return lambda: statistics.median(map(int, group.run(*command, env=MODES[mode]).split())) / 1e6
    return max(compare("First message to a new peer (target: at most 3 ms)", "ms", rounds,
                       {mode: of(mode) for mode in MODES})) <= 3


def count_instructions(build: Path, baseline: Path | None) -> bool:
    print("Instructions per round trip without keys (target: at most 1 % more than the baseline)")
    stored = json.loads((instructions.HERE / "instructions.json").read_text())
    is_met = True
    for name, arguments in instructions.WORKLOADS.items():
        counted = instructions.count(build / "perf/round-trips", arguments)
        before = instructions.count(baseline / "perf/round-trips", arguments) if baseline else stored[name]
        print(f"  {name:16} {counted:8} {before:8} {counted / before - 1:+8.1%}", flush=True)
        is_met &= counted <= before * 1.01
    return is_met


def measure(build: Path, parts: list[str], rounds: int, baseline: Path | None) -> bool:
    met = []
    with Group(build) as group:
        os.chdir(group.directory)
        os.umask(0o077)
        Path("key").write_text(group.run("weft", "pki", "key"))
        group.run("weft", "pki", "init", "ca")
        group.run("weft", "pki", "issue", "bench", "--ca", "ca", "--out", "bench")
        if "udp" in parts:
            none, key = round_trips(group, "udp", "at most 1.1x", rounds)
            met.append(key <= 1.1 * none)
        if "dpdk" in parts:
            none, key = round_trips(group, "dpdk", "at most 0.4 us more", rounds)
            met.append(key <= none + 0.4)
        if "throughput" in parts:
            met += [throughput(group, mtu, rounds) for mtu in (1500, 9000)]
        if "cipher" in parts:
            met.append(beside_cipher(group, rounds))
        if "first" in parts:
            met.append(first_message(group, rounds))
        if "instructions" in parts:
            met.append(count_instructions(build, baseline))
    return all(met)


def main() -> int:
    parser = make_parser(__doc__, rounds=5)
    parser.add_argument("--baseline", type=Path,
                        help="the build to compare instruction counts with (default: perf/instructions.json)")
    parser.add_argument("--only", action="append", choices=PARTS, help="measure only this; may be repeated")
    return run_benchmark(parser, lambda args: measure(args.build, args.only or list(PARTS), args.rounds,
                                                      args.baseline and args.baseline.resolve()))


if __name__ == "__main__":
    sys.exit(main())
