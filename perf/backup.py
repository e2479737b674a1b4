#!/usr/bin/python3
# SPDX-License-Identifier: Apache-2.0
"""Measures `weft backup` under write load and `weft restore`, beside cp and sync of the same file.

It needs about three times the state's size in memory, and six times in $TMPDIR, which should be on a disk.
"""
import argparse
import os
import shutil
import statistics
import subprocess
import sys
import threading
import time
from pathlib import Path

from runner import Group, make_parser, run_benchmark, wait_until

MIB = 1 << 20
NAMESPACE_BYTES = 16 * MIB
TARGET_RATIO = 3


def timed(group: Group, *command: object) -> tuple[float, float]:
    """Returns the seconds and the peak resident MiB."""
    os.sync()
    start = time.perf_counter()
    done = subprocess.run(["time", "-f", "%M", *map(str, command)], env=group.env, capture_output=True, text=True)
    seconds = time.perf_counter() - start
    if done.returncode != 0:
        raise RuntimeError(f"{command} failed: {done.stderr}")
    return seconds, int(done.stderr.split()[-1]) / 1024


def fill(group: Group, size_bytes: int, value_bytes: int) -> None:
    document = group.directory / "document.yaml"
    document.write_text("".join(f"k{key}: x{os.urandom(value_bytes // 2).hex()}\n"
                                for key in range(NAMESPACE_BYTES // value_bytes)))
    for number in range(size_bytes // NAMESPACE_BYTES):
        subprocess.run(["weft", "config", "import", "-n", f"n{number}", "--batch", "--timeout", "60s", document],
                       env=group.env, stdout=subprocess.DEVNULL, check=True)
    group.weft(0, "raft", "snapshot")


def backup_under_load(group: Group, file: Path) -> tuple[float, float]:
    done = threading.Event()

    def write() -> None:
        while not done.wait(0.02):
            group.weft(0, "config", "set", "-n", "n0", "k0", str(time.monotonic_ns()))
    writer = threading.Thread(target=write)
    writer.start()
    try:
        return timed(group, "weft", "backup", file)
    finally:
        done.set()
        writer.join()


def measure(arguments: argparse.Namespace) -> None:
    results: dict[str, list[tuple[float, float]]] = {"cp and sync": [], "backup": [], "restore": []}
    with Group(arguments.build) as group:
        file, copy, restored = (group.directory / name for name in ("backup", "copy", "restored"))
        group.env["WEFT_RUNTIME_DIR"] = str(group.directory / "run0")
        group.start_cluster(arguments.members)
        fill(group, arguments.mebibytes * MIB, arguments.value_bytes)
        wait_until(lambda: not list(group.directory.glob("data*/*.draft")), "no member writes a snapshot")
        term = group.weft(0, "raft", "status")["term"]
        for _ in range(arguments.rounds):
            file.unlink(missing_ok=True)
            results["backup"].append(backup_under_load(group, file))
            script = f"cp --reflink=never {file} {copy} && sync {copy}"
            results["cp and sync"].append(timed(group, "sh", "-c", script))
            copy.unlink()
            results["restore"].append(timed(group, "weft", "restore", file, "--data-dir", restored, "--name", "new"))
            shutil.rmtree(restored)
        print(f"backup of {file.stat().st_size / MIB:.0f} MiB; target: at most {TARGET_RATIO} x cp and sync")
        print(f"elections: {group.weft(0, 'raft', 'status')['term'] - term}")
    baseline = statistics.median(seconds for seconds, _ in results["cp and sync"])
    for what, rounds in results.items():
        times = [seconds for seconds, _ in rounds]
        print(f"{what:<12} {statistics.median(times):6.2f} s ({min(times):.2f} to {max(times):.2f}) "
              f"{statistics.median(times) / baseline:5.2f} x {max(memory for _, memory in rounds):6.1f} MiB")


def main() -> int:
    parser = make_parser(__doc__, rounds=3, positional_build=True)
    parser.add_argument("--mebibytes", type=int, default=1024, help="the size of the state")
    parser.add_argument("--value-bytes", type=int, default=1000)
    parser.add_argument("--members", type=int, choices=(1, 3), default=3)
    return run_benchmark(parser, measure)


if __name__ == "__main__":
    sys.exit(main())
