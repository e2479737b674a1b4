# SPDX-License-Identifier: Apache-2.0
"""The parts of the benchmark, and how each is measured."""
import contextlib
import os
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field, replace

from groups import FOUNDERS, MIB, SWITCH, Group, address_of

from . import systems
from .meter import Meter, Reading
from .programs import Programs
from .systems import Job

BLOB_BYTES = 128 * MIB
HOGS = 4
LINK_MBIT = 200

System = Callable[[Group, Programs, Job], None]


@dataclass(frozen=True)
class Method:
    programs: Programs
    seconds: float  # of one sample
    samples: int
    limit_seconds: float
    pause_ms: int


@dataclass
class Trial:
    """One system's part in one round."""
    rates: list[float] = field(default_factory=list)  # operations per second
    costs: list[Reading] = field(default_factory=list)
    counts_copies: bool = False


@contextlib.contextmanager
def hosts(method: Method) -> Iterator[Group]:
    """New ones for every run, so that no run inherits another's trouble."""
    cpus = os.sched_getaffinity(0)
    try:
        with Group(method.programs.build) as group:
            group.add_hosts(FOUNDERS)
            yield group
    finally:
        os.sched_setaffinity(0, cpus)


def run_alone(method: Method, system: System, job: Job, counts_copies: bool = True) -> Trial:
    with hosts(method) as group:
        meter = Meter(group, method.limit_seconds)
        counts_copies &= system is not systems.nats  # Go does not call the C library
        if counts_copies:
            group.env["LD_PRELOAD"] = str(method.programs.copy_counter())
        if job.network == "dpdk":  # af_packet has no segmentation offload, so the peer gets none either
            for host in range(FOUNDERS):
                group.ip(host, "link set eth0 gso_max_segs 1")  # which stalls BBR
            group.use_cubic()
        if job.load == "one-core":
            os.sched_setaffinity(0, {max(os.sched_getaffinity(0))})
        system(group, method.programs, job)
        for _ in range(HOGS if job.load == "hogs" else 0):
            group.start("sh", "-c", "while :; do :; done", env={"LD_PRELOAD": ""})
        samples = meter.sample(method.seconds, method.samples)
        total = meter.read()
        uses_memif = job.network == "memif" and system in (systems.weft, systems.weft_mpi)
        has_crossed = total.network_bytes >= total.operations * job.size_bytes
        if job.server and not has_crossed and not uses_memif:  # the kernel does not count its packets
            raise RuntimeError("the payload did not cross the network")
        return Trial([sample.rate() for sample in samples], samples, counts_copies)


def in_turn(method: Method, part: "Part") -> tuple[Trial, Trial]:
    return run_alone(method, part.system, part.job), run_alone(method, part.peer, part.job)


def briefly(method: Method, part: "Part") -> tuple[Trial, Trial]:
    """For many short rounds: the distance between virtual CPUs changes within seconds."""
    method = replace(method, seconds=method.seconds / 2, samples=1)
    return run_alone(method, part.system, part.job, False), run_alone(method, part.peer, part.job, False)


def around_pause(method: Method, part: "Part") -> tuple[Trial, Trial]:
    with hosts(method) as group:
        meter = Meter(group, method.limit_seconds)
        part.system(group, method.programs, part.job)
        before, = meter.sample(method.seconds * method.samples, 1)
        return Trial([meter.rate_after_pause(method.pause_ms)]), Trial([before.rate()])


def competing(method: Method, part: "Part") -> tuple[Trial, Trial]:
    with hosts(method) as group:
        # Bridged packets stay charged to their socket, which would let the senders see the queue. Routed ones do not.
        group.ip(SWITCH, f"addr add {address_of(SWITCH)}/24 dev br0")
        group.run("sh", "-ec", "cd /proc/sys/net/ipv4; echo 1 >ip_forward; echo 0 | tee conf/*/send_redirects",
                  host=SWITCH)
        group.ip(0, f"route add {address_of(1)} via {address_of(SWITCH)}")
        group.limit_rate(SWITCH, "port1", LINK_MBIT)
        meters = []
        for system in part.peer, part.system:
            meters.append(Meter(group, method.limit_seconds))
            system(group, method.programs, part.job)
            meters[-1].read_after(2 * method.seconds)
        before = [meter.read() for meter in meters]
        meters[-1].read_after(24 * method.seconds * method.samples)  # CUBIC has a loss every 2 s or so
        theirs, ours = (Trial([meter.read().since(start).rate()]) for meter, start in zip(meters, before))
        return ours, theirs


@dataclass(frozen=True)
class Part:
    name: str
    job: Job
    system: System
    peer: System
    beside: str
    measure: Callable[[Method, "Part"], tuple[Trial, Trial]] = in_turn
    target: tuple[float, float | None] | None = None  # the lowest and highest ratio
    rounds: int = 1

    @property
    def is_share(self) -> bool:
        """The ratio is weft's part of the sum, and not a multiple of the peer's figure."""
        return self.measure is competing


def target_parts() -> Iterator[Part]:
    stream = Job("stream", MIB, "udp")
    for name, system in ("udp", systems.weft_direct), ("shared", systems.weft_shared):
        yield Part(f"target/idle-network/{name}", Job("request", 64, "local"), system, systems.weft_alone,
                   "no network", briefly, (0, 1.1), rounds=7)
    for load, least in ("idle", 1.5), ("hogs", 1), ("one-core", 1):
        yield Part(f"target/stream/{load}", replace(stream, load=load), systems.weft_direct, systems.tls,
                   "TLS over TCP", target=(least, None))
    yield Part("target/pause", stream, systems.weft_direct, systems.weft_direct, "before the pause", around_pause,
               (0.7, None))
    for congestion in "cubic", "bbr":
        yield Part(f"target/fairness/{congestion}", replace(stream, congestion=congestion), systems.weft_direct,
                   systems.tls, f"TCP {congestion.upper()}", competing, (0.35, 0.65))


def cluster_parts() -> Iterator[Part]:
    for name, role, size_bytes, system, peer, beside in (
            ("stream", "stream", MIB, systems.weft, systems.tls, "TLS over TCP"),
            ("request", "request", 64, systems.weft, systems.tls, "TLS over TCP"),
            ("topic", "topic", 64, systems.weft, systems.nats, "NATS"),
            ("fetch", "fetch", BLOB_BYTES, systems.weft, systems.tls, "TLS, SHA-256"),
            ("mpi-latency", "request", 8, systems.weft_mpi, systems.open_mpi, "Open MPI, unencrypted"),
            ("mpi-stream", "stream", MIB, systems.weft_mpi, systems.open_mpi, "Open MPI, unencrypted")):
        for network in "udp", "dpdk", "memif", "local":
            for load in "idle", "hogs":
                yield Part(f"{name}/{network}/{load}", Job(role, size_bytes, network, load), system, peer, beside)
