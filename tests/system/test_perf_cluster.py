# SPDX-License-Identifier: Apache-2.0
"""`weft perf` by member name, and `weft perf cluster`. tc limits the links, so that free CPU time does not matter."""
import html
import json
import os
import re
import signal
import time
from datetime import datetime
from pathlib import Path

import pytest

from access_helpers import NOBODY, USER
from cluster import Cluster
from harness import eventually
from perf_helpers import BRIEF, PATIENT, limit, lose, measure, perf
from threads import child_pids

HEADER_BYTES = 14 + 20 + 8 + 48  # Ethernet, IPv4, UDP, and weft's with its authentication tag
CLUSTER = "weft", "perf", "cluster", "--cores", "none"


def agents(host):
    return [str(pid) for pid in child_pids(host.member.pid)]


def received_payload(host):
    fields = re.search(r"eth0: *(\d+) +(\d+)", Path(f"/proc/{host.pid}/net/dev").read_text())
    return time.time(), int(fields[1]) - HEADER_BYTES * int(fields[2])


def interpolate(series, when):
    (t0, v0), (t1, v1) = next(pair for pair in zip(series, series[1:]) if pair[1][0] >= when)
    return v0 + (v1 - v0) * (when - t0) / (t1 - t0)


@pytest.mark.full
def test_five_hosts_show_the_slow_link_and_the_lossy_one(cluster, scratch):
    _, h2, h3, h4, h5 = hosts = cluster.up(5, env=PATIENT)
    for host in hosts:
        limit(host, {peer: 8 if {host, peer} == {h2, h4} else 40 for peer in hosts})
    lose(h3, h5, 1)
    run = hosts[0].start(*CLUSTER, "--json", "--output", "r.html", env=PATIENT)
    counters = {host.name: [] for host in hosts}

    def has_ended():
        for host in hosts:
            counters[host.name].append(received_payload(host))
        return run.popen.poll() is not None
    eventually(has_ended, timeout=200)
    assert run.wait() == 0
    result = json.loads(run.stdout)
    named = [(link["hosts"], link["symptom"]) for link in result["slow_links"]]
    assert named == [(["h2", "h4"], "throughput"), (["h3", "h5"], "loss")] and not result["slow_hosts"]
    assert all(link["attempts"] == 2 for link in result["links"] if link["hosts"] in (["h2", "h4"], ["h3", "h5"]))
    assert result["slow_links"][1]["lost_percent"] == pytest.approx(1, abs=0.3)
    assert len(result["flows"]) == len(result["all_to_all"]["flows"]) == 20 and len(result["fan_in"]["flows"]) == 4
    for flow in result["flows"]:
        start, series = datetime.strptime(flow["started"], "%Y-%m-%dT%H:%M:%S.%f%z").timestamp(), counters[flow["to"]]
        counted = (interpolate(series, start + 0.9) - interpolate(series, start)) / 0.9
        print(flow["from"], flow["to"], f"{flow['bytes_per_second'] / counted:.3f}", flow["limited_by"])
        assert flow["bytes_per_second"] == pytest.approx(counted, rel=0.05)
    page = (scratch / "r.html").read_text()
    assert "Slow link between h2 and h4" in page and "Lossy link between h3 and h5" in page
    assert page.count("title='h2 to h4") == 4 and not re.search(r"src=|href=|url\(|\bnan|\binf\b", page)


@pytest.mark.full
def test_drops_from_full_queues_neither_count_as_loss_nor_hide_it(cluster):
    hosts = cluster.up(3, env=PATIENT)
    for host in hosts:
        limit(host, dict.fromkeys(hosts, 3 if host is hosts[2] else 10), queue_packets=24)
    lose(hosts[2], hosts[1], 2)
    result = json.loads(hosts[0].run(*CLUSTER, "--json", env=PATIENT, timeout=200).stdout)
    assert any(flow["lost_percent"] > 0.1 for flow in result["flows"] if "h1" in (flow["from"], flow["to"]))
    assert [(link["hosts"], link["symptom"]) for link in result["slow_links"]] == [(["h2", "h3"], "loss")]
    assert [(slow["host"], slow["symptom"]) for slow in result["slow_hosts"]] == [("h3", "throughput")]
    alone = measure(hosts[1], "cluster", "--peers", "h1,h3")
    assert len(alone["flows"]) == 2 and "fan_in" not in alone


