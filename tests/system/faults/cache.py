# SPDX-License-Identifier: Apache-2.0
"""The cache's workload. The hosts need a cache_dir, because a fault can kill all of them at once."""
import hashlib
import os
from typing import Iterable, Iterator

from cluster import ask, succeed
from faults.workloads import Workload, settled
from harness import eventually

COPIES = {"everywhere": "all", "twice": 2}
# Each version's digest is logged before it is put, so that a reader can never be ahead of the log.
WRITER = """while sleep 2; do
    head -c 70000 /dev/urandom >version; sha256sum <version >>cache-written.log
    weft cache put version --name latest --timeout 5s
done"""
READER = """while sleep 1; do
    weft cache get latest -o latest-$0 --timeout 5s && sha256sum <latest-$0 >>cache-read-$0.log
done"""


class Cache(Workload):
    name = "cache"

    def start(self) -> None:
        self.digests: dict[str, str] = {}
        for name, copies in COPIES.items():
            path = self.log.with_name(name)
            path.write_bytes(os.urandom(200000))
            self.digests[name] = hashlib.sha256(path.read_bytes()).hexdigest()
            succeed(self.hosts[0], "cache", "put", path, "--name", name)
            succeed(self.hosts[0], "cache", "pin", name, "--copies", copies)
        eventually(lambda: not list(self.missing_copies()), "the first copies")
        eventually(lambda: all(stats and stats["disk_bytes"] == stats["pinned_bytes"]
                               for stats in (ask(host, "cache", "stat") for host in self.hosts)), "the copies on disk")
        self.hosts[-1].start("sh", "-c", WRITER)
        for host in self.hosts:
            host.start("sh", "-c", READER, host.name)

    def logged(self, name: str) -> list[str]:
        path = self.log.with_name(f"cache-{name}.log")
        return path.read_text().split("\n")[:-1] if path.exists() else []

    def progress(self) -> list[int]:
        return [len(self.logged(f"read-{host.name}")) for host in self.hosts]

    def missing_copies(self) -> Iterator[str]:
        for name, copies in COPIES.items():
            pinning = [host for host in self.cluster.hosts if ask(host, "cache", "stat", name).get("pinned")]
            found = [host.name for host in pinning if host.run(
                "sh", "-c", f"weft cache get {name} --local | sha256sum").stdout.startswith(self.digests[name])]
            if len(found) < (len(self.cluster.hosts) if copies == "all" else int(copies)):
                yield f"{name} is intact and pinned only on {found}"

    def check(self) -> Iterable[str]:
        read = {digest for host in self.hosts for digest in self.logged(f"read-{host.name}")}
        return [*(f"a get returned {digest}, which was never put" for digest in read - set(self.logged("written"))),
                *settled(self.missing_copies)]
