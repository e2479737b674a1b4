# SPDX-License-Identifier: Apache-2.0
"""Runs the benchmarks, stores their results in perf/results/results.json, and generates the pages from that file.

It takes at most 20 minutes, after bringing the build up to date, and needs root and an otherwise idle machine.
It saves after each benchmark, and goes on if one fails. Their output stays in the build's folder `publish`.
"""
import argparse
import os
import signal
import subprocess
import sys
import time
from pathlib import Path

from catalog import BENCHMARKS
from groups import SOURCE
from runner import UNPUBLISHED, exit_on_signals

from .origin import new_result
from .pages import Pages
from .rows import Result, load, save

RESULTS = Path("perf/results/results.json")
LIMIT_SECONDS = 1180


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__, epilog="Exit status: 0 done, 1 a benchmark failed or a page "
                                     "differs, 2 wrong usage or another error.")
    parser.add_argument("--build", type=Path, default=SOURCE / "build/release",
                        help="the build to measure (default: build/release)")
    parser.add_argument("--root", type=Path, default=SOURCE, metavar="DIR",
                        help="a copy of the pages and the result file, to use instead of the source tree's")
    parser.add_argument("--scale", type=float, default=1, help="multiplies the time budgets and the limit")
    parser.add_argument("--no-build", action="store_true", help="measure the build as it is")
    mode = parser.add_mutually_exclusive_group()
    mode.add_argument("--only", action="extend", nargs="+", choices=list(BENCHMARKS), metavar="NAME",
                      help=f"rerun these and keep the other results: {', '.join(BENCHMARKS)}")
    mode.add_argument("--render", action="store_true", help="only generate the pages")
    mode.add_argument("--check", nargs="*", type=Path, metavar="PAGE", help="only print how the pages differ")
    return parser.parse_args()


def measure(name: str, build: Path, budget_seconds: float, limit_seconds: float) -> Result:
    file = build / "publish" / f"{name}.json"
    file.parent.mkdir(exist_ok=True)
    file.unlink(missing_ok=True)
    command = SOURCE / "perf/run", name, *BENCHMARKS[name].published, "--build", build, "--json", file
    with file.with_suffix(".log").open("w") as log:
        process = subprocess.Popen([*map(str, command), f"--budget={budget_seconds}"], stdin=subprocess.DEVNULL,
                                   stdout=log, stderr=log, start_new_session=True)
    try:
        process.wait(limit_seconds)
    except subprocess.TimeoutExpired:
        print(f"{name}: stopped after {limit_seconds:.0f} s", flush=True)
    finally:
        stop(process)
    result = load(file)[name] if file.exists() else new_result(build, False)
    if not result.rows and not result.errors:
        result.errors["all"] = f"see {log.name}"
    return result


def stop(process: subprocess.Popen[bytes]) -> None:
    if process.poll() is None:
        os.killpg(process.pid, signal.SIGTERM)
        try:
            process.wait(5)
        except subprocess.TimeoutExpired:
            process.kill()
            process.wait()


def measure_all(names: list[str], build: Path, root: Path, scale: float) -> bool:
    """The remaining benchmarks share the time that the earlier ones have left."""
    for name in names:
        if not (path := SOURCE / BENCHMARKS[name].needs.format(build=build)).exists():
            print(f"{name} will fail unless {path} is installed: see docs/reference/cluster-benchmark.md", flush=True)
    failed, began = [], time.monotonic()
    planned = [scale * BENCHMARKS[name].seconds for name in names]
    for index, name in enumerate(names):
        elapsed = time.monotonic() - began
        budget = planned[index] * max(0, sum(planned) - elapsed) / sum(planned[index:])
        limit = min(max(budget, planned[index]) * 1.5 + 40 * scale, LIMIT_SECONDS * scale - elapsed)
        result = measure(name, build, budget, max(0, limit))
        print(f"{name}: {len(result.rows)} rows in {time.monotonic() - began - elapsed:.0f} s", flush=True)
        for part, reason in result.errors.items():
            print(f"{name}: {part} failed: {reason}", flush=True)
        failed += [name] * bool(result.errors)
        result.rows = [row for row in result.rows if row.table != UNPUBLISHED]
        result.errors = dict.fromkeys(result.errors, "failed")  # the reasons name this machine's files
        results = load(root / RESULTS)
        if result.rows or name not in results:  # otherwise the earlier result stays, under its own commit
            results[name] = result
        results[name].errors |= result.errors
        results = {each: results[each] for each in BENCHMARKS if each in results}
        save(root / RESULTS, results)
        try:
            Pages(results, root).write()
        except (OSError, subprocess.CalledProcessError) as error:  # the final check reports the stale page
            print(f"perf/publish: {error}", file=sys.stderr)
    if failed:
        print(f"To rerun what failed: perf/publish --only {' '.join(failed)}")
    return not failed


def main() -> int:
    arguments = parse_arguments()
    build, root, is_complete = arguments.build.resolve(), arguments.root.resolve(), True
    exit_on_signals()
    try:
        if any(result.is_smoke for result in load(root / RESULTS).values()):
            raise RuntimeError(f"{RESULTS} has the figures of a smoke run")
        if arguments.render:
            Pages(load(root / RESULTS), root).write()
        elif arguments.check is None:
            if not arguments.no_build:
                targets = "product", "rack_probe", "fan_out_probe"
                subprocess.run(["cmake", "--build", build, "--target", *targets], check=True)
            is_complete = measure_all(arguments.only or list(BENCHMARKS), build, root, arguments.scale)
        pages = Pages(load(root / RESULTS), root)
        for difference in pages.differences(arguments.check or pages.texts):
            print(difference)
            is_complete = False
        return 0 if is_complete else 1
    except (OSError, RuntimeError, subprocess.SubprocessError) as error:
        print(f"perf/publish: {error}", file=sys.stderr)
        return 2
