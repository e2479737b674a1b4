# SPDX-License-Identifier: Apache-2.0
"""perf/publish keeps the result file, and generates the pages from it."""
import json
import runpy
import subprocess

import pytest

from harness import BUILD, SOURCE

pytestmark = pytest.mark.ci
PAGE, RESULTS = "docs/reference/performance.md", "perf/results/results.json"


def row(label, unit, samples, **fields):
    return {"table": "udp", "label": label, "unit": unit, "samples": samples, **fields}


def store(root, *rows, **fields):
    result = {"commit": "abc", "date": "2020-01-01", "build_type": "release", "machine": "a machine", "peers": "",
              "rows": rows, **fields}
    (root / RESULTS).write_text(json.dumps({"version": 2, "benchmarks": {"cluster": result}}))


def publish(root, *arguments, status=0):
    done = subprocess.run([SOURCE / "perf/publish", "--root", root, *arguments], capture_output=True, text=True,
                          timeout=600)
    assert done.returncode == status, done.stdout + done.stderr
    return done.stdout + done.stderr


@pytest.fixture
def root(scratch):
    for folder in "docs/reference", "docs/pictures", "perf/results":
        (scratch / folder).mkdir(parents=True)
    for page, blocks in (PAGE, ["origin", "behind", "udp", "udp | plot | udp.svg | A plot", "zones | variants"]), \
            ("README.md", ["readme"]):
        (scratch / page).write_text("# Top\n" + "".join(f"<!-- perf/publish: {name} -->\n<!-- end -->\n"
                                                        for name in blocks))
    store(scratch, row("1 MiB throughput", "µs", {"weft": [10, 22, 30], "TLS": [20, 40, 19], "gRPC": [50]}))
    publish(scratch, "--render")
    return scratch


def test_both_pages_show_the_ratio_of_medians_to_the_best_peer(root):
    for page, label in (PAGE, "1 MiB throughput"), ("README.md", "1 MiB throughput (only weft polls)"):
        assert f"{label} | 22 µs | 20 µs | **1.10x** † |" in (root / page).read_text()


@pytest.mark.parametrize("ours, machine", [(40, "a machine (no VAES)"), (160, "a machine")])
def test_the_readmes_sentences_follow_the_results_and_the_cpu(root, ours, machine):
    store(root, row("1 MiB MPI throughput", "MB/s", {"weft": [ours], "Open MPI": [100]}), machine=machine)
    publish(root, "--render")
    text = (root / "README.md").read_text()
    assert ("carries large messages 2.5 times as fast" in text) == (ours < 100)
    assert ("is from a CPU without VAES" in text) == ("no VAES" in machine)


def test_the_list_has_every_loss_and_failure_but_no_win_or_baseline(root):
    more, less = {"weft": [2], "TLS": [1]}, {"weft": [1], "TLS": [2]}
    store(root, row("slow", "µs", more), row("quick", "µs", less), row("narrow", "MB/s", less, variant="plain"),
          row("wide", "MB/s", more), row("bound", "µs", more, is_baseline=True), errors={"fetch": "failed"})
    publish(root, "--render")
    assert "- [Top](#top): slow; narrow (plain).\n- These parts of `cluster` failed" in (root / PAGE).read_text()
    assert "behind in 2 of the manual's 4 comparisons" in (root / "README.md").read_text()


@pytest.mark.parametrize("theirs, line, caption", [("far", "| 8 ns | 4 ns |", "1 to 3 samples, far cores"),
                                                   ("mid", "| 1.5 ns | 4 ns | 0.38x † |", "mixed cores")])
def test_systems_are_compared_at_a_core_distance_that_they_share(root, theirs, line, caption):
    store(root, row("trip", "ns", {"weft": [1, 2, 8], "UCX": [4, 4, 4], "slow": [99]},
                    distances={"weft": ["near", "near", "far"], "UCX": [theirs] * 3, "slow": ["mixed"]}))
    publish(root, "--render")
    assert line in (root / PAGE).read_text() and caption in (root / PAGE).read_text()


@pytest.mark.parametrize("file, old, new, status, message", [
    ("README.md", "1.10x", "0.91x", 1, "README.md:2: the block 'readme' differs"),
    (RESULTS, "[50]", "[60]", 1, "udp.svg:1: the plot differs"),
    (RESULTS, '"udp"', '"new"', 1, "no page shows the table 'new'"),
    (RESULTS, '"commit"', '"is_smoke": true, "commit"', 2, "smoke run"),
    (RESULTS, '"version": 2', '"version": 3', 2, "its version is 3"),
    (RESULTS, "}}}", "", 2, "is not a result file")])
def test_the_check_finds(root, file, old, new, status, message):
    assert publish(root, "--check") == ""
    (root / file).write_text((root / file).read_text().replace(old, new))
    assert message in publish(root, "--check", status=status)


@pytest.mark.full
def test_a_rerun_goes_on_after_a_failure_and_keeps_earlier_results(root):
    (build := root / "build/perf").mkdir(parents=True)
    for name in "libweft.so", "CMakeCache.txt", "perf/zones":  # but not the program of the benchmark "rack"
        (build.parent / name).symlink_to(BUILD / name)
    output = publish(root, "--build", build.parent, "--no-build", "--scale", "10", "--only", "rack", "zones", status=1)
    assert "perf/publish --only rack\n" in output
    for text in "| 22 µs |", "commit `abc`", "These parts of `rack` failed", "| near neighbours |":
        assert text in (root / PAGE).read_text()


def test_a_benchmark_that_exceeds_its_time_is_stopped_and_its_earlier_result_stays(root):
    (build := root / "build").mkdir()
    for name in "libweft.so", "CMakeCache.txt":
        (build / name).symlink_to(BUILD / name)
    output = publish(root, "--build", build, "--no-build", "--scale", "1e-6", "--only", "cluster", status=1)
    assert "cluster: stopped after" in output and "| 22 µs |" in (root / PAGE).read_text()
    assert "these results are incomplete" in (root / "README.md").read_text()


def test_a_small_difference_of_single_timings_may_be_noise(root):
    store(root, *(row(f"{ours} {unit}", unit, {"weft": [ours], "TLS": [10]})
                  for ours, unit in ((11, "µs"), (20, "µs"), (12, "MiB"))))
    publish(root, "--render")
    for cell in "**1.10x** † |", "**2.00x** |", "**1.20x** |":
        assert cell in (root / PAGE).read_text()


def test_no_result_may_be_missing_once_all_benchmarks_have_run(root):
    document = json.loads((root / RESULTS).read_text())
    for name in runpy.run_path(str(SOURCE / "perf/catalog.py"))["BENCHMARKS"]:
        document["benchmarks"].setdefault(name, {**document["benchmarks"]["cluster"], "rows": []})
    (root / RESULTS).write_text(json.dumps(document))
    output = publish(root, "--render", status=1)
    assert "a block has no results" in output and "the row 'lock and unlock' has no result" in output
