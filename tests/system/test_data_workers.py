# SPDX-License-Identifier: Apache-2.0
"""weftd's data workers: where they run, and how they share the NICs' queues."""
import json
import os

import pytest

from cluster import NEEDS_DPDK, ask
from harness import SOURCE, eventually

MIB = 1 << 20
SHARE = "--security", "none", "--share", "udp:10.0.0.1:7000"


def plan(host, env, *options):
    return json.loads(host.run("weftd", *options, "--dry-run", "--json", env=env).stdout)


def by_worker(host, metric):
    series = ask(host, "stats", "--by", "node,worker", metric).get("series", [])
    return {(one["labels"]["node"], one["labels"]["worker"]): one["value"] for one in series}


def fetch(source, target, size):
    (source.directory / "blob").write_bytes(os.urandom(size))
    blob = source.run("weft", "cache", "put", "blob").stdout.split()[0]
    target.run("weft", "cache", "get", blob, "-o", "fetched")
    assert (target.directory / "fetched").read_bytes() == (source.directory / "blob").read_bytes()


@pytest.mark.parametrize("cores, workers", [(2, 1), (8, 2), (32, 4)])
def test_the_default_suits_the_host(host, cores, workers):
    chosen = plan(host, {"HWLOC_SYNTHETIC": f"package:2 numa:1 core:{cores} pu:2"}, *SHARE)
    cpus = [worker["cpu"] for worker in chosen["workers"]]
    assert [worker["queue"] for worker in chosen["workers"]] == list(range(workers))
    cpus += int(chosen["control"]["cpus"]), int(chosen["overlay"]["cpus"])
    assert len({cpu // 2 for cpu in cpus}) == workers + 2, "each has a whole core"
    assert not chosen["degraded"]


def test_the_overlay_gets_a_core_before_a_second_worker_does(host):
    chosen = plan(host, {"HWLOC_SYNTHETIC": "package:2 numa:1 core:16 pu:1"}, *SHARE, "--worker-cores", "2-3")
    assert len(chosen["workers"]) == 1 and chosen["overlay"]["own_core"]


def test_workers_run_on_the_numa_nodes_of_their_nics(host):
    chosen = plan(host, {"HWLOC_XMLFILE": f"{SOURCE}/tests/numa/topo/two_nodes.xml"}, "--security", "none",
                  "--share", "udp:10.0.0.1:7000,second=udp:10.1.0.1:7000", "--devices", "eth1,eth0",
                  "--data-workers", 2)
    places = [(worker["name"], worker["queue"], worker["numa"]) for worker in chosen["workers"]]
    assert places == [("member", 0, 1), ("second", 0, 0), ("member", 1, 1), ("second", 1, 0)]


def test_more_workers_than_can_be_pinned_are_refused(host):
    done = host.run("weftd", *SHARE, "--data-workers", 4, "--require", "pinning", "--dry-run", check=False,
                    env={"HWLOC_SYNTHETIC": "package:1 numa:1 core:2 pu:1"})
    assert done.returncode == 2 and "pinning is required" in done.stderr


@pytest.mark.parametrize("driver", ["udp", pytest.param("dpdk", marks=NEEDS_DPDK)])
def test_each_worker_receives_its_share_on_its_own_queue(cluster, driver):
    env = {"WEFT_DPDK_DEVICE": "net_af_packet0,iface=eth0,qpairs=2"}
    first, second = cluster.up(2, "--data-workers", 2, voters=1, driver=driver, env=env)
    fetch(first, second, 64 * MIB)
    received = eventually(lambda: sum((now := by_worker(second, "weft_share_received_bytes_total")).values()) > 64 * MIB
                          and now)
    assert min(received["member", "0"], received["member", "1"]) > 2 * MIB
    assert sum(by_worker(second, "weft_share_copied_bytes_total").values()) < MIB
    assert sum(by_worker(second, "weft_share_handoffs_total").values()) == 0


@pytest.mark.full
@pytest.mark.parametrize("security, options", [("key", ()), ("none", ("--listen", "member:,member:@second"))])
def test_two_shared_networks_carry_data_and_either_may_fail(cluster, security, options):
    first, second = hosts = cluster.create(2, *options, voters=1, security=security)
    first.run("ip", "link", "add", "eth1", "type", "veth", "peer", "name", "eth1", "netns", second.pid)
    for number, host in enumerate(hosts, 1):
        host.run("ip", "-batch", "-", input=f"addr add 10.78.0.{number}/24 dev eth1\nlink set eth1 up\n")
        cluster.start(host, "--share", f"udp:{host.address}:7000,second=udp:10.78.0.{number}:7000")
    cluster.await_ready()
    fetch(first, second, 64 * MIB)
    received = eventually(lambda: sum((now := by_worker(second, "weft_share_received_bytes_total")).values()) > 64 * MIB
                          and now)
    assert min(received["member", "0"], received["second", "0"]) > 2 * MIB

    first.run("ip", "link", "set", "eth1", "down")
    fetch(first, second, 8 * MIB)
    first.run("ip", "link", "set", "eth1", "up")
    cluster.network.block((first, second))
    eventually(lambda: second.run("weft", "config", "set", "key", "1", check=False).returncode == 0)
    fetch(first, second, 8 * MIB)
