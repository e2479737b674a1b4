# SPDX-License-Identifier: Apache-2.0
"""Runs a benchmark on two builds in turn, for `perf/run --versus`."""
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

from groups import SOURCE
from results import rows
from results.origin import cmake_setting
from results.rows import WEFT, Result, Row

LAST_RELEASE = "6cf9dbfc"
TOLERANCE = 1.2
CLEAR_UNIONS = "-fzero-init-padding-bits=unions"


def toolchain_options(current: Path) -> list[str]:
    """The current build's compiler, with the defaults of the older toolchain, which the release relies on."""
    flags = CLEAR_UNIONS if CLEAR_UNIONS in (current / "compile_commands.json").read_text() else ""
    linker = [f"-DCMAKE_{kind}_LINKER_FLAGS=-Wl,--enable-new-dtags,--as-needed" for kind in ("EXE", "SHARED", "MODULE")]
    return [f"-DCMAKE_C_COMPILER={cmake_setting(current, 'CMAKE_C_COMPILER')}", f"-DCMAKE_C_FLAGS={flags}", *linker]


def build_last_release(current: Path) -> Path:
    """Builds it once, and gives it the peers and data that are installed for the current build."""
    source = SOURCE / "build" / LAST_RELEASE
    build = source / "build/release"
    print(f"building the last release in {build}", file=sys.stderr)
    clone: list[list[str | Path]] = [["git", "clone", "--quiet", "--no-checkout", SOURCE, source]]
    rest: list[list[str | Path]] = [["git", "-C", source, "checkout", "--quiet", LAST_RELEASE],
                                    ["cmake", "-S", source, "--preset", "release", *toolchain_options(current)],
                                    ["cmake", "--build", build, "--target", "product", "rack_probe"]]
    for command in rest if source.exists() else clone + rest:
        subprocess.run(command, check=True, stdout=sys.stderr)
    links = {source / "build" / name: SOURCE / "build" / name for name in ("ucx-1.22", "nab")}
    for link, target in (links | {build / "conda": current / "conda"}).items():
        if target.exists() and not link.is_symlink():
            link.symlink_to(target)
    return build


def measure_once(build: Path, words: list[str]) -> Result:
    """By the build's own scripts, which match its programs and bindings, unless they lack the benchmark."""
    script = Path(cmake_setting(build, "CMAKE_HOME_DIRECTORY"), "perf/run")
    if not script.exists() or subprocess.run([script, words[0], "--list"], capture_output=True).returncode:
        script = SOURCE / "perf/run"
    with tempfile.TemporaryDirectory() as directory:
        file = Path(directory, "result.json")
        subprocess.run([script, *words, "--build", build, "--rounds", "1", "--json", file], stdout=subprocess.DEVNULL)
        if not file.exists():
            raise RuntimeError(f"{script} gave no result for {build}")
        return rows.load(file)[words[0]]


def add_samples(into: list[Row], row: Row, system: str) -> None:
    same = next((each for each in into if (each.table, each.title) == (row.table, row.title)), None)
    if not same:
        into.append(same := Row(row.table, row.label, row.unit, row.variant))
    same.samples.setdefault(system, []).extend(row.samples[WEFT])
    if WEFT in row.distances:
        same.distances.setdefault(system, []).extend(row.distances[WEFT])


def with_target(row: Row) -> Row:
    if row.ratio is None or row.may_be_noise:
        return row
    return replace(row, at_least=1 / TOLERANCE) if row.is_more_better else replace(row, at_most=TOLERANCE)


def compare(result: Result, current: Path, other: Path, words: list[str], rounds: Iterator[int]) -> None:
    """Fills result with rows whose peer is the other build. The builds take turns at going first."""
    builds = [(WEFT, current), (f"weft {cmake_setting(other, 'CMAKE_PROJECT_VERSION')}", other)]
    merged: list[Row] = []
    for number in rounds:
        for system, build in builds[::-1] if number % 2 else builds:
            measured = measure_once(build, words)
            result.errors |= {f"{part} on {system}": reason for part, reason in measured.errors.items()}
            for row in measured.rows:
                add_samples(merged, row, system)
        result.rows = [with_target(row) for row in merged if WEFT in row.samples]
    for row in merged:
        if len(row.samples) == 1:
            print(f"not compared: {row.table}: {row.title}: only {next(iter(row.samples))} has it")
    if not any(row.peer for row in result.rows):
        raise RuntimeError("the two builds have no row in common")
