#!/usr/bin/python3 -B
# SPDX-License-Identifier: Apache-2.0
"""Counts the instructions of a round trip with callgrind, and compares them with perf/instructions.json.
Then it counts those of a put in weftd, and compares them with those of a weftd that runs no services.

Counts don't depend on the machine's load, but they do depend on the compiler: the stored ones are those of the
release preset with Debian 12's gcc on x86-64. Exit status: 0 within the limit, 1 above it, 2 not measured.
"""
import argparse
import json
import os
import re
import subprocess
import sys
import tempfile
from collections.abc import Sequence
from pathlib import Path

from runner import FAILURES, Env, Group, expect

HERE = Path(__file__).resolve().parent
LIMIT = 1.03
WORKLOADS = {
    "shm round trip": ["shm", "message"],
    "shm request": ["shm", "request"],
    "udp round trip": ["udp", "message"],
}
# Per message or request, of 32 that are sent together.
BURSTS = {"shm burst": ["shm", "burst"], "shm send_many": ["shm", "many"], "shm 32 requests": ["shm", "requests"]}
# For a request with tracing on but nothing sampled. Plain messages are never traced.
TRACING_LIMIT = 1.05
RUNS = [*((name, name, arguments, LIMIT) for name, arguments in (WORKLOADS | BURSTS).items()),
        ("tracing request", "shm request", ["shm", "request", "1e-9"], TRACING_LIMIT)]
WITHOUT_MODEL = "--toggle-collect=nic_receive", "--toggle-collect=nic_transmit", "--compress-strings=no"
PUTS = 10000
PUT_LIMIT = 2.5


def cheapest_batch(program: Path, arguments: list[str], options: Sequence[str],
                   settings: Env | None = None) -> tuple[int, str, int]:
    """Its instructions, its profile and its length. Timers only ever add instructions."""
    environment = {key: value for key, value in os.environ.items() if not key.startswith("WEFT_")}
    with tempfile.TemporaryDirectory() as directory:
        done = subprocess.run(["valgrind", "--quiet", "--tool=callgrind", "--toggle-collect=counted_batch",
                               "--dump-after=counted_batch", f"--callgrind-out-file={directory}/batch",
                               *options, str(program), *arguments],
                              env={**environment, "WEFT_PEER_TIMEOUT": "1m", "WEFT_CONNECT_TIMEOUT": "1m",
                                   **(settings or {})}, capture_output=True, text=True, timeout=300)
        totals = [(int(total), text) for text in map(Path.read_text, Path(directory).glob("batch.*"))
                  for total in re.findall(r"^totals: (\d+)", text, re.MULTILINE)]
    if done.returncode != 0 or not totals:
        raise RuntimeError(f"{program} {' '.join(arguments)} gave no counts: {done.stderr.strip()}")
    return *min(totals), int(done.stdout)


def count(program: Path, arguments: list[str], options: Sequence[str] = ()) -> int:
    """Instructions of both ends for one round trip."""
    total, _, length = cheapest_batch(program, arguments, options)
    return round(total / length)


def count_dpdk(build: Path) -> dict[str, int]:
    """Per round trip, and per packet of a stream, on the model of an i40e NIC. The model's own work is not counted."""
    program = build / "perf/round-trips-i40e"
    if not program.exists():
        return {}
    both, batch, packets = cheapest_batch(program, ["dpdk", "bulk"], WITHOUT_MODEL)
    receiver = sum(int(cost) for cost in re.findall(r"^cfn=receiver_turns\n.*\n\S+ (\d+)", batch, re.MULTILINE))
    if not receiver:
        raise RuntimeError(f"{program} gave no count for the receiver")
    return {"dpdk round trip": count(program, ["dpdk", "message"], WITHOUT_MODEL),
            "dpdk sender": round((both - receiver) / packets), "dpdk receiver": round(receiver / packets)}


