#!/usr/bin/python3
# SPDX-License-Identifier: Apache-2.0
"""Measures what metrics cost: an increment, a histogram sample, a scrape, and the instructions of a round trip.

The instructions are compared with those of the last release, which has neither metrics nor tracing.
"""
import argparse
import subprocess
import sys

from runner import SOURCE, make_parser, run_benchmark

# The driver's word: the label, the unit, nanoseconds per unit, and the target.
TARGETS = {
    "increment": ("counter increment", "ns", 1, 2),
    "sample": ("histogram sample", "ns", 1, 10),
    "scrape": ("scrape of 10,000 series", "ms", 1e6, 50),
}


def measure(arguments: argparse.Namespace) -> bool:
    output = subprocess.check_output([arguments.build / "perf/metrics-driver"], text=True)
    is_met = True
    print(f"{'':24} {'median':>9} {'fastest':>9} {'target':>9}")
    for word, fastest, median in map(str.split, output.splitlines()):
        label, unit, scale, target = TARGETS[word]
        is_missed = float(median) / scale > target
        is_met &= not is_missed
        print(f"{label:24} {float(median) / scale:6.2f} {unit} {float(fastest) / scale:6.2f} {unit} {target:6} {unit}"
              f"{'  missed' if is_missed else ''}")
    print(flush=True)
    counted = subprocess.run([SOURCE / "perf/instructions.py", arguments.build])
    if counted.returncode != 1:
        counted.check_returncode()
    return is_met and counted.returncode == 0


def main() -> int:
    parser = make_parser(__doc__, positional_build=True)
    return run_benchmark(parser, measure)


if __name__ == "__main__":
    sys.exit(main())
