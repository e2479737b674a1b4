# SPDX-License-Identifier: Apache-2.0
"""Deploys the programs of apps/examples/applications with their neighbours, and judges what their users see."""
import contextlib
import dataclasses
import re
import time
from pathlib import Path

from harness import eventually
from job_helpers import start_step


@dataclasses.dataclass
class Load:
    pause_ms: int  # between the operations of each process
    timeout_ms: int  # an operation that takes longer has stalled


def latencies_us(process):
    return [int(value) for value in re.findall(r"^ok (-?\d+)\n", process.stdout, re.MULTILINE)]


def await_operations(processes, count):
    """Waits until each has made so many, or has failed."""
    for process in processes:
        eventually(lambda: len(latencies_us(process)) >= count or process.popen.poll() is not None or
                   "failed" in process.stdout, f"{count} operations of {process.command}")


class Application:
    """`hosts` are at least four, and never fail. The figures describe the processes in `users`."""
    name: str

    def __init__(self, hosts, load):
        self.hosts, self.load = hosts, load
        self.processes, self.users = [], []
        self._usage = {}

    def spawn(self, host, *command):
        self.processes.append(host.start(*command))
        return self.processes[-1]

    def disturb(self):
        """What happens to the application while it runs."""

    def usage(self):
        """The CPU seconds of all its processes, and the highest peak of one's memory in MiB."""
        for process in self.processes:
            with contextlib.suppress(OSError, IndexError):  # it has ended
                peak_kib = int(Path(f"/proc/{process.pid}/status").read_text().split("VmHWM:")[1].split()[0])
                self._usage[process] = time.clock_gettime(~process.pid << 3 | 2), peak_kib / 1024
        return sum(cpu for cpu, _ in self._usage.values()), max(peak for _, peak in self._usage.values())

    def stop(self, processes):
        self.usage()
        for process in processes:
            process.popen.terminate()
        for process in processes:
            process.wait()

    def finish(self):
        """Stops all processes, and yields what went wrong."""
        self.stop(self.users)
        self.stop(self.processes)
        for process in self.processes:
            if process.popen.returncode:
                failures = re.findall(r"^failed: (.*)", process.stdout, re.MULTILINE)
                words = " ".join(process.command).rpartition(f" {self.name} ")[2]
                yield (f"`{words}` ends with {process.popen.returncode} after {len(failures)} failures: "
                       f"{failures[:1]} {process.stderr[-400:]}")


class Render(Application):
    name = "render"

    def start_server(self, host):
        self.servers[host] = self.spawn(host, "render", "serve", 2)
        self.servers[host].expect("ready")

    def start(self):
        self.servers = {}
        for host in self.hosts[:2]:
            self.start_server(host)
        self.users = [self.spawn(host, "render", "call", self.load.pause_ms, self.load.timeout_ms)
                      for host in self.hosts[:4]]
        # At 20 ms each, these are more than the two servers do within the users' timeout.
        self.batch = self.spawn(self.hosts[2], "render", "batch", self.load.timeout_ms // 8)
        await_operations([self.batch], 1)

    def disturb(self):
        for host, server in list(self.servers.items()):
            self.stop([server])
            self.start_server(host)

    def finish(self):
        await_operations(self.users, 10)  # each size of reply
        self.stop([self.batch])
        return super().finish()


class Feed(Application):
    name = "feed"

    def record(self, hosts, name, pattern):
        for recorder in [self.spawn(host, "weft", "topics", "record", pattern, "--name", name, "--copies", len(hosts),
                                    "--dir", f"{host.name}-{name}") for host in hosts]:
            recorder.expect(" as recorder ")

    def start(self):
        self.replays = {}
        self.users = [self.spawn(host, "feed", "follow") for host in self.hosts[1:]]
        self.sampler = self.spawn(self.hosts[3], "feed", "sample")
        for subscriber in self.processes:
            subscriber.expect("ready")
        self.record(self.hosts[1:3], "prices", "feed.prices")
        # Of the recorders, the primary subscribes.
        self.publisher = self.spawn(self.hosts[0], "feed", "publish", len(self.users) + 2, self.load.pause_ms)
        await_operations([self.publisher], 1)

    def start_replays(self):
        flushed = len(latencies_us(self.publisher))
        self.replays |= {self.spawn(host, "feed", "replay"): flushed for host in self.hosts[:4]}

    def disturb(self):
        self.record(self.hosts[3:4], "audit", "feed.>")
        self.start_replays()

    def finish(self):
        self.stop([self.publisher])
        total = len(latencies_us(self.publisher))
        self.start_replays()
        for replay, flushed in self.replays.items():
            if replay.wait() == 0 and len(latencies_us(replay)) < flushed:
                yield f"a replay has {len(latencies_us(replay))} of {flushed} messages"
        yield from super().finish()
        if (counts := {len(latencies_us(user)) for user in self.users}) != {total}:
            yield f"the followers have {counts} of {total} messages"
        if not 0 < len(latencies_us(self.sampler)) < total:
            yield "the slow subscriber has all messages, or none"
        if (longest_ms := max(latencies_us(self.publisher), default=0) // 1000) > self.load.timeout_ms:
            yield f"the publisher stalls for {longest_ms} ms"


class Model(Application):
    name = "model"
    SHARDS = 14
    FULL_HOST = "--cache-budget", "16MiB"  # for the first two hosts, instead of gigabytes of other data

    def start(self):
        greedy = self.spawn(self.hosts[0], "model", "scratch", 0)
        await_operations([greedy], 1)
        self.spawn(self.hosts[0], "model", "save", self.SHARDS).wait()
        self.stop([greedy])
        for host in self.hosts[:2]:
            self.spawn(host, "model", "scratch", 10 * self.load.pause_ms)
        self.users = [self.spawn(host, "model", "load", self.SHARDS, self.load.pause_ms) for host in self.hosts[:3]]

    def finish(self):
        await_operations([self.spawn(self.hosts[3], "model", "load", self.SHARDS, 1), *self.users], self.SHARDS)
        return super().finish()


class Solver(Application):
    name = "solver"

    def start(self):
        self.users = start_step(self.hosts[:16], "solver", "iterate", max(50, self.load.pause_ms))
        stream = start_step(self.hosts[:2], "solver", "stream", self.load.pause_ms, env={"SLURM_STEP_ID": "1"})
        self.processes += self.users + stream
        await_operations(self.processes, 1)

    def finish(self):
        yield from super().finish()
        late, steps = sum(rank.stdout.count("late\n") for rank in self.users), len(latencies_us(self.users[0]))
        if late > steps / 2:
            yield f"in {late} of {steps} steps, the halo waits for its computing sender"


APPLICATIONS = Render, Feed, Model, Solver
