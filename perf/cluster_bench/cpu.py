# SPDX-License-Identifier: Apache-2.0
"""Measures the CPU time of each role between two hosts, beside TLS and plain TCP. It predicts speed with a core each.

It prints Markdown, and takes under a minute per round. docs/reference/cluster-benchmark.md describes the method.
"""
import argparse
import fnmatch
import json
import math
import os
import statistics
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

from runner import FAILURES, Group, address_of, make_parser, run_benchmark

from . import systems
from .main import describe, seconds
from .meter import ROLES, Collapse, Meter, cpu_seconds
from .programs import Programs
from .report import Record, line, number
from .rows import MIB, Method, hosts
from .systems import Job

WORKLOADS = {"request": "64 B request and reply", "stream": "1 MiB of a stream", "topic": "1,000 topic messages",
             "fetch": "1 MiB of a fetch"}
SYSTEMS = {"tcp": "TCP, unencrypted", "tls": "TLS over TCP", "udp": "weft over udp",
           "udp-shared": "udp through weftd", "memif": "memif through weftd", "memif-own": "memif without weftd"}
# The highest multiple of TLS's CPU time.
TARGETS = {"request/memif": 0.15, "stream/udp": 1 / 1.5, "stream/memif": 1 / 1.3}


@dataclass(frozen=True)
class Row:
    workload: str
    system: str

    @property
    def name(self) -> str:
        return f"{self.workload}/{self.system}"

    @property
    def takes_turns(self) -> bool:
        """Topics and the cache are services of weftd, so they need its process."""
        return self.workload in ("request", "stream")

    def job(self, blob_bytes: int) -> Job:
        size_bytes = {"stream": MIB, "fetch": blob_bytes}.get(self.workload, 64)
        return Job(self.workload, size_bytes, "memif" if "memif" in self.system else "udp")


def all_rows() -> Iterator[Row]:
    for row in (Row(workload, system) for workload in WORKLOADS for system in SYSTEMS):
        if row.takes_turns or "-" not in row.system:
            yield row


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


