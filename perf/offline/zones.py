# SPDX-License-Identifier: Apache-2.0
"""Simulates the mean broadcast latency of hosts in three zones, with random and with near neighbours."""
from groups import Group
from runner import UNPUBLISHED, WEFT, Run


def measure(run: Run) -> None:
    hosts, seeds = (12, 1) if run.is_smoke else (96, 10)
    with Group(run.build) as group:
        for apart_ms in 5, 20:
            random, joined, near = map(float, group.run(run.build / "perf/zones", hosts, seeds, apart_ms).split())
            variant, bound = f"zones {apart_ms} ms apart", apart_ms * (hosts * 2 / 3) / (hosts - 1)
            for label, time_ms in (("random neighbours", random), ("as joined, without the search", joined),
                                   ("near neighbours", near), ("lower bound: one crossing to each other zone", bound)):
                run.add("zones", label, "ms", {WEFT: time_ms}, variant=variant)
            run.add(UNPUBLISHED, variant, "ms", {WEFT: near, "random": random}, is_baseline=True, at_most=0.7)
