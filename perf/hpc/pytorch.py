# SPDX-License-Identifier: Apache-2.0
"""Measures PyTorch on weft and on Gloo: whole steps on two hosts, and all_reduce on one host and on two."""
from pathlib import Path

from groups import MIB, Group, Process, expect
from runner import WEFT, Run

SIZES = {"8 B": (8, 300), "64 KiB": (65536, 200), "25 MiB": (25 * MIB, 10)}  # bytes, and calls in a round
LARGE_TARGETS = {"one host": 0.7, "two hosts, plain": 1.2}
SMALL_TARGET = 0.4
# The model, the steps in a round, and the target.
STEPS = {"DDP training step": ("ddp", 5, 0.9), "tensor-parallel inference step": ("tensor-parallel", 100, 0.5)}
# Otherwise glibc returns one model's gradients to the kernel in each step, and its backend pays for the page faults.
MALLOC = {"MALLOC_TRIM_THRESHOLD_": str(1024 * MIB), "MALLOC_MMAP_THRESHOLD_": str(32 * MIB)}


def start_ranks(group: Group, python: Path, program: str, hosts: int) -> list[Process]:
    """The ranks are not pinned, because Gloo's threads would then compete for one core."""
    env = {"PYTHONPATH": f"{group.build}/apps/bindings/python", "GLOO_SOCKET_IFNAME": "eth0", "OMP_NUM_THREADS": "1"}
    command = *group.ordinary_user(), python, Path(__file__).with_name(program)
    return [group.start(*command, group.directory / f"{program}{hosts}.store", rank, host=rank % hosts,
                        env=env | MALLOC) for rank in range(2)]


def mean_us(ranks: list[Process], name: str, work: object, count: int) -> float:
    done = ranks[0].output().count("done")
    for rank in ranks:
        rank.write(f"{name} {work} {count}\n")
    expect(ranks, "done", done + 1)
    return max(float(rank.output().split()[-2]) for rank in ranks)


def measure(run: Run) -> None:
    python = run.build / "conda/pytorch/bin/python"
    if not python.exists():
        raise RuntimeError(f"PyTorch is not installed: run ctest --test-dir {run.build} -R install_pytorch")
    with Group(run.build) as group:
        group.add_hosts(2)
        group.use_cubic()
        local, remote = (start_ranks(group, python, "pytorch_rank.py", hosts) for hosts in (1, 2))
        models = start_ranks(group, python, "pytorch_steps.py", 2)
        expect(local + remote + models, "ready")
        places = {"one host": (local, "default"), "two hosts, plain": (remote, "plain"),
                  "two hosts, encrypted": (remote, "default")}
        for _ in run.rounds():
            for label, (model, count, target) in STEPS.items():
                times = {system: mean_us(models, system.lower(), model, 1 if run.is_smoke else count)
                         for system in (WEFT, "Gloo")[::-1 if run.round % 2 else 1]}
                run.add("pytorch", label, "µs", times, variant="two hosts, encrypted", at_most=target)
            for label, (length, count) in SIZES.items():
                for place, (ranks, name) in places.items():
                    times = {system: mean_us(ranks, its_name, length, 1 if run.is_smoke else count)
                             for system, its_name in ((WEFT, name), ("Gloo", "gloo"))}
                    run.add("pytorch", f"{label} allreduce", "µs", times, variant=place,
                            at_most=SMALL_TARGET if length < MIB else LARGE_TARGETS.get(place))