@pytest.mark.ci
def test_thresholds_accept_or_reject_a_cluster_and_diff_compares_it(cluster: Cluster, scratch: Path) -> None:
    first, second = cluster.up(2, voters=1, env=PATIENT)
    good = measure(first, "cluster", "--min-rate", "0.5k", "--max-latency", "1m", "--max-loss", "100%", "-s", "16K")
    assert good["accepted"] and not good["links"][0]["missed"] and not good["links"][0]["below_mtu"]
    limit(first, {second: 20})
    first.run("ip", "route", "add", second.address, "dev", "eth0", "mtu", 1300)
    done = perf(first, "cluster", "--min-rate", "100M", "--min-rate", "1%", "--max-latency", "1ns", "--size", "16K",
                "--json", "--output", "r.html", check=False)
    bad, page = json.loads(done.stdout), html.unescape((scratch / "r.html").read_text())
    link, = bad["links"]
    assert done.returncode == 1 and not bad["accepted"] and link["attempts"] == 2
    assert link["missed"] == ["bits_per_second", "nic_percent", "round_trip_ns"]
    assert link["below_mtu"] and link["datagram_bytes"] <= 1272 and "1 of 1 links pass less than" in page
    assert "less than 10 % of their NIC's speed" in page and "Rejected: between h1 and h2, the throughput is" in page

    (scratch / "a").write_text(json.dumps(good) * 3)
    (scratch / "b").write_text(json.dumps(bad) * 3)
    figures = json.loads(first.run("weft", "perf", "diff", "a", "b", "--json").stdout)["figures"]
    verdicts = {figure["name"]: figure["verdict"] for figure in figures if "h1 to h2" in figure["point"]}
    assert verdicts["datagram_bytes"] == "worse" and {"bytes_per_second", "round_trip_ns"} < set(verdicts)
    for damage in {"version": 2}, {"flows": [{"bytes_per_second": "x"}, 1], "links": [{"round_trip_ns": 1}]}:
        (scratch / "b").write_text(json.dumps({**bad, **damage}))
        assert "number" in first.run("weft", "perf", "diff", "a", "b", check=False).stderr


@pytest.mark.full
def test_a_lossy_link_is_rejected(cluster: Cluster) -> None:
    first, second = cluster.up(2, voters=1, env=PATIENT)
    lose(first, second, 10)
    done = first.run(*CLUSTER, "--max-loss", "1", "--size", "16K", env=PATIENT, check=False)
    forward, backward = re.search(r"Packet loss.*\n.*\nh1 +- +(\S+)\nh2 +(\S+)", done.stdout).groups()
    assert float(forward) > float(backward)
    assert done.returncode == 1 and "Rejected: between h1 and h2, the loss is" in done.stdout


def test_a_member_serves_on_request_over_the_path_of_programs(cluster):
    first, second = cluster.up(2, voters=1, env=PATIENT)
    for test in "lat", "rpc", "rate", "topic", "cache":
        assert measure(first, test, "--to", "h2")["flows"][0]["per_second"] > 0
    limit(first, {second: 20})

    def flow_with_a_verdict():  # a run whose worker hardly gets a CPU names no limit
        flow, = measure(first, "bw", "--to", "h2", "--duration", "1s")["flows"]
        return flow["limited_by"] and flow
    flow = eventually(flow_with_a_verdict, "a run names its limit")
    assert (flow["from"], flow["to"], flow["network"], flow["limited_by"]) == ("h1", "h2", "udp", "link")
    assert flow["cipher"].startswith("AE") and flow["receiver_cpu_percent"] > 0
    assert flow["nic"] == {"name": "eth0", "mtu_bytes": 1500, "bits_per_second": 1e10}
    assert flow["nic_percent"] == pytest.approx(flow["bits_per_second"] / 1e8)
    eventually(lambda: not agents(second))
    assert "h1 is this host" in perf(first, "bw", "--to", "h1", check=False).stderr
    unknown = perf(first, "bw", "--to", "h9", check=False)
    assert unknown.returncode == 2 and "h9 is not a running member" in unknown.stderr


