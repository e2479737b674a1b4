#!/usr/bin/python3
# SPDX-License-Identifier: Apache-2.0
"""Measures native jobs on one host beside Open MPI: collectives of two ranks, and the start of many.

The same program runs on both, in turns.
"""
import json
import re
import subprocess
import sys
import time
from pathlib import Path

from runner import Group, make_parser, run_benchmark, show

COLLECTIVE_COUNT = 200_000
MPIRUN = "mpirun.openmpi", "--allow-run-as-root", "--oversubscribe"
WEFT, OPEN_MPI = "weft", "Open MPI"

Results = dict[str, list[dict[str, float]]]


def run(group: Group, launcher: tuple[str, ...], program: Path, ranks: int, count: int) -> dict[str, float]:
    launched_ns = time.monotonic_ns()
    process = group.start(*launcher, "-n", ranks, program, count)
    found = re.search("{.*}", process.output()) if process.popen.wait(120) == 0 else None
    result: dict[str, float] = json.loads(found[0]) if found else {}
    if result.get("ranks") != ranks:
        raise RuntimeError(f"{process.popen.args!r}: {process.output()}")
    return {**result, "start_ms": (result["started_ns"] - launched_ns) / 1e6}


def compare(group: Group, ranks: int, count: int, rounds: int) -> Results:
    native = group.build / "perf/job-driver"
    systems = {OPEN_MPI: (MPIRUN, group.directory / "job-mpi"), WEFT: (("weft", "run"), native),
               "weft under mpirun": (MPIRUN, native)}
    results: Results = {name: [] for name in systems}
    for _ in range(rounds):
        for name, (launcher, program) in systems.items():
            results[name].append(run(group, launcher, program, ranks, count))
    return results


def show_figure(title: str, results: Results, key: str, unit: str) -> dict[str, float]:
    """Prints one figure of each system, and returns the medians."""
    samples = {name: [result[key] for result in runs] for name, runs in results.items()}
    return dict(zip(results, show(title, unit, samples)))


def measure(build: Path, ranks: int, rounds: int) -> bool:
    with Group(build) as group:
        subprocess.run(["mpicc.openmpi", "-O3", "-DUSE_MPI", "-o", group.directory / "job-mpi",
                        Path(__file__).with_name("job_driver.c")], check=True)
        pair = compare(group, 2, COLLECTIVE_COUNT, rounds)
        barrier = show_figure("Barrier, 2 ranks (target: at most 0.8x)", pair, "barrier_ns", "ns")
        allreduce = show_figure("Allreduce of 8 bytes, 2 ranks (target: at most 0.8x)", pair, "allreduce_ns", "ns")
        many = compare(group, ranks, 1, rounds)
        start = show_figure(f"Launch to the first barrier, {ranks} ranks (target: at most 1x)", many, "start_ms", "ms")
        memory = show_figure("Memory per rank at that point (target: at most 16 MiB)", many, "memory_mib", "MiB")
    return (barrier[WEFT] <= 0.8 * barrier[OPEN_MPI] and allreduce[WEFT] <= 0.8 * allreduce[OPEN_MPI]
            and start[WEFT] <= start[OPEN_MPI] and memory[WEFT] <= 16)


def main() -> int:
    parser = make_parser(__doc__, rounds=5)
    parser.add_argument("--ranks", type=int, default=64, help="how many to start (default: 64)")
    return run_benchmark(parser, lambda args: measure(args.build, args.ranks, args.rounds))


if __name__ == "__main__":
    sys.exit(main())
