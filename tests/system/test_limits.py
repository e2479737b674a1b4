# SPDX-License-Identifier: Apache-2.0
"""Warnings before a limit is reached, and recommended settings, from a real weftd."""
import json

import pytest

from harness import eventually

pytestmark = pytest.mark.full


def start(host, *options):
    host.weftd("--founders", 1, *options)
    host.await_cluster()
    host.run("weft", "config", "set", "--timeout", "30s", "-n", "weft", "adaptive/interval_ms", 100)


def advice(host, policy, subject, *options):
    decisions = json.loads(host.run("weft", "advise", policy, "--json", "--timeout", "30s", *options).stdout)
    return [one for one in decisions["decisions"] if subject in one["subject"]]


def await_advice(host, policy, subject, outcome="advised"):
    return eventually(lambda: [one for one in advice(host, policy, subject) if one["outcome"] == outcome], subject)[0]


def test_a_full_disk_and_a_cache_full_of_pinned_blobs(host, scratch):
    disk = scratch / "disk"  # a relative path would not see the host's mounts
    disk.mkdir()
    host.run("mount", "-t", "tmpfs", "-o", "size=256m", "tmpfs", disk)
    start(host, "--data-dir", disk / "data", "--cache-budget", "8M")
    free = int(host.run("df", "--output=avail", "-B1", disk).stdout.split()[1])
    assert free <= 256 << 20, "this must not fill a real disk"
    host.run("fallocate", "-l", free - (8 << 20), disk / "filler")
    assert "disk on h0 is" in await_advice(host, "limit", "h0/disk")["summary"]
    assert "not resolved" in host.run("weft", "advise", "--since", "1ns").stderr
    host.run("rm", disk / "filler")

    (scratch / "blob").write_bytes(bytes(7900 << 10))
    blob = host.run("weft", "cache", "put", "--pin", "blob").stdout.split()[0]
    assert await_advice(host, "limit", "weft_cache_pinned_bytes")["evidence"][1]["value"] == 8 << 20
    host.run("weft", "cache", "pin", "--undo", blob)
    await_advice(host, "limit", "weft_cache_pinned_bytes", "resolved")
    await_advice(host, "limit", "h0/disk", "resolved")


def test_a_pool_is_full_only_if_it_cannot_grow(host, program):
    start(host)
    host.start(program("pool_filler"), "roomy", 1024, 980).expect("ready")  # over 85 % of its present size
    host.start(program("pool_filler"), "tight", 16, 1000)
    assert "node tight" in await_advice(host, "limit", "tight")["summary"]
    assert await_advice(host, "settings", "tight")["action"] == "memory_max_bytes"
    assert not advice(host, "limit", "roomy", "--all")
