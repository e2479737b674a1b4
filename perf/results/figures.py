# SPDX-License-Identifier: Apache-2.0
"""Reads the benchmarks' output into tables. What is absent from it becomes a row without a result."""
import json
import re
import statistics
from collections.abc import Sequence
from dataclasses import dataclass, replace
from typing import Any

from cluster_bench.cpu import SYSTEMS, WORKLOADS, all_rows

from .benchmarks import HOST_PEERS, Run

NOT_MEASURED, COLLAPSED = "not measured", "collapsed"
TIME_UNITS = "ns", "µs", "ms", "s"
NUMBER = r"(\d[\d.e+]*)"


@dataclass(frozen=True)
class Value:
    median: float
    low: float
    high: float

    def times(self, factor: float) -> "Value":
        return Value(self.median * factor, self.low * factor, self.high * factor)


@dataclass(frozen=True)
class Figure:
    label: str
    unit: str  # "x" if the benchmark gives only the ratio
    ours: Value | None
    rounds: int
    peer: str = ""
    theirs: Value | None = None
    is_time: bool = False  # needed only for a ratio
    is_baseline: bool = False  # the peer is a bound or weft itself, not an alternative to weft
    failure: str = NOT_MEASURED

    def sides(self) -> tuple[Value, Value] | None:
        theirs = Value(1, 1, 1) if self.unit == "x" else self.theirs
        return (self.ours, theirs) if self.ours and theirs and theirs.median else None

    @property
    def ratio(self) -> float | None:
        sides = self.sides()
        return sides[0].median / sides[1].median if sides else None

    @property
    def overlaps(self) -> bool:
        sides = self.sides()
        return sides is not None and sides[0].low <= sides[1].high and sides[1].low <= sides[0].high

    @property
    def is_complete(self) -> bool:
        return bool(self.sides() if self.peer else self.ours)

    @property
    def is_behind(self) -> bool:
        if self.is_baseline or self.ratio is None:
            return self.failure == COLLAPSED
        return self.ratio > 1 if self.is_time or self.unit in TIME_UNITS or self.unit == "MiB" else self.ratio < 1


Table = dict[str, Figure]  # by a key that the README can choose from
Tables = dict[str, Table]  # by the name of their block


def value_of(samples: Sequence[float]) -> Value | None:
    return Value(statistics.median(samples), min(samples), max(samples)) if samples else None


def numbers(text: str, pattern: str) -> list[float]:
    return [float(number) for number in re.findall(pattern.replace("#", NUMBER), text, re.MULTILINE)]


def table_of(*figures: Figure) -> Table:
    return {figure.label: figure for figure in figures}


def read_json(run: Run, name: str) -> Any:
    try:
        return json.loads(run.read(name))
    except ValueError:  # absent, or cut short
        return {}


def cluster(run: Run) -> Tables:
    records = {record["name"]: record for record in read_json(run, "cluster.json").get("rows", [])}

    def figure(row: str, label: str, unit: str, peer: str) -> Figure:
        if not (record := records.get(row)) or record["status"] == "not measured":
            return Figure(label, unit, None, 0, peer)
        if record["weft"]["collapse"]:
            return Figure(label, unit, None, 0, peer, failure=COLLAPSED)
        ours, theirs = record["weft"]["samples"], record["peer"]["samples"]
        return Figure(label, unit, value_of(ours), run.rounds, peer, value_of(theirs))

    def table(network: str, load: str, mpi: str) -> Table:
        return {name: figure(f"{name}/{network}/{load}", *rest) for name, *rest in (
            ("stream", "1 MiB throughput", "MB/s", "TLS over TCP"),
            ("request", "64 B request and reply", "µs", "TLS over TCP"),
            ("topic", "64 B topic rate", "million/s", "NATS"),
            ("fetch", "cache fetch throughput", "MB/s", "TLS, SHA-256"),
            ("mpi-latency", "8 B MPI round trip", "µs", mpi),
            ("mpi-stream", "1 MiB MPI throughput", "MB/s", mpi))}

    plain, local = "Open MPI, unencrypted", table("local", "idle", "Open MPI")
    return {"udp": table("udp", "idle", plain), "busy": table("udp", "hogs", plain),
            "dpdk": table("memif", "idle", plain),
            "local": {name: local[name] for name in ("topic", "mpi-latency", "mpi-stream")}}


