# SPDX-License-Identifier: Apache-2.0
"""`weft perf`: the server, the traffic generator, sweeps, reports and diffs."""
import csv
import json
import os
import re
import signal
import xml.etree.ElementTree as ElementTree
from pathlib import Path

import pytest

from harness import eventually
from perf_helpers import BRIEF, PATIENT, PLAIN, measure, perf, serve
from threads import threads_named


def child_of(process):
    return int(eventually(Path(f"/proc/{process.pid}/task/{process.pid}/children").read_text).split()[0])


def await_worker(client):
    """Waits for its worker thread, which starts once the server has accepted the test. Until then a client retries."""
    eventually(lambda: threads_named(client.popen.pid, "perf-worker"))


def test_one_server_serves_one_test_after_another(host):
    server = serve(host, port=0)
    tests = [("lat", "--size", "2M"), ("rate",), ("bw",), ("rpc", "--window", 4), ("loan",), ("soak", "--count", 500)]
    for test in tests:
        result = measure(host, *test, *server.to)
        assert result["client_cpu_per_message_ns"] > 0 and result["server_cpu_per_message_ns"] > 0
    assert measure(host, "mix", *server.to)["beside_copies_ns"]["count"] > 0
    eventually(lambda: server.stderr.count(" done\n") == len(tests) + 1)
    assert server.stop() == 143 and "failed" not in server.stderr


@pytest.mark.parametrize("test, pattern, senders, receivers", [
    ("rate", "one-way", [0], [1, 2]), ("bw", "incast", [1, 2], [0]), ("rpc", "all-to-all", [0, 1, 2], [0, 1, 2]),
    ("topic", "both", [0, 1, 2], [0, 1, 2]), ("cache", "incast", [1, 2], [0])])
def test_a_pattern_says_who_sends_to_whom(host, test, pattern, senders, receivers):
    result = measure(host, test, "--pattern", pattern, "--processes", 3, "--workers", 2, "--streams", 2, "--size", "4K")
    ranks = result["ranks"]
    assert [i for i, rank in enumerate(ranks) if rank["sent"]] == senders
    assert [i for i, rank in enumerate(ranks) if rank["received"]] == receivers
    fanned_out = ranks[0]["sent"] if test == "topic" else 0
    assert sum(rank["received"] - rank["sent"] for rank in ranks) == fanned_out
    assert result["round_trip_ns"]["count"] > 0


def test_hosts_with_their_own_certificates_send_all_to_all(network, scratch):
    hosts = [network.host() for _ in range(3)]
    hosts[0].run("weft", "pki", "init")
    for each in hosts:
        each.run("weft", "pki", "issue", each.name)
    first, second = (serve(each, "--tls-dir", each.name) for each in hosts[1:])
    to = ("--peers", f"{first.to[1]},{second.to[1]}")
    result = measure(hosts[0], "rate", "--pattern", "all-to-all", "--workers", 2, *to, "--tls-dir", "h1")
    assert result["security"] == "tls" and all(rank["sent"] and rank["received"] for rank in result["ranks"])
    assert measure(hosts[0], "lat", *first.to, "--tls-dir", "h1")["round_trip_ns"]["count"] > 0
    assert measure(hosts[0], "rate", "--driver", "udp", "--tls-dir", "h1")["security"] == "tls"


@pytest.mark.full
def test_servers_with_one_name_send_to_each_other(network):
    client, *others = (network.host() for _ in range(4))
    to = ("--peers", ",".join(serve(each, *PLAIN).to[1] for each in others))
    ranks = measure(client, "rpc", "--pattern", "all-to-all", "--rate", 6000, "--duration", "0.1", *to, *PLAIN)["ranks"]
    assert [rank["name"] for rank in ranks[1:]] == ["perf-server"] * 3 and all(rank["received"] for rank in ranks)


@pytest.mark.full
def test_topics_and_cache_go_through_the_cluster(cluster):
    first, second = cluster.up(2, voters=1)
    server = serve(second, *PLAIN, port=7100)
    for test in "topic", "cache":
        result = measure(first, test, "--pattern", "both", *server.to, *PLAIN)
        assert all(rank["received"] for rank in result["ranks"])
        assert result["driver"] == "weftd" and "security" not in result
    assert json.loads(second.run("weft", "cache", "stat", "--json").stdout)["fetched_bytes"] > 0


@pytest.mark.full
def test_a_server_takes_part_in_failovers(host, scratch):
    server = host.start("weft", "perf", "serve", "--listen", "udp::7000", *PLAIN, env=PATIENT)
    server.expect("serving on")
    (scratch / "client").mkdir(0o700)
    result = perf(host, "move", "--json", "--count", 2, "--to", "fault+udp:127.0.0.1:7000+udp:127.0.0.1:7000", *PLAIN,
                  env={"WEFT_RUNTIME_DIR": str(scratch / "client")})
    assert json.loads(result.stdout)["gap_ns"]["count"] == 2


