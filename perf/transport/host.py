# SPDX-License-Identifier: Apache-2.0
"""Measures weft beside other messaging systems, between two processes on pinned cores of one host."""
import argparse
import json
from collections.abc import Callable
from pathlib import Path
from typing import Any

from groups import CORES, MIB, SOURCE, Group
from runner import WEFT, Run, positive

NEW_UCX = SOURCE / "build/ucx-1.22/lib"  # from conda-forge, because Debian's is old
LOANS = "weft with loans"
SIZES = {"1 KiB": 1 << 10, "8 KiB": 8 << 10, "64 KiB": 64 << 10, "1 MiB": MIB}
# The test, the size of a message, and how many are in flight. Beyond 4 MiB, MPI and UCX suffer from cache misses.
PARTS = {"latency": ("lat", 64, 1), "request": ("rpc", 32, 1), "requests": ("rpc", 32, 32),
         "unbatched": ("rate", 64, 1), "bursts": ("rate", 64, 64),
         **{name: ("rate", size, min(64, 4 * MIB // size)) for name, size in SIZES.items()}}
RATES = {"requests": "32 B requests, 32 in flight", "unbatched": "64 B message rate, unbatched",
         "bursts": "64 B message rate, in bursts"}


def peer_commands(group: Group) -> dict[str, list[object]]:
    peers = group.build / "perf/peers"
    commands: dict[str, list[object]] = {
        "Open MPI": ["mpirun.openmpi", "--allow-run-as-root", "--oversubscribe", "--mca", "btl_vader_backing_directory",
                     group.directory, "-n", 2, peers / "openmpi"],
        "MPICH": ["mpirun.mpich", "-n", 2, peers / "mpich"],
        "ZeroMQ": [peers / "zmq"], "Unix socket": [peers / "kernel", "-v", "unix"]}
    for interface in "tag", "am":
        commands[f"UCX {interface}"] = command = [peers / "ucx", "-v", interface]
        if NEW_UCX.exists():
            commands[f"UCX 1.22 {interface}"] = ["env", f"LD_LIBRARY_PATH={NEW_UCX}", *command]
    return commands


def commands_for(group: Group, test: str, size: int, window: int, seconds: float,
                 cores: tuple[int, int]) -> dict[str, list[object]]:
    """Each system's command, which prints a JSON record."""
    pair = f"{cores[0]},{cores[1]}"
    options = "--json", "--spin", "--size", size, "--duration", seconds, "--cores", pair
    peers = {name: [*command, "-t", test, "-s", size, "-w", window, "-d", seconds, "-c", pair]
             for name, command in peer_commands(group).items()}
    return {WEFT: ["weft", "perf", test, "--window", window, *options], **peers,
            LOANS: ["weft", "perf", "bw", *options]}


def is_built(command: list[object]) -> bool:
    return all(word.exists() for word in command if isinstance(word, Path))


def measure_part(run: Run, group: Group, part: str) -> None:
    commands = commands_for(group, *PARTS[part], 0.02 if run.is_smoke else run.options.seconds, (CORES[1], CORES[0]))
    if run.options.skip_missing:
        commands = {name: command for name, command in commands.items() if is_built(command)}
    peers = [name for name in commands if name not in (WEFT, LOANS)]
    if part not in SIZES:
        del commands[LOANS]
    results = {name: group.at_distance(lambda: json.loads(group.run(*commands[name])))
               for name in list(commands)[::-1 if run.round % 2 else 1]}

    def add(table: str, label: str, unit: str, figure: Callable[[Any], float], variant: str = "") -> None:
        chosen = {WEFT: results[LOANS if variant == "zero-copy" else WEFT], **{name: results[name] for name in peers}}
        run.add(table, label, unit, {name: figure(record) for name, (record, _) in chosen.items()},
                distances={name: distance for name, (_, distance) in chosen.items()}, variant=variant)

    if part == "latency":
        for key in "p50", "p90", "p99", "p99_9":
            add("host latency", f"64 B round trip, {key.replace('_', '.')}", "ns",
                lambda record: float(record["round_trip_ns"][key]))
    elif part == "request":
        add("host rates", "32 B request and reply", "ns", lambda record: float(record["round_trip_ns"]["p50"]))
    elif part in RATES:
        add("host rates", RATES[part], "million/s", lambda record: float(record["per_second"]) / 1e6)
    else:
        for variant in "copied", "zero-copy":
            add("host throughput", f"{part} throughput", "GB/s",
                lambda record: float(record["bytes_per_second"]) / 1e9, variant)


def add_options(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--seconds", type=positive, default=0.1, help="of each measurement (default: %(default)s)")
    parser.add_argument("--skip-missing", action="store_true", help="leave out the peers that are not installed")


def measure(run: Run) -> None:
    if not run.is_smoke and not run.options.skip_missing and not NEW_UCX.exists():
        raise RuntimeError(f"UCX 1.22 is missing: micromamba create -p {NEW_UCX.parent} -c conda-forge ucx=1.22")
    with Group(run.build) as group:
        run.repeat(lambda part: measure_part(run, group, part))
