# SPDX-License-Identifier: Apache-2.0
"""Opens the files that each release wrote with write-cluster-files."""
import itertools
import json
import shutil
import sys
from pathlib import Path

import pytest

from builds import HERE, releases_from, run
from cluster import all_alive, await_states, status, succeed
from cluster_files import PCI, hosts_at, index_version, perf_report, record_command, start
from harness import BUILD, Host, Network, eventually
from topic_helpers import numbers

FROM_0_4 = pytest.mark.parametrize("manifest", releases_from("6cf9dbfc"), indirect=True)


@pytest.fixture(autouse=True, params=releases_from("da019cb8"))
def manifest(request: pytest.FixtureRequest, scratch: Path) -> dict[str, str]:
    run("tar", "--extract", "--no-same-owner", "--file", HERE / f"cluster-{request.param}.tar.xz", "-C", scratch)
    found = json.loads((scratch / "manifest.json").read_text())
    for settings in scratch.glob("h?/weftd.yaml"):
        settings.write_text(settings.read_text().replace(found["directory"], str(scratch)))
    return {"written_at": "1700000000", **found}  # the manifest of 0.3.0 has no time


@pytest.fixture
def hosts(network: Network, manifest: dict[str, str]) -> list[Host]:
    return hosts_at(network, 3, int(manifest["written_at"]) + 600)


def start_all(hosts: list[Host]) -> None:
    for host in hosts:
        start(host)
    await_states(hosts, all_alive(hosts))
    for host in hosts:
        host.await_cluster()


def test_the_cluster_starts_and_its_token_admits_a_host(hosts: list[Host], network: Network,
                                                        manifest: dict[str, str]) -> None:
    start_all(hosts)
    new, = hosts_at(network, 1, int(manifest["written_at"]) + 600)
    new.run("weft", "join", manifest["token"], "--dir", new.name, "--timeout", "50s")
    start(new)
    new.await_cluster()
    assert {status(host)["group"] for host in [*hosts, new]} == {manifest["group"]}
    assert "the rules of the cluster" in new.run("weft", "state", "set", "flag", 1, check=False).stderr
    hosts[1].run("weft", "token", "revoke", manifest["token"], "--dir", hosts[1].name, "--timeout", "50s")


def test_saved_rules_apply_without_a_leader(hosts: list[Host]) -> None:
    start(hosts[0])
    eventually(lambda: "the rules of the cluster" in hosts[0].run("weft", "state", "set", "a", 1, check=False).stderr)


def test_a_named_recording_continues(hosts: list[Host]) -> None:
    start_all(hosts)
    *recording, user = hosts
    assert "orders" in succeed(user, "topics", "recordings", "ls")
    for recorder in [host.start(*record_command(host)) for host in recording]:
        recorder.expect("as recorder")
    user.run("weft", "pub", "--wait", 2, "orders", input=numbers(110, 101))
    assert user.run("weft", "sub", "--cursor", "cursor", "--count", 50, "orders").stdout == numbers(110, 61)
    assert user.run("weft", "sub", "--from", "start", "--count", 110, "orders").stdout == numbers(110)


@FROM_0_4
def test_each_recorder_serves_its_copy_of_a_replicated_log(hosts: list[Host], scratch: Path) -> None:
    assert len(list(scratch.glob("h?/orders/replica"))) == 2
    start_all(hosts)
    *recording, user = hosts
    recorders = [host.start(*record_command(host)) for host in recording]
    eventually(lambda: "in-sync" in succeed(user, "topics", "recordings", "ls"))
    user.run("weft", "pub", "--wait", 2, "orders", input="101\n")
    for recorder in recorders:
        recorder.expect("as recorder")
        read = user.run("weft", "sub", "--from", "start", "--count", 101, "--recorder", recorder.stdout.split()[-1],
                        "orders")
        assert (read.stdout, read.stderr) == (numbers(101), "")


@FROM_0_4
def test_a_host_with_only_its_identity_returns_to_its_cluster(hosts: list[Host], scratch: Path,
                                                              manifest: dict[str, str]) -> None:
    assert json.loads((scratch / "h1/data/tls/cluster").read_text())["group"] == manifest["group"]
    shutil.rmtree(scratch / "h1/data/store")
    start_all(hosts)
    assert status(hosts[0])["group"] == manifest["group"]


@FROM_0_4
@pytest.mark.full
def test_a_cluster_report_keeps_its_fields(hosts: list[Host], scratch: Path) -> None:
    start_all(hosts)
    old, new = json.loads((scratch / "report.json").read_text()), json.loads(perf_report(hosts[0]))
    assert old.keys() <= new.keys() and old["version"] == new["version"]
    for key in "hosts", "flows":
        assert set.intersection(*map(set, old[key])) <= set.union(*map(set, new[key]))


def test_cache_indexes_and_an_array_are_read(hosts: list[Host], network: Network, manifest: dict[str, str]) -> None:
    assert [index_version(host) for host in hosts] == [2, 2, 3]
    network.block(*itertools.combinations(hosts, 2))  # so that each can have the blob only from its own disk
    for host in hosts:
        start(host)
    for host in hosts:
        succeed(host, "cache", "get", "--local", manifest["array"], "-o", f"{host.name}.array")
    network.block()
    assert succeed(hosts[0], "cache", "get", manifest["unconfirmed"]) == "unconfirmed"
    script = "import sys, weft; a = weft.Cache(timeout=60).get_array(sys.argv[1]); print(a.dtype, a.shape, *a.flat)"
    read = hosts[0].run(sys.executable, "-c", script, manifest["array"],
                        env={"PYTHONPATH": str(BUILD / "apps/bindings/python")})
    assert read.stdout == f"float32 (2, 3, 4) {' '.join(f'{n}.0' for n in range(24))}\n"


def test_the_record_of_a_nic_is_repeated_and_undone(network: Network) -> None:
    host, plan = network.host(), ("weft", "nic", "setup", "--dry-run", "--root", "nic", PCI)
    assert "dpdk:10.77.0.4:7000" in host.run(*plan).stdout
    undo = host.run(*plan, "--undo").stdout
    assert f"bind {PCI} to i40e, and restore eth0" in undo and "release 64 huge pages" in undo