def measure_once(method: Method, row: Row, job: Job) -> list[float]:
    """Microseconds of each role, for the unit of work that WORKLOADS names."""
    with hosts(method) as group:
        meter = Meter(group, method.limit_seconds)
        if row.takes_turns:
            start_turns(group, method.programs, row.system, job)
        else:
            os.sched_setaffinity(0, {max(os.sched_getaffinity(0))})
            {"tcp": systems.tcp, "tls": systems.tls}.get(row.system, systems.weft)(group, method.programs, job)
        meter.read_after(0)
        pids, readings = processes_by_role(group), []
        for wait in method.seconds / 2, method.seconds:
            done = meter.read_after(wait).operations
            readings.append([done, *(sum(map(cpu_seconds, each)) for each in pids), *meter.read_turns()])
        change = [later - earlier for earlier, later in zip(*readings)]
        (done, *of_processes), (timed, *of_turns) = change[:1 + len(ROLES)], change[1 + len(ROLES):]
        if row.takes_turns and not timed:
            raise RuntimeError("the thread never had its core for a whole window")
        units = 1e-3 if job.role == "topic" else max(1, job.size_bytes // MIB)
        return [1e6 * (process / done + turns / (timed or 1)) / units for process, turns in zip(of_processes, of_turns)]


def make_record(row: Row, rounds: dict[str, list[list[float]]], note: str | None) -> Record:
    ours = [] if note else rounds[row.name]
    totals = [sum(times) for times in ours]

    def ratio(system: str) -> float | None:
        theirs = [sum(times) for times in rounds.get(f"{row.workload}/{system}", [])]
        ratios = [total / other for total, other in zip(totals, theirs)]
        return statistics.median(ratios) if ratios else None

    to_tls, most = ratio("tls"), TARGETS.get(row.name)
    status = "not measured" if note else "ok" if not (most and to_tls) else "met" if to_tls <= most else "missed"
    return {"name": row.name, "roles_us": dict(zip(ROLES, map(statistics.median, zip(*ours)))), "totals_us": totals,
            "to_tls": to_tls, "to_tcp": ratio("tcp"), "at_most": most, "status": status, "note": note}


def markdown(records: list[Record]) -> str:
    """One table for each workload."""
    lines = []
    for workload, title in WORKLOADS.items():
        if chosen := [record for record in records if record["name"].startswith(f"{workload}/")]:
            lines += ["", line(title, *ROLES, "all", "to TLS", "to TCP"), "|---|" + "--:|" * (len(ROLES) + 3)]
        for record in chosen:
            times = [*(record["roles_us"].get(role) or None for role in ROLES),
                     statistics.median(record["totals_us"]) if record["totals_us"] else None]
            cells = [number(time, " µs") for time in times]
            lines.append(line(SYSTEMS[record["name"].split("/")[1]], *cells[:-1], cells[-1] or "not measured",
                              number(record["to_tls"], "x"), number(record["to_tcp"], "x")))
    return "\n".join(lines).strip()


def verdict(record: Record) -> str:
    if record["note"]:
        return f"- {record['name']}: {' '.join(record['note'].split())}"
    to_tls, most = record["to_tls"] or math.nan, record["at_most"]
    if record["name"].startswith("stream"):
        return (f"- {record['name']}: {1 / to_tls:.2f}x TLS's bytes per CPU second; "
                f"the target of at least {1 / most:.2g}x is {record['status']}")
    return f"- {record['name']}: {to_tls:.3f}x TLS's CPU time; the target of at most {most}x is {record['status']}"


def choose_rows(patterns: list[str]) -> list[Row]:
    """Each comes with TLS's row."""
    chosen = [row for row in all_rows() for pattern in patterns or ["*"]
              if fnmatch.fnmatchcase(row.name, pattern) or row.workload == pattern]
    return [row for row in all_rows() if row in chosen or
            row.system == "tls" and any(row.workload == other.workload for other in chosen)]


def measure(arguments: argparse.Namespace) -> bool:
    rows, notes = choose_rows(arguments.rows), {}
    rounds: dict[str, list[list[float]]] = {row.name: [] for row in rows}
    with Group(arguments.build) as group:
        method = Method(Programs(group), arguments.seconds, 1, limit_seconds=60, pause_ms=0)
        document = {"version": 1, **describe(group)}
        for row in rows * arguments.rounds:
            try:
                if row.name not in notes:
                    rounds[row.name].append(measure_once(method, row, row.job(arguments.blob_mib * MIB)))
            except (*FAILURES, Collapse) as error:
                notes[row.name] = str(error)
    records = [make_record(row, rounds, notes.get(row.name)) for row in rows]
    if arguments.json:
        arguments.json.write_text(json.dumps({**document, "rows": records}, indent=1) + "\n")
    print(markdown(records), "", *(verdict(record) for record in records if record["status"] != "ok"), sep="\n")
    if notes:
        raise RuntimeError(", ".join(notes))
    return all(record["status"] != "missed" for record in records)


def main() -> int:
    parser = make_parser(__doc__, rounds=3)
    parser.add_argument("rows", nargs="*", metavar="ROW",
                        help="names or patterns, such as stream, request/memif or '*/udp' (default: all)")
    parser.add_argument("--list", action="store_true", help="print the names of the rows, and exit")
    parser.add_argument("--json", type=Path, metavar="FILE", help="also write the results to FILE")
    parser.add_argument("--seconds", type=seconds, default=0.6, help="how long each run is measured (default: 0.6)")
    parser.add_argument("--blob-mib", type=int, default=128, choices=range(1, 1025), metavar="MIB",
                        help="the size of the blob that is fetched (default: 128)")
    arguments = parser.parse_args()
    for pattern in arguments.rows:
        if not choose_rows([pattern]):
            parser.error(f"no row matches {pattern}; --list shows them")
    if arguments.list:
        print("\n".join(row.name for row in choose_rows(arguments.rows)))
        return 0
    return run_benchmark(parser, measure)
