# SPDX-License-Identifier: Apache-2.0
"""Maintains and repairs a cluster in a seeded random order, only by the manual's commands, while it is in use."""
import json
import os
import random
import shutil

from cluster import Cluster, ask, status, succeed
from harness import Host, LargeNetwork, Process, eventually
from repair_helpers import advice, await_healthy, await_pins_reported, damage, pin, readdress, weft, wipe
from topic_helpers import numbers

SEED = int(os.environ.get("WEFT_TEST_SEED") or "1", 0)
STEPS = "join", "leave", "wipe", "damage", "reimage", "readdress", "upgrade", "power_cut", "lose_majority"
RECORD = "weft", "topics", "record", "orders", "--name", "orders", "--copies", 2, "--dir"
# All hosts share the working directory, so flock(1) sees a second holder of the cluster's lock.
WORKLOAD = """
while sleep 0.5; do
    key=$(cat /proc/sys/kernel/random/uuid)
    weft config set -n load $key 1 >/dev/null && echo $key >>acknowledged
    weft lock job -- sh -c 'flock -n -E 99 held sleep 0.3; echo $? >>holders'
done
"""


class Operator:
    def __init__(self, cluster: Cluster, seed: int, old_weft: tuple = (), old_weftd: tuple = (), size: int = 3) -> None:
        """With old_weft and old_weftd, that release forms the cluster, and each restart upgrades a host."""
        self.cluster, self.random, self.directory = cluster, random.Random(seed), cluster.directory
        self.hosts = cluster.create(size, security="enrolled")
        self.size = size
        self.programs: dict[Host, list[Process]] = {}
        self.rounds = self.moves = 0
        self.plain_pins: dict[str, str] = {}  # the content of each id
        self.excused: set[str] = set()
        for name in "acknowledged", "holders":
            (self.directory / name).touch()
        for host in self.hosts:
            if self.hosts.index(host) == 3:
                cluster.await_voters()
            if old_weft:
                command = ("join", cluster.token, "--timeout", "50s") if cluster.token else ("init",)
                cluster.token = json.loads(host.run(*old_weft, *command, "--dir", host.name, "--json").stdout)["token"]
                cluster.start(host, "--cache-dir", f"{host.name}/data/cache", weftd=old_weftd)
            else:
                cluster.start(host)
        await_healthy(self.hosts)
        self.group = status(self.hosts[0])["group"]
        # These run no programs, and restart only in a power cut or a recovery.
        self.bystanders = self.hosts[4:-2]
        assert status(self.hosts[0])["upgrade"]["finished"] != bool(old_weft)

    def run(self, steps: list[str]) -> None:
        self.random.shuffle(steps)
        self.check()
        for step in steps:
            host = self.random.choice([each for each in self.hosts if each not in self.bystanders])
            print(f"step: {step} {host.name}", flush=True)
            content = f"plain {self.rounds}"  # the step's host has the only copy
            self.plain_pins[pin(host, content)] = content
            getattr(self, step)(host)
            self.check()
        assert self.acknowledged() and "0" in (self.directory / "holders").read_text().split()

    def acknowledged(self) -> set[str]:
        return set((self.directory / "acknowledged").read_text().split())

    def check(self) -> None:
        """Once `weft status` says healthy, every service must work at the first attempt, and have all its data."""
        starting = [host for host in self.hosts if host not in self.programs and host not in self.bystanders]
        for host in starting:
            host.await_cluster()
            self.programs[host] = [host.start(*RECORD, f"{host.name}-log"), host.start("sh", "-c", WORKLOAD)]
        for host in starting:
            self.programs[host][0].expect(" as recorder ")
        await_healthy(self.hosts)
        writer, reader = self.random.sample(self.hosts, 2)
        assert status(reader)["group"] == self.group
        self.rounds += 1
        count, patient = 10 * self.rounds, ("--timeout", "50s")
        writer.run("weft", "pub", *patient, "orders", input=numbers(count, count - 9))
        writer.run("weft", "cache", "put", "-", "--name", f"pin{self.rounds}", "--copies", 2, "--wait", *patient,
                   input=numbers(self.rounds))
        expected = self.acknowledged() - self.excused
        reader.run("weft", "config", "set", "round", self.rounds, *patient)
        stored = reader.run("weft", "config", "ls", "-n", "load", *patient).stdout
        assert not [key for key in expected if key not in stored]
        assert reader.run("weft", "sub", "--from", "start", "--count", count, "orders").stdout == numbers(count)
        for each in range(1, self.rounds + 1):
            eventually(lambda: ask(reader, "cache", "copies", f"pin{each}").get("complete"), f"the copies of pin{each}")
            assert reader.run("weft", "cache", "get", f"pin{each}", *patient).stdout == numbers(each)
        for blob, content in self.plain_pins.items():
            assert reader.run("weft", "cache", "get", blob, *patient).stdout == content
        assert "99" not in (self.directory / "holders").read_text().split(), "two hosts have held one lock"

    def voters(self, but: Host | None = None) -> list[Host]:
        others = [host for host in self.hosts if host is not but]
        roles = {each["name"]: each["role"] for each in status(others[0])["members"]}
        return [host for host in others if roles.get(host.name) == "voter"]

    def start(self, host: Host) -> None:
        self.cluster.start(host, weftd=("weftd",))

    def power_off(self, host: Host) -> None:
        for process in host.member, *self.programs.pop(host, ()):
            process.kill()

    def crash(self, host: Host) -> None:
        self.power_off(host)
        other = self.voters(but=host)[0]
        eventually(lambda: (seen := status(other))["state"] == "degraded" and
                   any(each["name"] == host.name and each["health"] == "silent"
                       for each in seen["members"] + seen["mirrors"]),
                   f"the status shows that {host.name} is down")

    def repair(self, host: Host) -> None:
        weft(host, "repair")
        self.start(host)

    def forget_recorder(self, host: Host, recorder: Process) -> None:
        succeed(self.voters(but=host)[0], "topics", "recordings", "forget", "orders", recorder.stdout.split()[-1])
        shutil.rmtree(self.directory / f"{host.name}-log")

    # ---- the steps ----

    def join(self, host: Host) -> None:
        if len(self.hosts) == self.size + 2:
            self.leave(host)
        self.hosts.append(self.cluster.add())
        self.start(self.hosts[-1])

    def leave(self, host: Host) -> None:
        if len(self.hosts) == 3:
            self.join(host)
            self.check()
        recorder = self.programs[host][0]
        weft(host, "leave")
        self.power_off(host)
        self.hosts.remove(host)
        self.forget_recorder(host, recorder)

    def wipe(self, host: Host) -> None:
        self.crash(host)
        wipe(host)
        self.random.choice([self.start, self.repair])(host)

    def damage(self, host: Host) -> None:
        self.crash(host)
        damage(host)
        self.repair(host)

    def reimage(self, host: Host) -> None:
        recorder = self.programs[host][0]
        await_pins_reported(host)
        self.crash(host)
        for path in (self.directory / host.name).rglob("*.blob"):
            self.plain_pins.pop(path.stem, None)
        shutil.rmtree(self.directory / host.name)
        voter = self.voters(but=host)[0]
        forced = advice(weft(voter, "leave", host.name, status=4).stderr, f"leave {host.name}")
        assert "are lost" in weft(voter, *forced).stderr
        self.forget_recorder(host, recorder)
        self.start(host)

    def readdress(self, host: Host) -> None:
        self.crash(host)
        self.moves += 1
        if isinstance(self.cluster.network, LargeNetwork):
            self.cluster.network.readdress(host)
        else:
            readdress(host, f"10.77.0.{100 + self.moves}")
        self.repair(host)

    def upgrade(self, host: Host) -> None:
        leader = status(host)["leader"]
        for each in sorted(filter(self.programs.get, self.hosts), key=lambda each: each.name == leader):
            eventually(lambda: status(each)["can_restart"], "a safe restart")
            if each.settings.weftd != ("weftd",):
                assert host.run("weft", "upgrade", "finish", check=False).returncode != 0
            self.cluster.restart(each, weftd=("weftd",))
            await_healthy(self.hosts)
        succeed(host, "upgrade", "finish")

    def power_cut(self, _: Host) -> None:
        for host in self.hosts:
            self.power_off(host)
        for host in self.hosts:
            self.start(host)

    def lose_majority(self, _: Host) -> None:
        survivor, *lost = self.random.sample(self.voters(), 3)
        kept = self.acknowledged()
        succeed(survivor, "config", "set", "synced", self.rounds)
        for host in lost:
            self.power_off(host)
            wipe(host)
        eventually(lambda: "is unavailable" in survivor.run("weft", "status", check=False).stdout)
        recover = advice(weft(survivor, "repair", "--timeout", "1s", status=5).stderr, "repair")
        assert "LOST" in weft(survivor, *recover, "--timeout", "1s").stderr
        for host in [*self.programs, *self.bystanders]:
            self.power_off(host)
        self.excused |= self.acknowledged() - kept
        self.start(survivor)
        self.group = status(survivor)["group"]
        for host in self.hosts:
            if host is not survivor:
                if (done := weft(host, "repair", status=None)).returncode:
                    assert "may have newer changes" in done.stdout, done.stdout + done.stderr
                    weft(host, *advice(done.stderr, "repair"))
                self.start(host)
