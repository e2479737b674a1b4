# SPDX-License-Identifier: Apache-2.0
"""Metrics of real processes, as `weft stats` shows them."""
import json
import re
import signal
import subprocess
from pathlib import Path

import pytest

from harness import BUILD, SOURCE, eventually

pytestmark = pytest.mark.ci


@pytest.fixture
def start(program):
    def started(host, *arguments, prefix=(), **keywords):
        process = host.start(*prefix, program("metrics_user"), *arguments, **keywords)
        process.expect("ready")
        return process
    return started


def stats(host, *arguments, prefix=()):
    return json.loads(host.run(*prefix, "weft", "stats", "--json", *arguments).stdout)


def values(host, name, by, *options):
    """The metric's value for each value of one label."""
    return {series["labels"].get(by): series["value"] for series in stats(host, name, "--by", by, *options)["series"]}


def test_a_stopped_process_is_read_and_a_killed_one_leaves_nothing(host, start):
    start(host, "receive", "sink")
    source = start(host, "send", "source", 500, "sink")
    source.popen.send_signal(signal.SIGSTOP)
    assert values(host, "weft_channel_sent_messages_total", "node") == {"source": 500, "sink": 0}
    assert values(host, "weft_link_sent_bytes_total", "peer") == {"sink": 500_000, "source": 0}
    eventually(lambda: values(host, "weft_channel_received_bytes_total", "channel") == {"work": 500_000})
    eventually(lambda: values(host, "weft_path_info", "network").get("shm"))
    eventually(lambda: values(host, "weft_worker_busy_seconds_total", "node")["sink"] > 0)

    def creators():
        return [int(line.split()[4]) for line in Path("/proc/sysvipc/shm").read_text().splitlines()[1:]]
    eventually(lambda: source.pid in creators())
    source.kill()
    assert "source" not in values(host, "weft_*", "node")
    eventually(lambda: source.pid not in creators())


def test_a_stalled_receiver_shows_on_its_channel(host, start, program):
    sink = start(host, "hoard", "sink")
    host.start(program("metrics_user"), "send", "source", 10**6, "sink")
    eventually(lambda: values(host, "weft_channel_blocked_senders", "node").get("source") == 1)
    eventually(lambda: values(host, "weft_channel_receive_queue_messages", "node")["sink"] ==
               values(host, "weft_channel_sent_messages_total", "node")["source"] > 0)
    assert values(host, "weft_link_backpressure_total", "peer")["sink"] > 0
    eventually(lambda: f"process {sink.pid} (node sink) takes nothing from node source" in
               host.run("weft", "top", "--local", "--json", "-n", 1, "-i", "600ms").stdout)
    sink.kill()
    eventually(lambda: not values(host, "weft_channel_blocked_by", "peer"))


def test_loss_shows_on_the_link_that_has_it(network, start):
    sender, lossy, clean = hosts = [network.host() for _ in range(3)]
    for host in hosts:
        host.env.update(WEFT_SECURITY="none", WEFT_LISTEN=f"udp:{host.address}:7000")
    lossy.run("nft", "-f", "-", input="table ip loss {\nchain in {\ntype filter hook input priority 0\n"
              "udp dport 7000 numgen inc mod 10 == 9 drop\n}\n}\n")
    start(lossy, "receive", "lossy")
    start(clean, "receive", "clean")
    start(sender, "send", "source", 3000, "clean", "lossy",
          env={"WEFT_PEERS": f"lossy=udp:{lossy.address}:7000,clean=udp:{clean.address}:7000"})
    for host in lossy, clean:
        eventually(lambda: values(host, "weft_link_received_messages_total", "peer") == {"source": 3000})

    def lost(peer):  # a stall may have a packet declared lost that arrives after all
        return (values(sender, "weft_path_lost_packets_total", "peer").get(peer, 0) -
                values(sender, "weft_path_spurious_losses_total", "peer").get(peer, 0))
    eventually(lambda: lost("lossy") > 4 * lost("clean") + 20)
    assert values(sender, "weft_path_retransmits_total", "address")[f"{lossy.address}:7000"] > 20
    for name in "rtt_seconds", "congestion_window_bytes", "sent_packets_total", "mtu_bytes":
        assert values(sender, f"weft_path_{name}", "peer")["lossy"] > 0
    assert set(values(clean, "weft_channel_*", "node")) == {"clean"}


def test_hostile_text_stays_text(host, start):
    text = 'a"b\\c\n} 1\x1b[2J\u009b<b>é'
    start(host, "app", text + "\udcff", 1, 100)
    start(host, "receive", "sink")
    assert values(host, "app_jobs_total", "kind") == {text + "?": 100}
    lines, exposition = (host.run("weft", "stats", *options).stdout for options in (["app_"], ["--prometheus"]))
    assert len(lines.splitlines()) == 3
    for output in lines, exposition, host.run("weft", "stats", "--json").stdout:
        assert output.replace("\n", "").isprintable()
    assert r'kind="a\"b\\c\n} 1\\x1b[2J\\x9b<b>é?"' in exposition
    host.run("promtool", "check", "metrics", input=exposition)


def test_topics_are_counted(host):
    host.start("weft", "sub", "news.>")
    eventually(lambda: values(host, "weft_topic_received_messages_total", "topic") == {"news.>": 0})
    publisher = host.start("weft", "pub", "--wait", 1, "news.local", stdin=subprocess.PIPE)
    with publisher.popen.stdin as pipe:
        pipe.write(b"one\ntwo\n")
        pipe.flush()
        eventually(lambda: values(host, "weft_topic_published_bytes_total", "topic") == {"news.local": 6})
        eventually(lambda: values(host, "weft_topic_received_messages_total", "topic") == {"news.>": 2})


