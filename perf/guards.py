#!/usr/bin/python3
# SPDX-License-Identifier: Apache-2.0
"""Measures what a guard adds to a call: one clock reading, an acquire and, if that succeeds, a release."""
import argparse
import subprocess
import sys

from runner import make_parser, run_benchmark

TARGET_NS = 50
LABELS = {
    "breaker": "circuit breaker",
    "limiter": "rate limiter",
    "refusing": "rate limiter, refusing",
    "all": "breaker, limiter and pool",
}


def measure(arguments: argparse.Namespace) -> bool:
    output = subprocess.check_output([arguments.build / "perf/guard-driver"], text=True)
    is_met = True
    print(f"{'':26} {'admitted':>8} {'median':>9} {'fastest':>9} {'target':>9}")
    for word, fastest, median, admitted in map(str.split, output.splitlines()):
        is_missed = float(median) > TARGET_NS
        is_met &= not is_missed
        print(f"{LABELS[word]:26} {float(admitted):8.0%} {float(median):6.1f} ns {float(fastest):6.1f} ns "
              f"{TARGET_NS:6} ns{'  missed' if is_missed else ''}")
    return is_met


def main() -> int:
    parser = make_parser(__doc__, positional_build=True)
    return run_benchmark(parser, measure)


if __name__ == "__main__":
    sys.exit(main())
