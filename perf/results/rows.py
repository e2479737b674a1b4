# SPDX-License-Identifier: Apache-2.0
"""The JSON format of all benchmarks, and the only statistics that are computed from it."""
import json
import re
import statistics
from dataclasses import asdict, dataclass, field, replace
from pathlib import Path

VERSION = 2
WEFT = "weft"

Samples = dict[str, list[float]]


@dataclass
class Row:
    """One measurement of weft, and of the systems beside it."""
    table: str
    label: str
    unit: str
    variant: str = ""  # of weft, if a table compares several
    samples: Samples = field(default_factory=dict)  # by system
    details: Samples = field(default_factory=dict)  # further figures, which enter no ratio
    distances: dict[str, list[str]] = field(default_factory=dict)  # the core distance of each sample
    is_baseline: bool = False  # the other system is a bound or weft itself, and no alternative to weft
    at_least: float | None = None  # the target for the ratio or, without a peer, for the median
    at_most: float | None = None

    @property
    def title(self) -> str:
        return f"{self.label} ({self.variant})" if self.variant else self.label

    @property
    def is_more_better(self) -> bool:
        return self.unit.endswith("/s") or self.unit == "found"

    @property
    def common_distance(self) -> str:
        """Of the core distances at which weft was measured, the one with the most systems and then samples."""
        def coverage(name: str) -> tuple[int, list[int]]:
            counts = sorted(each.count(name) for each in self.distances.values())
            return sum(map(bool, counts)), counts

        return max(sorted(set(self.distances.get(WEFT, ())) - {"mixed"}), key=coverage, default="")

    @property
    def distance(self) -> str:
        """The core distance at which weft is compared with the best peer."""
        if not self.distances:
            return ""
        return self.common_distance if self.common_distance in self.distances[self.peer or WEFT] else "mixed"

    def counted(self, name: str) -> list[float]:
        """The samples of a system or a detail: those at the common distance, or all if it has none there."""
        values, common = (self.details | self.samples)[name], self.common_distance
        return [value for value, distance in zip(values, self.distances.get(name, ())) if distance == common] or values

    def median(self, name: str = WEFT) -> float:
        return statistics.median(self.counted(name))

    @property
    def peer(self) -> str:
        """The best of the other systems."""
        others = sorted((name for name in self.samples if name != WEFT), key=self.median, reverse=self.is_more_better)
        return others[0] if others else ""

    @property
    def ratio(self) -> float | None:
        return self.median() / self.median(self.peer) if self.peer and self.median(self.peer) else None

    @property
    def is_behind(self) -> bool:
        if self.is_baseline or not self.peer:
            return False
        return self.median() < self.median(self.peer) if self.is_more_better else self.median() > self.median(self.peer)

    @property
    def may_be_noise(self) -> bool:
        ours, theirs = self.counted(WEFT), self.counted(self.peer)
        is_timed = self.unit in ("ns", "µs", "ms", "s") or self.unit.endswith("/s")
        margin = 4 / 3 if is_timed and min(len(ours), len(theirs)) < 3 else 1  # so few samples understate the range
        return self.distance == "mixed" or min(ours) <= margin * max(theirs) and min(theirs) <= margin * max(ours)

    @property
    def meets_target(self) -> bool:
        value = self.median() if self.ratio is None else self.ratio
        return (self.at_least is None or value >= self.at_least) and (self.at_most is None or value <= self.at_most)


@dataclass
class Result:
    """One run of one benchmark."""
    commit: str
    date: str
    build_type: str
    machine: str
    peers: str
    is_smoke: bool = False
    errors: dict[str, str] = field(default_factory=dict)  # why each of these parts failed
    rows: list[Row] = field(default_factory=list)


Results = dict[str, Result]  # by benchmark


def load(path: Path) -> Results:
    try:
        document = json.loads(path.read_text())
        if document["version"] != VERSION:
            raise ValueError(f"its version is {document['version']}")
        return {name: replace(Result(**result), rows=[Row(**row) for row in result["rows"]])
                for name, result in document["benchmarks"].items()}
    except (AttributeError, KeyError, TypeError, ValueError) as error:
        raise RuntimeError(f"{path} is not a result file of version {VERSION}: {error}") from error


def save(path: Path, results: Results, extra_fields: dict[str, object] | None = None) -> None:
    """Writes a line for each row, without its empty fields, so that diffs are readable."""
    defaults = asdict(Row("?", "?", "?"))
    benchmarks = {name: {**vars(result), "rows": [{key: value for key, value in vars(row).items()
                                                   if value != defaults[key]} for row in result.rows]}
                  for name, result in results.items()}
    text = json.dumps({"version": VERSION, "benchmarks": benchmarks, **(extra_fields or {})}, ensure_ascii=False)
    path.write_text(re.sub(r' ?(\{"table": |"[\w-]+": \{"commit": )', r"\n\1", text) + "\n")
