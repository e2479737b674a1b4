# SPDX-License-Identifier: Apache-2.0
"""perf/cluster runs its workloads and reports them. Its figures are not judged."""
import json
import subprocess

import pytest

from harness import BUILD, SOURCE

pytestmark = pytest.mark.full


def smoke(scratch, *arguments):
    file = scratch / "results.json"
    done = subprocess.run([SOURCE / "perf/cluster", "--build", BUILD, "--smoke", "--json", file, *arguments],
                          capture_output=True, text=True, timeout=900)
    print(done.stdout, done.stderr)
    return done, {row["name"]: row for row in json.loads(file.read_text())["rows"]}


def test_every_kind_of_row_is_measured(scratch):
    done, rows = smoke(scratch)
    assert done.returncode == 0
    for name, row in rows.items():
        assert f"| {name} |" in done.stdout
        assert row["weft"]["samples"] and row["peer"]["samples"]
    for name in "request/dpdk/idle", "fetch/udp/idle", "mpi-stream/udp/idle":
        for side in "weft", "peer":
            assert rows[name][side]["cpu_us"] > 0 and rows[name][side]["packets"] > 0
    assert rows["fetch/udp/idle"]["peer"]["copies"] > 0


def test_cpu_time_is_booked_to_the_roles_that_take_part(scratch):
    file = scratch / "cpu.json"
    done = subprocess.run([SOURCE / "perf/cpu", "--build", BUILD, "--rounds", "1", "--seconds", "0.2",
                           "--blob-mib", "2", "--json", file], capture_output=True, text=True, timeout=900)
    print(done.stdout, done.stderr)
    assert done.returncode in (0, 1)
    for row in json.loads(file.read_text())["rows"]:
        client, server, *daemons = row["roles_us"].values()
        workload, transport = row["name"].split("/")[:2]
        has_daemons = transport not in ("tcp", "tls", "memif-own")
        assert client > 0 and row["to_tls"] > 0 and row["to_tcp"] > 0
        assert all(daemons) == has_daemons, row
        assert server > 0 or (workload == "fetch" and has_daemons), row  # weftd itself serves a blob


def test_a_row_that_exceeds_its_limit_is_reported_and_the_next_one_runs(scratch):
    done, rows = smoke(scratch, "--limit", "1e-9", "fetch/udp/idle", "fetch/local/idle")
    assert done.returncode == 1
    assert [row["status"] for row in rows.values()] == ["collapsed"] * 2
    assert "- fetch/udp/idle: no operation completed" in done.stdout