@pytest.mark.parametrize("test", [pytest.param("lat", marks=pytest.mark.full), "rate"])
def test_an_open_loop_counts_every_message_from_when_it_was_due(host, test):
    sweep = measure(host, test, "--rate", "1k,1G", "--size", 8, "--window", 1, "--duration", "0.1")
    for result in sweep["results"]:
        assert result["ranks"][0]["sent"] + result["unsent"] == result["offered_per_second"] * 9 // 100
    # Nothing sends a billion messages a second, so half of them wait for half of the test.
    assert sweep["results"][1]["round_trip_ns"]["p50"] > 30e6
    assert sweep["knees"][0]["saturated"] and sweep["knees"][0]["offered_per_second"] in (0, 1000)


def test_a_sweep_gives_csv_and_a_report(host, scratch):
    server = serve(host)
    output = perf(host, "rpc", "--size", "64..256", "--repeat", 2, "--csv", "--report", "r.html", *server.to).stdout
    rows = list(csv.DictReader(output.splitlines()))
    assert [int(row["size_bytes"]) for row in rows] == [64, 128, 256] * 2
    assert all(float(row["round_trip_ns.p50"]) > 0 and row["driver"] == "udp" for row in rows)
    page = (scratch / "r.html").read_text()
    plots = [ElementTree.fromstring(svg) for svg in re.findall("<svg.*?</svg>", page, re.S)]
    assert len(plots) == 5 and len(plots[0].findall("g/circle")) == 3 * 3
    assert "<th>host<td>h0<td>h0" in page and "noise: time lost" in page and "baseline: memcpy" in page
    assert not re.search("src=|href=|url\\(|nan|inf\\b", page)


def test_every_report_warns_of_a_noisy_host(host, scratch):
    pin = "taskset", "-c", min(os.sched_getaffinity(0))
    for _ in range(2):
        host.start(*pin, "sh", "-c", "echo spinning; while :; do :; done").expect("spinning")

    def weft(*words):
        return host.run(*pin, "weft", *words, "--duration", "20ms", env=PATIENT)
    warning = "Warning: host h0 was too noisy"
    rpc = "perf", "rpc", "--cores", "none"
    for words in rpc, (*rpc, "--repeat", 2, "-o", "r.html"), ("run", "-n", 2, "--no-label", "weft", "perf", "job"):
        text = weft(*words).stdout
        assert text.startswith(warning) and text.count(warning) == 1
    assert "host h0 was too noisy" in (scratch / "r.html").read_text().split("<h2>")[0]
    done = weft(*rpc, "--csv")
    assert done.stderr.startswith(warning) and "nois" not in done.stdout
    (scratch / "a").write_text(weft(*rpc, "--json").stdout)
    assert host.run("weft", "perf", "diff", "a", "a").stdout.startswith(warning)


def test_only_a_host_above_the_threshold_is_noisy(host):
    sweep = measure(host, "rpc", "--output", "r.html")
    assert list(sweep["noisy_hosts"]) == [each["host"] for each in sweep["hosts"] if each["noise_percent"] > 10]


def test_either_side_tells_the_other_why_it_fails(host):
    server = serve(host, env={**PATIENT, "WEFT_CLUSTER": "servers"})
    failed = perf(host, "cache", *server.to, check=False)
    assert failed.returncode == 1 and 'the server at udp:127.0.0.1:7000: no cache of cluster "servers"' in failed.stderr
    host.start("weft", "cache", "serve", "--cluster", "servers").expect("ready")
    assert perf(host, "cache", *server.to, check=False).returncode == 1
    server.expect('failed: the client reports: no cache of cluster "weft"')
    assert measure(host, "rate", *server.to)["per_second"] > 0


@pytest.mark.full
@pytest.mark.parametrize("victim", ["client", "server"])
def test_the_server_outlives_a_killed_process(host, victim):
    server = serve(host, env={})
    client = host.start("weft", "perf", "rate", *BRIEF, "--rate", 100, "--duration", "10m", *server.to)
    await_worker(client)
    if victim == "client":
        client.stop(signal.SIGKILL)
        server.expect("failed: the client died")
    else:
        host.run("kill", "-KILL", child_of(server))
        server.expect("the server process was killed")
        assert client.wait() == 1 and "udp:127.0.0.1:7000" in client.stderr
    assert measure(host, "rate", *server.to)["per_second"] > 0


@pytest.mark.full
def test_a_second_client_is_refused_and_disturbs_nothing(network):
    first, second, third = (network.host() for _ in range(3))
    server = serve(first, *PLAIN)
    client = second.start("weft", "perf", "rpc", *BRIEF, "--rate", 10, "--duration", "10m", *server.to, *PLAIN,
                          env=PATIENT)
    await_worker(client)
    assert "busy with another test" in perf(third, "lat", *server.to, *PLAIN, check=False).stderr
    assert client.popen.poll() is None and "failed" not in server.stderr


