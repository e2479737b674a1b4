# SPDX-License-Identifier: Apache-2.0
"""For tests of the cache in a cluster."""
import os

from cluster import ask

MIB = 1 << 20
PATIENT = "--probe-interval", "1s"


def cache(host, *arguments, **options):
    return host.run("weft", "cache", *arguments, **options)


def put(host, path, *options):
    return cache(host, "put", path, *options).stdout.strip()


def random_file(scratch, size):
    path = scratch / f"random{size}"
    path.write_bytes(os.urandom(size))
    return path


def counter(host, name):
    return ask(host, "cache", "stat")[name]


def assert_gets(host, blob, path, *options):
    got = host.run("sh", "-c", 'weft cache get "$@" | sha256sum', "-", blob, *options).stdout.split()[0]
    assert got == host.run("sha256sum", path).stdout.split()[0]


def limit(host, rate):
    host.run("tc", "qdisc", "replace", "dev", "eth0", "root", "tbf", "rate", rate, "burst", "128k", "latency", "50ms")
