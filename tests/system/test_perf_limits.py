# SPDX-License-Identifier: Apache-2.0
"""`weft perf` with tiny payloads, slow links and interruptions."""
import json
import signal

import pytest

from perf_helpers import BRIEF, PATIENT, PLAIN, measure, serve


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
