# SPDX-License-Identifier: Apache-2.0
"""Measures an idle follower's CPU use, and durable puts while weftd's data workers are saturated."""
import json
import time

from groups import Group, cpu_seconds, expect
from runner import WEFT, Run


def put_p99_ms(group: Group, seconds: float) -> float:
    result = group.run(group.build / "perf/control/control-bench", "put", "--block", "--duration", seconds, host=0)
    return float(json.loads(result)["latency_ns"]["p99"]) / 1e6


def loaded_put_p99_ms(group: Group, blob: str, seconds: float) -> float:
    """While host 0 fetches blobs from host 1 without a pause."""
    load = group.start("sh", "-c", "while read -r id; do weft cache run $id -- echo fetched && weft cache rm $id; done",
                       host=0)
    load.write(blob * 500)
    expect([load], "fetched")
    p99 = put_p99_ms(group, seconds)
    load.kill()
    group.run("weft", "cache", "run", blob.strip(), "--", "true", host=0)  # ends the last fetch
    return p99


def incarnations(group: Group) -> object:
    """What an election or a false death would change."""
    members = group.weft(0, "members")["members"]
    return group.weft(0, "status")["term"], [(one["name"], one["state"], one["incarnation"]) for one in members]


def measure(run: Run) -> None:
    seconds, blob_mib = (0.1, 4) if run.is_smoke else (1.5, 256)
    with Group(run.build) as group:
        follower = group.add_members(3)[1].popen.pid
        group.run("weft", "raft", "transfer", "m0", host=0)
        time.sleep(6 * seconds)  # until the links of the start have closed
        for _ in range(3):
            used = cpu_seconds(follower)
            time.sleep(seconds)
            run.add("weftd", "CPU use of an idle follower", "%", {WEFT: 100 * (cpu_seconds(follower) - used) / seconds})
        blob = group.run("sh", "-c", f"head -c {blob_mib}M /dev/urandom | weft cache put -", host=1)
        before = incarnations(group)
        for _ in run.rounds():
            run.add("weftd", "p99 of durable puts during fetches", "ms",
                    {"without fetches": put_p99_ms(group, seconds), WEFT: loaded_put_p99_ms(group, blob, seconds)},
                    is_baseline=True, at_most=2)
        if incarnations(group) != before and not run.is_smoke:
            raise RuntimeError("the load caused an election or a false death")
