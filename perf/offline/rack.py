# SPDX-License-Identifier: Apache-2.0
"""Simulates what the default options carry over a link of 100 Gb/s. It needs the build target rack_probe."""
import json
from itertools import product

from groups import MIB, Group
from runner import WEFT, Run

SIZES = [64, 256, 1024, 1369, 4096, 16384, 66000, MIB]
SENDERS = [(1, 10), (1, 100), (16, 30), (100, 100)]  # their number, and the round trip in microseconds
# The arguments of rack_probe. A row has the lowest result of all combinations.
AXES: dict[str, list[object]] = dict(workload=["channel"], pattern=["in"], peers=[2, 16], gbits=[100], rtt_us=[10, 100],
                                     mtu=[1500], size=[1024, MIB // 4], buffer_kib=[4096], ecn_kib=[0], loss_ppm=[0])
TRAFFIC: dict[str, dict[str, list[object]]] = {
    "one sender to 100 receivers, RTT 100 µs": dict(pattern=["out"], peers=[100], rtt_us=[100]),
    "eight hosts, all to all": dict(pattern=["all"], peers=[7]),
    "MTU 9000": dict(mtu=[9000]),
    "switch buffers of 256 KiB": dict(buffer_kib=[256]),
    "ECN marks above 100 KiB, up to 100 senders": dict(ecn_kib=[100], peers=[2, 16, 100]),
    "0.01 % loss, RTT 30 µs": dict(loss_ppm=[100], rtt_us=[30]),
    "links of 10 Gb/s, RTT 1 ms": dict(gbits=[10], rtt_us=[1000]),
    "links of 400 Gb/s, 16 KiB to 1 MiB, 1 to 100 senders": dict(gbits=[400], peers=[1, 16, 100],
                                                                 size=[16384, 66000, MIB]),
    "RTT 1 ms, 16 KiB": dict(rtt_us=[1000], size=[16384]),
    "a place hook instead of a handler, 1 or 16 senders": dict(workload=["placed"], peers=[1, 16]),
    "replies from 1 or 16 servers": dict(workload=["replies"], peers=[1, 16]),
    "topics": dict(workload=["topic"]),
    "the cache, 1 MiB": dict(workload=["cache"], size=[MIB]),
    "MPI": dict(workload=["mpi"]),
}


def measure(run: Run) -> None:
    def lowest(**axes: list[object]) -> float:
        probe = run.build / "tests/fabric/throughput/rack_probe"
        return min(float(json.loads(group.run(probe, *map(str, case), "1"))["gbits"])
                   for case in product(*(AXES | axes).values()))

    with Group(run.build) as group:
        for (senders, rtt_us), size in product(SENDERS[:1] if run.is_smoke else SENDERS, SIZES):
            run.add("rack", "1 MiB" if size == MIB else f"{size:,} B", "Gb/s",
                    {WEFT: lowest(peers=[senders], rtt_us=[rtt_us], size=[size])},
                    variant=f"{senders} sender{'s' * (senders > 1)}, RTT {rtt_us} µs")
        for label in ["MPI"] if run.is_smoke else TRAFFIC:
            run.add("rack traffic", label, "Gb/s", {WEFT: lowest(**TRAFFIC[label])})
