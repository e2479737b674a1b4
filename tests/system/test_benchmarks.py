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


def version1_rows(scratch):
    document = json.loads((scratch / "results.json").read_text())
    assert document.keys() >= {"weft", "build_type", "kernel", "cpu", "cpus", "load", "smoke"}
    return {row["name"]: row for row in document["rows"]}


def script(name, *arguments):
    return subprocess.run([SOURCE / "perf" / name, *arguments], capture_output=True, text=True, timeout=900)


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
    old = version1_rows(scratch)
    assert len(old) == 10 and all(row["weft"]["value"] and row["ratio"] for row in old.values())
    assert old["fetch/udp/idle"]["weft"]["samples"] == rows["udp", "cache fetch throughput"]["samples"]["weft"]
    assert old["fetch/udp/idle"]["peer"]["copies"] > 0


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
    assert [row["status"] for row in version1_rows(scratch).values()] == ["collapsed"] * 2


def test_perf_cpu_writes_the_rows_of_version_1(scratch):
    done = script("cpu", "topic/tls", "--build", BUILD, "--smoke", "--json", scratch / "results.json")
    assert done.returncode == 0, done.stdout + done.stderr
    rows = version1_rows(scratch)
    assert list(rows) == ["topic/tcp", "topic/tls", "topic/udp"]
    for row in rows.values():
        assert row["totals_us"] == [pytest.approx(sum(row["roles_us"].values()), rel=0.01)]
        assert row["to_tls"] == row["totals_us"][0] / rows["topic/tls"]["totals_us"][0]


def test_perf_compare_adds_to_its_records_and_shows_them_again(scratch):
    options = BUILD, "--output", scratch, "--seconds", "0.05", "--sizes", "100"
    for system in "weft", "unix":
        done = script("compare", *options, "--rounds", "1", "--add", "--only", system, "--only", "nng")
        assert done.returncode == 0 and "left out: nng" in done.stderr, done.stderr
    result = json.loads((scratch / "compare.json").read_text())
    assert result["rounds"] == 2 and sum(result["records"].values()) == 10
    assert len(result["rows"]) == 10 - result["records"].get("changed", 0)
    assert all(row["round_trip_ns"] or row["per_second"] for row in result["rows"])
    assert (scratch / "compare.csv").read_text().count("\n") == 1 + len(result["rows"])
    assert script("compare", *options, "--rounds", "0").stdout == done.stdout
    assert script("compare", *options, "--cores", "1").returncode == 2


def test_perf_bars_gives_each_bar_its_verdict():
    done = script("bars", BUILD, "--rounds", "1", "--seconds", "0.05", "--only", "1")
    verdict, = re.findall(r"^  1  64 B round trip.* at most 1  (holds|falls short)$", done.stdout, re.MULTILINE)
    assert done.returncode == (verdict != "holds")
    retired = script("bars", BUILD, "--only", "n12")
    assert retired.returncode == 1 and "not measured" in retired.stdout


def test_another_build_takes_the_place_of_the_peers(scratch):
    for row in smoke(scratch, "locks", "--versus", BUILD)["rows"]:
        assert [name.split()[0] for name in row["samples"]] == ["weft", "weft"]
