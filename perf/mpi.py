#!/usr/bin/python3
# SPDX-License-Identifier: Apache-2.0
"""Measures MPI over weft, beside the MPI's own shared memory and TCP, and checks the targets.

Two ranks run on a CPU each. Two hosts are two network namespaces on a bridge.
"""
import argparse
import json
import os
import re
import shutil
import sys
import time
from collections.abc import Callable
from pathlib import Path

from runner import Group, address_of, make_parser, run_benchmark, show

Settings = dict[str, str]
Figures = dict[str, str]  # their units
MESSAGES = {"8 B round trip": "us", "16 KiB round trip": "us", "64 B rate": "M/s", "1 MiB rate": "GB/s",
            "8 B allreduce": "us", "1 MiB allreduce": "us"}
SHORT_JOB = {"short job": "s", "memory per rank": "MiB"}
APPLICATIONS = {"LAMMPS melt": "s", "HPCC": "s"}
# Ratios to the MPI's own transport: at least this for a rate, and at most this for the rest.
TARGETS = {
    (1, "components"): {"8 B round trip": 1.2, "64 B rate": 1.2, "1 MiB rate": 1.0, "8 B allreduce": 0.5,
                        "short job": 1.3, "memory per rank": 1.3},
    (1, "provider"): {"8 B round trip": 1.3},
    (2, "components, encrypted"): {"8 B round trip": 0.7, "64 B rate": 10, "8 B allreduce": 0.55, "short job": 1.3},
    (2, "components, plain"): {"16 KiB round trip": 1.0, "1 MiB rate": 1.1, "1 MiB allreduce": 1.0, "short job": 1.3,
                               "memory per rank": 1.3, "LAMMPS melt": 1.0, "HPCC": 1.0},
}


