# SPDX-License-Identifier: Apache-2.0
"""Simulates a topic's rate against the number of subscribing hosts. It needs the build target fan_out_probe."""
import json
from itertools import product

from groups import Group
from runner import WEFT, Run

HOSTS = [1, 2, 4, 10, 30, 100]
SIZES_KIB = [1, 16]
MTU, WARM_UP_US, SPAN_US = 9000, 2000, 1000
LONG_WARM_UPS_US = {(1, 30): 8000, (1, 100): 13000}  # the copies that are sent before the trees exist take so long


def measure(run: Run) -> None:
    probe = run.build / "tests/fabric/throughput/fan_out_probe"
    with Group(run.build) as group:
        for size_kib, hosts in product(SIZES_KIB, [4] if run.is_smoke else HOSTS):
            warm_up_us = LONG_WARM_UPS_US.get((size_kib, hosts), WARM_UP_US)
            result = json.loads(group.run(probe, "none", hosts, size_kib * 1024, MTU, warm_up_us, SPAN_US, 1))
            run.add("fan-out", f"{hosts} host{'s' * (hosts > 1)}", "Gb/s", {WEFT: result["gbits"]},
                    variant=f"{size_kib} KiB")
