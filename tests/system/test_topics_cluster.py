# SPDX-License-Identifier: Apache-2.0
"""Topics across hosts, carried by weftd."""
import json
import os
import random
import signal
import subprocess

import pytest

from cluster import all_alive, ask, await_states, states
from harness import eventually
from topic_helpers import account, direct_bytes, numbers, publish, subscribe


def await_subscribers(host, topic, count, *options):
    host.run("weft", "pub", "--wait", count, *options, topic)


def sent_bytes(host):
    return int(host.run("cat", "/proc/net/dev").stdout.split("eth0:")[1].split()[8])


def test_a_publisher_that_exits_at_once_reaches_all_hosts_with_one_copy_each(cluster, scratch):
    first, second, third = cluster.up(3, voters=1)
    places = [(first, "block"), (second, "block"), (second, "block"), (third, "drop-oldest")]
    subscribers = [subscribe(host, "n.*", "--policy", policy, "--count", 1000) for host, policy in places]
    await_subscribers(first, "n.1", 4)
    first.run("weft", "pub", "n.1", input=numbers(1000))
    for subscriber in subscribers:
        assert (subscriber.wait(), subscriber.stdout.replace("n.1 ", "")) == (0, numbers(1000))

    data = random.Random(1).randbytes(1_000_003) * 100
    outputs = [scratch / f"output{i}" for i in range(3)]
    subscribers = [second.start("sh", "-c", f"weft sub --raw -n 1 large >{output}") for output in outputs]
    before = sent_bytes(first)
    first.run("weft", "pub", "--wait", 3, "--whole", "large", input=data, text=False)
    assert len(data) < sent_bytes(first) - before < 2 * len(data)
    for subscriber, output in zip(subscribers, outputs):
        assert subscriber.wait() == 0 and bool(output.read_bytes() == data)


@pytest.mark.parametrize("rate, size", [("10mbit", 3_000_000),
                                        pytest.param("2mbit", 1_500_000, marks=pytest.mark.full)])
