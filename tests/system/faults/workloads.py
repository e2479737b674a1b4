# SPDX-License-Identifier: Apache-2.0
"""Workloads. To add one, derive it from Workload and list it in WORKLOADS.
A new checker needs bad histories in test_fault_checkers.py."""
import json
import os
import time
from pathlib import Path
from typing import Callable, Iterable, Iterator

from cluster import Cluster, succeed
from faults import checkers
from faults.checkers import Delivery, Op, Tenure
from harness import PATIENCE, Host


def settled(check: Callable[[], Iterable[str]]) -> list[str]:
    """The violations that remain once an eventually consistent service has had its time."""
    deadline = time.monotonic() + PATIENCE
    while (violations := list(check())) and time.monotonic() < deadline:
        time.sleep(1)
    return violations


class Workload:
    name: str

    def __init__(self, cluster: Cluster, client: Path) -> None:
        self.cluster, self.client = cluster, client
        self.hosts = cluster.hosts[:3] + cluster.hosts[-2:]  # the voters and two mirrors
        self.log = cluster.directory / f"{self.name}.log"  # for commands that the cluster runs
        self.log.touch()
        self.log.chmod(0o666)

    def start(self) -> None:
        raise NotImplementedError

    def progress(self) -> list[int]:
        """Counts of successes. Each must grow before the faults and after them."""
        raise NotImplementedError

    def check_round(self) -> None:
        """Asserts what must hold after each round of faults."""

    def check(self) -> Iterable[str]:
        """Ends the history on the healed cluster, and returns the violations."""
        raise NotImplementedError


class Clients(Workload):
    """programs/history_client.c on every host."""

    def start(self) -> None:
        self.clients = [host.start(self.client, self.name, number) for number, host in enumerate(self.hosts, 1)]

    def progress(self) -> list[int]:
        return [client.stdout.count('"ok"') for client in self.clients]

    def finish(self) -> list[Op]:
        for client in self.clients:
            client.popen.terminate()
        assert all(client.wait() == 0 for client in self.clients)
        return [Op(*json.loads(line)) for client in self.clients for line in client.stdout.splitlines()]


class Config(Clients):
    name = "config"

    def check(self) -> Iterable[str]:
        return checkers.linearizable(self.finish())


class Queue(Clients):
    name = "queue"

    def start(self) -> None:
        for host in self.hosts[0], self.hosts[-1]:
            host.start("weft", "work", "serve", "jobs", "--slots", 2, "--timeout", "60s", "--",
                       "sh", "-c", f"read -r task; echo $task >>{self.log}")
        super().start()

    def check(self) -> Iterable[str]:
        history = self.finish()
        return settled(lambda: checkers.nothing_lost(history, set(map(int, self.log.read_text().split()))))


class State(Clients):
    name = "state"
    BULK = [Op("set", key, 0, 0) for key in range(40)]  # so that catching up takes a while

    def start(self) -> None:
        for op in self.BULK:
            succeed(self.hosts[0], "state", "set", "bulk", op.value, "x" * 30000)
        super().start()

    def check(self) -> Iterable[str]:
        history = self.finish()
        return settled(lambda: (f"{host.name}: {text}" for host in self.hosts for text in self.compare(host, history)))

    def compare(self, host: Host, history: list[Op]) -> Iterator[str]:
        found: dict[str, set[int]] = {"bulk": set(), "set": set(), "counter": set()}
        for name, number, *_ in map(str.split, succeed(host, "state", "get").splitlines()):
            found[name].add(int(number))
        yield from checkers.nothing_lost(self.BULK, found["bulk"])
        yield from checkers.nothing_lost([op for op in history if op.kind == "add"], found["set"])
        yield from checkers.counted([op for op in history if op.kind == "incr"], sum(found["counter"]))


