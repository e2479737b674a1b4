# SPDX-License-Identifier: Apache-2.0
"""The overlay of real weftd processes, and its commands."""
import json
import os
import random
import signal

import pytest

from cluster import NETWORKS, all_alive, ask, await_states, states
from harness import eventually
from threads import threads_named


def events(watcher):
    return [json.loads(line) for line in watcher.stdout.split("\n")[:-1]]


def await_change(watcher, name, state, reason):
    def seen():
        members = [event["member"] for event in events(watcher) if event["event"] == "change"]
        return (name, state, reason) in [(each["name"], each["state"], each["reason"]) for each in members]
    eventually(seen, f"{name} is {state}, reason {reason}")


def watch(host):
    watcher = host.start("weft", "members", "--watch", "--json")
    watcher.expect("snapshot")
    return watcher


def links(host):
    return {(link["from"], link["to"]) for link in ask(host, "overlay", "graph").get("links", [])}


@pytest.mark.parametrize("kind", NETWORKS)
def test_members_join_leave_die_and_restart(cluster, kind):
    hosts = first, second, third = cluster.up(3, voters=1, **kind)
    watcher = watch(second)
    assert [member["name"] for member in events(watcher)[0]["members"]] == ["h1", "h2", "h3"]

    assert third.member.stop() == 0
    await_change(watcher, "h3", "left", "shut-down")
    cluster.start(third)
    await_change(watcher, "h3", "alive", "restarted")
    await_states(hosts, all_alive(hosts))

    first.member.kill()  # Raft has no leader from here on
    await_change(watcher, "h1", "dead", "timed-out")
    await_states([second, third], {**all_alive(hosts), "h1": "dead"})
    eventually(lambda: ask(second, "ping", "h3").get("route") == ["h2", "h3"])
    assert ask(second, "overlay", "status")["topology"] == "hyparview"
    assert second.run("weft", "ping", "h1", check=False).returncode == 5
    assert second.run("weft", "ping", "h9", check=False).returncode == 3

    second.member.kill()
    watcher.expect("unavailable")
    cluster.start(second)
    eventually(lambda: [event["event"] for event in events(watcher)].count("snapshot") >= 2)
    eventually(lambda: states(second).get("h3") == "alive")
    assert watcher.stop() == 0


@pytest.mark.full
@pytest.mark.parametrize("kind", NETWORKS)
def test_a_stopped_or_partitioned_member_is_dead_until_it_is_back(cluster, network, kind):
    hosts = first, second, third, fourth = cluster.up(4, voters=1, **kind)
    watcher = watch(first)
    second.member.popen.send_signal(signal.SIGSTOP)
    await_change(watcher, "h2", "dead", "timed-out")
    second.member.popen.send_signal(signal.SIGCONT)
    await_change(watcher, "h2", "alive", "recovered")
    await_states(hosts, all_alive(hosts))

    network.block(*[(near, far) for near in (first, second) for far in (third, fourth)])
    await_states([first, second], {**all_alive(hosts), "h3": "dead", "h4": "dead"})
    await_states([third, fourth], {**all_alive(hosts), "h1": "dead", "h2": "dead"})
    network.block()
    await_states(hosts, all_alive(hosts))


@pytest.mark.full
@pytest.mark.parametrize("kind", NETWORKS)
def test_a_filtered_link_is_bypassed_by_a_relay(cluster, network, kind):
    hosts = _, second, third = cluster.up(3, voters=1, **kind)
    network.block((second, third))
    eventually(lambda: ask(second, "ping", "h3").get("route") == ["h2", "h1", "h3"])
    await_states(hosts, all_alive(hosts))
    network.block()
    eventually(lambda: ask(second, "ping", "h3").get("route") == ["h2", "h3"])


@pytest.mark.parametrize("kind", NETWORKS)
def test_a_switch_reaches_all_members_and_survives_their_restart(cluster, kind):
    hosts = first, second, third = cluster.up(3, voters=1, **kind)
    assert first.run("weft", "overlay", "switch", "ring", check=False).returncode == 2
    assert first.run("weft", "overlay", "switch", "client-server:h9", check=False).returncode == 3
    switched = eventually(lambda: ask(third, "overlay", "switch", "client-server:h2"))
    eventually(lambda: links(first) == {("h1", "h2"), ("h2", "h3")})
    assert '"h1" -- "h2"' in first.run("weft", "overlay", "graph", "--dot", "--timeout", "1m").stdout
    eventually(lambda: "route h1 > h2 > h3" in first.run("weft", "ping", "h3", check=False).stdout)

    for host in hosts:
        host.member.kill()
    for host in hosts:
        cluster.start(host)
    await_states(hosts, all_alive(hosts))
    for host in hosts:
        eventually(lambda: ask(host, "overlay", "status").get("version") == switched["version"])
    assert ask(third, "overlay", "status")["topology"] == "client-server:h2"
    eventually(lambda: ask(second, "overlay", "switch", "mesh").get("members") == 3)
    eventually(lambda: len(links(first)) == 3)