def test_the_cluster_is_merged_and_missing_hosts_are_named(network, start):
    first, second = hosts = [network.host() for _ in range(2)]

    def member(host, name, port, *options):
        return host.start("weftd", "--name", name, "--security", "none", "--listen", f"udp:{host.address}:{port}",
                          "--voters", 1, "--founders", int(name == "a"), "--discovery",
                          f"static udp:{first.address}:7000", *options)
    member(first, "a", 7000)
    # Two members on a host must not both report its programs.
    others = [member(second, "b", 7000), member(second, "c", 7001)]
    start(first, "app", "x", 1, 900)
    start(second, "app", "x", 100_001, 100_100)

    def complete():
        done = first.run("weft", "stats", "--json", "--all-hosts", "app_", check=False)
        return done.returncode == 0 and json.loads(done.stdout)["answered"] == 3 and json.loads(done.stdout)
    result = eventually(complete)
    times, jobs, level = result["series"]
    assert result["missing"] == [] and jobs["labels"] == {"kind": "x"}
    assert [jobs[key] for key in ("value", "min", "max", "count")] == [1000, 100, 900, 2]
    assert (level["min"], level["max"]) == (-100_001, -1)
    assert (times["count"], times["min"], times["max"]) == (1000, 1e-6, 0.1001)
    assert [times["p50"], times["p90"], times["p99"]] == pytest.approx([500e-6, 900e-6, 0.10009], rel=0.032)
    eventually(lambda: values(first, "weft_raft_is_leader", "host", "-a") == {"a": 1, "b": 0, "c": 0})
    eventually(lambda: values(first, "weft_overlay_alive_members", "node", "-a") == {"a": 3, "b": 3, "c": 3})
    eventually(lambda: len(values(first, "weft_cache_budget_bytes", "node", "-a")) == 3)
    for host in hosts:
        host.run("promtool", "check", "metrics", input=host.run("weft", "stats", "--prometheus").stdout)
    others[1].popen.send_signal(signal.SIGSTOP)
    eventually(lambda: stats(first, "-a", "weft_raft_term")["missing"] == ["c"])
    member(first, "d", 7001, "--overlay", "off")
    eventually(lambda: stats(first, "-a", "--member", "a", "weft_raft_term")["missing"] == ["c", "d"])
    assert '"hots"' in first.run("weft", "stats", "--by", "node,hots", "weft_raft_term").stderr


def test_other_users_need_the_group(host, start, scratch):
    def user(uid, group):
        return "setpriv", f"--reuid={uid}", f"--regid={group}", "--clear-groups"
    start(host, "app", "private", 1, 1, prefix=user(60001, 60001))
    start(host, "app", "shared", 1, 1, prefix=user(60001, 60001), env={"WEFT_METRICS_GROUP": "60002"})
    start(host, "app", "off", 1, 1, env={"WEFT_METRICS": "off"})

    def seen(*prefix):
        return {series["labels"]["kind"] for series in stats(host, "app_level", prefix=prefix)["series"]}
    assert seen() == seen(*user(60001, 60001)) == {"private", "shared"}
    assert seen(*user(60002, 60002)) == {"shared"}
    assert seen(*user(60003, 60003)) == set()


@pytest.mark.parametrize("variable, value, message", [
    ("WEFT_METRICS_MAX", "2", 'metric "app_level": this process is at its limit of 2 series'),
    ("WEFT_METRICS_MAX", "lots", "WEFT_METRICS_MAX: "),
    ("WEFT_METRICS", "no", "set it to on or off"),
    ("WEFT_METRICS_GROUP", "no-such-group", 'no group "no-such-group"')])
def test_limits_and_wrong_settings_are_explained(host, program, variable, value, message):
    done = host.run(program("metrics_user"), "app", "x", 1, 1, env={variable: value}, check=False)
    assert done.returncode == 1 and message in done.stderr


def test_the_list_has_every_metric_of_the_table_and_the_manual(host):
    output = host.run("weft", "stats", "--list").stdout
    assert "| `weft_worker_links` | gauge | node,worker | Open links. |\n" in output
    listed = set(re.findall(r"^\| `(\w+)` \| (?:counter|gauge) \| [\w,]* \| .+ \|$", output, re.MULTILINE))
    table = (SOURCE / "numa/base/include/weft_internal/metrics_table.h").read_text()
    assert listed == set(re.findall(r'"(weft_\w+)"', table))
    manual = "".join(page.read_text() for page in (SOURCE / "docs").rglob("*.md"))
    named = set(re.findall(r"`(weft_\w+_(?:total|seconds|bytes|messages))`", manual))
    assert named and named <= listed


@pytest.mark.skipif(not Path("/usr/include/sys/sdt.h").exists() and not list(Path("/usr/include").glob("*/sys/sdt.h")),
                    reason="systemtap-sdt-dev is not installed")
def test_the_library_has_the_documented_probes(host):
    notes = host.run("readelf", "--notes", BUILD / "libweft.so").stdout
    probes = {line.split()[1] for line in notes.splitlines() if line.strip().startswith("Name: ")}
    section = (SOURCE / "docs/observe/metrics.md").read_text().split("## USDT probes")[1].split("\n## ")[0]
    assert probes == {line.split("`")[1] for line in section.splitlines() if line.startswith("| `")}
