#!/usr/bin/python3
# SPDX-License-Identifier: Apache-2.0
"""Measures what weftd's data workers cost the control plane: an idle member's CPU time and system calls, and durable
puts while the workers are saturated. Three members in network namespaces run the shipped weftd.yaml. Needs strace.
"""
import argparse
import json
import signal
import sys
import time
from pathlib import Path

from runner import Group, Process, expect, make_parser, run_benchmark, show

IDLE_SECONDS = 10
PUT_SECONDS = 5


def cpu_seconds(member: Process) -> float:
    tasks = Path(f"/proc/{member.popen.pid}/task").iterdir()
    return sum(int((task / "schedstat").read_text().split()[0]) for task in tasks) / 1e9


def measure_idle(group: Group, member: Process) -> None:
    before = cpu_seconds(member)
    time.sleep(IDLE_SECONDS)
    print(f"An idle follower\n  CPU time     {(cpu_seconds(member) - before) / IDLE_SECONDS:9.2%} of a core")
    trace = group.directory / "trace"
    strace = group.start("strace", "--follow-forks", "--output", trace, "--attach", member.popen.pid)
    expect([strace], "attached")
    time.sleep(IDLE_SECONDS)
    strace.popen.send_signal(signal.SIGINT)
    strace.popen.wait()
    calls = [line for line in trace.read_text().splitlines() if "resumed>" not in line]
    print(f"  system calls {len(calls) / IDLE_SECONDS:9.0f} /s")
    print(f"  membarriers  {sum('membarrier(' in line for line in calls) / IDLE_SECONDS:9.0f} /s", flush=True)


def put_p99_ms(group: Group) -> float:
    result = group.run(group.build / "perf/control/control-bench", "put", "--block", "--duration", PUT_SECONDS, host=0)
    return float(json.loads(result)["latency_ns"]["p99"]) / 1e6


def loaded_put_p99_ms(group: Group) -> float:
    """While host 0 fetches blobs from host 1 without a pause."""
    load = group.start("sh", "-c", "while read -r id; do weft cache run $id -- echo fetched && weft cache rm $id; done",
                       host=0)
    blob = group.run("sh", "-c", "head -c 256M /dev/urandom | weft cache put -", host=1)
    load.write(blob * 500)
    expect([load], "fetched")
    p99 = put_p99_ms(group)
    load.kill()
    return p99


def incarnations(group: Group) -> object:
    """What an election or a false death would change."""
    members = group.weft(0, "members")["members"]
    return group.weft(0, "status")["term"], [(one["name"], one["state"], one["incarnation"]) for one in members]


def measure(arguments: argparse.Namespace) -> bool:
    with Group(arguments.build) as group:
        group.add_hosts(3)
        members = group.start_cluster(3)
        group.await_members([0, 1, 2])
        group.run("weft", "raft", "transfer", "m0", host=0)
        time.sleep(IDLE_SECONDS)  # until the links of the start have closed
        measure_idle(group, members[1])
        before = incarnations(group)
        rounds = [(put_p99_ms(group), loaded_put_p99_ms(group)) for _ in range(arguments.rounds)]
        idle, loaded = show("Durable put, p99 (target: at most 2x)", "ms", dict(zip(("idle", "loaded"), zip(*rounds))))
        is_stable = incarnations(group) == before
        print(f"  an election or a false death: {'no' if is_stable else 'yes'}")
    return is_stable and loaded <= 2 * idle


if __name__ == "__main__":
    sys.exit(run_benchmark(make_parser(__doc__, rounds=3), measure))