def test_one_copy_of_a_large_message_crosses_a_slow_link(cluster, rate, size):
    first, second = cluster.up(2, voters=1)
    first.run(*f"tc qdisc add dev eth0 root tbf rate {rate} burst 32k limit 8m".split())
    data = random.Random(1).randbytes(size // 2).hex()
    subscriber = subscribe(second, "large", "--raw", "--count", 1)
    first.run("weft", "pub", "--wait", 1, "--whole", "large", input=data)
    assert subscriber.wait() == 0 and bool(data in subscriber.stdout)
    counters = ask(first, "overlay", "status")["counters"]
    # The router retransmits if the machine stalls; router_ut covers it in virtual time.
    total = counters["sent_bytes"] + sum(direct_bytes(first, "sent").values())
    assert size < total < 1.1 * size + counters["retransmitted"] * 61_440


@pytest.mark.full
def test_brief_publishers_reach_a_dropping_subscriber_across_a_busy_link(cluster):
    first, second = cluster.up(2, "--probe-interval", "1s", voters=1)
    first.run(*"tc qdisc add dev eth0 root tbf rate 8mbit burst 32k latency 50ms".split())
    subscribe(second, "bulk", stdout=subprocess.DEVNULL)
    subscriber = subscribe(second, "alerts", "--policy", "drop-oldest", "--count", 3)
    await_subscribers(first, "alerts", 1)
    before = sent_bytes(first)
    first.start("sh", "-c", "head -c 200000000 /dev/zero | weft pub --wait 1 --whole bulk")
    eventually(lambda: sent_bytes(first) > before + 500_000)
    for digit in "123":
        first.run("weft", "pub", "--whole", "alerts", input=digit * 8000)
    assert subscriber.wait() == 0
    assert sorted(subscriber.stdout.splitlines()) == [f"alerts {digit * 8000}" for digit in "123"]


@pytest.mark.full
def test_a_dropping_subscriber_gets_large_messages_while_its_weftd_allocates_memory(cluster, program):
    first, second = cluster.up(2, voters=1)
    cluster.restart(second, env={"LD_PRELOAD": str(program("slow_allocation", "-shared", "-fPIC"))})
    subscribe(second, "bulk", stdout=subprocess.DEVNULL)
    subscriber = subscribe(second, "alerts", "--policy", "drop-oldest", "--count", 4)
    first.run("weft", "pub", "--wait", 1, "alerts", input="small\n")  # so weftd has shared no segment for loans yet
    subscriber.expect("small")
    before = sent_bytes(first)
    first.start("sh", "-c", "head -c 200000000 /dev/zero | weft pub --wait 1 --whole bulk")
    eventually(lambda: sent_bytes(first) > before + 50_000)
    for digit in "123":
        first.run("weft", "pub", "--whole", "alerts", input=digit * 8000)
    assert subscriber.wait() == 0
    assert sorted(subscriber.stdout.splitlines()[1:]) == [f"alerts {digit * 8000}" for digit in "123"]


@pytest.mark.full
@pytest.mark.parametrize("topics, size, count", [(20, 5000, 128), (6, 1 << 20, 16)], ids=["loans", "memory"])
def test_a_stopped_subscriber_of_many_topics_holds_up_no_other(cluster, scratch, topics, size, count):
    first, second = cluster.up(2, "--memory", "96MiB", "--probe-interval", "1s", voters=1)
    (scratch / "input").write_text(("x" * size + "\n") * count)
    with (scratch / "output").open("wb") as output:
        stopped = subscribe(second, "books.*", "--count", topics * (count + 1), stdout=output)
    local = subscribe(first, "books.*", "--count", topics * (count + 1), stdout=subprocess.DEVNULL)
    other = subscribe(second, "alarms", "--count", 1)
    script = "{ echo; until [ -e go ]; do sleep 0.5; done; cat input; } | weft pub --wait 2 books.$0"
    publishers = [first.start("sh", "-c", script, number) for number in range(topics)]
    eventually(lambda: (scratch / "output").read_text().count("\n") == topics)
    stopped.popen.send_signal(signal.SIGSTOP)
    before = sent_bytes(first)
    (scratch / "go").touch()
    assert local.wait() == 0
    eventually(lambda: sent_bytes(first) > before + topics * size * count)
    first.run("weft", "pub", "--wait", 1, "alarms", input="y" * size)
    assert other.wait() == 0
    stopped.popen.send_signal(signal.SIGCONT)
    assert {process.wait() for process in (stopped, *publishers)} == {0} and "missed" not in stopped.stderr


@pytest.mark.parametrize("ending", ["kill", "stop"])
def test_a_publisher_fails_if_weftd_goes_with_messages_unacknowledged(cluster, ending):
    first, second = cluster.up(2, "--grace", "1s", voters=1)
    blocking, dropping = subscribe(second, "blocks"), subscribe(second, "drops", "--policy", "latest")
    local = subscribe(first, "*")
    publishers = {topic: publish(first, topic, "--wait", 2) for topic in ("blocks", "drops")}
    for publisher, subscriber in zip(publishers.values(), (blocking, dropping)):
        publisher.send(1, 1)
        subscriber.expect("1\n")
        subscriber.popen.send_signal(signal.SIGSTOP)
    for topic, publisher in publishers.items():
        publisher.send(2, 100)
        local.expect(f"{topic} 100")
    getattr(first.member, ending)()
    for publisher in publishers.values():
        publisher.finish(101, 100)
    assert publishers["blocks"].wait() == 1 and "may not have reached" in publishers["blocks"].stderr
    assert publishers["drops"].wait() == 0
    for subscriber in (blocking, dropping):
        subscriber.popen.send_signal(signal.SIGCONT)


@pytest.mark.full
def test_a_publisher_gives_up_its_stopped_weftd_after_the_grace_time(cluster):
    first, second = cluster.up(2, "--grace", "3s", voters=1)
    subscriber, publisher = subscribe(second, "t", "--json"), publish(first, "t", "--wait", 1)
    publisher.send(1, 1)
    subscriber.expect('"1"')
    first.member.popen.send_signal(signal.SIGSTOP)
    publisher.finish(2, 10000)
    assert publisher.wait() == 1 and "may not have reached" in publisher.stderr
    first.member.popen.send_signal(signal.SIGCONT)
    eventually(lambda: subscriber.stdout.endswith("\n") and [*map(sum, account(subscriber).values())] == [10000])


def restart_alone(cluster, grace):
    """Returns a host whose new weftd cannot become ready, the stopped voter, and a subscriber on the voter's host."""
    voter, host = cluster.up(2, "--grace", "10m", voters=1)
    subscriber = subscribe(voter, "t", "--json", "--count", 100)
    cluster.stop(host)
    voter.member.popen.send_signal(signal.SIGSTOP)
    cluster.start(host, "--grace", grace)
    eventually(lambda: "not running" not in host.run("weft", "pub", "--member", host.name, "--timeout", "1s", "other",
                                                     check=False).stderr)
    return host, voter, subscriber


@pytest.mark.full
def test_a_publisher_waits_for_a_weftd_that_is_starting(cluster):
    host, voter, subscriber = restart_alone(cluster, "10m")
    local = subscribe(host, "t", "--count", 100)
    publisher = publish(host, "t")
    publisher.finish(1, 100)
    assert local.wait() == 0
    voter.member.popen.send_signal(signal.SIGCONT)
    assert (publisher.wait(), subscriber.wait()) == (0, 0) and list(account(subscriber).values()) == [(100, 0)]


@pytest.mark.full
def test_a_publisher_warns_if_weftd_is_not_ready_within_the_grace_time(cluster):
    host, voter, _ = restart_alone(cluster, "1s")
    subscribe(host, "t")
    eventually(lambda: "weftd is not ready" in host.run("weft", "pub", "t", input="1\n").stderr)
    voter.member.popen.send_signal(signal.SIGCONT)


def test_back_pressure_crosses_hosts_and_restarts_are_repaired_or_reported(cluster):
    first, second = hosts = cluster.up(2, "--grace", "2s", voters=1)
    subscriber, publisher = subscribe(second, "t", "--json"), publish(first, "t", "--wait", 1)
    for number, host in enumerate(hosts):
        publisher.send(200 * number + 1, 200 * number + 100)
        subscriber.expect(f'"{200 * number + 100}"')
        host.member.kill()
        publisher.send(200 * number + 101, 200 * number + 200)
        cluster.start(host)
        subscriber.expect(f'"{200 * number + 200}"')
    assert list(account(subscriber).values()) == [(400, 0)] and "weftd has gone" in publisher.stderr

    local = subscribe(first, "t", "--json")
    second.member.stop()  # beyond the grace time
    publisher.send(401, 10400)
    local.expect('"10400"')
    cluster.start(second)
    subscriber.expect('"10400"')
    assert list(account(subscriber).values()) == [(400 + 4096, 5904)]

    subscriber.popen.send_signal(signal.SIGSTOP)
    publisher.finish(10401, 30000)
    local.expect('"14000"')
    assert publisher.popen.poll() is None and '"15000"' not in local.stdout
    subscriber.popen.send_signal(signal.SIGCONT)
    assert publisher.wait() == 1 and "may not have reached" in publisher.stderr
    subscriber.expect('"30000"')
    assert list(account(subscriber).values()) == [(30000 - 5904, 5904)]


@pytest.mark.parametrize("place, outage", [
    (1, "stop"), *(pytest.param(*case, marks=pytest.mark.full)
                   for case in [(0, "stop"), (0, "kill"), (1, "kill"), (0, "pause"), (1, "pause")])])
def test_an_outage_within_the_grace_time_loses_nothing(cluster, place, outage):
    first, second = hosts = cluster.up(2, "--grace", "10m", voters=1)
    subscribers = [subscribe(second, topic, "--json", "--count", count) for topic, count in [("t", 20000), ("end", 3)]]
    local = subscribe(first, "*")
    flood, ending = publish(first, "t", "--wait", 2), publish(first, "end", "--wait", 2)
    for publisher, subscriber in zip((flood, ending), subscribers):
        publisher.send(1, 1)
        subscriber.expect('"1"')
    away, other = hosts[place], hosts[1 - place]
    if outage == "pause":
        away.member.popen.send_signal(signal.SIGSTOP)
    else:
        getattr(cluster, outage)(away)
    eventually(lambda: states(other).get(away.name) in ("dead", "left"))
    flood.finish(2, 20000)
    ending.finish(2, 3)
    local.expect("t 4096\n")
    local.expect("end 3\n")
    if outage == "pause":
        away.member.popen.send_signal(signal.SIGCONT)
    else:
        cluster.start(away)
    assert [process.wait() for process in (flood, ending, *subscribers)] == [0] * 4
    assert [list(account(subscriber).values()) for subscriber in subscribers] == [[(20000, 0)], [(3, 0)]]
    assert not any("missed" in subscriber.stdout for subscriber in subscribers)
    assert not any("may be lost" in process.stderr for process in (flood, ending, *subscribers))


@pytest.mark.full
def test_a_partition_is_repaired_from_the_history(cluster, network):
    first, second = hosts = cluster.up(2, voters=1)
    subscriber, publisher = subscribe(second, "t", "--json", "--count", 200), publish(first, "t", "--wait", 1)
    publisher.send(1, 100)
    subscriber.expect('"100"')
    network.block(hosts)
    publisher.send(101, 200)
    subscriber.expect('"missed":null')
    eventually(lambda: states(first).get("h2") == "dead")
    network.block()
    await_states(hosts, all_alive(hosts))
    assert subscriber.wait() == 0 and list(account(subscriber).values()) == [(200, 0)]


def start_members(host, count):
    up = host.start("weft", "up", "--members", count, "--json")
    up.expect("\n")
    members = json.loads(up.stdout.splitlines()[0])["members"]
    for member in members:
        eventually(lambda: list(states(host, "--member", member["name"]).values()) == ["alive"] * count)
    return members


@pytest.mark.parametrize("count", [3, pytest.param(32, marks=pytest.mark.full)])
def test_a_topology_switch_under_load_loses_nothing(host, count):
    names = [member["name"] for member in start_members(host, count)]
    subscribers = [subscribe(host, "t", "--json", "--member", name) for name in names]
    subscribers.append(subscribe(host, "t", "--json"))
    publisher = publish(host, "t", "--member", names[-1], "--wait", count + 1)
    sent = 0
    for topology in ["mesh", "hyparview", "mesh"]:
        switch = host.start("weft", "overlay", "switch", "--timeout", "60s", topology)
        while switch.popen.poll() is None:
            publisher.send(sent + 1, sent + 500)
            sent += 500
            subscribers[0].expect(f'"{sent - 499}"')
        assert switch.wait() == 0
    publisher.finish(sent + 1, sent + 1)
    assert publisher.wait() == 0
    for subscriber in subscribers:
        subscriber.expect(f'"{sent + 1}"')
        assert list(account(subscriber).values()) == [(sent + 1, 0)] and "missed" not in subscriber.stdout
    counters = ask(host, "overlay", "status", "--member", names[0])["counters"]
    assert count == 3 or counters["broadcasts_delivered"] > sent // 500


@pytest.mark.full
def test_programs_that_name_no_member_outlive_the_one_that_served_them(host):
    members = start_members(host, 5)
    subscriber = subscribe(host, "t", "--json", "--count", 200)
    publisher = publish(host, "t", "--member", members[-1]["name"], "--wait", 1)
    publisher.send(1, 100)
    subscriber.expect('"100"')
    for member in members[:-1]:
        os.kill(member["pid"], signal.SIGKILL)
    publisher.send(101, 200)
    assert subscriber.wait() == 0 and list(account(subscriber).values()) == [(200, 0)]


def test_weftd_carries_messages_between_users_that_do_not_allow_each_other(cluster):
    host, = cluster.up(1, "--allowed-uids", "1001,1002,1003", voters=1)

    def weft(uid, allowed):
        return ("setpriv", "--reuid", uid, "--regid", uid, "--clear-groups", "env", f"WEFT_ALLOWED_UIDS={allowed}",
                "weft")

    # Through weftd, through weftd although one side allows the other, and twice directly.
    subscribers = [host.start(*weft(uid, allowed), "sub", "-v", "--json", "--count", 10000, "t")
                   for uid, allowed in [(1002, "0"), (1002, "0,1001"), (1003, "0,1001"), (1001, "0")]]
    for subscriber in subscribers:
        subscriber.expect("subscribed to")
    host.run(*weft(1001, "0,1003"), "pub", "--wait", 4, "t", input=numbers(10000))
    for subscriber in subscribers:
        assert subscriber.wait() == 0 and list(account(subscriber).values()) == [(10000, 0)]


@pytest.mark.full
def test_ls_and_top_name_the_process_that_blocks_a_topic(cluster):
    first, second = cluster.up(2, voters=1)
    stopped, running = subscribe(second, "feed.*"), subscribe(second, "feed.a")
    subscribe(first, "other")
    publisher = publish(first, "feed.a", "--wait", 2)
    publisher.send(1, 1)
    stopped.expect("feed.a 1")
    stopped.popen.send_signal(signal.SIGSTOP)
    publisher.send(2, 5000)
    blocked = f"is blocked by process {stopped.pid} on h2"
    eventually(lambda: blocked in second.run("weft", "topics", "ls").stdout)
    rows = ask(second, "topics", "ls", "feed.")["topics"]
    assert [(row["topic"], row["role"], row["host"], int(row["node"].split("-")[1])) for row in rows] == [
        ("feed.*", "subscriber", "h2", stopped.pid), ("feed.a", "publisher", "h1", publisher.pid),
        ("feed.a", "subscriber", "h2", running.pid)]
    assert rows[1]["subscribers"] == 2 and rows[1]["lag"] == 4096 and rows[1]["messages_per_s"] == 0
    eventually(lambda: blocked in second.run("weft", "top", "--json", "-n", 1).stdout)
    stopped.popen.send_signal(signal.SIGCONT)
    first.start("sh", "-c", "while sleep 0.05; do echo x; done | weft pub other")
    eventually(lambda: [row["messages_per_s"] > 0 for row in ask(first, "topics", "ls", "--local", "o")["topics"]]
               == [True, True])
    eventually(lambda: [(row.get("lag"), "problem" in row) for row in ask(first, "topics", "ls", "feed")["topics"]]
               == [(0, False)] * 3)
