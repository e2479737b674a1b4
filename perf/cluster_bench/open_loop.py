# SPDX-License-Identifier: Apache-2.0
"""Measures encrypted 64 B requests at fixed rates between two hosts, beside TLS and gRPC."""
import argparse
import time
from pathlib import Path

from groups import CORES, Group, Process, address_of, cpu_seconds, expect
from runner import WEFT, Run, positive

from .programs import Programs

# Requests a second, and new peers a second.
PARTS = {"100": (100, 0), "1000": (1000, 0), "10000": (10000, 0), "churn": (1000, 10)}
QUANTILES = {"p50": 0.5, "p99": 0.99}


def start(group: Group, program: Path, role: str, settings: dict[str, str]) -> Process:
    host = int(role == "request-server")
    process = group.start(program, role, 64, address_of(1), host=host, env={**settings, "CPU": str(CORES[host])})
    expect([process], "ready")
    return process


def percentiles(client: Process) -> dict[str, float]:
    client.wait()
    values = sorted(map(int, client.output().split("latencies")[1].splitlines()[0].split()))
    return {name: values[round(share * (len(values) - 1))] / 1000 for name, share in QUANTILES.items()}


def measure_system(group: Group, program: Path, settings: dict[str, str], seconds: float,
                   peer_rate: int) -> dict[str, float]:
    server = start(group, program, "request-server", settings)
    client = start(group, program, "request", settings)
    peers = group.start(program, "request-churn", 64, address_of(1), host=0,
                        env={**settings, "RATE": str(peer_rate)}) if peer_rate else None
    time.sleep(0.25)  # the client's warm-up
    used, began = cpu_seconds(server.popen.pid), time.monotonic()
    time.sleep(0.8 * seconds)
    share = (cpu_seconds(server.popen.pid) - used) / (time.monotonic() - began)
    if peers and peers.popen.poll() is not None and client.popen.poll() is None:
        peers.wait()  # which reports its failure
    latencies = percentiles(client)
    if peers:
        peers.kill()
    server.kill()
    return {**latencies, "server CPU": 100 * share}


def measure_load(run: Run, programs: Programs, rate: int, peer_rate: int) -> None:
    group, seconds = programs.group, 0.1 if run.is_smoke else run.options.seconds
    (progress := group.directory / "progress").write_bytes(bytes(4096))
    settings = {"RATE": str(rate), "COUNT": str(max(1, int(rate * seconds))), "PROGRESS_FILE": str(progress),
                "TLS_PEM": str(programs.certificate()), "TCP_CONGESTION": "cubic", "POLLS": "0"}
    stalls = percentiles(start(group, programs.paced("tls"), "stalls", settings))
    for variant, names in ("", (WEFT, "TLS", "gRPC")), ("polling", (WEFT, "TLS")):
        settings["POLLS"] = "1" if variant else "0"
        results = {name: measure_system(group, programs.paced(name.lower()), settings, seconds, peer_rate)
                   for name in names}
        for figure in QUANTILES if variant else results[WEFT]:
            run.add("open loop", f"{figure} at {rate:,}/s" + " with churn" * bool(peer_rate),
                    "µs" if figure in QUANTILES else "%", {name: each[figure] for name, each in results.items()},
                    {"stalls": stalls[figure]} if figure == "p99" else None, variant=variant)


def add_options(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--seconds", type=positive, default=1.5, help="of each measurement (default: %(default)s)")


def measure(run: Run) -> None:
    with Group(run.build) as group:
        group.add_members(2)
        run.repeat(lambda part: measure_load(run, Programs(group), *PARTS[part]))
