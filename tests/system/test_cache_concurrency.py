# SPDX-License-Identifier: Apache-2.0
"""Calls to the cache wait for each other, and do not fail because of their number."""
import os
import signal
from collections.abc import Callable
from pathlib import Path

import pytest

from cache_helpers import MIB, PATIENT, assert_gets, cache, counter, put, random_file
from cluster import Cluster, ask
from harness import Host, eventually


@pytest.mark.full
def test_more_gets_than_a_connection_or_host_takes_at_once(cluster: Cluster, scratch: Path,
                                                           program: Callable[..., Path]) -> None:
    origin, reader = cluster.up(2, *PATIENT, "--grace=60s", voters=1)
    burst = program("cache_burst", "-lweft-cache")
    origin.run(burst, "put")
    large = put(origin, random_file(scratch, MIB))
    for mode in "get", large:
        misses = counter(reader, "misses")
        os.kill(origin.member.pid, signal.SIGSTOP)
        client = reader.start(burst, mode)
        client.expect("started")
        eventually(lambda: counter(reader, "misses") >= misses + 1000)
        os.kill(client.pid, signal.SIGSTOP)  # its replies exceed the socket's buffer
        os.kill(origin.member.pid, signal.SIGCONT)
        eventually(lambda: counter(reader, "blobs") >= 1000 if mode == "get" else
                   ask(reader, "cache", "stat", large).get("mappings"))
        os.kill(client.pid, signal.SIGCONT)
        assert client.wait() == 0, client.stderr


@pytest.mark.full
def test_a_get_does_not_wait_behind_the_many_gets_of_another_client(cluster: Cluster, scratch: Path,
                                                                    program: Callable[..., Path]) -> None:
    reader, healthy, stalled = cluster.up(3, *PATIENT, "--grace=60s", voters=1)
    burst, path = program("cache_burst", "-lweft-cache"), random_file(scratch, 100)
    stalled.run(burst, "put")
    blob = put(healthy, path)
    os.kill(stalled.member.pid, signal.SIGSTOP)
    greedy = reader.start(burst, "get")
    eventually(lambda: counter(reader, "misses") >= 1000)
    assert_gets(reader, blob, path, "--timeout=20s")
    os.kill(stalled.member.pid, signal.SIGCONT)
    assert greedy.wait() == 0, greedy.stderr


def test_replies_do_not_use_up_the_descriptors(host: Host, scratch: Path, program: Callable[..., Path]) -> None:
    host.start("weft", "cache", "serve").expect("ready")
    burst = program("cache_burst", "-lweft-cache")
    host.run(burst, "put")
    host.run("prlimit", "--nofile=32", burst, "get")


def test_a_put_does_not_evict_the_parts_of_a_directory_that_is_being_put(host: Host, scratch: Path) -> None:
    host.start("weft", "cache", "serve", "--dir", scratch / "disk", "--budget=4MiB").expect("ready")
    trees = [scratch / f"tree{number}" for number in range(8)]
    for tree in trees:
        tree.mkdir()
        for name in "abc":
            (tree / name).write_bytes(os.urandom(MIB))
    for process in [host.start("weft", "cache", "put", tree) for tree in trees]:
        assert process.wait() == 0, process.stderr


@pytest.mark.full
def test_a_put_does_not_evict_a_blob_that_is_about_to_be_pinned(cluster: Cluster, scratch: Path) -> None:
    host, slow = cluster.up(2, *PATIENT, "--grace=60s", "--cache-budget=4MiB", voters=1)
    cache(host, "put", "--name=model", "--copies=2", "--wait", input="first")
    version, rival = (random_file(scratch, 3 * MIB + extra) for extra in (0, 1))
    os.kill(slow.member.pid, signal.SIGSTOP)  # the put waits for its answer before it sets the name
    process = host.start("weft", "cache", "put", version, "--name=model")
    eventually(lambda: counter(host, "puts") == 2)
    put(host, rival)
    os.kill(slow.member.pid, signal.SIGCONT)
    assert process.wait() == 0, process.stderr
    assert_gets(host, "model", version)
