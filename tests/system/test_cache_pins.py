# SPDX-License-Identifier: Apache-2.0
"""Blobs that stay: cluster-wide pins, and the problems that tell of missing blobs."""
import json
import os
import signal

import pytest

from cache_helpers import memory_only
from cluster import ask, succeed
from harness import eventually

pytestmark = pytest.mark.full
MIB = 1 << 20
PATIENT = "--probe-interval", "1s"


def cache(host, *arguments, **options):
    return host.run("weft", "cache", *arguments, **options)


def put(host, data, *options):
    return cache(host, "put", *options, input=data, text=False).stdout.decode().strip()


def pinners(hosts, blob):
    return [host for host in hosts if ask(host, "cache", "stat", blob).get("pinned")]


def shows(host, text):
    return text in json.dumps(json.loads(succeed(host, "top", "-n", 1, "--json"))["problems"])


def test_a_pin_for_all_hosts_follows_its_name_and_outlasts_restarts(cluster, scratch):
    first, second, third = hosts = cluster.up(3, *PATIENT)
    (scratch / "tree").mkdir()
    (scratch / "tree/weights").write_bytes(os.urandom(2 * MIB))
    old = put(first, b"old", "--name", "models/a")
    cache(second, "pin", "models/a", "--copies", "all")
    listed, = json.loads(cache(third, "ls", "--pins", "--json").stdout)
    assert (listed["pin"], listed["copies"]) == ("models/a", "all")
    eventually(lambda: pinners(hosts, old) == hosts)
    assert "pinned cluster-wide" in cache(third, "rm", old, check=False).stderr

    new = cache(third, "put", "tree", "--name", "models/a").stdout.strip()
    eventually(lambda: pinners(hosts, new) == hosts and not pinners(hosts, old))
    for host in hosts:
        cluster.restart(host)
        cluster.await_ready()
    eventually(lambda: pinners(hosts, new) == hosts)
    cluster.restart(first, how=signal.SIGKILL)
    cluster.join()
    eventually(lambda: pinners(cluster.hosts, new) == cluster.hosts)
    cache(cluster.hosts[-1], "get", "models/a", "--local", "-o", "copy")
    assert (scratch / "copy/weights").read_bytes() == (scratch / "tree/weights").read_bytes()

    succeed(second, "cache", "pin", "models/a", "--copies", 0)
    eventually(lambda: all(ask(host, "cache", "stat")["pinned_bytes"] == 0 for host in cluster.hosts))


def test_copies_pass_over_hosts_without_room_and_replace_a_lost_host(cluster):
    leader, _, _, *roomy = cluster.up(6, *PATIENT, voters=1, host_options={
        "h1": ("--cache", "off"), "h2": memory_only("4M"), "h3": memory_only("4M")})
    blob = put(roomy[0], os.urandom(5 * MIB))
    cache(roomy[0], "pin", blob, "--copies", 3)
    eventually(lambda: pinners(roomy, blob) == roomy)
    cache(roomy[0], "pin", blob, "--copies", 2)
    eventually(lambda: len(pinners(roomy, blob)) == 2)
    lost = pinners(roomy, blob)[0]
    cluster.stop(lost)
    roomy.remove(lost)
    eventually(lambda: pinners(roomy, blob) == roomy)
    assert not shows(leader, "fewer than")
    cache(roomy[0], "pin", blob, "--copies", 3)
    eventually(lambda: shows(leader, "has fewer than 3 copies"))
    cluster.start(lost)
    eventually(lambda: pinners([lost], blob) and not shows(leader, "fewer than"))


def test_a_blob_is_removed_everywhere_unless_the_cluster_pins_it(cluster):
    hosts = first, second, small = cluster.up(3, *PATIENT, voters=1, host_options={"h3": memory_only("4M")})
    blob = put(first, b"content")
    cache(first, "broadcast", blob, "--pin")
    cache(first, "rm", blob, "--everywhere", "--timeout", "60s")
    assert [ask(host, "cache", "stat")["blobs"] for host in hosts] == [0, 0, 0]

    blob = put(first, os.urandom(5 * MIB))
    succeed(first, "cache", "pin", blob, "--copies", "all")
    eventually(lambda: pinners(hosts, blob) == [first, second])
    refused = cache(small, "rm", blob, "--everywhere", "--timeout", "60s", check=False)
    assert refused.returncode == 5 and all(text in refused.stderr for text in ("cannot remove", "h1 (", "h2 ("))
    assert cache(first, "rm", "name", "--everywhere", check=False).returncode == 2


def test_a_name_or_pin_without_its_blob_is_a_problem(cluster):
    first, second = cluster.up(2, *PATIENT, voters=1)
    put(second, b"present", "--name", "healthy-model")
    cache(second, "rm", put(second, b"content", "--name", "model"))
    cache(first, "pin", "model", "--copies", "all")
    eventually(lambda: shows(first, "points to a blob that no host has") and shows(first, "has no copy on this host"))
    assert not shows(first, "healthy-model")
    put(second, b"content")
    eventually(lambda: not shows(first, "no host has"))
    first.run("weft", "config", "set", "-n", "weft.cache.pins", "model", "many")
    eventually(lambda: shows(first, "is not a valid pin"))


def test_a_local_get_of_a_name_needs_no_majority(cluster):
    survivor, *others = cluster.up(3, *PATIENT)
    put(survivor, b"content", "--name", "models/a")
    for host in others:
        cluster.kill(host)
    eventually(lambda: cache(survivor, "get", "models/a", "--timeout", "1s", check=False).returncode == 5)
    got = cache(survivor, "get", "models/a", "--local")
    assert got.stdout == "content" and "may be out of date" in got.stderr
