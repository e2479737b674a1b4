#!/usr/bin/python3
# SPDX-License-Identifier: Apache-2.0
"""Measures Open MPI over weft's libfabric provider, beside Open MPI's own transports and libfabric's shm provider.

Two hosts are two network namespaces with a veth pair. Exit status: 0 all targets met, 1 one is missed.
"""
import argparse
import json
import os
import statistics
import subprocess
import sys
from pathlib import Path

from runner import Group, expect

FIGURES = ("8 B latency", "us"), ("64 B message rate", "M/s"), ("1 MiB bandwidth", "GB/s")
Settings = dict[str, str]


def weft_settings(group: Group, *options: str) -> Settings:
    env = {**group.env, "XDG_CONFIG_HOME": str(group.directory)}
    output = subprocess.check_output(["weft", "mpi-env", "--json", "--stats", *options], env=env)
    settings: Settings = json.loads(output)
    return settings


def run(group: Group, settings: Settings, launcher: list[str]) -> list[float]:
    done = subprocess.run(["mpirun.openmpi", "--allow-run-as-root", *launcher], env={**group.env, **settings},
                          stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=120)
    if done.returncode != 0 or ("FI_WEFT_STATS" in settings and "weft-fi: node" not in done.stderr):
        raise RuntimeError(f"the run with {settings} failed or did not use weft: {done.stderr}")
    return [float(word) for word in done.stdout.split("result ")[1].split()]


def distance(result: list[float]) -> str | None:
    """Of the two cores, by the round trip of a cache line before and after. None if it changed."""
    names = {"" if not ns else "near" if ns < 100 else "mid" if ns < 350 else "far" for ns in result[len(FIGURES):]}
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
            print(f"  {figure}" + (f", {cores} cores" if cores else ""))
            for name, runs in results.items():
                values = [result[index] for result in runs if distance(result) == cores]
                medians[name].append(statistics.median(values))
                print(f"    {name:22} {medians[name][-1]:7.3f} {unit:4} ({min(values):.3f} to {max(values):.3f})"
                      f"  {medians[name][-1] / next(iter(medians.values()))[-1]:5.2f}x", flush=True)
    return medians


def one_host(group: Group, program: str, rounds: int) -> bool:
    print("One host (targets beside both: latency at most 1.1x, rate and bandwidth at least 1.0x)")
    systems = {
        "Open MPI shared memory": {"OMPI_MCA_pml": "ob1", "OMPI_MCA_btl": "self,vader"},
        "libfabric shm": {"OMPI_MCA_pml": "cm", "OMPI_MCA_mtl": "ofi", "OMPI_MCA_mtl_ofi_provider_include": "shm",
                          "LOCAL_ONLY": "1"},
        "weft": weft_settings(group, "--network=shm"),
    }
    medians = compare(group, systems, ["--bind-to", "core", "-n", "2", program], rounds)
    latency, rate, bandwidth = medians.pop("weft")
    return all(latency <= 1.1 * other[0] and rate >= other[1] and bandwidth >= other[2] for other in medians.values())


def two_hosts(group: Group, program: str, rounds: int) -> bool:
    print("Two hosts (targets without encryption: latency at most 1.0x, bandwidth at least 1.0x)")
    holder = group.start("unshare", "--net", "--uts", "sh", "-c", "hostname h2 && echo ready && exec sleep infinity")
    expect([holder], "ready")
    enter = f"nsenter --target {holder.popen.pid} --net --uts"
    subprocess.run(f"ip link add eth0 up type veth peer name eth0 netns {holder.popen.pid} && "
                   "ip addr add 10.77.0.1/24 dev eth0 && "
                   f"{enter} sh -c 'ip link set lo up; ip link set eth0 up; ip addr add 10.77.0.2/24 dev eth0'",
                   shell=True, check=True)
    agent = group.directory / "agent"  # in place of ssh
    agent.write_text(f'#!/bin/sh\nshift\nexec {enter} sh -c "$*"\n')
    agent.chmod(0o755)
    systems = {
        "Open MPI over TCP": {"OMPI_MCA_pml": "ob1", "OMPI_MCA_btl": "self,tcp"},
        "weft over udp": weft_settings(group, "--security=none"),
        "the same, encrypted": weft_settings(group),
    }
    cpus = sorted(os.sched_getaffinity(0))
    launcher = ["--mca", "plm_rsh_agent", str(agent), "--mca", "rtc", "^hwloc", "--bind-to", "none",
                "-H", "10.77.0.1", "-n", "1", "taskset", "-c", str(cpus[0]), program, ":",
                "-H", "10.77.0.2", "-n", "1", "taskset", "-c", str(cpus[1]), program]
    tcp, udp, _ = compare(group, systems, launcher, rounds).values()
    return udp[0] <= tcp[0] and udp[2] >= tcp[2]


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--build", type=Path, default=Path(__file__).resolve().parents[1] / "build/release",
                        help="a release build (default: build/release)")
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--only", choices=["one-host", "two-hosts"])
    parser.add_argument("--isolated", action="store_true", help=argparse.SUPPRESS)
    arguments = parser.parse_args()
    if not arguments.isolated:
        os.execvp("unshare", ["unshare", "--map-root-user", "--net", sys.executable, "-B", *sys.argv, "--isolated"])
    os.environ["PATH"] += ":/usr/sbin"
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
    with Group(arguments.build.resolve()) as group:
        group.env["TMPDIR"] = str(group.directory)
        program = str(group.directory / "mpi-bench")
        subprocess.run(["mpicc.openmpi", "-O2", "-rdynamic", "-o", program, Path(__file__).with_name("mpi_bench.c")],
                       check=True)
        parts = {"one-host": one_host, "two-hosts": two_hosts}
        met = [parts[name](group, program, arguments.rounds) for name in parts if arguments.only in (None, name)]
    return 0 if all(met) else 1


if __name__ == "__main__":
    sys.exit(main())