def count_mpi(build: Path, pml: str) -> int:
    """Instructions of MPI_Send and MPI_Recv for 8 B, with Open MPI's. Timed work is left out: callgrind inflates it."""
    with Group(build) as group:
        program, counts = group.directory / "mpi-bench", group.directory / "trip"
        group.run("mpicc.openmpi", "-O2", "-rdynamic", "-o", program, HERE / "mpi_bench.c")
        settings = json.loads(group.run("weft", "mpi-env", "--json", "--provider", "--iface=lo", f"--pml={pml}"))
        settings["OMPI_MCA_btl"] = settings["OMPI_MCA_btl"].replace("vader,", "")  # count weft's shared memory
        toggles = "PMPI_Send", "PMPI_Recv", "tick*", "update_cadence*", "wake_sleeper*"
        group.run("mpirun.openmpi", "--allow-run-as-root", "--oversubscribe", "--bind-to", "none",
                  "--mca", "mpi_yield_when_idle", "0", "-n", 1, "valgrind", "--quiet", "--tool=callgrind",
                  "--separate-threads=yes", "--compress-strings=no", *(f"--toggle-collect={name}" for name in toggles),
                  "--zero-before=counted_trip", "--dump-after=counted_trip", f"--callgrind-out-file={counts}",
                  program, "count", ":", "-n", 1, program, "count", env=settings)
        trips = [file.read_text() for file in group.directory.glob("trip.*-01")]
    totals = [int(total) for trip in trips if "change_owner" not in trip  # else the progress thread did a part
              for total in re.findall(r"^totals: (\d+)", trip, re.MULTILINE)]
    if not totals:
        raise RuntimeError("the machine is too busy to count MPI")
    return min(totals)


def check_mpi(build: Path, stored: dict[str, int]) -> bool:
    """Whether one is above the limit."""
    is_over = False
    for pml in "ob1", "cm":
        name = f"MPI, pml {pml}"
        counted = count_mpi(build, pml)
        verdict = f"  above the limit of {LIMIT - 1:.0%}" if counted > stored[name] * LIMIT else ""
        print(f"{name:16} {counted:12} {stored[name]:8} {counted / stored[name] - 1:+8.1%}{verdict}")
        is_over |= bool(verdict)
    return is_over


def count_put(build: Path, overlay: str) -> int:
    """Instructions of all of weftd's threads for one put, in a cluster of one member without a disk."""
    with Group(build) as group:
        counts = group.directory / "counts"
        member = group.start("valgrind", "--quiet", "--tool=callgrind", "--instr-atstart=no",
                             f"--callgrind-out-file={counts}", "weftd", "--name", "m0", "--founders", 1,
                             "--overlay", overlay, "--control-idle", "block", "--worker-idle", "block", host=0)
        expect([member], "weftd is ready" if overlay == "on" else "weftd is serving")
        group.run("callgrind_control", "--instr=on", member.popen.pid)
        group.run(build / "perf/control/control-bench", "put", "--block", "--window", 64, "--count", PUTS, host=0)
        member.popen.terminate()
        member.wait()
        return sum(int(total) for total in re.findall(r"^totals: (\d+)", counts.read_text(), re.MULTILINE)) // PUTS


def check_put(build: Path) -> bool:
    """Whether it is above the limit."""
    counted, bare = count_put(build, "on"), count_put(build, "off")
    is_over = counted > bare * PUT_LIMIT
    verdict = f"  above the limit of {PUT_LIMIT - 1:.0%}" if is_over else ""
    print(f"\n{'':16} {'instructions':>12} {'bare':>8} {'change':>8}")
    print(f"{'put':16} {counted:12} {bare:8} {counted / bare - 1:+8.1%}{verdict}")
    return is_over


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("build", nargs="?", type=Path, default=HERE.parent / "build/release",
                        help="a release build (default: build/release)")
    build = parser.parse_args().build.resolve()
    program = build / "perf/round-trips"
    stored = json.loads((HERE / "instructions.json").read_text())
    status = 0
    print(f"{'workload':16} {'instructions':>12} {'stored':>8} {'change':>8}")
    try:
        rows = [(label, name, count(program, arguments), limit) for label, name, arguments, limit in RUNS]
        rows += [(name, name, counted, LIMIT) for name, counted in count_dpdk(build).items()]
    except (OSError, RuntimeError, subprocess.TimeoutExpired) as error:
        print(f"{parser.prog}: {error}", file=sys.stderr)
        return 2
    for label, name, counted, limit in rows:
        is_over = counted > stored[name] * limit
        status |= is_over
        verdict = f"  above the limit of {limit - 1:.0%}" if is_over else ""
        print(f"{label:16} {counted:12} {stored[name]:8} {counted / stored[name] - 1:+8.1%}{verdict}")
    try:
        return status | check_mpi(build, stored) | check_put(build)
    except FAILURES as error:
        print(f"{parser.prog}: {error}", file=sys.stderr)
        return 2


if __name__ == "__main__":
    sys.exit(main())
