# SPDX-License-Identifier: Apache-2.0
"""Two users of small caches, and faults, in an order that the seed chooses."""
import os
import random
from dataclasses import dataclass
from pathlib import Path
from subprocess import CompletedProcess

from cache_helpers import MIB, PATIENT, unprivileged_weft
from cluster import Cluster, ask
from harness import Host, eventually

SEED = int(os.environ.get("WEFT_TEST_SEED") or "1", 0)
SIZES = 100, 70_000, 2 * MIB, 3 * MIB + 1, 5 * MIB
PINS_MAX = 4  # so that they fit on one disk
STEPS = "put", "put", "get", "remove", "kill", "power_loss", "fill_disk", "damage"


@dataclass
class Pin:
    id: str
    user: tuple
    content: bytes
    is_directory: bool
    host: Host | None  # of a plain pin; a cluster-wide one has two copies


class Users:
    def __init__(self, cluster: Cluster, record_syncs: Path, old_weftd: tuple = ()) -> None:
        print("seed", SEED)
        self.cluster, self.random, self.old_weftd = cluster, random.Random(SEED), old_weftd
        self.users = ("weft",), unprivileged_weft(cluster.directory)
        self.pins: list[Pin] = []
        self.removed: list[Pin] = []
        self.hosts = cluster.create(3, *PATIENT, "--cache-budget=4MiB", "--cache-dir-budget=26MiB",
                                    "--allowed-uids=65534", voters=1, security="enrolled")
        for host in self.hosts:
            self.disk(host).with_suffix(".synced").mkdir()
            cluster.start(host, "--cache-dir", self.disk(host), env={
                "LD_PRELOAD": str(record_syncs), "SYNCED_DIR": str(self.disk(host)),
                "ASAN_OPTIONS": os.environ.get("ASAN_OPTIONS", "") + ":verify_asan_link_order=0"})
        cluster.await_ready()

    def disk(self, host: Host) -> Path:
        return self.cluster.directory / f"{host.name}-cache"

    def cache(self, host: Host, user: tuple, *arguments: object, **options: object) -> CompletedProcess:
        return host.run(*user, "cache", *arguments, "--timeout=50s", text=False, **options)

    def read(self, host: Host, pin: Pin, *options: str) -> int:
        """Returns the exit status. Whatever is read must be right."""
        done = self.cache(host, pin.user, "get", pin.id, *["--file=data"] * pin.is_directory, *options, check=False)
        is_right = done.stdout == (b"" if done.returncode else pin.content)
        assert is_right, f"{host.name} has read wrong bytes of {pin.id}"
        return done.returncode

    def keepers(self, pin: Pin) -> list[Host]:
        return [host for host in ([pin.host] if pin.host else self.hosts)
                if ask(host, "cache", "stat", pin.id).get("pinned")]

    def start(self, *hosts: Host, **settings: object) -> None:
        for host in hosts:
            self.cluster.start(host, **settings)
        self.cluster.await_ready()

    # ---- the steps ----

    def put(self, host: Host, is_damageable: bool = False) -> Pin:
        if len(self.pins) == PINS_MAX:
            self.remove(host)
        user, content = self.random.choice(self.users), self.random.randbytes(self.random.choice(SIZES))
        is_directory, is_plain = (not is_damageable and self.random.random() < 0.5 for _ in range(2))
        path = self.cluster.directory / "tree/data"
        path.parent.mkdir(exist_ok=True)
        path.write_bytes(content)
        done = self.cache(host, user, "put", path.parent if is_directory else path, "--wait",
                          "--pin" if is_plain or is_damageable else "--copies=2")
        self.pins.append(Pin(done.stdout.decode().strip(), user, content, is_directory,
                             host if is_plain or is_damageable else None))
        return self.pins[-1]

    def get(self, host: Host) -> None:
        for pin in self.pins:
            assert self.read(host, pin) == 0
            other = self.users[pin.user is self.users[0]]
            assert self.cache(host, other, "get", pin.id, "--local", check=False).returncode == 3

    def remove(self, host: Host) -> None:
        if not self.pins:
            return
        pin = self.pins.pop(self.random.randrange(len(self.pins)))
        if not pin.host:
            self.cache(host, pin.user, "pin", pin.id, "--copies=0")
        eventually(lambda: not self.cache(host, pin.user, "rm", pin.id, "--everywhere", check=False).returncode)
        self.removed.append(pin)

    def kill(self, host: Host) -> None:
        self.cluster.kill(host)
        if host is not self.hosts[0]:  # a removal for an absent host needs the voter
            self.remove(self.hosts[0])
        self.start(host)

    def power_loss(self, host: Host) -> None:
        self.put(host)
        for each in self.hosts:
            self.cluster.kill(each)
        for disk in map(self.disk, self.hosts):
            synced = disk.with_suffix(".synced")
            for path in disk.iterdir():
                path.unlink()
            for name, inode in map(str.split, (synced / "names").read_text().splitlines()):
                (disk / name).hardlink_to(synced / inode) if (synced / inode).exists() else (disk / name).touch()
        self.start(*self.hosts)

    def fill_disk(self, host: Host) -> None:
        user, fillers = self.random.choice(self.users), []
        content = self.random.randbytes(5 * MIB)
        while not (done := self.cache(host, user, "put", "--pin", "--wait", input=content + bytes(len(fillers)),
                                      check=False)).returncode:
            fillers.append(done.stdout.decode().strip())
            assert len(fillers) <= 5
        assert b"directory's budget" in done.stderr
        self.check()
        self.cache(host, user, "rm", *fillers)

    def damage(self, host: Host) -> None:
        pin = self.put(host, is_damageable=True)
        self.cache(host, pin.user, "broadcast", pin.id, "--pin")
        path, offset = self.disk(host) / f"{pin.id}.blob", self.random.randrange(len(pin.content))
        self.cluster.kill(host)
        with open(path, "r+b") as file:
            if (kind := self.random.randrange(3)) == 0:
                path.unlink()
            elif kind == 1:
                file.truncate(offset)
            else:
                os.pwrite(file.fileno(), bytes([pin.content[offset] ^ 1]), offset)
        self.start(host)
        self.read(host, pin, "--local")
        eventually(lambda: path.exists() and path.read_bytes() == pin.content, "the file is repaired")
        self.cache(host, pin.user, "pin", pin.id, "--wait")

    def rollback(self, host: Host) -> None:
        for weftd in self.old_weftd, ("weftd",):
            for each in self.hosts:
                self.cluster.kill(each)
            self.start(*self.hosts, weftd=weftd)
            if weftd is self.old_weftd:
                self.remove(host)

    def check(self, is_thorough: bool = False) -> None:
        for pin in self.pins:
            eventually(lambda: sum(self.read(host, pin, "--local") == 0 for host in self.keepers(pin)) >=
                       (1 if pin.host else 2), f"{pin.id} has its copies")
        for pin in self.removed if is_thorough else self.removed[-1:]:
            assert [self.read(host, pin, "--local") for host in self.hosts] == [3] * 3, f"{pin.id} is back"

    def run(self, rounds: int) -> None:
        for host in self.hosts:
            self.put(host)
        steps = [*STEPS, *["rollback"] * bool(self.old_weftd)] * rounds
        for step in self.random.sample(steps, len(steps)):
            host = self.random.choice(self.hosts)
            print(step, host.name)
            getattr(self, step)(host)
            self.check()
        self.check(is_thorough=True)
