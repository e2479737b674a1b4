#!/usr/bin/python3
# SPDX-License-Identifier: Apache-2.0
"""Measures what a guard adds to a call: one clock reading, an acquire and, if that succeeds, a release.

Exit status: 0 all targets met, 1 one is missed, 2 not measured.
"""
import argparse
import subprocess
import sys
from pathlib import Path

HERE = Path(__file__).resolve().parent
TARGET_NS = 50
LABELS = {
    "breaker": "circuit breaker",
    "limiter": "rate limiter",
    "refusing": "rate limiter, refusing",
    "all": "breaker, limiter and pool",
}


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("build", nargs="?", type=Path, default=HERE.parent / "build/release",
                        help="a release build (default: build/release)")
    build = parser.parse_args().build
    try:
        output = subprocess.run([build / "perf/guard-driver"], stdout=subprocess.PIPE, text=True, check=True).stdout
    except (OSError, subprocess.CalledProcessError) as error:
        print(f"{parser.prog}: {error}", file=sys.stderr)
        return 2
    status = 0
    print(f"{'':26} {'admitted':>8} {'median':>9} {'fastest':>9} {'target':>9}")
    for word, fastest, median, admitted in map(str.split, output.splitlines()):
        is_missed = float(median) > TARGET_NS
        status |= is_missed
        print(f"{LABELS[word]:26} {float(admitted):8.0%} {float(median):6.1f} ns {float(fastest):6.1f} ns "
              f"{TARGET_NS:6} ns{'  missed' if is_missed else ''}")
    return status


if __name__ == "__main__":
    sys.exit(main())