class Bench:
    """One MPI on one host or two."""

    def __init__(self, group: Group, arguments: argparse.Namespace, hosts: int) -> None:
        self.group, self.hosts, self.rounds = group, hosts, arguments.rounds
        self.launcher, compiler = (str(arguments.mpi.resolve() / "bin" / name) if arguments.mpi else f"{name}.openmpi"
                                   for name in ("mpirun", "mpicc"))
        self.is_mpich = "HYDRA" in group.run(self.launcher, "--version")
        self.program = group.directory / "mpi-bench"
        if not self.program.exists():
            group.run(compiler, "-O2", "-o", self.program, Path(__file__).with_name("mpi_bench.c"),
                      env={"OMPI_CC": "cc", "MPICH_CC": "cc"})
        own = {"OMPI_MCA_pml": "ob1", "OMPI_MCA_btl": "self,vader" if hosts == 1 else "self,tcp", "FI_PROVIDER": "tcp"}
        self.systems = {"own transport": own}
        for path in arguments.path or ["components", "provider"]:
            for security, option in ([("", "key")] if hosts == 1 else [(", plain", "none"), (", encrypted", "key")]):
                settings = json.loads(group.run("weft", "mpi-env", "--json", "--stats", f"--mpi={self.launcher}",
                                                f"--security={option}", *["--provider"] * (path == "provider"), host=0))
                if (settings.get("OMPI_MCA_btl") == "self,weft") == (path == "components"):
                    self.systems[path + security] = settings

    def run(self, settings: Settings, *command: object) -> tuple[str, float]:
        """Returns the job's output and its wall time."""
        cpus = sorted(os.sched_getaffinity(0))
        words: list[object] = [self.launcher]
        if not self.is_mpich:
            words += [*self.group.mpirun()[1:], "--bind-to", "none", "--oversubscribe",
                      "--mca", "mpi_yield_when_idle", "0"]
        elif self.hosts == 2:
            words += ["-launcher", "rsh", "-launcher-exec", self.group.mpirun()[4], "-iface", "eth0",
                      "-hosts", f"h0,{address_of(1)}"]
        for cpu, host in (cpus[0], "h0"), (cpus[-1], "h0" if self.hosts == 1 else address_of(1)):
            words += [*([] if self.is_mpich else ["-H", host]), "-n", 1, "-wdir", self.group.directory,
                      "taskset", "-c", cpu, *command, ":"]
        start = time.monotonic()
        output = self.group.run("sh", "-c", 'exec "$@" 2>&1', "-", *words[:-1], host=0, env=settings)
        seconds = time.monotonic() - start
        if "FI_WEFT_STATS" in settings and "weft-fi: node" not in output:
            raise RuntimeError(f"the run with {settings} did not use weft: {output}")
        return output, seconds

    def messages(self, settings: Settings) -> list[float]:
        output, _ = self.run(settings, self.program)
        return [float(word) for word in output.split("result ")[1].splitlines()[0].split()]

    def short_job(self, settings: Settings) -> list[float]:
        output, seconds = self.run(settings, self.program, "short")
        return [seconds, float(output.split("result ")[1].split()[0])]

    def applications(self, settings: Settings) -> list[float]:
        """LAMMPS's own time for its loop, and HPCC's wall time."""
        settings = {**settings, "OMP_NUM_THREADS": "1", "OPENBLAS_NUM_THREADS": "1"}
        lines = Path("/usr/share/doc/hpcc/examples/_hpccinf.txt").read_text().splitlines()
        lines[5], lines[10] = "500 Ns", "1 Ps"
        (self.group.directory / "hpccinf.txt").write_text("\n".join(lines) + "\n")
        output, _ = self.run(settings, "lmp", "-in", "/usr/share/lammps/examples/melt/in.melt")
        return [float(re.findall(r"Loop time of (\S+)", output)[0]), self.run(settings, "hpcc")[1]]

    def compare(self, figures: Figures, measure: Callable[[Settings], list[float]]) -> bool:
        """Runs the systems in turns and prints them. Checks the targets at the most common distance of the cores."""
        results: dict[str, list[list[float]]] = {name: [] for name in self.systems}
        for _ in range(self.rounds):
            for name, settings in self.systems.items():
                results[name].append(measure(settings))
        counts = {cores: min(sum(distance(run[len(figures):]) == cores for run in runs) for runs in results.values())
                  for cores in ("", "near", "mid", "far")}
        if not any(counts.values()):
            raise RuntimeError(f"the cores kept moving, so use more rounds: {results}")
        missed: list[str] = []
        for cores in sorted(filter(counts.__getitem__, counts), key=counts.__getitem__):
            missed = []
            for index, (figure, unit) in enumerate(figures.items()):
                samples = {name: [run[index] for run in runs if distance(run[len(figures):]) == cores]
                           for name, runs in results.items()}
                medians = show(figure + (f", {cores} cores" if cores else ""), unit, samples)
                for name, median in zip(samples, medians):
                    ratio, target = median / medians[0], TARGETS.get((self.hosts, name), {}).get(figure)
                    if target and (ratio < target if "rate" in figure else ratio > target):
                        missed.append(f"{name}: {figure} is {ratio:.2f}x, and the target is {target}x")
        for line in missed:
            print(f"MISSED: {line}")
        return not missed


def distance(line_ns: list[float]) -> str | None:
    """Of the two cores, by the round trip of a cache line before and after. None if it changed."""
    names = {"" if not ns else "near" if ns < 100 else "mid" if ns < 250 else "far" for ns in line_ns or [0]}
    return names.pop() if len(names) == 1 else None


def measure(arguments: argparse.Namespace) -> bool:
    met = []
    with Group(arguments.build) as group:
        group.add_hosts(2)
        for part, hosts in ("one-host", 1), ("two-hosts", 2):
            if arguments.only in (None, part):
                print(part.replace("-", " ").capitalize())
                bench = Bench(group, arguments, hosts)
                met += [bench.compare(MESSAGES, bench.messages), bench.compare(SHORT_JOB, bench.short_job)]
        if arguments.only == "applications" or not (arguments.only or arguments.mpi):
            if not (shutil.which("lmp") and shutil.which("hpcc")):
                raise RuntimeError("install lammps, lammps-examples and hpcc")
            print("Applications on two hosts")
            bench = Bench(group, arguments, 2)
            met.append(bench.compare(APPLICATIONS, bench.applications))
    return all(met)


def main() -> int:
    parser = make_parser(__doc__, rounds=5)
    parser.add_argument("--only", choices=["one-host", "two-hosts", "applications"])
    parser.add_argument("--path", action="append", choices=["components", "provider"], help="(default: both)")
    parser.add_argument("--mpi", type=Path, metavar="PREFIX",
                        help="an Open MPI or MPICH, such as tests/system/install-mpi installs in build/release/mpi "
                             "(default: the system's Open MPI)")
    return run_benchmark(parser, measure)


if __name__ == "__main__":
    sys.exit(main())
