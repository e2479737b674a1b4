# SPDX-License-Identifier: Apache-2.0
"""Runs a benchmark in private namespaces, collects its samples, and reports them.

A benchmark is a module that catalog.py lists. It has a function `measure(run)`, and may have `PARTS`, the names of
the parts that can run alone, and a function `add_options(parser)`.
"""
import argparse
import contextlib
import fnmatch
import importlib
import math
import os
import signal
import subprocess
import sys
import time
from collections.abc import Callable, Iterator, Mapping
from pathlib import Path
from typing import Any

import baseline
from catalog import BENCHMARKS
from groups import SOURCE, Group
from results import rows, tables
from results.origin import new_result

WEFT = rows.WEFT
UNPUBLISHED = "targets"  # the table for rows that only check a target
UNFINISHED = "the rest"


class Run:
    def __init__(self, name: str, options: argparse.Namespace, parts: list[str]) -> None:
        self.name, self.options, self.parts = name, options, parts
        self.build: Path = options.build.resolve()
        self.is_smoke: bool = options.smoke
        self.deadline = time.monotonic() + options.budget
        self.round = 0
        self.extra_fields: Callable[[], dict[str, object]] = dict  # for the top level of the JSON file
        self.result = new_result(self.build, self.is_smoke)
        self.result.errors[UNFINISHED] = "the benchmark was stopped"

    def rounds(self) -> Iterator[int]:
        """At least one round, and more while they fit in the budget."""
        for self.round in range(1 if self.is_smoke else self.options.rounds):
            began = time.monotonic()
            yield self.round
            if 2 * time.monotonic() - began > self.deadline:
                break

    def repeat(self, measure_part: Callable[[str], None]) -> None:
        """Measures the chosen parts in rounds. One that fails is left out from then on."""
        for _ in self.rounds():
            for part in self.parts:
                if part not in self.result.errors:
                    with self.attempt(part):
                        measure_part(part)

    def repeat_in_groups(self, parts: Mapping[str, Callable[["Run", Group], None]]) -> None:
        """As repeat, with a new group for each part in each round."""
        def measure_part(part: str) -> None:
            with Group(self.build) as group:
                parts[part](self, group)

        self.repeat(measure_part)

    @contextlib.contextmanager
    def attempt(self, part: str) -> Iterator[None]:
        began = time.monotonic()
        try:
            yield
        except (OSError, RuntimeError, subprocess.SubprocessError, ArithmeticError, LookupError, ValueError) as error:
            self.result.errors[part] = f"{type(error).__name__}: {error}"
            self.save()
        print(f"{part}: {self.result.errors.get(part, 'done')} ({time.monotonic() - began:.1f} s)", file=sys.stderr)

    def add(self, table: str, label: str, unit: str, samples: Mapping[str, float],
            details: Mapping[str, float] | None = None, distances: Mapping[str, str] | None = None,
            **fields: Any) -> None:
        """Adds one sample of each system to a row. The fields are those of rows.Row."""
        if WEFT not in samples or not all(0 <= value < math.inf for value in samples.values()):
            raise RuntimeError(f"{label} has no valid result: {samples}")
        new = rows.Row(table, label, unit, **fields)
        row = next((row for row in self.result.rows if (row.table, row.title) == (table, new.title)), new)
        if row is new:
            self.result.rows.append(row)
        for kept, added in (row.samples, samples), (row.details, details or {}):
            for name, value in added.items():
                kept.setdefault(name, []).append(float(f"{value:.5g}"))
        for name, distance in (distances or {}).items():
            row.distances.setdefault(name, []).append(distance)
        self.save()

    def save(self) -> None:
        if self.options.json:
            signal.pthread_sigmask(signal.SIG_BLOCK, (signal.SIGINT, signal.SIGTERM))  # so that the file is whole
            rows.save(self.options.json, {self.name: self.result}, self.extra_fields())
            signal.pthread_sigmask(signal.SIG_UNBLOCK, (signal.SIGINT, signal.SIGTERM))

    def report(self) -> int:
        """Prints the rows, and returns the exit status."""
        for table in dict.fromkeys(row.table for row in self.result.rows):
            chosen = [row for row in self.result.rows if row.table == table]
            print(f"\n## {table}\n{tables.by_row(chosen)}\n")
            for row in chosen:
                if more := [*row.details, *(name for name in row.samples if name not in (WEFT, row.peer))]:
                    print(f"- {row.title}:", "; ".join(f"{name} {tables.number(row.median(name))}" for name in more))
        missed = [row for row in self.result.rows if not row.meets_target and not self.is_smoke]
        for row in missed:
            print(f"missed: {row.table}: {row.title}: {tables.ratio_text(row) or tables.value_text(row)} is outside "
                  f"{row.at_least or 0:g} to {row.at_most or math.inf:g}")
        for part, reason in self.result.errors.items():
            print(f"not measured: {part}: {reason}")
        return 2 if self.result.errors else 1 if missed else 0