@pytest.mark.ci
@pytest.mark.skipif(os.geteuid() != 0, reason="only root can be a second user")
def test_both_hosts_apply_their_access_rules(cluster, scratch):
    (scratch / "h3-rules").write_text(json.dumps({"rules": [
        {"certificates": ["*"], "write": ["config:*"]}, {"certificates": ["h3"], "write": ["registry:*"]}]}))
    first, *_ = cluster.up(3, "--allowed-uids", USER, voters=1, host_options={"h3": ("--rules", "h3-rules")})
    assert "h3: certificate h1 may not write registry:weft.perf" in perf(first, "bw", "--to", "h3", check=False).stderr
    for grant, status in ("registry:shop", 1), ("registry:weft.perf", 0):
        (scratch / "rules").write_text(json.dumps({"rules": [{"users": [USER], "write": [grant]}]}))
        first.run("weft", "access", "apply", "rules")
        for words in ("bw", "--to", "h2"), ("cluster", "--peers", "h1,h2"):
            done = first.run(*NOBODY, "perf", *BRIEF, *words, check=False)
            assert done.returncode == status and ("registry:weft.perf" in done.stderr) == bool(status), done.stderr
    for test in "topic", "cache":
        assert "the topics or the cache" in first.run(*NOBODY, "perf", test, *BRIEF, "--to", "h2", check=False).stderr
    grants = ["registry:weft.perf", "topic:weft.perf.>", "cache:x"]
    (scratch / "rules").write_text(json.dumps({"rules": [{"users": [USER], "write": grants}]}))
    first.run("weft", "access", "apply", "rules")
    for test in "topic", "cache":
        first.run(*NOBODY, "perf", test, *BRIEF, "--to", "h2")


@pytest.mark.full
def test_a_dead_pair_is_one_cell_and_a_dead_host_is_named(cluster, network):
    first, _, third, fourth = cluster.up(4)
    cluster.kill(fourth)
    network.block((first, third))
    eventually(lambda: first.run("weft", "ping", "h3", "--count", 1, check=False).returncode == 0)
    done = first.run(*CLUSTER, "--duration", "50ms", check=False, timeout=200)
    print(done.stdout, done.stderr)
    assert done.returncode == 1 and "Not measured: h4" in done.stdout and "The pair h1 and h3 failed" in done.stdout
    assert re.search(r"h1 +- +[\d.]+ +failed\nh2 +[\d.]+ +- +[\d.]+\nh3 +failed +[\d.]+ +-\n", done.stdout)
    assert "All-to-all with h1, 2 hosts" in done.stdout


@pytest.mark.full
def test_a_sample_of_a_large_cluster_finds_a_slow_host(cluster):
    hosts = cluster.up(18, env=PATIENT)
    for host in hosts:
        limit(host, {peer: 2 if host.name == "h7" else 10 for peer in hosts})
    text = hosts[0].run(*CLUSTER, "--count", 3, "--output", "r.html", env=PATIENT, timeout=200).stdout
    print(text)
    assert "18 hosts, 27 of 153 pairs" in text and re.search(r"\nh7 +(\.*[12]){3}\.*\n", text)
    assert re.findall(r"(?:Slow|Lossy) [^:]*", text) == ["Slow host h7"]


@pytest.mark.full
def test_agents_are_limited_and_end_with_their_client_or_weftd(cluster):
    first, second = cluster.up(2, voters=1)
    run = first.start(*CLUSTER, "--duration", "10m", "--json")
    eventually(lambda: "perf-worker" in second.run("sh", "-c", "cat " + " ".join(
        f"/proc/{pid}/task/*/comm" for pid in agents(second)), check=False).stdout)
    assert run.stop(signal.SIGINT) == 130 and not json.loads(run.stdout)["complete"]
    assert json.loads(run.stdout)["links"] == []
    eventually(lambda: not agents(first) and not agents(second))
    clients = [first.start("weft", "perf", "rpc", *BRIEF, "--rate", 10, "-d", "10m", "--to", "h2") for _ in range(4)]
    for client in clients:
        client.expect("h1 -> h2")
    assert "h2: it is busy with 4 other measurements" in perf(first, "lat", "--to", "h2", check=False).stderr
    clients.pop().kill()
    running = eventually(lambda: len(agents(second)) == 3 and agents(second))
    cluster.stop(second)
    assert not any(Path("/proc", pid).exists() for pid in running)
    assert all(client.wait() == 1 and "ended early" in client.stdout for client in clients)


