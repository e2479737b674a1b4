#!/usr/bin/python3 -B
# SPDX-License-Identifier: Apache-2.0
"""The latency of 64 B requests at fixed rates between two hosts, and the server's CPU use, beside TLS and gRPC.

All traffic is encrypted. The last row of each rate has no traffic, and shows the machine's own stalls.
"""
import argparse
import contextlib
import os
import re
import sys
import time
from collections.abc import Iterator
from pathlib import Path

from cluster_bench.programs import Programs
from runner import SOURCE, Group, Process, address_of, expect, make_parser, run_benchmark

# The label, the program, and whether it polls.
SYSTEMS = [("weft", "weft", False), ("weft, spinning", "weft", True), ("TLS, blocking", "tls", False),
           ("TLS, polling", "tls", True), ("gRPC", "grpc", False)]
QUANTILES = {"p50": 0.5, "p99": 0.99, "p99.9": 0.999, "max": 1.0}
# Requests a second, and new peers a second.
LOADS = [(100, 0), (1000, 0), (10000, 0), (1000, 10)]
PAGE = SOURCE / "docs/guide/requests.md"
MARKER = "<!-- perf/open_loop.py writes the rest of this page. -->\n"


def cpu_ns(process: Process) -> int:
    total = 0
    for path in Path(f"/proc/{process.popen.pid}/task").glob("*/schedstat"):
        with contextlib.suppress(OSError):  # gRPC's threads come and go
            total += int(path.read_text().split()[0])
    return total


def start(group: Group, program: Path, role: str, settings: dict[str, str]) -> Process:
    host = int(role == "request-server")
    cpu = sorted(os.sched_getaffinity(0))[-host]
    process = group.start(program, role, 64, address_of(1), host=host, env={**settings, "CPU": str(cpu)})
    expect([process], "ready")
    return process


def percentiles(client: Process) -> str:
    client.wait()
    values = sorted(map(int, client.output().split("latencies")[1].splitlines()[0].split()))
    return " | ".join(f"{values[round(share * (len(values) - 1))] / 1000:,.0f}" for share in QUANTILES.values())


def measure_system(group: Group, program: Path, settings: dict[str, str], seconds: float, peer_rate: int) -> str:
    server = start(group, program, "request-server", settings)
    client = start(group, program, "request", settings)
    peers = group.start(program, "request-churn", 64, address_of(1), host=0,
                        env={**settings, "RATE": str(peer_rate)}) if peer_rate else None
    began = time.monotonic()
    time.sleep(0.25)  # the client's warm-up
    used_ns, start_ns = cpu_ns(server), time.monotonic_ns()
    time.sleep(0.8 * seconds)
    share = (cpu_ns(server) - used_ns) / (time.monotonic_ns() - start_ns)
    served = peers.output().count("served") / (time.monotonic() - began) if peers else 0
    if peers and peers.popen.poll() is not None and client.popen.poll() is None:
        peers.wait()  # which reports its failure
    latencies = percentiles(client)
    if peers:
        peers.kill()
    server.kill()
    return f"{served:.0f} | {latencies} | {100 * share:.0f} %"


def table(group: Group, loads: list[tuple[int, int]], seconds: float) -> Iterator[str]:
    model = re.search(r"model name\s*: (.*)", Path("/proc/cpuinfo").read_text())
    yield (f"Each row took {seconds:g} s, on {len(os.sched_getaffinity(0))} CPUs "
           f"({model[1] if model else os.uname().machine}) with a load average of {os.getloadavg()[0]:.1f}. "
           "Latencies are in µs.\n")
    programs = Programs(group)
    (progress := group.directory / "progress").write_bytes(bytes(4096))
    group.add_hosts(2)
    group.start_cluster(2)
    yield f"| requests a second | system | new peers a second | {' | '.join(QUANTILES)} | server CPU |"
    yield "|--:|---|" + "--:|" * (len(QUANTILES) + 2)
    for rate, peer_rate in loads:
        settings = {"RATE": str(rate), "COUNT": str(max(1, int(rate * seconds))), "PROGRESS_FILE": str(progress),
                    "TLS_PEM": str(programs.certificate()), "TCP_CONGESTION": "cubic"}
        for label, system, polls in SYSTEMS:
            settings["POLLS"] = str(int(polls))
            cells = measure_system(group, programs.paced(system), settings, seconds, peer_rate)
            yield f"| {rate:,} | {label} | {cells} |"
        stalls = start(group, programs.paced("tls"), "stalls", settings)
        yield f"| {rate:,} | machine stalls | | {percentiles(stalls)} | |"


def measure(arguments: argparse.Namespace) -> None:
    text = ""
    with Group(arguments.build) as group:
        for line in table(group, [(rate, 0) for rate in arguments.rate or ()] or LOADS, arguments.seconds):
            print(line, flush=True)
            text += line + "\n"
    if arguments.publish:
        PAGE.write_text(PAGE.read_text().partition(MARKER)[0] + MARKER + "\n" + text)


if __name__ == "__main__":
    parser = make_parser(__doc__)
    parser.add_argument("--rate", type=int, action="append",
                        help="requests a second (default: 100, 1000, 10000, and 1000 with peer churn)")
    parser.add_argument("--seconds", type=float, default=4, help="for each row (default: 4)")
    parser.add_argument("--publish", action="store_true", help=f"write the table to {PAGE.relative_to(SOURCE)}")
    sys.exit(run_benchmark(parser, measure))