def cpu(run: Run) -> Tables:
    """The page shows all roles (pages.py). These totals are for the README, and the list of where weft is behind."""
    totals = {record["name"]: value_of(record["totals_us"]) for record in read_json(run, "cpu.json").get("rows", [])}
    # TLS without a broker is only a bound for topics.
    return {"cpu": {row.name: Figure(f"{WORKLOADS[row.workload]}, {SYSTEMS[row.system]}", "µs", totals.get(row.name),
                                     run.rounds, "TLS over TCP", totals.get(f"{row.workload}/tls"),
                                     is_baseline=row.workload == "topic")
                    for row in all_rows() if row.system not in ("tcp", "tls")}}


HOST_NAMES = {"openmpi": "Open MPI", "mpich": "MPICH", "ucx-tag": "UCX", "ucx-am": "UCX", "ucx1.22-tag": "UCX 1.22",
              "ucx1.22-am": "UCX 1.22", "zeromq": "ZeroMQ", "unix": "Unix socket"}


def host(run: Run) -> Tables:
    document = read_json(run, "compare.json")
    rows = [row for row in document.get("rows", []) if row["state"] == document["states"][0]]

    def figure(label: str, test: str, size: int, field: str, window: int = 0, system: str = "weft") -> Figure:
        unit, factor = {"per_second": ("million/s", 1e-6), "bytes_per_second": ("GB/s", 1e-9)}.get(field, ("ns", 1))
        found = {row["system"]: row for row in rows
                 if (row["test"], row["size_bytes"]) == (test, size) and window in (0, row["window"])}
        values = {name: Value(**spread).times(factor) for name, row in found.items()
                  if (spread := (row["round_trip_ns"] or {} if unit == "ns" else row).get(field))}
        peers = sorted(values.keys() & HOST_PEERS, key=lambda name: values[name].median, reverse=unit != "ns")
        if system not in values or not peers:
            return Figure(label, unit, None, 0, "the fastest")
        return Figure(label, unit, values[system], min(found[name]["rounds"] for name in (system, peers[0])),
                      HOST_NAMES[peers[0]], values[peers[0]])

    absent = [Figure(f"any test of `{name}`", "", None, 0) for name in HOST_PEERS
              if rows and not any(row["system"] == name for row in rows)]
    return {"host": table_of(
        figure("64 B round trip", "lat", 64, "p50"),
        figure("64 B round trip, p99", "lat", 64, "p99"),
        figure("32 B request and reply", "rpc", 32, "p50", window=1),
        figure("32 B requests, 32 in flight", "rpc", 32, "per_second", window=32),
        figure("64 B message rate, unbatched", "each", 64, "per_second"),
        figure("64 B message rate, in bursts", "stream", 64, "per_second"),
        *(figure(f"{name} throughput, copied", "stream", size, "bytes_per_second")
          for name, size in (("1 KiB", 1 << 10), ("8 KiB", 8 << 10), ("64 KiB", 64 << 10), ("1 MiB", 1 << 20))),
        *(figure(f"{name} throughput, zero-copy", "stream", size, "bytes_per_second", system="weft-loan")
          for name, size in (("64 KiB", 64 << 10), ("1 MiB", 1 << 20))), *absent)}


def bar(run: Run, name: str, label: str, peer: str = "", unit: str = "x", **kind: Any) -> Figure:
    """From a line of perf/bars. A round that failed leaves the others in doubt."""
    found = re.search(rf"  {re.escape(name)}.* {NUMBER} \({NUMBER} to {NUMBER}, (\d+) rounds(.*)", run.read())
    if not found or "failed" in found[5]:
        return Figure(label, unit, None, 0, peer, **kind)
    return Figure(label, unit, Value(*map(float, found.group(1, 2, 3))), int(found[4]), peer, **kind)


def network(run: Run) -> Tables:
    return {"network": table_of(
        bar(run, "64 B round trip over udp", "64 B round-trip time, udp", "sockperf", is_time=True, is_baseline=True),
        bar(run, "1 MiB over udp", "1 MiB throughput, udp", "iperf3 over TCP"),
        *(bar(run, f"64 B round trip over dpdk/{device}", f"64 B round-trip time, DPDK {device}", "bare ping-pong",
              is_time=True, is_baseline=True) for device in ("memif", "af_packet", "af_xdp")),
        bar(run, "64 B messages over dpdk/memif", "64 B message rate, DPDK memif", "`dpdk-testpmd`", is_baseline=True))}


