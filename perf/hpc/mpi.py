# SPDX-License-Identifier: Apache-2.0
"""Measures MPI over weft's components and provider, beside the MPI's own shared memory and TCP."""
import argparse
import functools
import json
import re
import shutil
import time
from pathlib import Path

from groups import CORES, Group, address_of
from runner import UNPUBLISHED, WEFT, Run

Settings = dict[str, str]
PARTS = ("one-host/messages", "one-host/start",
         "two-hosts/messages", "two-hosts/start", "two-hosts/memory", "two-hosts/applications", "two-hosts/solver")
# The launcher needs these to enter the other host, and the ranks drop them.
LAUNCHER_CAPABILITIES = "sys_admin", "sys_ptrace"
UNPRIVILEGED = "setpriv", "--inh-caps=" + ",".join(f"-{name}" for name in LAUNCHER_CAPABILITIES)
RANKS = 4, 16, 32
CAVITY = Path("/usr/share/doc/openfoam-examples/examples/incompressible/icoFoam/cavity/cavity")
# The labels and units of what each workload returns.
FIGURES = {"messages": {"8 B round trip": "µs", "16 KiB round trip": "µs", "64 B rate": "million/s",
                        "1 MiB rate": "GB/s", "8 B allreduce": "µs", "1 MiB allreduce": "µs"},
           "start": {"a short job's time": "s", "a short job's memory": "MiB"},
           "memory": {f"memory at {ranks} ranks": "MiB" for ranks in RANKS},
           "applications": {"LAMMPS melt": "s", "HPCC": "s"},
           "solver": {"OpenFOAM cavity": "s"}}
# Ratios to the MPI's own transport: at least this for a rate, and at most this for the rest.
TARGETS = {
    "components": {"8 B round trip": 1.0, "64 B rate": 1.2, "1 MiB rate": 1.0, "8 B allreduce": 0.5,
                   "a short job's time": 1.3, "a short job's memory": 1.3},
    "provider": {"8 B round trip": 1.3},
    "encrypted components": {"8 B round trip": 0.7, "64 B rate": 10, "8 B allreduce": 0.55, "a short job's time": 1.3,
                             "memory at 32 ranks": 1.5, "LAMMPS melt": 1.0, "OpenFOAM cavity": 0.9},
    "plain components": {"16 KiB round trip": 1.0, "1 MiB rate": 1.1, "1 MiB allreduce": 1.2, "LAMMPS melt": 1.0,
                         "HPCC": 1.0, "a short job's time": 1.3, "a short job's memory": 1.3},
}
# The benchmark "cluster" publishes these.
ELSEWHERE = {(variant, label) for variant in ("components", "encrypted components")
             for label in ("8 B round trip", "1 MiB rate")}


def numbers(output: str) -> list[float]:
    return [float(word) for word in output.split("result ")[1].splitlines()[0].split()]


def distance(line_ns: list[float]) -> str:
    """Of the two cores, by the round trip of a cache line before and after."""
    names = {"near" if ns < 100 else "mid" if ns < 250 else "far" for ns in line_ns}
    return names.pop() if len(names) == 1 else "mixed"


