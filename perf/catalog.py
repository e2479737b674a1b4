# SPDX-License-Identifier: Apache-2.0
"""All benchmarks. Each has a smoke test, and perf/publish runs them in this order."""
from typing import NamedTuple


class Benchmark(NamedTuple):
    module: str
    seconds: int  # its budget in perf/publish, which suits two cores
    published: tuple[str, ...] = ()  # patterns for its parts; by default all
    rounds: int = 5  # at most
    needs: str = ""  # a path that no Debian package provides


BENCHMARKS = {
    "python": Benchmark("bindings.python", 12),
    "jobs": Benchmark("hpc.jobs", 25),
    "pairs": Benchmark("hpc.pairs", 40),
    "pytorch": Benchmark("hpc.pytorch", 55, needs="{build}/conda/pytorch"),
    "locks": Benchmark("control.locks", 25),
    "cache": Benchmark("data.cache", 70, ("broadcast", "links", "tree", "run", "version")),
    "cluster": Benchmark("cluster_bench.main", 210,
                         ("*/udp/*", "*/memif/idle", "topic/local/idle", "mpi-*/local/idle")),
    "host": Benchmark("transport.host", 100, needs="build/ucx-1.22"),
    "mpi": Benchmark("hpc.mpi", 120),
    "cpu": Benchmark("cluster_bench.cpu", 95),
    "network": Benchmark("transport.network", 50),
    "striping": Benchmark("transport.striping", 30),
    "open-loop": Benchmark("cluster_bench.open_loop", 50),
    "store": Benchmark("control.store", 40),
    "weftd": Benchmark("control.weftd", 25),
    "topics": Benchmark("data.topics", 40),
    "topic-fan-out": Benchmark("data.topic_fan_out", 20, rounds=1),
    "recording": Benchmark("data.recording", 45),
    "applications": Benchmark("cluster_bench.applications", 120, rounds=3),
    "erlang": Benchmark("bindings.erlang", 70),
    "anomalies": Benchmark("offline.anomalies", 5, rounds=1, needs="build/nab"),
    "zones": Benchmark("offline.zones", 10, rounds=1),
    "rack": Benchmark("offline.rack", 45, rounds=1),
    "fan-out": Benchmark("offline.fan_out", 60, rounds=1),
    "instructions": Benchmark("offline.instructions", 60, ("shm", "udp", "dpdk", "mpi", "python"), rounds=1),
}
