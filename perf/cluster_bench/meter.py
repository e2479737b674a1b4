# SPDX-License-Identifier: Apache-2.0
"""Measures a running workload from outside: its progress, and the CPU time, packets and copies of all hosts."""
import mmap
import time
from pathlib import Path
from typing import NamedTuple

from groups import SWITCH, Group, cpu_seconds

DONE, PAUSE_MS, AFTER_PAUSE, CONNECTED, TIMED, ROLE_NS = range(6)  # struct progress in work.h
ROLES = "client", "server", "client's weftd", "server's weftd"
AFTER_PAUSE_SECONDS = 0.1
COPY_SLOTS, SLOT_WORDS = 4096, 8  # copies.c


class Collapse(RuntimeError):
    """The workload has stalled, or one of its processes has failed."""


class Reading(NamedTuple):
    seconds: float
    operations: float
    cpu_seconds: float
    packets: float
    network_bytes: float
    copied_bytes: float

    def since(self, earlier: "Reading") -> "Reading":
        return Reading(*(now - then for now, then in zip(self, earlier)))

    def rate(self) -> float:
        return self.operations / self.seconds


def shared_words(path: Path, count: int) -> memoryview:
    path.write_bytes(bytes(8 * count))
    with path.open("r+b") as file:
        return memoryview(mmap.mmap(file.fileno(), 0)).cast("Q")


class Meter:
    """It covers the processes that the group starts from now on."""

    def __init__(self, group: Group, limit_seconds: float) -> None:
        self.group, self.limit_seconds = group, limit_seconds
        progress, copies = (group.directory / f"{name}{len(group.processes)}" for name in ("progress", "copies"))
        self.progress = shared_words(progress, ROLE_NS + len(ROLES))
        self.copies = shared_words(copies, COPY_SLOTS * SLOT_WORDS)
        group.env.update(PROGRESS_FILE=str(progress), COPIES_FILE=str(copies))

    def read(self) -> Reading:
        seconds, operations = time.monotonic(), self.progress[DONE]
        copied = sum(self.copies[SLOT_WORDS::SLOT_WORDS])
        interfaces = [line.split(":")[1].split() for host, pid in self.group.namespaces.items() if host != SWITCH
                      for line in Path(f"/proc/{pid}/net/dev").read_text().splitlines()[2:]]
        sent_bytes, packets = (sum(int(fields[column]) for fields in interfaces) for column in (8, 9))
        return Reading(seconds, operations, sum(map(cpu_seconds, self.group.pids_on_hosts())), packets, sent_bytes,
                       copied)

    def read_turns(self) -> list[float]:
        """From a program whose roles take turns: the operations that it has timed, and then each role's seconds."""
        return [self.progress[TIMED], *(ns / 1e9 for ns in self.progress[ROLE_NS:])]

    def _await_change(self, field: int, value: int, seconds: float) -> None:
        deadline = time.monotonic() + seconds
        while self.progress[field] == value:
            for process in self.group.processes:
                if process.popen.poll() is not None:
                    raise Collapse(f"exit status {process.popen.returncode}: {process.output().strip()[-300:]}")
            if time.monotonic() > deadline:
                raise Collapse(f"no operation completed in {self.limit_seconds:g} s")
            time.sleep(0.002)

    def read_after(self, seconds: float) -> Reading:
        """It also waits for the end of an operation, so that long ones are counted whole."""
        time.sleep(seconds)
        self._await_change(DONE, self.progress[DONE], self.limit_seconds)
        return self.read()

    def sample(self, seconds: float, count: int) -> list[Reading]:
        """Consecutive intervals, after a warm-up; fewer if they exceed the time limit."""
        start = time.monotonic()
        readings = [self.read_after(0)]
        if readings[0].seconds - start < self.limit_seconds / 2:
            readings = [self.read_after(seconds / 2)]
        for _ in range(count):
            readings.append(self.read_after(seconds))
            if time.monotonic() - start > self.limit_seconds + count * seconds:
                break
        return [later.since(earlier) for earlier, later in zip(readings, readings[1:])]

    def rate_after_pause(self, pause_ms: int) -> float:
        self.progress[PAUSE_MS] = pause_ms
        self._await_change(PAUSE_MS, pause_ms, pause_ms / 1000 + self.limit_seconds)
        self.read_after(2 * AFTER_PAUSE_SECONDS)
        return self.progress[AFTER_PAUSE] / AFTER_PAUSE_SECONDS
