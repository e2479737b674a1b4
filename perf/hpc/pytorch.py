# SPDX-License-Identifier: Apache-2.0
"""Measures PyTorch's all_reduce on weft and on Gloo, with two ranks on one host and on two."""
from pathlib import Path

from groups import CORES, MIB, Group, Process, expect
from runner import WEFT, Run

SIZES = {"8 B": (8, 300), "64 KiB": (65536, 200), "25 MiB": (25 * MIB, 10)}  # bytes, and calls in a round
LARGE_TARGETS = {"one host": 0.7, "two hosts, plain": 1.2}
SMALL_TARGET = 0.4


def start_ranks(group: Group, python: Path, hosts: int) -> list[Process]:
    env = {"PYTHONPATH": f"{group.build}/apps/bindings/python", "GLOO_SOCKET_IFNAME": "eth0", "OMP_NUM_THREADS": "1"}
    return [group.start("taskset", "-c", core, python, Path(__file__).with_name("pytorch_rank.py"),
                        group.directory / f"store{hosts}", rank, host=rank % hosts, env=env)
            for rank, core in enumerate(CORES)]


def allreduce_us(ranks: list[Process], name: str, length: int, count: int) -> float:
    done = ranks[0].output().count("done")
    for rank in ranks:
        rank.write(f"{name} {length} {count}\n")
    expect(ranks, "done", done + 1)
    return max(float(rank.output().split()[-2]) for rank in ranks)


def measure(run: Run) -> None:
    python = run.build / "conda/pytorch/bin/python"
    if not python.exists():
        raise RuntimeError(f"PyTorch is not installed: run ctest --test-dir {run.build} -R install_pytorch")
    with Group(run.build) as group:
        group.add_hosts(2)
        local, remote = start_ranks(group, python, 1), start_ranks(group, python, 2)
        expect(local + remote, "ready")
        places = {"one host": (local, "default"), "two hosts, plain": (remote, "plain"),
                  "two hosts, encrypted": (remote, "default")}
        for _ in run.rounds():
            for label, (length, count) in SIZES.items():
                for place, (ranks, name) in places.items():
                    times = {system: allreduce_us(ranks, its_name, length, 1 if run.is_smoke else count)
                             for system, its_name in ((WEFT, name), ("Gloo", "gloo"))}
                    run.add("pytorch", f"{label} allreduce", "µs", times, variant=place,
                            at_most=SMALL_TARGET if length < MIB else LARGE_TARGETS.get(place))