class Lock(Workload):
    """Each host contends for ever. The holder logs the wall time 20 times a second, without forking."""
    name = "lock"
    ticks = 400  # longer than a partition takes to move the lock

    def job(self) -> list[str]:
        script = self.log.with_suffix(".sh")
        script.write_text(f"""LC_ALL=C; exec 9<> <(:); id=$HOSTNAME/$SRANDOM
            for ((i = 0; i < {self.ticks}; i++)); do
                echo $id ${{WEFT_LOCK_TOKEN:-0}} $EPOCHREALTIME >>{self.log}; read -t 0.05 -u 9 || :
            done""")
        return ["/bin/bash", str(script)]

    def start(self) -> None:
        command = "weft", self.name, self.name, "--", "setsid", "--fork", "--wait", *self.job()
        for host in self.hosts:
            host.start("sh", "-c", 'while :; do "$@" || sleep 0.5; done', "-", *command)

    def tenures(self) -> list[Tenure]:
        found: dict[str, Tenure] = {}
        for holder, token, now in map(str.split, self.log.read_text().split("\n")[:-1]):
            found[holder] = Tenure(holder, found[holder].start if holder in found else float(now), float(now),
                                   int(token))
        return list(found.values())

    def holder(self) -> Host:
        name = self.tenures()[-1].holder.split("/")[0]
        return next(host for host in self.hosts if host.name == name)

    def progress(self) -> list[int]:
        return [self.log.read_bytes().count(b"\n")]

    def check(self) -> Iterable[str]:
        return checkers.exclusive(self.tenures())


class Election(Lock):
    name = "elect"
    ticks = 40  # so that faults also hit orderly failovers


class Singleton(Lock):
    name = "singleton"
    ticks = 10**9

    def start(self) -> None:
        settings, service = self.log.with_name("supervisor.yaml"), self.log.with_suffix(".yaml")
        settings.write_text("user: nobody\n")
        service.write_text(json.dumps({"name": "singleton",
                                       "children": [{"name": "job", "command": self.job()}]}))
        for host in self.hosts:
            host.start("weft", "service", "supervise", settings, "--timeout", "60s")
        succeed(self.hosts[0], "service", "apply", service)


class Topics(Workload):
    """Each host runs one publisher after another, each on a new topic, once all subscribers have confirmed."""
    name = "topics"
    COUNT = 60
    NOTICE = {"topic": "faults.>", "publisher": "0" * 16, "sequence": 1, "missed": None}

    def start(self) -> None:
        places = [(host, "block") for host in self.hosts] + [(self.hosts[-1], "drop-oldest")]
        self.subscribers = {(host.name, policy): host.start("weft", "sub", "--json", "--policy", policy, "faults.>")
                            for host, policy in places}
        self.members = [host.member for host in self.cluster.hosts]
        self.stop = self.log.with_suffix(".stop")
        script = f"""exec 9<> <(:); for ((n = 0; ; n++)); do
            [ ! -e {self.stop} ] || exit 0
            for ((i = 1; i <= {self.COUNT}; i++)); do echo $i; read -t 0.05 -u 9; done |
                weft pub --wait {len(places)} faults.$0.$n
            echo faults.$0.$n $? >>{self.log}
        done"""
        self.publishers = [host.start("bash", "-c", script, host.name) for host in self.hosts]

    def progress(self) -> list[int]:
        lines = self.log.read_text().splitlines()
        return [sum(line.startswith(f"faults.{host.name}.") and line.endswith(" 0") for line in lines)
                for host in self.hosts]

    def check_round(self) -> None:
        if self.members == [host.member for host in self.cluster.hosts]:
            notified = [place for place, subscriber in self.subscribers.items() if "0" * 16 in subscriber.stdout]
            assert not notified, f"{notified} have a loss notice, although no weftd has restarted"

    def check(self) -> Iterable[str]:
        self.stop.touch()
        assert all(publisher.wait() == 0 for publisher in self.publishers)
        return settled(self.compare)

    def compare(self) -> Iterator[str]:
        statuses = dict(map(str.split, self.log.read_text().splitlines()))
        yield from (f"{topic}: exit status {status}" for topic, status in statuses.items() if status not in ("0", "1"))
        for (host, policy), subscriber in self.subscribers.items():
            seen: dict[str, list[Delivery]] = {topic: [] for topic in statuses}
            for line in map(json.loads, subscriber.stdout.split("\n")[:-1]):
                if line != self.NOTICE:  # it excuses no missing message, since all subscribers know the topic
                    seen[line["topic"]].append(Delivery(line["sequence"], line.get("data"), line.get("missed")))
            for topic, deliveries in seen.items():
                is_owed_all = policy == "block" and statuses[topic] == "0"
                for text in checkers.delivered_or_reported(deliveries, self.COUNT, is_owed_all):
                    reports = [delivery for delivery in deliveries if delivery.data is None]
                    yield f"{topic} at {host} ({policy}): {text}; its reports are {reports}"


WORKLOADS = [Config, Queue, State, Lock, Election, Topics]
if os.stat("/").st_uid == 0:  # not in a user namespace, which has no second user to run services
    WORKLOADS.append(Singleton)
