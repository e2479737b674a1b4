# SPDX-License-Identifier: Apache-2.0
"""Runs the benchmarks, and writes their results to docs/reference/performance.md, README.md and docs/pictures.

It takes about 20 minutes on two cores, and needs root and an otherwise idle machine. It first brings the build up to
date. Each benchmark's raw output stays in publish/NAME of the build directory.
"""
import argparse
import shutil
import signal
import subprocess
import sys
import time
from dataclasses import replace
from pathlib import Path

from runner import FAILURES, SOURCE

from . import pages
from .benchmarks import BENCHMARKS, Origin, Run, find_origin, load_runs, measure
from .figures import READERS, Tables


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__, epilog="Exit status: 0 done, 1 the pages were written but "
                                     "some rows have no result, 2 they were not written.")
    parser.add_argument("--build", type=Path, default=SOURCE / "build/release",
                        help="the build to measure (default: build/release)")
    mode = parser.add_mutually_exclusive_group()
    mode.add_argument("--only", action="append", choices=list(BENCHMARKS), metavar="NAME",
                      help=f"rerun this benchmark and keep the other results; can be repeated: {', '.join(BENCHMARKS)}")
    parser.add_argument("--update", action="append", choices=pages.SEPARATE, metavar="NAME",
                        help="run only this benchmark, and leave the rest of the pages alone; needs no kept results; "
                        f"can be repeated: {', '.join(pages.SEPARATE)}")
    mode.add_argument("--render", action="store_true", help="measure nothing; write the pages from the kept results")
    parser.add_argument("--quick", action="store_true",
                        help="only check that the benchmarks run; results and pages go to publish-quick in the build")
    parser.add_argument("--output", type=Path, metavar="DIR", help="write the pages under DIR, not in the source tree")
    arguments = parser.parse_args()
    if arguments.update and arguments.only:
        parser.error("give either --update or --only")
    return arguments


def check_origins(origins: dict[str, Origin]) -> None:
    first, *others = origins
    for name in others:
        for key, value in vars(origins[name]).items():
            if value != (expected := getattr(origins[first], key)):
                raise RuntimeError(f"results cannot be mixed: {key} is {value} for {name}, but {expected} for {first}; "
                                   "run all benchmarks again")


def read_tables(name: str, run: Run) -> tuple[Tables, bool]:
    """Also reports the rows without a result, and returns whether there are none."""
    tables = READERS[name](run)
    missing = [figure.label for table in tables.values() for figure in table.values() if not figure.is_complete]
    if missing:
        print(f"{name}: no result for {'; '.join(missing)}. See {run.directory}/output.txt", file=sys.stderr)
    return tables, not missing


def measure_all(arguments: argparse.Namespace, build: Path, results: Path) -> None:
    origin = find_origin(build, arguments.quick)
    if arguments.only:
        kept = {name: run.origin for name, run in load_runs(results).items() if name not in arguments.only}
        check_origins({"this run": origin, **kept})
    if not shutil.which("gnuplot"):
        raise RuntimeError("gnuplot is missing: .ci/install-packages build perf installs it and the peers")
    for target in ("product",) if arguments.update else ("all", "peers"):
        subprocess.run(["cmake", "--build", build, "--target", target], check=True)
    if not arguments.only and not arguments.update:
        shutil.rmtree(results, ignore_errors=True)
    for name in arguments.only or arguments.update or BENCHMARKS:
        start = time.monotonic()
        measure(name, build, results, origin)
        is_complete = read_tables(name, load_runs(results)[name])[1]
        print(f"{name}: {'done' if is_complete else 'incomplete'} after {time.monotonic() - start:.0f} s", flush=True)


def render(results: Path, root: Path, update: list[str] | None) -> bool:
    names = update or list(BENCHMARKS)
    runs = {name: run for name, run in load_runs(results).items() if name in names}
    if not runs or update and len(runs) < len(set(update)):
        raise RuntimeError(f"{results} has no results" + (f" of {' or '.join(update)}" if update else ""))
    if not update:
        check_origins({name: run.origin for name, run in runs.items()})
    some_run = next(iter(runs.values()))
    parts = [read_tables(name, replace(runs.get(name, some_run), directory=results / name)) for name in names]
    pages.write({name: table for tables, _ in parts for name, table in tables.items()}, runs, root, not update)
    print(f"wrote {root / pages.PAGE} and {root / pages.README}")
    return all(is_complete for _, is_complete in parts)


def main() -> int:
    arguments = parse_arguments()
    build = arguments.build.resolve()
    results = build / ("publish-quick" if arguments.quick else "publish")
    for each in signal.SIGINT, signal.SIGTERM:
        signal.signal(each, lambda number, _: sys.exit(128 + number))  # so that the running benchmark is stopped
    try:
        if not arguments.render:
            measure_all(arguments, build, results)
        root = arguments.output or (results if arguments.quick else SOURCE)
        return 0 if render(results, root, arguments.update) else 1
    except FAILURES as error:
        print(f"perf/publish: {error}", file=sys.stderr)
        return 2