class Bench:
    """One MPI on one host or two."""

    def __init__(self, run: Run, group: Group, place: str) -> None:
        self.run, self.group, self.place, self.is_local = run, group, place, place == "one-host"
        prefix = run.options.mpi
        self.launcher, compiler = (str(prefix.resolve() / "bin" / name) if prefix else f"{name}.openmpi"
                                   for name in ("mpirun", "mpicc"))
        self.is_mpich = "HYDRA" in group.run(self.launcher, "--version")
        self.program = group.directory / "mpi-bench"
        group.run(compiler, "-O2", *["-DBATCHES=1"] * run.is_smoke, "-o", self.program,
                  Path(__file__).with_name("mpi_bench.c"), env={"OMPI_CC": "cc", "MPICH_CC": "cc"})
        self.own = {"OMPI_MCA_pml": "ob1", "OMPI_MCA_btl": "self,vader" if self.is_local else "self,tcp",
                    "FI_PROVIDER": "tcp"}
        self.variants: dict[str, Settings] = {}
        for path in run.options.path or ["components", "provider"]:
            for security, option in [("", "key")] if self.is_local else [("encrypted ", "key"), ("plain ", "none")]:
                settings = json.loads(group.run(*group.ordinary_user(), "weft", "mpi-env", "--json", "--stats",
                                                f"--mpi={self.launcher}", f"--security={option}",
                                                *["--provider"] * (path == "provider"), host=0))
                if path == "provider" or "OMPI_MCA_mca_base_component_path" in settings:
                    self.variants[security + path] = settings
                elif not prefix:
                    raise RuntimeError("weft mpi-env does not select the components")

    def launch(self, settings: Settings, *arguments: object) -> tuple[str, float]:
        """Returns the job's output and its wall time."""
        options = [] if self.is_mpich else [*self.group.mpirun()[1:], "--bind-to", "none", "--oversubscribe"]
        start = time.monotonic()
        output = self.group.run(*self.group.ordinary_user(*LAUNCHER_CAPABILITIES), "sh", "-c", 'exec "$@" 2>&1', "-",
                                self.launcher, *options, *arguments, host=0, env=settings)
        if "FI_WEFT_STATS" in settings and "weft-fi: node" not in output:
            raise RuntimeError(f"the job did not use weft: {output}")
        return output, time.monotonic() - start

    def pair(self, settings: Settings, *command: object) -> tuple[str, float]:
        """Launches two ranks on a core each."""
        words: list[object] = []
        if not self.is_mpich:
            words += ["--mca", "mpi_yield_when_idle", "0"]
        elif not self.is_local:
            words += ["-launcher", "rsh", "-launcher-exec", self.group.mpirun()[4], "-iface", "eth0",
                      "-hosts", f"h0,{address_of(1)}"]
        for core, host in zip(CORES, ("h0", "h0" if self.is_local else address_of(1))):
            words += [*([] if self.is_mpich else ["-H", host]), "-n", 1, "-wdir", self.group.directory,
                      *UNPRIVILEGED, "taskset", "-c", core, *command, ":"]
        return self.launch(settings, *words[:-1])

    def messages(self, settings: Settings) -> list[float]:
        return numbers(self.pair(settings, self.program)[0])

    def start(self, settings: Settings) -> list[float]:
        output, seconds = self.pair(settings, self.program, "short")
        return [seconds, *numbers(output)]

    def memory(self, settings: Settings) -> list[float]:
        if settings is self.own:  # its ranks on one host would otherwise use TCP
            settings = {**settings, "OMPI_MCA_btl": "self,vader,tcp"}
        return [numbers(self.launch(settings, "-H", f"h0:{ranks // 2},{address_of(1)}:{ranks // 2}", "-n", ranks,
                                    *UNPRIVILEGED, self.program, "alltoall")[0])[0]
                for ranks in (RANKS[:1] if self.run.is_smoke else RANKS)]

    def solver(self, settings: Settings) -> list[float]:
        """The wall time of icoFoam, whose conjugate gradients make three small reductions in each iteration."""
        case, env = self.group.directory / "cavity", {"WM_PROJECT_DIR": "/usr/share/openfoam"}
        if not case.exists():
            shutil.copytree(CAVITY, case)
            for name, old, new in (("blockMeshDict", r"\(20 20 1\)", "(64 64 1)"),
                                   ("controlDict", r"deltaT .*;", "deltaT 0.001;"),
                                   ("controlDict", r"endTime +0.5;", f"endTime {0.002 if self.run.is_smoke else 0.2};"),
                                   ("controlDict", r"writeInterval .*;", "writeInterval 1000;")):
                (path := case / "system" / name).write_text(re.sub(old, new, path.read_text()))
            (case / "system/decomposeParDict").write_text(
                "FoamFile { version 2.0; format ascii; class dictionary; object decomposeParDict; }\n"
                "numberOfSubdomains 2; method simple; coeffs { n (2 1 1); }\n")
            for command in "blockMesh", "decomposePar":
                self.group.run(command, "-case", case, env=env)
        output, seconds = self.pair({**settings, **env}, "icoFoam", "-parallel", "-case", case)
        if "Finalising parallel run" not in output:
            raise RuntimeError(f"icoFoam did not finish: {output[-500:]}")
        return [seconds]

    def applications(self, settings: Settings) -> list[float]:
        """LAMMPS's own time for its loop, and HPCC's wall time."""
        settings = {**settings, "OMP_NUM_THREADS": "1", "OPENBLAS_NUM_THREADS": "1"}
        lines = Path("/usr/share/doc/hpcc/examples/_hpccinf.txt").read_text().splitlines()
        lines[5], lines[10] = f"{100 if self.run.is_smoke else 500} Ns", "1 Ps"
        (self.group.directory / "hpccinf.txt").write_text("\n".join(lines) + "\n")
        output, _ = self.pair(settings, "lmp", "-in", "/usr/share/lammps/examples/melt/in.melt")
        return [float(re.findall(r"Loop time of (\S+)", output)[0]), self.pair(settings, "hpcc")[1]]

    def compare(self, workload: str) -> None:
        figures, peer = FIGURES[workload], "MPICH" if self.is_mpich else "Open MPI"
        variants = [name for name in self.variants if "provider" not in name or workload in ("messages", "start")]
        measured = {name: getattr(self, workload)(self.variants.get(name, self.own))
                    for name in [peer, *variants][::-1 if self.run.round % 2 else 1]}
        for variant in variants:
            results = {WEFT: measured[variant], peer: measured[peer]}
            distances = {name: distance(line_ns) for name, values in results.items()
                         if any(line_ns := values[len(figures):])}
            for (label, unit), *values in zip(figures.items(), *results.values()):
                target = TARGETS.get(variant, {}).get(label)
                least, most = (target, None) if "rate" in label else (None, target)
                self.run.add(UNPUBLISHED if (variant, label) in ELSEWHERE else f"mpi {self.place}", label, unit,
                             dict(zip(results, values)), distances=distances, variant=variant, at_least=least,
                             at_most=most)


def add_options(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--path", action="append", choices=["components", "provider"], help="(default: both)")
    parser.add_argument("--mpi", type=Path, metavar="PREFIX",
                        help="an Open MPI or MPICH, such as tests/system/install-mpi installs in build/release/mpi "
                             "(default: the system's Open MPI, which the applications need)")


def measure(run: Run) -> None:
    def measure_part(place: str, workload: str) -> None:
        if workload == "memory" and (run.round or bench_at(place).is_mpich):
            return
        if not (workload in ("applications", "solver") and run.options.mpi):
            bench_at(place).compare(workload)

    with Group(run.build) as group:
        group.add_hosts(2)
        group.use_cubic()
        bench_at = functools.cache(functools.partial(Bench, run, group))
        run.repeat(lambda part: measure_part(*part.split("/")))
