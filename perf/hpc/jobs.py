# SPDX-License-Identifier: Apache-2.0
"""Measures the same program as a native job and on Open MPI: collectives of two ranks, and the launch of many."""
import json
import re
import time
from pathlib import Path

from groups import Group
from runner import UNPUBLISHED, WEFT, Run


def launch(group: Group, system: str, ranks: int, count: int) -> dict[str, float]:
    command = (["weft", "run", "-n", ranks, group.build / "perf/job-driver"] if system == WEFT else
               ["mpirun.openmpi", "--allow-run-as-root", "--oversubscribe", "-n", ranks, group.directory / "job-mpi"])
    launched_ns = time.monotonic_ns()
    result = json.loads(re.findall("{.*}", group.run(*command, count))[0])
    if result["ranks"] != ranks:
        raise RuntimeError(f"{system} started {result['ranks']} of {ranks} ranks")
    return {**result, "launch_ms": (result["started_ns"] - launched_ns) / 1e6}


def measure(run: Run) -> None:
    ranks, count = (4, 10) if run.is_smoke else (64, 200_000)
    with Group(run.build) as group:
        group.run("mpicc.openmpi", "-O3", "-DUSE_MPI", "-o", group.directory / "job-mpi",
                  Path(__file__).with_name("job_driver.c"))
        for _ in run.rounds():
            pair, many = ({system: launch(group, system, *size) for system in (WEFT, "Open MPI")}
                          for size in ((2, count), (ranks, 1)))
            for label, unit, results, key, most in (("barrier, 2 ranks", "ns", pair, "barrier_ns", 0.8),
                                                    ("8 B allreduce, 2 ranks", "ns", pair, "allreduce_ns", 0.8),
                                                    (f"launch of {ranks} ranks", "ms", many, "launch_ms", 1),
                                                    ("memory per rank", "MiB", many, "memory_mib", None)):
                run.add("jobs", label, unit, {system: each[key] for system, each in results.items()}, at_most=most)
            run.add(UNPUBLISHED, "memory per rank", "MiB", {WEFT: many[WEFT]["memory_mib"]}, at_most=16)