def control(run: Run) -> Tables:
    return {"durable": table_of(
        bar(run, "durable put p50, times etcd", "durable put latency", "etcd", is_time=True),
        bar(run, "durable puts/s of 64", "durable put rate, 64 clients", "etcd"),
        bar(run, "durable put p50, times a bare", "durable put latency over the disk's", "a bare write and sync",
            is_baseline=True)
    ), "memory": table_of(
        bar(run, "put in memory p50", "put", unit="µs"),
        bar(run, "puts/s in memory", "put rate, 512 in flight", unit="puts/s"),
        bar(run, "linearizable read", "linearizable read", unit="µs"),
        bar(run, "local read of 1000 keys", "local read among 1,000 keys", unit="ns"),
        bar(run, "local read of 100,000 keys", "local read among 100,000 keys", unit="ns"))}


def locks(run: Run) -> Tables:
    def figure(start: str, label: str) -> Figure:
        ours, theirs = ([us / 1e3 for us in numbers(run.read(), f"^{start} .*{system} +# us")]
                        for system in ("weft", "etcd"))
        return Figure(label, "ms", value_of(ours), len(ours), "etcd", value_of(theirs))

    killed = numbers(run.read(), "^killed holder +weft +# ms")
    return {"locks": table_of(figure("lock and unlock", "lock and unlock"),
                              figure("hand-over among 16", "handover among 16 contenders"),
                              Figure("handover from a killed holder", "ms", value_of(killed), len(killed)))}


def shown(run: Run, title: str, system: str, factor: float = 1) -> Value | None:
    """From the lines that runner.show prints."""
    found = re.search(rf"^{re.escape(title)}.*\n(?:  .*\n)*?  {system} +{NUMBER} \S+ +\({NUMBER} to {NUMBER}\)",
                      run.read(), re.MULTILINE)
    return Value(*map(float, found.groups())).times(factor) if found else None


def topics(run: Run) -> Tables:
    def figure(title: str, label: str, unit: str, peer: str, printed: str) -> Figure:
        factor = 1 if unit == "µs" else 1e-3
        return Figure(label, unit, shown(run, title, "topic on a worker", factor), run.rounds, peer,
                      shown(run, title, printed, factor))

    local, nats = "64 B on one host, rate", "nats-server with TLS"
    memory = numbers(run.read(), "topics, memory for each in .*: # KiB")
    return {"topics": table_of(
        figure("64 B to 3 hosts, rate", "64 B rate to 3 hosts", "million/s", "NATS", nats),
        figure("64 B to 3 hosts, median", "64 B one-way latency to 3 hosts", "µs", "NATS", nats),
        replace(figure(local, "64 B rate on one host", "million/s", "a weft channel", "channel"), is_baseline=True),
        Figure("the same, with a blocking session", "million/s", shown(run, local, "topic, blocking", 1e-3),
               run.rounds),
        Figure("memory per quiet topic", "KiB", value_of(sorted(memory)[-1:]), 1))}


def replay(run: Run) -> Tables:
    return {"replay": table_of(*(
        Figure(label, "million/s", shown(run, title, "weft"), run.rounds, "JetStream", shown(run, title, "JetStream"))
        for title, label in (("Messages recorded", "1 KiB recording rate"), ("Messages replayed", "1 KiB replay rate"))
    ))}


def cache(run: Run) -> Tables:
    def figure(start: str, label: str, peer: str, factor: float = 1) -> Figure:
        samples = [sample * factor for sample in numbers(run.read(), f"^{start}.* #$")]
        is_tar = "tar" in peer
        return Figure(label, "x", value_of(samples), len(samples), peer, is_time=is_tar, is_baseline=not is_tar)

    return {"cache": table_of(
        figure("broadcast / one", "time to broadcast to 8 hosts", "one transfer"),
        figure("gets at once", "time for 8 gets at once", "one transfer"),
        figure("two links / one", "throughput over two links", "one link"),
        figure(r"put and get / tar \(", "time to copy 10,000 files", "`tar` over TLS"),
        figure("put and get / tar,", "time to copy 100,000 files", "`tar` over TLS"),
        figure("bytes for 1 % new", "bytes sent for a version with 1 % new chunks", "the whole blob", 0.01))}


def jobs(run: Run) -> Tables:
    return {"jobs": table_of(*(
        Figure(label, unit, shown(run, title, "weft"), run.rounds, "Open MPI", shown(run, title, "Open MPI"))
        for title, label, unit in (("Barrier", "barrier, 2 ranks", "ns"), ("Allreduce", "8 B allreduce, 2 ranks", "ns"),
                                   ("Launch", "launch of 64 ranks", "ms"), ("Memory", "memory per rank", "MiB"))))}


READERS = {reader.__name__: reader
           for reader in (cluster, cpu, host, network, control, locks, topics, replay, cache, jobs)}
