# SPDX-License-Identifier: Apache-2.0
"""Checkers: pure functions that yield a sentence for each violation in a history."""
import bisect
import itertools
import math
from typing import Iterable, Iterator, NamedTuple


class Op(NamedTuple):
    kind: str
    value: int  # unique for each write
    start: float
    end: float
    outcome: str = "ok"  # or "failed": it had no effect; or "unknown": it may take effect at any later time
    revision: int = 0
    expected: int = 0  # the revision that a cas compares


class Tenure(NamedTuple):
    """The first and last time at which one holder was seen at work."""
    holder: str
    start: float
    end: float
    token: int = 0  # 0: it has none


class Delivery(NamedTuple):
    """A line of `weft sub --json`. Each message holds its own sequence number."""
    sequence: int
    data: str | None = None  # None: a report
    missed: int | None = None  # in a report, None: contact is lost


def linearizable(history: list[Op]) -> Iterator[str]:
    """One register with read, write and cas. Revisions name the order to check, so no search is needed."""
    writes = {op.value: op for op in history if op.kind != "read" and op.outcome != "failed"}
    writes[0] = Op("write", 0, -math.inf, -math.inf)  # the absent key
    reads = [op for op in history if op.kind == "read" and op.outcome == "ok"]
    for read in reads:
        write = writes.get(read.value)
        if not write or write.start > read.end:
            yield f"nobody had written the value of {read}"
        elif write.outcome == "unknown":
            writes[read.value] = write._replace(outcome="ok", end=math.inf, revision=read.revision)
        elif write.revision != read.revision:
            yield f"{write} was applied again: {read}"
    applied = sorted((op for op in writes.values() if op.outcome == "ok"), key=lambda op: op.revision)
    for before, after in itertools.pairwise(applied):
        if before.revision == after.revision:
            yield f"{before} and {after} share a revision"
        if after.kind == "cas" and after.expected != before.revision:
            yield f"{after} overwrote {before}"
    ended = sorted(applied + reads, key=lambda op: op.end)
    newest = list(itertools.accumulate(ended, lambda a, b: b if b.revision > a.revision else a))
    for op in ended:
        count = bisect.bisect_left(ended, op.start, key=lambda other: other.end)
        if count and op.revision < newest[count - 1].revision:
            yield f"{op} is older than {newest[count - 1]}, which ended before it began"


def exclusive(tenures: Iterable[Tenure]) -> Iterator[str]:
    """Any overlap implies one between two tenures that began in succession."""
    for before, after in itertools.pairwise(sorted(tenures, key=lambda tenure: tenure.start)):
        if after.start < before.end:
            yield f"two holders for {min(before.end, after.end) - after.start:.3f} s: {before} and {after}"
        if after.token and after.token <= before.token:
            yield f"the token did not grow from {before} to {after}"


def nothing_lost(history: list[Op], found: set[int]) -> Iterator[str]:
    acknowledged = {op.value for op in history if op.outcome == "ok"}
    if lost := acknowledged - found:
        yield f"{len(lost)} of {len(acknowledged)} acknowledged values are lost, such as {min(lost)}"
    if extra := found - {op.value for op in history if op.outcome != "failed"}:
        yield f"{len(extra)} values were refused or never written, such as {min(extra)}"


def counted(history: list[Op], total: int) -> Iterator[str]:
    least, most = sum(op.outcome == "ok" for op in history), sum(op.outcome != "failed" for op in history)
    if not least <= total <= most:
        yield f"the counter is {total}, not between {least} and {most}"


def delivered_or_reported(deliveries: Iterable[Delivery], count: int, is_owed_all: bool) -> Iterator[str]:
    """One subscriber's view of a publisher of count messages. A blocking one is owed all if the publisher succeeded."""
    expected, received, is_cut_off = 1, 0, False
    for delivery in deliveries:
        if delivery.sequence != expected:
            yield f"{delivery} came instead of message {expected}"
        if delivery.data not in (None, str(delivery.sequence)):
            yield f"{delivery} has the wrong data"
        is_cut_off = delivery.data is None and delivery.missed is None
        received += delivery.data is not None
        expected = delivery.sequence + (delivery.missed or 0) + (delivery.data is not None)
    if expected > count + 1 or (expected <= count and not is_cut_off):
        yield f"{expected - 1} of {count} messages are delivered or reported"
    elif is_owed_all and received != count:
        yield f"the publisher succeeded, but only {received} of {count} messages are delivered"
