# SPDX-License-Identifier: Apache-2.0
"""Measures the four applications of docs/guide/applications.md on five hosts, alone and together.

It runs their test, with 5 ms between a process's operations. A part whose checks fail is reported with its figures.
"""
import contextlib
from xml.etree import ElementTree

from groups import SOURCE, Group
from runner import WEFT, Run

OPERATIONS = {"render": "call", "feed": "delivery", "model": "shard", "solver": "rank's step"}
PARTS = [*OPERATIONS, "together"]
FIGURES = {"rate": ("rate", "/s"), "p50": ("latency, p50", "ms"), "p99": ("latency, p99", "ms"),
           "cpu": ("CPU time per {}", "ms"), "memory": ("peak memory of a process", "MiB")}


def run_test(run: Run, part: str) -> ElementTree.Element:
    with Group(run.build) as group:
        report = group.directory / "report.xml"
        with contextlib.suppress(RuntimeError):  # the report says why
            group.run(SOURCE / "tests/system/run", run.build,
                      SOURCE / f"tests/system/test_applications.py::test_on_five_hosts[{part}]",
                      f"--junitxml={report}", "-o", "junit_family=legacy",
                      env={"WEFT_APPLICATIONS_PAUSE_MS": "100" if run.is_smoke else "5", "TMPDIR": "/tmp"})
        if not report.exists():
            raise RuntimeError("pytest did not run: see `.ci/install-packages build perf`")
        return ElementTree.parse(report).getroot()


def measure(run: Run) -> None:
    def measure_part(part: str) -> None:
        report = run_test(run, part)
        for figure in report.iter("property"):
            name, key = figure.attrib["name"].split()
            label, unit = FIGURES[key]
            run.add("applications", f"{name}: {label.format(OPERATIONS[name])}", unit,
                    {WEFT: float(figure.attrib["value"])}, variant="together" if part == "together" else "alone")
        for problem in *report.iter("failure"), *report.iter("error"), *report.iter("skipped"):
            raise RuntimeError(problem.attrib["message"].partition("\n")[0])

    run.repeat(measure_part)
