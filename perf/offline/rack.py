# SPDX-License-Identifier: Apache-2.0
"""Simulates what the default options carry over a link of 100 Gb/s. It needs the build target rack_probe."""
import json

from groups import MIB, Group
from runner import WEFT, Run

SIZES = [64, 256, 1024, 1369, 4096, 16384, 66000, MIB]
SENDERS = [(1, 10), (1, 100), (16, 30), (100, 100)]  # their number, and the round trip in microseconds


def measure(run: Run) -> None:
    with Group(run.build) as group:
        for senders, rtt_us in SENDERS[:1] if run.is_smoke else SENDERS:
            for size in SIZES:
                output = group.run(run.build / "tests/fabric/throughput/rack_probe",
                                   *f"channel in {senders} 100 {rtt_us} 1500 {size} 4096 0 0 1".split())
                run.add("rack", "1 MiB" if size == MIB else f"{size:,} B", "Gb/s", {WEFT: json.loads(output)["gbits"]},
                        variant=f"{senders} sender{'s' * (senders > 1)}, RTT {rtt_us} µs")