def test_options_that_need_an_address_or_a_cluster_are_refused(host):
    for words, line in {
        "not both": "bw --peers h2,udp:127.0.0.1:7000", "need an address": "bw --to h2 --security none",
        "takes no --pattern": "cluster --rate 1k", "two or more": "cluster --to h2", "one --size": "cluster -s 1K,2K",
        "--interval": "bw --interval 1ms", "at most 8388608": "cluster --size 9M",
        "only for cluster": "bw --min-rate 1G", "'80'": "cluster --min-rate 80", "'101%'": "cluster --min-rate 101%",
        "'1GB'": "cluster --min-rate 1GB", "'-1'": "cluster --max-loss -1", "'nan'": "cluster --max-loss nan",
    }.items():
        done = perf(host, *line.split(), check=False)
        assert done.returncode == 2 and words in done.stderr, line
    assert "needs a weftd on this host" in perf(host, "bw", "--to", "h2", check=False).stderr
    assert "agent is for weftd" in host.run("weft", "perf", "agent", input="[1", check=False).stderr


@pytest.mark.full
def test_weftd_kills_a_hung_agent_at_its_deadline(cluster):
    first, second = cluster.up(2, voters=1, env=PATIENT)
    client = first.start("weft", "perf", "rpc", *BRIEF, "--rate", 10, "-d", "4s", "-i", "100ms", "--to", "h2")
    client.expect("h1 -> h2")
    agent, = agents(second)
    os.kill(int(agent), signal.SIGSTOP)  # its own alarm cannot end it now
    client.kill()
    measure(first, "lat", "--to", "h2")
    assert agent in agents(second)
    eventually(lambda: not Path("/proc", agent).exists(), timeout=180)
    assert second.member.popen.poll() is None


@pytest.mark.full
def test_a_host_that_dies_during_the_run_is_named_once(cluster):
    first, _, third = cluster.up(3, voters=1)
    run = first.start(*CLUSTER, "--duration", "300ms")
    seen = set()
    eventually(lambda: seen.update(agents(third)) or len(seen) > 1, timeout=100)  # the first describes the host
    cluster.kill(third)
    eventually(lambda: run.popen.poll() is not None, timeout=200)
    assert run.wait() == 1 and re.findall(r"Host (\S+) stopped answering", run.stdout) == ["h3"], run.stdout
    assert "The pair" not in run.stdout and "All-to-all with h1, 2 hosts" in run.stdout


def test_an_interrupt_during_start_up_is_reported(cluster):
    def catches_sigint(pid):
        status = Path(f"/proc/{pid}/status").read_text()
        return "Name:\tweft\n" in status and int(re.search(r"SigCgt:\t(\w+)", status)[1], 16) >> signal.SIGINT - 1 & 1

    host, = cluster.up(1)
    os.kill(host.member.pid, signal.SIGSTOP)
    try:
        for line in "bw --to h2 --json", "bw --to h2 --size 1K,2K", "cluster":
            run = host.start("weft", "perf", *BRIEF, *line.split())
            eventually(lambda: catches_sigint(run.pid))
            assert run.stop(signal.SIGINT) in (130, -signal.SIGINT)
            assert run.stderr.count("interrupted before there was a result") == 1 and not run.stdout
    finally:
        os.kill(host.member.pid, signal.SIGCONT)


@pytest.mark.full
def test_the_far_end_checks_the_original_requester(cluster, scratch):
    (scratch / "h3-rules").write_text(json.dumps({"rules": [
        {"certificates": ["*"], "write": ["config:*"]}, {"certificates": ["h2", "h3"], "write": ["registry:*"]}]}))
    _, second, _ = cluster.up(3, voters=1, host_options={"h3": ("--rules", "h3-rules")}, env=PATIENT)
    plan = dict(version=1, test="lat", size_bytes=8, window=1, count=0, duration_ns=20_000_000, pattern="one-way",
                offered_per_second=0, processes=2, rank=1, workers=1, streams=1, id=1)
    for requester, status in ("h1", 1), ("h2", 0):
        request = {"from": requester, "role": "client", "peer": "h3", "lifetime_s": 60, "plan": plan}
        done = second.run("weft", "perf", "agent", input=json.dumps({"request": request}), env=PATIENT, check=False)
        assert done.returncode == status, done.stderr
        assert ("h3: certificate h1 may not write registry:weft.perf" in done.stderr) == bool(status)