def positive(text: str) -> float:
    if not 0 < float(text) < 1e6:
        raise ValueError(text)
    return float(text)


def versus_parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(add_help=False)
    parser.add_argument("--versus", metavar="BUILD", help="compare with this other build of weft instead of the peers; "
                        "the word `release` builds the last release")
    return parser


def make_parser(name: str, description: str | None) -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(f"perf/run {name}", description=description, epilog="Exit status: 0 measured, "
                                     "1 a target is missed, 2 something was not measured.", parents=[versus_parser()])
    parser.add_argument("patterns", nargs="*", metavar="PART", help="names or patterns (default: all)")
    parser.add_argument("--list", action="store_true", help="print the names of the parts, and exit")
    parser.add_argument("--build", type=Path, default=SOURCE / "build/release",
                        help="the build to measure (default: build/release)")
    parser.add_argument("--rounds", type=int, default=BENCHMARKS[name].rounds, help="(default: %(default)s)")
    parser.add_argument("--budget", type=float, default=BENCHMARKS[name].seconds, metavar="SECONDS",
                        help="start no further round that would end later (default: %(default)s, unless --rounds "
                        "is given)")
    parser.add_argument("--json", type=Path, metavar="FILE", help="also write the samples to FILE")
    parser.add_argument("--smoke", action="store_true", help="only check that it runs; the figures mean nothing")
    return parser


def matching(parts: list[str], patterns: list[str]) -> list[str]:
    return [part for part in parts if any(fnmatch.fnmatchcase(f"{part}/", f"{pattern}/*") for pattern in patterns)]


def exit_on_signals() -> None:
    """By an exception, so that processes are stopped and files removed."""
    for each in signal.SIGINT, signal.SIGTERM:
        signal.signal(each, lambda number, _: sys.exit(128 + number))


def isolate() -> None:
    """Restarts the program in namespaces that no process outlives."""
    if not os.environ.pop("WEFT_PERF_ISOLATED", ""):
        user = ["--map-root-user"] if os.geteuid() else []
        os.execvpe("unshare", ["unshare", *user, "--net", "--ipc", "--pid", "--kill-child", "--mount-proc",
                               sys.executable, "-B", *sys.argv], {**os.environ, "WEFT_PERF_ISOLATED": "1"})
    os.environ["PATH"] += ":/usr/sbin"
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)


def main(words: list[str]) -> int:
    chooser = argparse.ArgumentParser("perf/run", description="Runs one benchmark. NAME --help describes it.")
    chooser.add_argument("name", choices=list(BENCHMARKS), metavar="NAME", help=", ".join(BENCHMARKS))
    name = chooser.parse_args(words[:1]).name
    module = importlib.import_module(BENCHMARKS[name].module)
    parser, parts = make_parser(name, module.__doc__), list(getattr(module, "PARTS", ["all"]))
    if hasattr(module, "add_options"):
        module.add_options(parser)
    if any(word.startswith("--rounds") for word in words):
        parser.set_defaults(budget=math.inf)
    options = parser.parse_intermixed_args(words[1:])
    for pattern in options.patterns:
        if not matching(parts, [pattern]):
            parser.error(f"no part matches {pattern}; --list shows them")
    parts = matching(parts, options.patterns or ["*"])
    if options.list:
        print("\n".join(parts))
        return 0
    if options.versus not in (None, "release") and not Path(options.versus, "libweft.so").exists():
        parser.error(f"{options.versus} has no libweft.so: --versus takes a build directory, or the word `release`")
    if not (options.build / "libweft.so").exists():
        parser.error(f"{options.build} has no libweft.so: build it, or name another directory with --build")
    if options.rounds < 1:
        parser.error("--rounds must be at least 1")
    if options.json and (options.json.is_dir() or not os.access(options.json.parent, os.W_OK)):
        parser.error(f"{options.json} cannot be written")
    isolate()
    exit_on_signals()
    run = Run(name, options, parts)
    with run.attempt("all"):
        if options.versus:
            other = baseline.build_last_release(run.build) if options.versus == "release" else Path(options.versus)
            run.deadline = time.monotonic() + 2 * options.budget
            baseline.compare(run.result, run.build, other.resolve(), versus_parser().parse_known_args(words)[1],
                             run.rounds())
        else:
            module.measure(run)
    del run.result.errors[UNFINISHED]
    run.save()
    return run.report()
