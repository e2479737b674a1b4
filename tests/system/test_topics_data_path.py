# SPDX-License-Identifier: Apache-2.0
"""How topic messages travel between hosts: their copies, their workers and their routes."""
import array
import json
import os
import signal
import statistics
import subprocess
import time
from pathlib import Path

import pytest

from access_helpers import NOBODY, USER
from cluster import ask
from harness import SOURCE, compile_c, eventually
from topic_helpers import direct_bytes, numbers, publish, subscribe

pytestmark = pytest.mark.ci
needs_root = pytest.mark.skipif(os.geteuid() != 0, reason="only root can be a second user")
PATIENT = "--probe-interval", "1s", "--grace", "10m"
COUNTER_BYTES = 4096 * 64  # as in copies.c


class Load:
    """topic_load on two hosts."""

    def __init__(self, program, source, target, topics, size, env=None, options=()):
        self.subscriber = target.start(program("topic_load"), "sub", *options, env=env)
        self.publisher = source.start(program("topic_load"), "pub", topics, size, stdin=subprocess.PIPE, env=env)
        self.rounds = 0

    def begin(self, count):
        self.rounds += 1
        self.publisher.popen.stdin.write(b"%d\n" % count)
        self.publisher.popen.stdin.flush()

    def send(self, count):
        """Returns when the subscriber has them all."""
        self.begin(count)
        self.publisher.expect(f"round {self.rounds}\n")
        assert self.subscriber.popen.poll() is None


def routed_bytes(host):
    return ask(host, "overlay", "status")["counters"]["sent_bytes"]


@pytest.mark.parametrize("mode", ["share", "listen"])
@pytest.mark.parametrize("size, count, options, expected", [
    (64, 100_000, (), 4), (64, 100_000, ("in-place",), 3), (1 << 20, 32, (), 3),
    (8 << 20, 4, (), 4)], ids=["64B", "64B-in-place", "1MiB", "8MiB"])
def test_the_copies_of_a_message_between_hosts(cluster, scratch, program, mode, size, count, options, expected):
    """Into its block, into packets, out of them, and to align a small one or join fragments. Without headers."""
    counters = scratch / "copies"
    counters.write_bytes(bytes(COUNTER_BYTES))
    library = compile_c(SOURCE / "perf/cluster_bench/copies.c", scratch / "copies.so", "-shared", "-fPIC", "-O3",
                        "-DPAYLOAD_BYTE=0xa5")  # as in topic_load.c
    env = {"LD_PRELOAD": str(library), "COPIES_FILE": str(counters)}
    hosts = cluster.up(2, *PATIENT, voters=1, security="none", mode=mode, env=env)
    load = Load(program, *hosts, 1, size, env, options)

    def copied_bytes():
        return sum(array.array("Q", counters.read_bytes())[8::8])

    def is_direct():
        before = routed_bytes(hosts[0])
        load.send(count)
        return routed_bytes(hosts[0]) - before < size * count / 100

    def copies_of_a_round():
        before = copied_bytes()
        load.send(count)
        return (copied_bytes() - before) / ((size - 2) * count)

    eventually(is_direct)  # until their link is open, messages take the overlay's route
    copies = [copies_of_a_round() for _ in range(5)]
    assert 1 <= statistics.median(copies) < expected + 0.2, copies  # a stalled round retransmits, which copies again


@pytest.mark.parametrize("workers", [(2, 2), (1, 2)], ids=str)
def test_streams_are_spread_over_the_data_workers(cluster, program, workers):
    first, second = hosts = cluster.up(2, *PATIENT, voters=1, host_options={
        name: ("--data-workers", count) for name, count in zip(("h1", "h2"), workers)})
    load = Load(program, first, second, 8, 1000)

    def is_spread():
        load.send(500)
        counts = [direct_bytes(host, direction) for host, direction in zip(hosts, ("sent", "received"))]
        return all(sum(count.values()) > 4_000_000 and len(count) == expected and
                   min(count.values()) > 0.35 * sum(count.values()) for count, expected in zip(counts, workers))

    eventually(is_spread)


@pytest.mark.parametrize("size", [1000, 100_000, 5_000_000])
def test_a_stream_takes_a_relay_while_its_direct_link_is_cut(cluster, network, program, size):
    _, first, second = cluster.up(3, *PATIENT, voters=1)
    load, count = Load(program, first, second, 1, size), 5_000_000 // size

    def is_direct():
        before = routed_bytes(first)
        load.send(count)
        return routed_bytes(first) - before < size * count / 2

    eventually(is_direct)
    network.block((first, second))
    assert not is_direct()
    network.block()
    eventually(is_direct)


def test_a_silent_link_is_given_up_before_the_peer_timeout(cluster, network, program):
    _, first, second = cluster.up(3, *PATIENT, voters=1, env={"WEFT_PEER_TIMEOUT": "10m"})
    load = Load(program, first, second, 1, 1000)
    eventually(lambda: load.send(1000) or sum(direct_bytes(first, "sent").values()) > 1_000_000)
    network.block((first, second))
    load.send(1000)


