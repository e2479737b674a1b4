# SPDX-License-Identifier: Apache-2.0
"""Faults and their schedule. A fault is a generator: it breaks something, yields, and repairs it."""
import contextlib
import itertools
import os
import random
import signal
import threading
import time
from typing import Callable, Iterator

from cluster import Cluster, ask
from faults.recording import Recording
from harness import PATIENCE, Host
from virtual_time import IS_VIRTUAL, starved

OUTAGES = ("kill", "pause", "stalls", "cut", "cut_outbound", "cut_inbound", "cut_link", "flap", "kill_holders",
           "kill_recorder", "step_clock")
RESTARTS = "rolling_restart", "rolling_wipe", "kill_all"
STRESSES = "loss", "slow_links", "cpu_hogs", "renew_certificates"
# Every run starts with these rounds. A round is FAULT[@TARGET]+...[:SECONDS].
OPENING = "cut_outbound@lock+kill_recorder+step_clock:9", "slow_links+rolling_restart:0"


def schedule(seed: int) -> Iterator[str]:
    """Deals the faults like cards, so that a short run has many kinds."""
    draw = random.Random(seed)

    def deal(names: tuple[str, ...]) -> Iterator[str]:
        while True:
            yield from draw.sample(names, len(names))

    yield from OPENING
    for stress, fault in zip(deal(STRESSES), deal(OUTAGES + RESTARTS)):
        faults = [fault] if fault in RESTARTS else dict.fromkeys([fault, *draw.sample(OUTAGES, draw.randint(0, 1))])
        yield "+".join([stress, *faults]) + f":{1 if fault in RESTARTS else draw.randint(1, 10)}"


