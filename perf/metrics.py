#!/usr/bin/python3
# SPDX-License-Identifier: Apache-2.0
"""Measures what metrics cost: an increment, a histogram sample, a scrape, and the instructions of a round trip.

The instructions are compared with those of the last release, which has neither metrics nor tracing.
Exit status: 0 all targets met, 1 one is missed, 2 not measured.
"""
import argparse
import subprocess
import sys
from pathlib import Path

HERE = Path(__file__).resolve().parent
# The driver's word: the label, the unit, nanoseconds per unit, and the target.
TARGETS = {
    "increment": ("counter increment", "ns", 1, 2),
    "sample": ("histogram sample", "ns", 1, 10),
    "scrape": ("scrape of 10,000 series", "ms", 1e6, 50),
}


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("build", nargs="?", type=Path, default=HERE.parent / "build/release",
                        help="a release build (default: build/release)")
    build = parser.parse_args().build
    try:
        output = subprocess.run([build / "perf/metrics-driver"], stdout=subprocess.PIPE, text=True, check=True).stdout
    except (OSError, subprocess.CalledProcessError) as error:
        print(f"{parser.prog}: {error}", file=sys.stderr)
        return 2
    status = 0
    print(f"{'':24} {'median':>9} {'fastest':>9} {'target':>9}")
    for word, fastest, median in map(str.split, output.splitlines()):
        label, unit, scale, target = TARGETS[word]
        is_missed = float(median) / scale > target
        status |= is_missed
        print(f"{label:24} {float(median) / scale:6.2f} {unit} {float(fastest) / scale:6.2f} {unit} {target:6} {unit}"
              f"{'  missed' if is_missed else ''}")
    print(flush=True)
    return max(status, subprocess.run([HERE / "instructions.py", build]).returncode)


if __name__ == "__main__":
    sys.exit(main())
