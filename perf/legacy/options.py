# SPDX-License-Identifier: Apache-2.0
"""What perf/bars and perf/compare have in common."""
import argparse
import subprocess
import sys
from pathlib import Path

from groups import SOURCE
from runner import positive


def make_parser(description: str | None, rounds: range, seconds: float) -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(description=description)
    parser.add_argument("build", nargs="?", type=SOURCE.joinpath, default="build/release", metavar="BUILD-DIRECTORY")
    parser.add_argument("--rounds", type=int, choices=rounds, default=5, metavar="N", help="(default: %(default)s)")
    parser.add_argument("--seconds", type=positive, default=seconds,
                        help="of each test within a host (default: %(default)s)")
    return parser


def build_peers(parser: argparse.ArgumentParser, build: Path) -> None:
    if subprocess.run(["cmake", "--build", build, "--target", "peers"], stdout=sys.stderr).returncode:
        parser.error(f"the peers cannot be built in {build}: build weft there first")
