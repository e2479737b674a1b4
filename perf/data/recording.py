# SPDX-License-Identifier: Apache-2.0
"""Records and replays messages beside JetStream, on one host and with three recorders. $TMPDIR must be on a disk."""
import time

from groups import Group, Process, address_of, expect, wait_until
from runner import WEFT, Run

RECORDERS = range(3)
CLIENT = 3
PARTS = "local", "replicated", "traffic"


def start_recording(group: Group, hosts: int) -> None:
    """The first host's recorder starts alone, and so becomes the primary."""
    group.add_members(hosts)
    wait_until(lambda: group.weft(0, "status")["failure_tolerance"], "all founders vote")
    for host in RECORDERS:
        expect([group.start("weft", "topics", "record", "benchmark", "--dir", group.directory / f"log{host}",
                            "--name", "benchmark", "--copies", 2, host=host)], "as recorder")


def start_jetstream(group: Group) -> None:
    group.add_hosts(len(RECORDERS))
    routes = ",".join(f"nats://{address_of(host)}:6222" for host in RECORDERS)
    servers: list[Process] = [
        group.start("nats-server", "-js", "-sd", group.directory / f"nats{host}", "-n", f"n{host}", "--routes", routes,
                    "--cluster_name", "benchmark", "--cluster", f"nats://{address_of(host)}:6222", host=host)
        for host in RECORDERS]
    wait_until(lambda: any(server.has_printed("metadata leader") for server in servers), "JetStream has a leader")
    time.sleep(3)  # the leader places streams only on servers that have reported their resources


def rates(run: Run, system: str, is_replicated: bool) -> dict[str, float]:
    """Thousand messages per second, recorded and replayed."""
    count = 2000 if run.is_smoke else 100_000 if is_replicated else 200_000
    with Group(run.build) as group:
        if is_replicated and system == WEFT:
            start_recording(group, len(RECORDERS))
        elif is_replicated:
            start_jetstream(group)
        elif system == WEFT:
            expect([group.start("weft", "topics", "record", "benchmark", "--dir", group.directory / "log", host=0)],
                   "recording")
        else:
            expect([group.start("nats-server", "-a", "127.0.0.1", "-js", "-sd", group.directory)], "Server is ready")
        driver = group.start(run.build / "perf/replay-driver", system.lower(), count,
                             *[len(RECORDERS)] * is_replicated, host=0)
        driver.wait()
        return {step: count * 1e6 / driver.figure(step) for step in ("recorded", "replayed")}


def compare(run: Run, is_replicated: bool, **labels: str) -> None:
    results = {system: rates(run, system, is_replicated) for system in (WEFT, "JetStream")}
    for step, label in labels.items():
        run.add("recording", label, "thousand/s", {system: each[step] for system, each in results.items()}, at_least=3)


def traffic(run: Run) -> None:
    """What the busiest recorder's host receives for each message from a fourth host."""
    count = 1000 if run.is_smoke else 100_000
    with Group(run.build) as group:
        start_recording(group, CLIENT + 1)
        before = [group.received_bytes(host) for host in RECORDERS]
        group.run("weft", "pub", "benchmark", host=CLIENT, stdin=("x" * 100 + "\n") * count)
        wait_until(lambda: all(each["lag_bytes"] == 0 for each in
                               group.weft(CLIENT, "topics", "recordings", "ls")["recordings"][0]["recorders"]),
                   "all recorders have the messages")
        run.add("recording", "traffic per 100 B message, replicated", "B",
                {WEFT: max(group.received_bytes(host) - before[host] for host in RECORDERS) / count}, at_most=170)


def measure_part(run: Run, part: str) -> None:
    if part == "local":
        compare(run, False, recorded="1 KiB recording rate", replayed="1 KiB replay rate")
    elif part == "replicated":
        compare(run, True, recorded="1 KiB recording rate, replicated")
    elif run.round == 0:
        traffic(run)


def measure(run: Run) -> None:
    run.repeat(lambda part: measure_part(run, part))
