#!/usr/bin/python3
# SPDX-License-Identifier: Apache-2.0
"""Measures Open MPI over weft's libfabric provider, beside Open MPI's own transports and libfabric's shm provider.

Two hosts are two network namespaces on a bridge.
"""
import argparse
import json
import os
import sys
from pathlib import Path

from runner import Group, address_of, make_parser, run_benchmark, show

FIGURES = ("8 B latency", "us"), ("64 B message rate", "M/s"), ("1 MiB bandwidth", "GB/s")
Settings = dict[str, str]


def tool(prefix: Path | None, name: str) -> str:
    return str(prefix / "bin" / name) if prefix else f"{name}.openmpi"


def weft_settings(group: Group, mpirun: str, *options: str) -> Settings:
    settings: Settings = json.loads(group.run("weft", "mpi-env", "--json", "--stats", f"--mpi={mpirun}", *options,
                                              host=0))
    return settings


def run(group: Group, settings: Settings, launcher: list[str]) -> list[float]:
    job = group.start(*launcher, host=0, env=settings)
    job.wait()
    if "FI_WEFT_STATS" in settings and "weft-fi: node" not in job.output():
        raise RuntimeError(f"the run with {settings} did not use weft: {job.output()}")
    return [float(word) for word in job.output().split("result ")[1].splitlines()[0].split()]


def ranks(group: Group, prefix: Path | None, second_host: int) -> list[str]:
    """The command that starts each on a CPU of its own."""
    program = str(group.directory / "mpi-bench")
    cpus = sorted(os.sched_getaffinity(0))
    return [tool(prefix, "mpirun"), *group.mpirun()[1:], "--bind-to", "none", "--oversubscribe",
            "--mca", "mpi_yield_when_idle", "0",
            "-H", "h0", "-n", "1", "taskset", "-c", str(cpus[0]), program, ":",
            "-H", address_of(second_host) if second_host else "h0", "-n", "1",
            "taskset", "-c", str(cpus[-1]), program]


def distance(result: list[float]) -> str | None:
    """Of the two cores, by the round trip of a cache line before and after. None if it changed."""
    names = {"" if not ns else "near" if ns < 100 else "mid" if ns < 250 else "far" for ns in result[len(FIGURES):]}
    return names.pop() if len(names) == 1 else None


def compare(group: Group, systems: dict[str, Settings], launcher: list[str], rounds: int) -> dict[str, list[float]]:
    """Runs the systems in turns and prints them. Gives each one's medians at the most common distance."""
    results: dict[str, list[list[float]]] = {name: [] for name in systems}
    for _ in range(rounds):
        for name, settings in systems.items():
            results[name].append(run(group, settings, launcher))
    counts = {cores: min(sum(distance(result) == cores for result in runs) for runs in results.values())
              for cores in ("", "near", "mid", "far")}
    if not any(counts.values()):
        raise RuntimeError(f"the cores kept moving, so use more rounds: {results}")
    medians: dict[str, list[float]] = {}
    for cores in sorted(filter(counts.__getitem__, counts), key=counts.__getitem__):
        medians = {name: [] for name in systems}
        for index, (figure, unit) in enumerate(FIGURES):
            samples = {name: [result[index] for result in runs if distance(result) == cores]
                       for name, runs in results.items()}
            for name, median in zip(samples, show(figure + (f", {cores} cores" if cores else ""), unit, samples)):
                medians[name].append(median)
    return medians


def one_host(group: Group, launcher: list[str], rounds: int) -> bool:
    print("One host (targets for weft: latency at most 1.2x, rate at least 1.2x, bandwidth at least 1.0x)")
    systems = {
        "Open MPI shared memory": {"OMPI_MCA_pml": "ob1", "OMPI_MCA_btl": "self,vader"},
        "libfabric shm, pml cm": {"OMPI_MCA_pml": "cm", "OMPI_MCA_mtl": "ofi",
                                  "OMPI_MCA_mtl_ofi_provider_include": "shm", "LOCAL_ONLY": "1"},
        "weft": weft_settings(group, launcher[0]),
        "weft, pml cm": weft_settings(group, launcher[0], "--pml=cm"),
    }
    own, _, weft, _ = compare(group, systems, launcher, rounds).values()
    return weft[0] <= 1.2 * own[0] and weft[1] >= 1.2 * own[1] and weft[2] >= own[2]


def two_hosts(group: Group, launcher: list[str], rounds: int) -> bool:
    print("Two hosts (targets in plain text: latency at most 1.0x, rate at least 5x, bandwidth at least 1.0x; "
          "encrypted: bandwidth at least 0.7x)")
    systems = {
        "Open MPI over TCP": {"OMPI_MCA_pml": "ob1", "OMPI_MCA_btl": "self,tcp"},
        "weft, plain text": weft_settings(group, launcher[0], "--security=none"),
        "weft, encrypted": weft_settings(group, launcher[0]),
        "weft, encrypted, pml cm": weft_settings(group, launcher[0], "--pml=cm"),
    }
    tcp, plain, encrypted, _ = compare(group, systems, launcher, rounds).values()
    return plain[0] <= tcp[0] and plain[1] >= 5 * tcp[1] and plain[2] >= tcp[2] and encrypted[2] >= 0.7 * tcp[2]


def measure(arguments: argparse.Namespace) -> bool:
    prefix = arguments.mpi and arguments.mpi.resolve()
    with Group(arguments.build) as group:
        group.add_hosts(2)
        group.run(tool(prefix, "mpicc"), "-O2", "-rdynamic", "-o", group.directory / "mpi-bench",
                  Path(__file__).with_name("mpi_bench.c"), env={"OMPI_CC": "cc"})
        parts = {"one-host": (one_host, 0), "two-hosts": (two_hosts, 1)}
        met = [part(group, ranks(group, prefix, second_host), arguments.rounds)
               for name, (part, second_host) in parts.items() if arguments.only in (None, name)]
    return all(met)


def main() -> int:
    parser = make_parser(__doc__, rounds=5)
    parser.add_argument("--only", choices=["one-host", "two-hosts"])
    parser.add_argument("--mpi", type=Path, metavar="PREFIX",
                        help="an Open MPI such as build/release/mpi/openmpi, which tests/system/install-mpi installs "
                             "(default: the system's)")
    return run_benchmark(parser, measure)


if __name__ == "__main__":
    sys.exit(main())
