# SPDX-License-Identifier: Apache-2.0
"""Records and replays messages beside JetStream, on one host and with three recorders. $TMPDIR must be on a disk."""
import tempfile
import time
from pathlib import Path

from groups import Env, Group, Process, address_of, expect, wait_until
from runner import WEFT, Run

RECORDERS = range(3)
CLIENT = 3
PATTERN = "benchmark.>"
PARTS = "local", "replicated", "memory", "slow-syncs", "readers", "traffic"


def start_recording(group: Group, hosts: int, logs: Path, env: Env | None = None) -> None:
    """The first host's recorder starts alone, and so becomes the primary."""
    group.add_members(hosts)
    wait_until(lambda: group.weft(0, "status")["failure_tolerance"], "all founders vote")
    for host in RECORDERS:
        expect([group.start("weft", "topics", "record", PATTERN, "--dir", logs / f"log{host}",
                            "--name", "benchmark", "--copies", 2, host=host, env=env)], "as recorder")


def start_jetstream(group: Group, logs: Path) -> None:
    group.add_hosts(len(RECORDERS))
    routes = ",".join(f"nats://{address_of(host)}:6222" for host in RECORDERS)
    servers: list[Process] = [
        group.start("nats-server", "-js", "-sd", logs / f"nats{host}", "-n", f"n{host}", "--routes", routes,
                    "--cluster_name", "benchmark", "--cluster", f"nats://{address_of(host)}:6222", host=host)
        for host in RECORDERS]
    wait_until(lambda: any(server.has_printed("metadata leader") for server in servers), "JetStream has a leader")
    time.sleep(3)  # the leader places streams only on servers that have reported their resources


def drive(group: Group, system: str, count: int, *steps: str, host: int = 0) -> Process:
    replicas = len(RECORDERS) if group.namespaces else 1
    return group.start(group.build / "perf/replay-driver", system.lower(), count, replicas, *steps, host=host)


def time_ms(driver: Process, step: str) -> float:
    driver.wait()
    return driver.figure(step) / 1e6


def rates(run: Run, system: str, part: str, steps: list[str]) -> dict[str, float]:
    """Thousand messages per second in each step."""
    count = 2000 if run.is_smoke else 200_000 if part == "local" else 100_000
    with Group(run.build) as group, tempfile.TemporaryDirectory(dir="/dev/shm") as memory:
        logs = Path(memory) if part == "memory" else group.directory
        if part != "local" and system == WEFT:
            start_recording(group, len(RECORDERS), logs)
        elif part != "local":
            start_jetstream(group, logs)
        elif system == WEFT:
            expect([group.start("weft", "topics", "record", PATTERN, "--dir", logs / "log", host=0)], "recording")
        else:
            expect([group.start("nats-server", "-a", "127.0.0.1", "-js", "-sd", logs)], "Server is ready")
        driver = drive(group, system, count, *steps)
        found = {step: count / time_ms(driver, step) for step in steps}
        for process in group.processes:  # before their logs are removed
            process.kill()
        return found


def compare(run: Run, part: str, steps: dict[str, tuple[str, float] | None]) -> None:
    """A step has the label and the target of its row, unless it only prepares the next."""
    results = {system: rates(run, system, part, list(steps)) for system in (WEFT, "JetStream")}
    for step, row in steps.items():
        if row:
            run.add("recording", row[0], "thousand/s", {system: each[step] for system, each in results.items()},
                    at_least=row[1])


def slow_syncs(run: Run) -> None:
    count = 2000 if run.is_smoke else 30_000
    with Group(run.build) as group:
        start_recording(group, len(RECORDERS), group.directory, {"LD_PRELOAD": f"{run.build}/perf/libslow-sync.so"})
        run.add("recording", "flush with 50 ms syncs, replicated", "ms",
                {WEFT: time_ms(drive(group, WEFT, 15, "flushed", host=1), "flushed")}, at_most=60)
        run.add("recording", "1 KiB recording rate with 50 ms syncs, replicated", "thousand/s",
                {WEFT: count / time_ms(drive(group, WEFT, count, "recorded", host=1), "recorded")})


def readers(run: Run) -> None:
    count = 2000 if run.is_smoke else 64_000
    with Group(run.build) as group:
        start_recording(group, len(RECORDERS), group.directory)
        drive(group, WEFT, count, "spread").wait()
        alone = time_ms(drive(group, WEFT, 51, "flushed", host=1), "flushed")
        replays = drive(group, WEFT, count, "caught-up", host=2)
        expect([replays], "reading")
        beside = time_ms(drive(group, WEFT, 51, "flushed", host=1), "flushed")
        if "caught-up" in replays.output() and not run.is_smoke:
            raise RuntimeError("the replays have caught up before the last flush")
        run.add("recording", "flush beside 200 replays that catch up", "ms", {WEFT: beside, "alone": alone},
                {"catching up": time_ms(replays, "caught-up")}, is_baseline=True, at_most=3)


def traffic(run: Run) -> None:
    """What the busiest recorder's host receives for each message from a fourth host."""
    count = 1000 if run.is_smoke else 100_000
    with Group(run.build) as group:
        start_recording(group, CLIENT + 1, group.directory)
        before = [group.received_bytes(host) for host in RECORDERS]
        group.run("weft", "pub", "benchmark.a", host=CLIENT, stdin=("x" * 100 + "\n") * count)
        wait_until(lambda: all(each["lag_bytes"] == 0 for each in
                               group.weft(CLIENT, "topics", "recordings", "ls")["recordings"][0]["recorders"]),
                   "all recorders have the messages")
        run.add("recording", "traffic per 100 B message, replicated", "B",
                {WEFT: max(group.received_bytes(host) - before[host] for host in RECORDERS) / count}, at_most=170)


def measure_part(run: Run, part: str) -> None:
    if part == "local":
        compare(run, part, {"recorded": ("1 KiB recording rate", 3), "replayed": ("1 KiB replay rate", 3)})
    elif part == "replicated":
        compare(run, part, {"recorded": ("1 KiB recording rate, replicated", 4),
                            "replayed": ("1 KiB replay rate, replicated", 3), "spread": None,
                            "shared": ("1 KiB rate of a group of four, replicated", 3)})
    elif part == "memory":
        compare(run, part, {"recorded": ("1 KiB recording rate, replicated on tmpfs", 4)})
    elif part == "slow-syncs":
        slow_syncs(run)
    elif part == "readers":
        readers(run)
    elif run.round == 0:
        traffic(run)


def measure(run: Run) -> None:
    run.repeat(lambda part: measure_part(run, part))
