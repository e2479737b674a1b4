# SPDX-License-Identifier: Apache-2.0
"""A topic reaches many hosts at the speed of a simulated link, whatever one of them does."""
import json
import os
import subprocess

import pytest
from harness import BUILD

pytestmark = pytest.mark.ci
SEED = int(os.environ.get("WEFT_TEST_SEED") or "1", 0)
KIB, MIB = 1 << 10, 1 << 20


def full(*values):
    return pytest.param(*values, marks=pytest.mark.full)


def probe(fault, hosts, size, warm_up_us, span_us, mtu=9000, seed=SEED):
    command = BUILD / "tests/fabric/throughput/fan_out_probe", fault, hosts, size, mtu, warm_up_us, span_us, seed
    result = json.loads(subprocess.run(list(map(str, command)), check=True, stdout=subprocess.PIPE).stdout)
    print(*command[1:], result)
    assert result["wrong"] == 0
    return result


@pytest.mark.parametrize("hosts, size, mtu, warm_up_us, span_us", [
    (4, 16 * KIB, 1500, 2000, 1000), (10, KIB, 9000, 2000, 1000), full(10, 16 * KIB, 1500, 2000, 1000),
    full(100, 16 * KIB, 9000, 2000, 1000), full(4, MIB, 1500, 12000, 24000), full(10, 8 * MIB, 9000, 22000, 8000),
    full(100, MIB, 9000, 12000, 12000)])
def test_the_slowest_host_gets_most_of_its_link(hosts, size, mtu, warm_up_us, span_us):
    """A host's lag varies by up to the window, which is 16 MiB for large messages, so their span is several windows."""
    assert probe("none", hosts, size, warm_up_us, span_us, mtu)["gbits"] >= 75


@pytest.mark.full
def test_a_full_link_does_not_make_a_healthy_relay_a_leaf():
    """With this seed, the queue stays at one relay for three rounds. A leaf would cost a third of the rate."""
    assert probe("none", 4, MIB, 36000, 24000, 1500, seed=116001)["gbits"] >= 75


@pytest.mark.parametrize("fault, size, warm_up_us, span_us", [
    full("idle", 16 * KIB, 2000, 4000), ("slow", 4 * KIB, 75000, 4000), full("slow", 16 * KIB, 75000, 4000),
    full("slow", MIB, 150000, 24000)])
def test_a_slow_host_that_does_not_block_slows_nobody(fault, size, warm_up_us, span_us):
    """The warm-up covers the three probes that find the slow host. Their time depends on its place in the trees."""
    assert probe(fault, 4, size, warm_up_us, span_us)["gbits"] >= 80


@pytest.mark.full
def test_the_others_pause_briefly_when_a_relay_dies():
    assert probe("dead", 4, 16 * KIB, 15000, 55000)["pause_us"] <= 50000


@pytest.mark.full
@pytest.mark.parametrize("seed, hops_max", [(1, 4), (SEED + 1, 5)])
def test_a_sparse_message_reaches_the_last_of_100_hosts_by_the_shortest_path(seed, hops_max):
    """The overlay's links are random, so a few seeds put a host five hops away."""
    command = BUILD / "tests/fabric/throughput/sparse_probe", "100", str(seed)
    result = json.loads(subprocess.run(command, check=True, stdout=subprocess.PIPE).stdout)
    assert result["hops"] <= hops_max and result["last_host_us"] < 10.25 * result["hops"]
