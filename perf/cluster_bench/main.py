# SPDX-License-Identifier: Apache-2.0
"""Measures weft with the shipped settings, beside TLS over TCP, NATS and Open MPI doing the same work."""
import argparse
from collections.abc import Iterator
from dataclasses import replace

from groups import MIB, Group
from runner import UNPUBLISHED, WEFT, Run, positive

from . import version1
from .meter import Reading
from .parts import Method, Part, Trial, cluster_parts, target_parts
from .programs import Programs
from .systems import Job

SAMPLES = 3
SLOWDOWN_MAX = 10  # against the peer, for a part without a target of its own
PARTS = {part.name: part for part in (*target_parts(), *cluster_parts())}
# Every program, network and way of measuring at least once.
SMOKE_PARTS = ["target/idle-network/shared", "target/stream/one-core", "target/pause", "target/fairness/cubic",
               "stream/local/hogs", "request/dpdk/idle", "stream/memif/idle", "topic/udp/idle", "fetch/udp/idle",
               "mpi-stream/udp/idle"]
LABELS = {"stream": "1 MiB throughput", "request": "64 B request and reply", "topic": "64 B topic rate",
          "fetch": "cache fetch throughput", "mpi-latency": "8 B MPI round trip", "mpi-stream": "1 MiB MPI throughput"}
UNITS = {"request": "µs", "topic": "million/s", "stream": "MB/s", "fetch": "MB/s"}


def figure(job: Job, rate: float) -> float:
    if job.role == "request":
        return 1e6 / rate
    return rate / 1e6 * (1 if job.role == "topic" else job.size_bytes)


def costs(job: Job, side: str, trial: Trial) -> dict[str, float]:
    """Per MiB, message or round trip."""
    if not trial.costs:
        return {}
    total = Reading(*map(sum, zip(*trial.costs)))
    units = total.operations * max(1, job.size_bytes // MIB)
    found = {f"{side} CPU µs": total.cpu_seconds * 1e6 / units, f"{side} packets": total.packets / units}
    if trial.counts_copies:
        found[f"{side} copies"] = total.copied_bytes / (total.operations * job.size_bytes)
    return found


def job_of(run: Run, part: Part) -> Job:
    return replace(part.job, size_bytes=min(part.job.size_bytes, 2 * MIB)) if run.is_smoke else part.job


def table_and_label(part: Part) -> tuple[str, str]:
    workload, place = part.name.removesuffix("/idle").split("/", 1)
    return (UNPUBLISHED, part.name) if part.target else (place, LABELS[workload])


def version1_rows(run: Run) -> Iterator[version1.Record]:
    rows = {(row.table, row.label): row for row in run.result.rows}
    for part in (PARTS[name] for name in run.parts):
        row, error = rows.get(table_and_label(part)), run.result.errors.get(part.name)
        if row or error:
            yield version1.cluster_row(replace(part, job=job_of(run, part)), row, error)


def measure_part(run: Run, method: Method, part: Part) -> None:
    job, (table, label) = job_of(run, part), table_and_label(part)
    least, most = part.target or ((0, SLOWDOWN_MAX) if job.role == "request" else (1 / SLOWDOWN_MAX, None))
    for _ in range(1 if run.is_smoke else part.rounds):
        ours, theirs = part.measure(method, replace(part, job=job))
        details = costs(job, WEFT, ours) | costs(job, "peer", theirs)
        for rate, other in zip(ours.rates, theirs.rates):
            peer, other = ("both flows", rate + other) if part.is_share else (part.beside, other)
            run.add(table, label, UNITS[job.role], {WEFT: figure(job, rate), peer: figure(job, other)}, details,
                    at_least=least, at_most=most, is_baseline=part.is_share)
            details = {}


def add_options(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--seconds", type=positive, default=0.75, help="of each measurement (default: %(default)s)")
    parser.add_argument("--limit", type=positive, metavar="SECONDS",
                        help="a part fails if it completes nothing for this long (default: 8; smoke: 60)")


def measure(run: Run) -> None:
    with Group(run.build) as group:
        if run.is_smoke:
            run.parts = run.parts if run.options.patterns else SMOKE_PARTS
            method = Method(Programs(group), 0.05, 1, run.options.limit or 60, pause_ms=100)
        else:
            method = Method(Programs(group), run.options.seconds / SAMPLES, SAMPLES, run.options.limit or 8, 3000)
        version1.add_fields(run, group, version1_rows)
        run.repeat(lambda name: measure_part(run, method, PARTS[name]))
