# SPDX-License-Identifier: Apache-2.0
"""`weft perf` with tiny payloads, slow links and interruptions."""
import json
import re
import signal

import pytest

from harness import eventually
from perf_helpers import BRIEF, PATIENT, PLAIN, limit, lose, measure, serve


@pytest.mark.full
def test_the_baseline_counts_only_the_payload(host):
    result = json.loads(host.run("weft", "perf", "rate", "--size", 1, "--duration", "10ms", "--json").stdout)
    if "floor_per_second" not in result:
        pytest.skip("the baseline needs two cores")
    assert result["floor_bytes_per_second"] == result["floor_per_second"]


@pytest.mark.full
def test_a_short_run_on_a_slow_link_sends_little(network):
    first, second = network.host(), network.host()
    first.run("tc", "qdisc", "add", "dev", "eth0", "root", "tbf", "rate", "100mbit", "burst", "64k", "latency", "20ms")
    assert 0 < measure(first, "bw", *serve(second, *PLAIN).to, *PLAIN)["bytes_per_second"] < 15e6
    assert json.loads(first.run("tc", "-s", "-j", "qdisc", "show", "dev", "eth0").stdout)[0]["bytes"] < 64 << 20


def test_an_interrupted_sweep_prints_what_it_has(host):
    server = serve(host)
    client = host.start("weft", "perf", "rpc", *BRIEF, "--size", "8..512+8", "--repeat", 100, "--json", *server.to,
                        env=PATIENT)
    server.expect("rpc of 16 bytes")
    assert client.stop(signal.SIGTERM) == 143
    sweep = json.loads(client.stdout)
    assert not sweep["complete"] and sweep["results"][0]["size_bytes"] == 8


@pytest.mark.ci
def test_unequal_links_add_up_and_show_their_loss(network):
    client, fast, slow = (network.host() for _ in range(3))
    limit(client, {fast: 40, slow: 4})
    lose(client, slow, 2)
    peers = ",".join(serve(each, *PLAIN).to[1] for each in (fast, slow))
    result = measure(client, "bw", "--size", "1K", "--duration", "1s", "--peers", peers, *PLAIN)
    first, second = result["flows"]
    assert result["bits_per_second"] == pytest.approx(first["bits_per_second"] + second["bits_per_second"])
    assert first["bits_per_second"] > 4 * second["bits_per_second"] > 0
    assert second["lost_percent"] == pytest.approx(2, abs=0.5) and result["retransmits"] >= second["retransmits"] > 0


@pytest.mark.parametrize("pattern", ["one-way", "incast"])
def test_parallel_streams_have_ports_of_their_own(network, pattern):
    client, server = network.host(), network.host()
    server.run("nft", "-f", "-", input="table inet t { set ports { type inet_service; flags dynamic; }; "
               "chain c { type filter hook input priority 0; add @ports { udp sport }; }; }")
    result = measure(client, "rate", "--streams", 3, "--pattern", pattern, *serve(server, *PLAIN).to, *PLAIN)
    assert (result["workers"], result["streams"]) == (1, 3)
    assert len(re.findall(r"\d+", server.run("nft", "list", "set", "inet", "t", "ports").stdout.split("=")[1])) == 3


@pytest.mark.parametrize("test", ["bw", "lat", "rpc", "bw --pattern both"])
@pytest.mark.parametrize("cause", ["signal", pytest.param("outage", marks=pytest.mark.full)])
def test_a_test_that_is_cut_short_prints_a_summary(network, test, cause):
    first, second = network.host(), network.host()
    client = first.start("weft", "perf", *test.split(), *BRIEF, "--duration", "10m", "--interval", "100ms",
                         *serve(second, *PLAIN).to, *PLAIN, env=PATIENT if cause == "signal" else {})
    eventually(lambda: re.search(r"\d s +[\d.]+ [kMG]bit/s.* client ->", client.stdout))
    if cause == "signal":
        assert client.stop(signal.SIGINT) == 130
    else:
        network.block((first, second))
        assert client.wait() == 1
    assert re.search(r"ended early.*\nclient -> udp:10.77.0.2:7000 +[1-9][\d.]* [kMG]?bit/s", client.stdout, re.S)
