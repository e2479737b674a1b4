# SPDX-License-Identifier: Apache-2.0
"""For tests of the cache in a cluster."""
import os
import shutil
from pathlib import Path

import pytest

from cluster import ask
from harness import BUILD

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


def unprivileged_weft(scratch):
    """The words that run weft as the user 65534, with scratch/tmp as TMPDIR."""
    if Path("/proc/self/uid_map").read_text().split()[2] == "1":
        pytest.skip("needs a second user")
    for file in [BUILD / "apps/weft/weft", *BUILD.glob("libweft*.so.0")]:
        shutil.copy(file, scratch)
    (scratch / "tmp").mkdir(exist_ok=True)
    (scratch / "tmp").chmod(0o1777)
    return ("setpriv", "--reuid=65534", "--regid=65534", "--clear-groups", "env", f"LD_LIBRARY_PATH={scratch}",
            f"TMPDIR={scratch}/tmp", "WEFT_ALLOWED_UIDS=0", scratch / "weft")


def limit(host, rate):
    host.run("tc", "qdisc", "replace", "dev", "eth0", "root", "tbf", "rate", rate, "burst", "128k", "latency", "50ms")


def memory_only(budget):
    """The options of a host that has no room for more than its memory."""
    return "--cache-budget", budget, "--cache-dir="