class Nemesis:
    def __init__(self, cluster: Cluster, seed: int, targets: dict[str, Callable[[], Host]],
                 recording: Recording) -> None:
        self.recording = recording
        self.cluster, self.hosts, self.draw = cluster, cluster.hosts, random.Random(seed)
        # On a rack, the few hosts with workloads get about half of the random faults.
        self.weighted = self.hosts + recording.hosts * (len(self.hosts) // len(recording.hosts) - 1)
        self.targets = {"leader": cluster.leader, "any": lambda: self.draw.choice(self.weighted), **targets}
        self.tables = (f"fault{number}" for number in itertools.count())

    def run(self, round_: str) -> None:
        faults, _, seconds = round_.partition(":")
        plan = [(name, self.targets[target or self.draw.choice(list(self.targets))]())
                for name, _, target in (fault.partition("@") for fault in faults.split("+"))]
        print(f"{time.time():.3f} {round_}", *(host.name for name, host in plan if name in OUTAGES), flush=True)
        with contextlib.ExitStack() as stack:
            for name, host in plan:
                stack.enter_context(contextlib.contextmanager(getattr(self, name))(host))
            time.sleep(float(seconds or 5))
        time.sleep(self.draw.uniform(0, 2))  # often too short to recover
        assert self.cluster.running() == self.hosts, "a weftd has exited"

    def await_healthy(self, host: Host) -> None:
        deadline = time.monotonic() + 2 * PATIENCE
        while (status := ask(host, "status", "--timeout", "2s")).get("state") != "healthy":
            assert time.monotonic() < deadline, f"{host.name} never says healthy: {status}"
            time.sleep(0.1)

    def drop(self, *matches: str) -> Iterator[None]:
        """Filters at the receivers, so that senders get no error."""
        table = next(self.tables)
        rules = "".join(f"iifname eth0 {match} drop; " for match in matches)
        for host in self.hosts:
            host.run("nft", f"table ip {table} {{ chain in {{ type filter hook input priority 0; {rules}}}; }}")
        yield
        for host in self.hosts:
            host.run("nft", f"delete table ip {table}")

    def kill(self, host: Host) -> Iterator[None]:
        self.cluster.kill(host)
        yield
        self.cluster.start(host)

    def kill_holders(self, host: Host) -> Iterator[None]:
        """Their weft commands are the children of the workloads' loops."""
        loops = [str(process.pid) for process in host.processes if {"lock", "elect"} & set(process.command)]
        host.run("pkill", "-KILL", "--parent", ",".join(loops), check=False)
        yield

    def kill_recorder(self, _: Host) -> Iterator[None]:
        host = self.draw.choice(list(self.recording.recorders))
        self.recording.recorders[host].kill()
        yield
        self.recording.start_recorder(host)

    def step_clock(self, host: Host) -> Iterator[None]:
        self.recording.clock.step(host, self.draw.choice((86400, -86400)))
        yield
        self.recording.clock.step(host, 0)

    def pause(self, host: Host) -> Iterator[None]:
        host.member.popen.send_signal(signal.SIGSTOP)
        yield
        host.member.popen.send_signal(signal.SIGCONT)

    def stalls(self, host: Host) -> Iterator[None]:
        """Each is long enough for the failure detector's verdict, and shorter than the grace time."""
        popen, done = host.member.popen, threading.Event()

        def repeat() -> None:
            while not done.is_set():
                popen.send_signal(signal.SIGSTOP)
                done.wait(1.5)
                popen.send_signal(signal.SIGCONT)
                done.wait(1)

        thread = threading.Thread(target=repeat, daemon=True)
        thread.start()
        yield
        done.set()
        thread.join()

    def cut(self, host: Host) -> Iterator[None]:
        return self.drop(f"ip saddr {host.address}", f"ip daddr {host.address}")

    def cut_outbound(self, host: Host) -> Iterator[None]:
        return self.drop(f"ip saddr {host.address}")

    def cut_inbound(self, host: Host) -> Iterator[None]:
        return self.drop(f"ip daddr {host.address}")

    def cut_link(self, host: Host) -> Iterator[None]:
        peer = self.draw.choice([other for other in self.weighted if other is not host])
        return self.drop(*(f"ip saddr {a.address} ip daddr {b.address}" for a, b in ((host, peer), (peer, host))))

    def flap(self, host: Host) -> Iterator[None]:
        switch, period = self.cluster.network.switch, self.draw.uniform(0.2, 2)
        loop = switch.start("sh", "-c", "while :; do for state in down up; do "
                            f"ip link set {host.name} $state; sleep {period}; done; done")
        yield
        loop.kill()
        switch.run("ip", "link", "set", host.name, "up")

    def rolling_restart(self, first: Host, wipes: bool = False) -> Iterator[None]:
        """As in docs/operate/deploy.md: one host at a time, and the next as soon as `weft status` says healthy."""
        self.await_healthy(first)
        for host in self.draw.sample(self.recording.hosts, len(self.recording.hosts)):
            self.cluster.stop(host)
            if wipes and "keep the data directory" not in host.member.stderr:
                (self.cluster.directory / f"{host.name}-data/replicated-data").unlink(missing_ok=True)
            self.cluster.start(host)
            self.await_healthy(host)
        yield

    def rolling_wipe(self, first: Host) -> Iterator[None]:
        """Without its file, replicated data depends on the hand-over and on readiness."""
        return self.rolling_restart(first, wipes=True)

    def kill_all(self, _: Host) -> Iterator[None]:
        for host in self.hosts:
            self.cluster.kill(host)
        yield
        for host in self.hosts:
            self.cluster.start(host)

    def loss(self, _: Host) -> Iterator[None]:
        return self.drop(f"numgen random mod 100 < {self.draw.randint(1, 10)}")

    def slow_links(self, _: Host) -> Iterator[None]:
        if IS_VIRTUAL:  # tc keeps real time
            yield from self.loss(_)
            return
        for host in self.hosts:
            host.run(*"tc qdisc add dev eth0 root tbf rate 5mbit burst 64k latency 100ms".split())
        yield
        for host in self.hosts:
            host.run(*"tc qdisc del dev eth0 root".split())

    def cpu_hogs(self, host: Host) -> Iterator[None]:
        """Brief, because other tests share the machine."""
        if IS_VIRTUAL:
            # A rolling restart waits for a healthy cluster, which it is not while this host's recorder is behind.
            with contextlib.ExitStack() as starvation:
                starvation.enter_context(starved([host], 0.05))
                limit = threading.Timer(PATIENCE, starvation.close)
                limit.start()
                try:
                    yield
                finally:
                    limit.cancel()
                    limit.join()
            return
        hogs = [host.start("timeout", 2, "sh", "-c", "while :; do :; done") for _ in os.sched_getaffinity(0)]
        yield
        for hog in hogs:
            hog.kill()

    def renew_certificates(self, _: Host) -> Iterator[None]:
        for host in self.hosts:
            self.cluster.pki("issue", host.name, "--member", "--ca", "ca", "--out", host.name)
        yield
