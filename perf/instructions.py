#!/usr/bin/python3
# SPDX-License-Identifier: Apache-2.0
"""Counts the instructions of a round trip with callgrind, and compares them with perf/instructions.json.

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
from pathlib import Path

HERE = Path(__file__).resolve().parent
LIMIT = 1.03
WORKLOADS = {
    "shm round trip": ["shm", "message"],
    "shm request": ["shm", "request"],
    "udp round trip": ["udp", "message"],
}
# For a request with tracing on but nothing sampled. Plain messages are never traced.
TRACING_LIMIT = 1.05
RUNS = [*((name, name, arguments, LIMIT) for name, arguments in WORKLOADS.items()),
        ("tracing request", "shm request", ["shm", "request", "1e-9"], TRACING_LIMIT)]


def count(program: Path, arguments: list[str]) -> int:
    """Instructions of both ends for one round trip, in the cheapest batch: timers only ever add some."""
    environment = {key: value for key, value in os.environ.items() if not key.startswith("WEFT_")}
    with tempfile.TemporaryDirectory() as directory:
        done = subprocess.run(["valgrind", "--quiet", "--tool=callgrind", "--toggle-collect=counted_batch",
                               "--dump-after=counted_batch", f"--callgrind-out-file={directory}/batch",
                               str(program), *arguments],
                              env={**environment, "WEFT_PEER_TIMEOUT": "1m"}, capture_output=True, text=True,
                              timeout=300)
        totals = [int(total) for file in Path(directory).glob("batch.*")
                  for total in re.findall(r"^totals: (\d+)", file.read_text(), re.MULTILINE)]
    if done.returncode != 0 or not totals:
        raise RuntimeError(f"{program} {' '.join(arguments)} gave no counts: {done.stderr.strip()}")
    return round(min(totals) / int(done.stdout))


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("build", nargs="?", type=Path, default=HERE.parent / "build/release",
                        help="a release build (default: build/release)")
    program = parser.parse_args().build / "perf/round-trips"
    stored = json.loads((HERE / "instructions.json").read_text())
    status = 0
    print(f"{'workload':16} {'instructions':>12} {'stored':>8} {'change':>8}")
    for label, name, arguments, limit in RUNS:
        try:
            counted = count(program, arguments)
        except (OSError, RuntimeError, subprocess.TimeoutExpired) as error:
            print(f"{parser.prog}: {error}", file=sys.stderr)
            return 2
        is_over = counted > stored[name] * limit
        status |= is_over
        verdict = f"  above the limit of {limit - 1:.0%}" if is_over else ""
        print(f"{label:16} {counted:12} {stored[name]:8} {counted / stored[name] - 1:+8.1%}{verdict}")
    return status


if __name__ == "__main__":
    sys.exit(main())