def test_a_server_for_one_test_takes_longer_messages_but_no_generated_traffic(host):
    to = ("--to", "udp:127.0.0.1:7000")
    server = host.start("weft", "perf", "lat", "--listen", to[1], env=PATIENT)
    server.expect("listens")
    assert "start `weft perf serve`" in perf(host, "lat", "--rate", "1k", *to, check=False).stderr
    assert "server_cpu_per_message_ns" not in measure(host, "lat", "--size", "1M", *to)
    assert server.wait() == 0


def test_a_plain_test_takes_the_last_address(host):
    server = serve(host)
    result = measure(host, "loan", "--driver", "member", "--to", "udp:127.0.0.1:7001", "--to", "\n" + server.to[1])
    assert result["driver"] == "udp" and result["round_trip_ns"]["count"] > 0 and "ranks" not in result


def test_absurd_requests_are_refused(host):
    for words, line in {
        "from 1 to 1G": "lat --rate 5G", "whole number": "lat --rate 0", "such as 500": "lat --rate fast",
        "without them": "lat --rate 100,000", "1 TB/s": "bw --rate 1G", "fewer than 10": "lat --rate 1",
        "at most 67108864": "lat --size 64,1G", "must rise": "lat --size 1K..64",
        "at most 64 values": "lat -s 1..999+1", "not both": "lat -j --csv",
        "256 MiB together": "bw --size 256M --streams 2", "at least 8": "topic --size 4", "one --size": "mix -s 1,2",
        "takes no --rate": "soak --workers 2", "too many": "rate --processes 64 --workers 64",
        "all-to-all": "lat --pattern ring", "client chooses": "serve", "--window": "rpc --w 2000",
        "6144 streams": "rate --processes 4 --workers 64 --streams 32",
        "in one option": "rate --pattern incast --to udp:127.0.0.1:7000 --to udp:127.0.0.1:7001",
        "--peers ADDRESS": "rate --peers udp:127.0.0.1:7000 --to udp:127.0.0.1:7001",
        "twice": "rate --peers udp:127.0.0.1:7000,udp:127.0.0.1:7000",
        "several --peers": "loan --peers udp:127.0.0.1:7000,udp:127.0.0.1:7001",
    }.items():
        done = perf(host, *line.split(), check=False)
        assert done.returncode == 2 and done.stderr.count("\n") == 1, line
        assert words in done.stderr, line
    assert "cannot write the report" in perf(host, "lat", "--report", "/no/such/r.html", check=False).stderr


def runs(name, values, **fields):
    return [{"test": "rpc", "size_bytes": 32, "driver": "shm", name: value, **fields} for value in values]


def diff(host, a, b):
    for name, content in ("a", a), ("b", b):
        (host.directory / name).write_bytes(content if isinstance(content, bytes) else json.dumps(content).encode())
    return host.run("weft", "perf", "diff", "--json", "a", "b", check=False)


def test_diff_judges_a_change_by_the_spread(host):
    for name, values, verdict in [
        ("per_second", [120, 121, 125], "better"), ("per_second", [80, 81, 85], "worse"),
        ("x_ns", [120, 121, 125], "worse"), ("x_ns", [80, 81, 85], "better"),
        ("per_second", [104, 105, 106], "within spread"), ("per_second", [101, 150, 151], "within spread"),
        ("per_second", [500], "spread unknown"), ("floor_per_second", [80, 81, 85], "host changed"),
    ]:
        output = json.loads(diff(host, runs(name, [95, 100, 102]), runs(name, values, driver="udp")).stdout)
        assert [(figure["a"], figure["verdict"]) for figure in output["figures"]] == [(100, verdict)]
        assert output["settings"] == {"driver": ["shm", "udp"]}
    plain, generated = runs("x_ns", [1], duration_ns=1), runs("x_ns", [1], duration_ns=2, workers=4, spin=True)
    assert json.loads(diff(host, plain, generated).stdout)["settings"] == {"workers": [None, 4], "duration_ns": [1, 2]}
    assert 'differ in "workers"' in diff(host, plain, plain + generated).stderr


def test_diff_reads_what_perf_writes_and_explains_the_rest(host):
    sweep = measure(host, "rate", "--size", "64,128")
    appended = b"\xef\xbb\xbf" + (json.dumps(sweep["results"][0], indent=1) + "\r\n").encode() * 3
    output = json.loads(diff(host, sweep, appended).stdout)
    assert all(figure["a"] == figure["b"] for figure in output["figures"]) and output["unmatched"] == ["rate, 128 B"]
    assert "per_second" in host.run("weft", "perf", "diff", "a", "b").stdout
    for words, content in {
        "no results": b"", "b:2:": b'{\n"test":', "UTF-16": "{}".encode("utf-16"), "not the output": {"a": 1},
        "not a number": runs("per_second", ["12"]), "in common": runs("per_second", [1]),
        "newer weft": {**sweep, "version": 2}, "mixes": runs("per_second", [1]) + runs("per_second", [1], driver="udp"),
    }.items():
        done = diff(host, sweep, content)
        assert done.returncode == 1 and words in done.stderr