def test_a_heavy_stream_goes_down_trees_and_outlasts_its_relays(cluster, program):
    origin, *members, bystander = cluster.up(6, *PATIENT, "--data-workers", 2, voters=1)
    subscribers = [host.start(program("topic_load"), "sub") for host in members[1:]]
    load, size, count = Load(program, origin, members[0], 1, 1 << 20), 1 << 20, 8

    def rows():
        return ask(origin, "topics", "ls", "--local", "load.0")["topics"]

    def takes_trees():
        before = sum(direct_bytes(origin, "sent").values()), routed_bytes(origin)
        load.send(count)
        copies = (sum(direct_bytes(origin, "sent").values()) - before[0]) / (size * count)
        return 0.9 < copies < 1.5 and routed_bytes(origin) - before[1] < size

    eventually(lambda: load.send(0) or [row["subscribers"] for row in rows()] == [len(members)])
    eventually(takes_trees)
    eventually(lambda: load.begin(4 * count) or [row["route"] for row in rows()] == ["trees"])
    assert not direct_bytes(bystander, "received")
    for relay, disturb in zip(members, (cluster.restart, lambda host: cluster.restart(host, how=signal.SIGKILL))):
        load.begin(6 * count)
        disturb(relay)
        load.send(count)
    eventually(takes_trees)
    assert all(subscriber.popen.poll() is None for subscriber in subscribers)  # each exits if it misses a message


@pytest.mark.parametrize("size, messages", [
    (8 << 20, 2),
    *(pytest.param(size, (128 << 20) // size, marks=pytest.mark.full) for size in (64, 1 << 10, 16 << 10))])
def test_a_stream_is_striped_over_the_data_workers(cluster, program, size, messages):
    """Short messages are striped only by a busy worker, so their cases need a machine that lets the publisher run."""
    first, second = cluster.up(2, *PATIENT, "--data-workers", 2, voters=1)
    load = Load(program, first, second, 1, size)

    def sent_packets():
        series = ask(first, "stats", "--by", "worker", "weft_net_sent_packets_total")["series"]
        return {each["labels"]["worker"]: each["value"] for each in series}

    def is_striped():
        before = sent_packets()
        load.send(messages)
        counts = [count - before[worker] for worker, count in sent_packets().items() if worker.startswith("data")]
        return len(counts) == 2 and min(counts) > max((0.35 if size > 1 << 20 else 0.25) * sum(counts), 500)

    eventually(is_striped)
    cluster.stop(first)  # with its subflows open


@pytest.mark.full
def test_a_data_worker_sends_a_block_in_one_gso_batch(cluster, program):
    first, second = cluster.up(2, *PATIENT, "--data-workers", 1, voters=1)
    load, count = Load(program, first, second, 1, 16 << 10), 512

    def sent():
        """veth counts a batch as one packet."""
        return json.loads(first.run("ip", "-j", "-s", "link", "show", "eth0").stdout)[0]["stats64"]["tx"]["packets"]

    def batches_per_block():
        before = sent()
        load.send(count)
        return (sent() - before) / count

    eventually(lambda: batches_per_block() < 1.75)  # a first packet of another length would make it at least 2


def shared_memory(process):
    """The content of the segments that it has mapped."""
    with open(f"/proc/{process.pid}/mem", "rb", buffering=0) as memory:
        for line in Path(f"/proc/{process.pid}/maps").read_text().splitlines():
            if "memfd:" in line and line.split()[1].startswith("r"):
                start, end = (int(address, 16) for address in line.split()[0].split("-"))
                yield os.pread(memory.fileno(), end - start, start)


def up_with_rules(cluster, scratch, *grants):
    (scratch / "rules").write_text(json.dumps({"rules": [{"users": [USER], "read": grants}]}))
    return cluster.up(2, *PATIENT, "--data-workers", 1, voters=1,
                      host_options={"h2": ("--rules", "rules", "--allowed-uids", USER)})


@needs_root
@pytest.mark.parametrize("grants", [("topic:public", "cache:*"), ("topic:>", "cache:some")], ids=["topics", "blobs"])
def test_a_restricted_user_maps_no_memory_that_holds_other_topics(cluster, scratch, grants):
    first, second = up_with_rules(cluster, scratch, *grants)
    public, secret = numbers(5000) + "x" * 1_000_000 + "\n", "classified\n" * 5000 + "classified" * 100_000 + "\n"
    restricted, trusted = second.start(*NOBODY, "sub", "public"), subscribe(second, "secret")
    first.run("weft", "pub", "--wait", 1, "public", input=public)
    for text in secret, "classified\n":
        first.run("weft", "pub", "--wait", 1, "secret", input=text)
    eventually(lambda: restricted.stdout == public)
    assert any(b"classified" in segment for segment in shared_memory(trusted))
    assert not any(b"classified" in segment for segment in shared_memory(restricted))


@needs_root
def test_a_stopped_restricted_subscriber_gets_the_last_message(cluster, scratch):
    first, second = up_with_rules(cluster, scratch, "topic:t")
    subscriber = second.start(*NOBODY, "sub", "--policy", "drop-oldest", "t")
    publisher = publish(first, "t", "--wait", 1)
    publisher.send(1, 1)
    subscriber.expect("1\n")
    subscriber.popen.send_signal(signal.SIGSTOP)
    publisher.popen.stdin.write((b"x" * 4000 + b"\n") * 1000)
    publisher.finish(777, 777)
    assert publisher.wait() == 0
    time.sleep(3)  # so that weftd gives it up, and leaves the tail in its socket
    subscriber.popen.send_signal(signal.SIGCONT)
    subscriber.expect("777\n")