@pytest.mark.full
@pytest.mark.parametrize("kind", NETWORKS)
def test_topics_carry_small_and_large_messages_between_hosts(cluster, kind):
    first, *others = cluster.up(3, voters=1, **kind)
    lines = "".join(f"{number}\n" for number in range(1000))
    large = random.Random(1).randbytes(2_000_000).hex()
    for topic, data, sub_options, pub_options in (("small", lines, ("--count", 1000), ()),
                                                  ("large", large, ("--count", 1, "--raw"), ("--whole",))):
        subscribers = [host.start("weft", "sub", *sub_options, topic) for host in others]
        first.run("weft", "pub", "--wait", len(others), *pub_options, topic, input=data)
        for subscriber in subscribers:
            assert subscriber.wait() == 0
            assert subscriber.stdout.encode() == data.encode()  # pytest's diff of long strings takes minutes


@pytest.mark.full
def test_a_switch_repairs_a_topology_that_cut_all_links(cluster):
    hosts = first, _, third = cluster.up(3, voters=1)
    first.run("weft", "config", "set", "--namespace", "weft", "overlay/topology", "ring", "--timeout", "1m")
    third.member.expect("the configured topology is ignored")
    first.run("weft", "config", "set", "--namespace", "weft", "overlay/topology", "client-server:h9", "--timeout", "1m")
    eventually(lambda: ask(third, "overlay", "status").get("neighbours") == {})
    eventually(lambda: ask(third, "overlay", "switch", "hyparview").get("members") == 3)
    await_states(hosts, all_alive(hosts))


def test_foreign_and_malformed_frames_are_counted_and_dropped(host, program):
    def counter(name):
        return ask(host, "overlay", "status").get("counters", {}).get(name)

    host.weftd("--founders", 1)
    await_states([host], {"h0": "alive"})
    guest = program("overlay_guest")
    host.run(guest, "garbage", "h0", 20)  # to the Raft thread, which ignores them
    host.run(guest, "garbage", "h0/mesh", 50)
    eventually(lambda: counter("malformed") == 50)
    host.start(guest, "visit", "h0", "bad", 1)  # the same cluster name, with another id
    host.start("weftd", "--name", "stranger", "--cluster", "other", "--founders", 1, "--discovery", "static h0")
    eventually(lambda: counter("foreign"))
    eventually(lambda: "has not joined" in host.run("weft", "members", "--cluster", "other", check=False).stderr)
    assert states(host) == {"h0": "alive"}


def test_watches_share_a_connection_and_wrong_requests_are_refused(host, program):
    host.weftd("--founders", 1)
    await_states([host], {"h0": "alive"})
    assert host.run(program("overlay_guest"), "watch").stdout.splitlines() == 3 * ["h0 alive"] + 5 * ["WEFT_EINVAL"]


def test_a_member_without_the_overlay_stays_in_the_cluster(host):
    host.start("weftd", "--name", "off", "--overlay", "off", "--discovery", "static h0", "--role", "client")
    host.weftd("--founders", 1, "--memory", "8MiB")
    eventually(lambda: states(host, "--member", "h0") == {"h0": "alive", "off": "no-overlay"})
    refused = host.run("weft", "members", "--member", "off", check=False)
    assert refused.returncode == 5 and "runs no overlay" in refused.stderr
    assert host.run("weftd", "--topology", "ring", "--check-config", check=False).returncode == 2


@pytest.mark.skipif(len(os.sched_getaffinity(0)) < 2, reason="needs two CPUs")
def test_the_overlay_has_a_core_of_its_own_if_one_is_left(host):
    control, spare = sorted(os.sched_getaffinity(0))[:2]
    cores = "--control-cores", control, "--worker-cores", spare
    member = host.weftd("--founders", 1, *cores)
    await_states([host], {"h0": "alive"})
    thread, = threads_named(member.pid, "mesh")
    assert os.sched_getaffinity(thread) == {spare}
    plan = json.loads(host.run("weftd", *cores, "--share", "udp:127.0.0.1:7000", "--require", "pinning", "--dry-run",
                               "--json").stdout)
    assert plan["overlay"]["cpus"] == str(control) and plan["workers"][0]["cpu"] == spare


@pytest.mark.full
def test_a_stopped_reader_gets_a_snapshot_and_holds_nobody_up(host, program):
    host.weftd("--founders", 1)
    await_states([host], {"h0": "alive"})
    stopped, running = watch(host), watch(host)
    stopped.popen.send_signal(signal.SIGSTOP)
    host.run(program("overlay_guest"), "visit", "h0", ask(host, "status")["group"], 600, timeout=300)
    await_change(running, "visitor-599", "left", "shut-down")
    stopped.popen.send_signal(signal.SIGCONT)
    stopped.expect("visitor-599")
    assert any(event["event"] == "snapshot" and len(event["members"]) > 1 for event in events(stopped))


@pytest.mark.parametrize("count", [5, pytest.param(64, marks=pytest.mark.full)])
def test_weft_up_outlives_killed_members_and_each_can_be_addressed(host, count):
    up = host.start("weft", "up", "--members", count, "--json")
    up.expect("\n")
    members = events(up)[0]["members"]
    expected = {member["name"]: "alive" for member in members}
    last = members[-1]["name"]
    eventually(lambda: states(host, "--member", last) == expected)
    assert ask(host, "members", "--member", last)["member"] == last
    for member in members[1::10]:
        os.kill(member["pid"], signal.SIGKILL)
        expected[member["name"]] = "dead"
    eventually(lambda: states(host, "--member", last) == expected)
    assert up.stop() == 0
