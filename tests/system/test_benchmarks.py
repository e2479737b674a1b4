# SPDX-License-Identifier: Apache-2.0
"""Every benchmark in perf/ runs, and reports in the common format. Its figures are not judged."""
import datetime
import json
import math
import re
import runpy
import subprocess

import pytest

from harness import BUILD, SOURCE

pytestmark = pytest.mark.full
BENCHMARKS = runpy.run_path(str(SOURCE / "perf/catalog.py"))["BENCHMARKS"]


def smoke(scratch, name, *arguments, status=0):
    file = scratch / "results.json"
    done = subprocess.run([SOURCE / "perf/run", name, "--build", BUILD, "--smoke", "--json", file, *arguments],
                          capture_output=True, text=True, timeout=900)
    assert done.returncode == status, done.stdout + done.stderr
    result = json.loads(file.read_text())["benchmarks"][name]
    assert result["is_smoke"] and (result["rows"] or status)
    for row in result["rows"]:
        assert f"| {row['label']}" in done.stdout
        assert row["samples"]["weft"] and all(row["samples"].values())
    return result


def assert_published(result):
    pages = "".join(page.read_text() for page in (SOURCE / "docs").rglob("*.md"))
    shown = re.findall(r"<!-- perf/publish: (.+?) (?:\||-->)", pages)
    assert {row["table"] for row in result["rows"]} <= {"targets", *shown}


@pytest.mark.parametrize("name", sorted(BENCHMARKS.keys() - {"cluster", "cpu", "anomalies"}))
def test_a_benchmark_fills_tables_of_the_manual(scratch, name):
    assert_published(smoke(scratch, name))


def test_a_labelled_spike_counts_as_found(scratch):
    times = [str(datetime.datetime(2020, 1, 1) + datetime.timedelta(minutes=5 * i)) for i in range(2000)]
    lines = [f"{time},{math.sin(i * i) + 100 * (1500 <= i < 1510)}\n" for i, time in enumerate(times)]
    for name in "a.csv", "b.csv":
        (scratch / name).write_text("timestamp,value\n" + "".join(lines))
    (scratch / "windows.json").write_text(json.dumps(dict.fromkeys(("a.csv", "b.csv"), [[times[1490], times[1600]]])))
    result = smoke(scratch, "anomalies", "--data", scratch)
    assert result["rows"][0]["samples"] == {"weft": [1], "Gaussian": [1]}
    assert_published(result)


def test_every_kind_of_cluster_row_is_measured(scratch):
    rows = {(row["table"], row["label"]): row for row in smoke(scratch, "cluster")["rows"]}
    assert len(rows) == 10 and all(len(row["samples"]) == 2 for row in rows.values())
    for key in ("dpdk", "64 B request and reply"), ("udp", "cache fetch throughput"), ("udp", "1 MiB MPI throughput"):
        for side in "weft", "peer":
            assert rows[key]["details"][f"{side} CPU µs"][0] > 0 and rows[key]["details"][f"{side} packets"][0] > 0
    assert rows["udp", "cache fetch throughput"]["details"]["peer copies"][0] > 0


def test_cpu_time_is_booked_to_the_roles_that_take_part(scratch):
    for row in smoke(scratch, "cpu", "--seconds", "0.2")["rows"]:
        roles = {"client", "server", "TCP", "TCP client", "TCP server", "TLS client", "TLS server"}
        if row["variant"] != "own memif":
            roles |= {"client's weftd", "server's weftd"}
        if "fetch" in row["label"]:
            roles.remove("server")  # weftd itself serves a blob
        assert {role for role, times in row["details"].items() if times[0] > 0} == roles, row


def test_a_part_that_exceeds_its_limit_is_reported_and_the_next_one_runs(scratch):
    errors = smoke(scratch, "cluster", "--limit", "1e-9", "fetch/udp/idle", "fetch/local/idle", status=2)["errors"]
    assert list(errors) == ["fetch/udp/idle", "fetch/local/idle"]
    assert all("no operation completed" in reason for reason in errors.values())


def test_another_build_takes_the_place_of_the_peers(scratch):
    for row in smoke(scratch, "locks", "--versus", BUILD)["rows"]:
        assert [name.split()[0] for name in row["samples"]] == ["weft", "weft"]
