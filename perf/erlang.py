#!/usr/bin/python3
# SPDX-License-Identifier: Apache-2.0
"""Compares Erlang distribution over weft with the TCP carrier, on one host and between two, and counts failed joins.

The hosts are network namespaces, and neither carrier encrypts while it is timed.
It needs the build target weft_erlang.
"""
import argparse
import os
import statistics
import sys

from runner import SOURCE, Group, address_of, make_parser, run_benchmark

PORT = "7000"
# The figure's name, its label, whether more is better, and the factors by which weft should win on one host and two.
TARGETS = [("round_trip_us", "64 B round trip, µs", False, (2, 1)), ("small_per_s", "64 B messages/s", True, (2, 1)),
           ("large_per_s", "64 KiB messages/s", True, (2, 1)),
           ("beside_bulk_p99_us", "p99 beside bulk, µs", False, (5, 0))]


def run(group: Group, carrier: str, server_host: int, milliseconds: int) -> dict[str, float]:
    """Each node has one core and one scheduler. With a fixed port, TCP needs no epmd either."""
    def erl(core: int, node: str) -> list[object]:
        return ["taskset", "-c", core, "erl", "-noinput", "-setcookie", "bench", "-pa", group.directory,
                "-proto_dist", carrier, "-start_epmd", "false", "-erl_epmd_port", PORT, "-name", node]

    def env(host: int) -> dict[str, str]:
        return {"WEFT_LISTEN": f"udp:{address_of(host)}:{PORT}", "WEFT_SECURITY": "none"} if server_host else {}

    cores, node = sorted(os.sched_getaffinity(0)), f"server@{address_of(server_host)}"
    server = group.start(*erl(cores[0], node), host=server_host, env=env(server_host))
    output = group.run(*erl(cores[-1], f"client@{address_of(0)}"), "-dist_listen", "false",
                       "-run", "weft_bench", "main", carrier, node, milliseconds, host=0, env=env(0))
    server.kill()
    return {name: float(value) for name, value in map(str.split, output.splitlines())}


def compare(group: Group, server_host: int, args: argparse.Namespace) -> bool:
    runs = [[run(group, carrier, server_host, args.ms) for carrier in ("weft", "inet_tcp")] for _ in range(args.repeat)]
    missed = False
    print(f"{'two hosts' if server_host else 'one host':26}{'weft':>12}{'TCP':>12}{'factor':>8}{'target':>8}")
    costs = [(f"{name}_cpu_us", f"CPU per {what}, µs", False, (0, 0))
             for name, what in (("small", "64 B"), ("large", "64 KiB"))]
    for name, label, more_is_better, targets in TARGETS + costs:
        weft, tcp = (statistics.median(run[side][name] for run in runs) for side in (0, 1))
        factor = weft / tcp if more_is_better else tcp / weft
        missed |= factor < targets[server_host]
        print(f"  {label:24}{weft:12.1f}{tcp:12.1f}{factor:8.2f}{targets[server_host] or '':8}", flush=True)
    return not missed


def join(group: Group, count: int) -> bool:
    """New nodes join three members on two hosts, with a key."""
    erl = ["erl", "-noinput", "-setcookie", "bench", "-pa", group.directory, "-proto_dist", "weft", "-no_epmd",
           "-kernel", "logger_level", "none", "+sbwt", "none"]
    env = {"WEFT_KEY_FILE": str(group.key_file())}
    members = {f"{name}@{address_of(host)}": host for name, host in zip("abc", (0, 1, 1))}
    for node, host in members.items():
        group.start(*erl, "-name", node, host=host, env=env)
    output = group.run(*erl, "-run", "weft_bench", "joins", address_of(1), count, *members, host=1, env=env)
    failed = float(output.split()[-1])
    print(f"{failed:.0f} of {count} joins failed (target: none)")
    return not failed


def measure(args: argparse.Namespace) -> bool:
    with Group(args.build) as group:
        group.env["ERL_LIBS"] = str(args.build / "apps/bindings/erlang")
        group.run("erlc", "-o", group.directory, SOURCE / "perf/erlang/weft_bench.erl")
        group.add_hosts(2)
        met = [compare(group, server_host, args) for server_host in (0, 1) if args.repeat]
        return (not args.joins or join(group, args.joins)) and all(met)


def main() -> int:
    parser = make_parser(__doc__, positional_build=True)
    parser.add_argument("--ms", type=int, default=800, help="the length of each measurement")
    parser.add_argument("--repeat", type=int, default=3, help="report the median of this many runs; 0 skips them")
    parser.add_argument("--joins", type=int, default=1000, help="how many nodes join a cluster")
    return run_benchmark(parser, measure)


if __name__ == "__main__":
    sys.exit(main())
