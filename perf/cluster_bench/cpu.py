# SPDX-License-Identifier: Apache-2.0
"""Measures the CPU time of each role between two hosts, beside TLS and plain TCP."""
import argparse
import functools
import os
from collections.abc import Iterator
from pathlib import Path

from groups import MIB, Group, address_of, cpu_seconds
from runner import WEFT, Run, positive

from . import systems, version1
from .meter import ROLES, Meter
from .parts import BLOB_BYTES, Method, hosts
from .programs import Programs
from .systems import Job

WORKLOADS = {"request": "64 B request", "stream": "1 MiB of a stream", "topic": "1,000 topic messages",
             "fetch": "1 MiB of a fetch"}
PATHS = {"udp": "udp", "udp-shared": "shared udp", "memif": "shared memif", "memif-own": "own memif"}
IN_TURNS = "request", "stream"  # topics and the cache are services of weftd, so they need its process
PARTS = [f"{workload}/{path}" for workload in WORKLOADS for path in PATHS if workload in IN_TURNS or "-" not in path]
# The highest multiple of TLS's CPU time.
TARGETS = {"request/memif": 0.15, "stream/udp": 0.667, "stream/memif": 0.769}


def start_turns(group: Group, programs: Programs, system: str, job: Job) -> None:
    env = {f"NETNS{host}": f"/proc/{group.namespaces[host]}/ns/net" for host in (0, 1)}
    if system in ("tcp", "tls"):
        program, peer = programs.turns_tcp(), address_of(1)
        env |= systems.tcp_settings(programs, job, system == "tls")
    elif system == "udp":
        program, peer = programs.turns_weft(), "registry"
        systems.start_cluster(group, job)
    else:
        program, peer = programs.turns_weft(), "own" if system == "memif-own" else "shared"
        driver = "dpdk" if job.network == "memif" else "udp"
        env |= {f"ADDRESS{host}": group.member_address(host, driver) for host in (0, 1)}
        env["WEFT_KEY_FILE"] = str(group.key_file())
        env["WEFT_DPDK_DEVICE"] = ";".join(f"{env[f'ADDRESS{host}'].split(':')[1]}={group.memif_device(host)}"
                                           for host in (0, 1))
    group.start(program, job.role, job.size_bytes, peer, env=env)


def processes_by_role(group: Group) -> list[list[int]]:
    """In the order of ROLES."""
    found: list[list[int]] = [[] for _ in ROLES]
    for process in group.processes:
        if process.host in (0, 1):
            is_daemon = Path(f"/proc/{process.popen.pid}/comm").read_text() == "weftd\n"
            found[process.host + 2 * is_daemon].append(process.popen.pid)
    return found


def measure_once(method: Method, system: str, job: Job) -> list[float]:
    """Microseconds of each role, for the unit of work that WORKLOADS names."""
    with hosts(method) as group:
        meter = Meter(group, method.limit_seconds)
        if job.role in IN_TURNS:
            start_turns(group, method.programs, system, job)
        else:
            os.sched_setaffinity(0, {max(os.sched_getaffinity(0))})
            {"tcp": systems.tcp, "tls": systems.tls}.get(system, systems.weft)(group, method.programs, job)
        meter.read_after(0)
        pids, readings = processes_by_role(group), []
        for wait in method.seconds / 2, method.seconds:
            done = meter.read_after(wait).operations
            readings.append([done, *(sum(map(cpu_seconds, each)) for each in pids), *meter.read_turns()])
        change = [later - earlier for earlier, later in zip(*readings)]
        (done, *of_processes), (timed, *of_turns) = change[:1 + len(ROLES)], change[1 + len(ROLES):]
        if job.role in IN_TURNS and not timed:
            raise RuntimeError("the thread never had its core for a whole window")
        units = 1e-3 if job.role == "topic" else max(1, job.size_bytes // MIB)
        return [1e6 * (process / done + turns / (timed or 1)) / units for process, turns in zip(of_processes, of_turns)]


def version1_rows(run: Run) -> Iterator[version1.Record]:
    rows = {(row.label, row.variant): row for row in run.result.rows}
    for workload, label in WORKLOADS.items():
        chosen = {f"{workload}/{path}": rows.get((label, variant)) for path, variant in PATHS.items()}
        if first := next(filter(None, chosen.values()), None):
            yield from (version1.cpu_row(f"{workload}/{system.lower()}", first, system) for system in ("TCP", "TLS"))
        for name, row in chosen.items():
            if row or name in run.result.errors:
                yield version1.cpu_row(name, row, WEFT, TARGETS.get(name), run.result.errors.get(name))


def add_options(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--seconds", type=positive, default=0.4, help="of each measurement (default: %(default)s)")
    parser.add_argument("--blob-mib", type=int, default=BLOB_BYTES // MIB, choices=range(1, 1025), metavar="MIB",
                        help="the size of a fetched blob (default: %(default)s)")


def measure(run: Run) -> None:
    @functools.cache  # so that a workload's parts share the round's measurements of TLS and TCP
    def times(workload: str, system: str, _round: int) -> list[float]:
        size_bytes = {"stream": MIB, "fetch": (2 if run.is_smoke else run.options.blob_mib) * MIB}.get(workload, 64)
        return measure_once(method, system, Job(workload, size_bytes, "memif" if "memif" in system else "udp"))

    def measure_part(part: str) -> None:
        workload, path = part.split("/")
        tcp, tls, ours = (times(workload, system, run.round) for system in ("tcp", "tls", path))
        details = {prefix + role: time for prefix, each in (("", ours), ("TLS ", tls), ("TCP ", tcp))
                   for role, time in zip(ROLES, each) if time}
        run.add("cpu", WORKLOADS[workload], "µs", {WEFT: sum(ours), "TLS": sum(tls)}, {**details, "TCP": sum(tcp)},
                variant=PATHS[path], is_baseline=workload == "topic", at_most=TARGETS.get(part))

    with Group(run.build) as group:
        method = Method(Programs(group), run.options.seconds, 1, limit_seconds=60, pause_ms=0)
        version1.add_fields(run, group, version1_rows)
        run.repeat(measure_part)
