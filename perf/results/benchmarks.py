# SPDX-License-Identifier: Apache-2.0
"""Runs the benchmarks. Each has a directory for its raw output, and for a record of the commit and the machine."""
import datetime
import json
import os
import platform
import re
import shlex
import shutil
import subprocess
import time
from dataclasses import dataclass
from pathlib import Path

from cluster_bench.programs import cmake_setting
from runner import SOURCE

ROUNDS = 3
CLUSTER_ROWS = "*/udp/*", "*/memif/idle", "topic/local/idle", "mpi-*/local/idle"
HOST_PEERS = "openmpi", "mpich", "ucx-tag", "ucx-am", "ucx1.22-tag", "ucx1.22-am", "zeromq", "unix"
PACKAGES = "openssl", "nats-server", "etcd-server", "openmpi-bin", "mpich", "ucx-utils", "libzmq5", "dpdk-dev"


def repeated(option: str, *values: str) -> str:
    return " ".join(f"{option} {value}" for value in values)


@dataclass(frozen=True)
class Benchmark:
    commands: list[str]  # each without {rounds} is run once per round
    seconds: int  # expected, on two cores
    quick: str = ""  # options that shorten it


BENCHMARKS = {
    "cluster": Benchmark(["perf/cluster --build {build} --rounds {rounds} --json {output}/cluster.json "
                          + shlex.join(CLUSTER_ROWS)], 400, "--seconds 0.15"),
    "cpu": Benchmark(["perf/cpu --build {build} --rounds {rounds} --json {output}/cpu.json"], 180,
                     "--seconds 0.15 --blob-mib 2"),
    "host": Benchmark(["perf/compare {build} --rounds {rounds} --output {output} "
                       + repeated("--only", "weft", "weft-loan", *HOST_PEERS)], 200, "--seconds 0.05"),
    "network": Benchmark(["perf/bars {build} --rounds {rounds} " + repeated("--only", "n1", "n2", "n3", "n4")],
                         120, "--seconds 0.2"),
    "control": Benchmark(["perf/bars {build} --rounds {rounds} " + repeated("--only", "c1", "c2", "c3")],
                         70, "--seconds 0.2"),
    "locks": Benchmark(["perf/locks.py --build {build}"], 45, "--seconds 0.2"),
    "topics": Benchmark(["perf/topics.py --build {build} --rounds {rounds} "
                         + repeated("--row", "local", "nats", "many")], 60, "--scale 0.02"),
    "replay": Benchmark(["perf/replay.py --build {build} --rounds {rounds} --count 300000"], 30, "--count 5000"),
    "cache": Benchmark([f"perf/cache_network.py --build {{build}} --files 10000 --only {part}"
                        for part in ("broadcast", "links", "tree", "version")], 220, "--broadcast-mib 4 --files 200"),
    "jobs": Benchmark(["perf/job.py --build {build} --rounds {rounds}"], 30, "--ranks 4"),
}


@dataclass(frozen=True)
class Origin:
    """What all results on a page must share."""
    commit: str
    has_changes: bool
    build_type: str
    hostname: str
    machine: str
    peers: str
    is_quick: bool


@dataclass(frozen=True)
class Run:
    origin: Origin
    date: str
    rounds: int
    directory: Path

    def read(self, name: str = "output.txt") -> str:
        path = self.directory / name
        return path.read_text(errors="replace") if path.exists() else ""


def describe_machine() -> str:
    cpuinfo = Path("/proc/cpuinfo").read_text()
    model, flags = re.search(r"model name\s*: (.*)", cpuinfo), cpuinfo.split()
    return (f"{'a virtual' if 'hypervisor' in flags else 'a'} machine with {len(os.sched_getaffinity(0))} CPUs "
            f"({model[1] if model else os.uname().machine}{', no VAES' * ('aes' in flags and 'vaes' not in flags)}), "
            f"{platform.freedesktop_os_release()['PRETTY_NAME']} and Linux {os.uname().release.split('-')[0]}")


def describe_peers() -> str:
    if not shutil.which("dpkg-query"):
        return ""
    listed = subprocess.run(["dpkg-query", "-W", "-f", "${Package} ${source:Upstream-Version}\n", *PACKAGES],
                            capture_output=True, text=True).stdout
    return ", ".join(f"{name} {version}" for name, version in re.findall(r"(\S+) (\d[\d.]*)", listed))


def find_origin(build: Path, is_quick: bool) -> Origin:
    def git(*arguments: str) -> str:
        source = cmake_setting(build, "CMAKE_HOME_DIRECTORY")
        return subprocess.check_output(["git", "--no-optional-locks", "-C", source, *arguments], text=True).strip()

    changes = git("status", "--porcelain", "--untracked-files=no", "--", ".", ":!docs", ":!*.md", ":!perf/results")
    return Origin(git("rev-parse", "--short=8", "HEAD"), bool(changes), cmake_setting(build, "CMAKE_BUILD_TYPE"),
                  os.uname().nodename, describe_machine(), describe_peers(), is_quick)


def load_runs(results: Path) -> dict[str, Run]:
    runs = {}
    for name in BENCHMARKS:
        if (path := results / name / "run.json").exists():
            record = json.loads(path.read_text())
            runs[name] = Run(Origin(**record["origin"]), record["date"], record["rounds"], path.parent)
    return runs


def run_command(words: list[str], deadline: float, log: Path) -> None:
    """Ignores the exit status, which also reports missed targets. A failure shows as a missing figure."""
    limit = max(1, round(deadline - time.monotonic()))
    with log.open("a") as output:
        print("$", shlex.join(words), file=output, flush=True)
        with subprocess.Popen(["timeout", "--verbose", "--kill-after=10", str(limit), *words], cwd=SOURCE,
                              stdin=subprocess.DEVNULL, stdout=output, stderr=output) as process:
            try:
                print("exit status", process.wait(), file=output)
            finally:
                process.terminate()


def measure(name: str, build: Path, results: Path, origin: Origin) -> None:
    benchmark, directory, rounds = BENCHMARKS[name], results / name, 1 if origin.is_quick else ROUNDS
    shutil.rmtree(directory, ignore_errors=True)
    directory.mkdir(parents=True)
    (directory / "run.json").write_text(json.dumps({
        "origin": vars(origin), "date": str(datetime.date.today()), "rounds": rounds}, indent=1) + "\n")
    deadline = time.monotonic() + 2 * benchmark.seconds + 60
    for command in benchmark.commands:
        words = [word.format(build=build, output=directory, rounds=rounds) for word in shlex.split(command)]
        for _ in range(1 if "{rounds}" in command else rounds):
            run_command(words + benchmark.quick.split() * origin.is_quick, deadline, directory / "output.txt")
