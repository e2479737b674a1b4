# SPDX-License-Identifier: Apache-2.0
"""A named recording with two copies and three recorders, and a consumer that restarts from its cursor all the time."""
import json
from typing import Iterable, Iterator

from clock_helpers import SteppedClock
from faults import checkers
from faults.checkers import Delivery
from faults.workloads import Workload, settled
from harness import Host


class Recording(Workload):
    name = "recording"
    COUNT = 40
    clock: SteppedClock

    def start_recorder(self, host: Host) -> None:
        self.recorders[host] = host.start("weft", "topics", "record", "recorded.>", "--dir", f"{host.name}-recording",
                                          "--name", "faults", "--copies", 2, env=self.clock.env(host))

    def start(self) -> None:
        self.recorders: dict = {}
        for host in self.hosts[1:4]:
            self.start_recorder(host)
        self.ids = []
        for recorder in self.recorders.values():
            recorder.expect(" as recorder ")
            self.ids.append(recorder.stdout.split()[-1])
        self.stop = self.log.with_suffix(".stop")
        script = f"""exec 9<> <(:); for ((n = 0; ; n++)); do
            [ ! -e {self.stop} ] || exit 0
            for ((i = 1; i <= {self.COUNT}; i++)); do echo $i; read -t 0.05 -u 9; done | weft pub recorded.$0.$n
            echo recorded.$0.$n $? >>{self.log}
        done"""
        self.publishers = [host.start("bash", "-c", script, host.name) for host in self.hosts[:2]]
        self.consumer = self.hosts[-1].start(
            "sh", "-c", "while :; do weft sub --json --cursor recording.cursor --duration 4s 'recorded.>'; done")

    def progress(self) -> list[int]:
        return [self.log.read_text().count(" 0\n"), self.consumer.stdout.count("\n")]

    def check(self) -> Iterable[str]:
        self.stop.touch()
        assert all(publisher.wait() == 0 for publisher in self.publishers)
        return settled(self.compare)

    def compare(self) -> Iterator[str]:
        yield from (f"consumer: {text}" for text in self.judge(self.consumer.stdout, False))
        for recorder in self.ids:
            done = self.hosts[0].run("weft", "sub", "--json", "--until-caught-up", "--recorder", recorder, "recorded.>")
            yield from (f"recorder {recorder}: {text}" for text in self.judge(done.stdout, True))

    def judge(self, output: str, is_owed_all: bool) -> Iterator[str]:
        """Once the cluster has healed, each recorder has all messages of the publishers that succeeded."""
        statuses = dict(map(str.split, self.log.read_text().splitlines()))
        seen: dict[str, list[Delivery]] = {topic: [] for topic in statuses}
        for line in map(json.loads, output.split("\n")[:-1]):
            if int(line["publisher"], 16):
                seen[line["topic"]].append(Delivery(line["sequence"], line.get("data"), line.get("missed")))
            elif is_owed_all:
                yield f"its log still reports a loss: {line}"
        for topic, deliveries in seen.items():
            if statuses[topic] != "0":  # any part of its messages may be recorded
                deliveries = deliveries + [Delivery(1 + sum(one.missed or bool(one.data) for one in deliveries))]
            for text in checkers.delivered_or_reported(deliveries, self.COUNT, is_owed_all and statuses[topic] == "0"):
                yield f"{topic}: {text}"
