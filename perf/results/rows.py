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
    def distance(self) -> str:
        """The most common core distance among those at which all systems were measured."""
        if not self.distances:
            return ""
        counts = {name: sorted(each.count(name) for each in self.distances.values()) for name in ("near", "mid", "far")}
        best = max(counts, key=counts.__getitem__)
        return best if counts[best][0] else "mixed"

    def counted(self, name: str) -> list[float]:
        """The samples that count, of a system or a detail."""
        values = (self.details | self.samples)[name]
        if name not in self.distances or self.distance == "mixed":
            return values
        return [value for value, distance in zip(values, self.distances[name]) if distance == self.distance]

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
    def overlaps(self) -> bool:
        ours, theirs = self.counted(WEFT), self.counted(self.peer)
        return min(ours) <= max(theirs) and min(theirs) <= max(ours)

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


def save(path: Path, results: Results) -> None:
    """Writes a line for each row, without its empty fields, so that diffs are readable."""
    defaults = asdict(Row("?", "?", "?"))
    benchmarks = {name: {**vars(result), "rows": [{key: value for key, value in vars(row).items()
                                                   if value != defaults[key]} for row in result.rows]}
                  for name, result in results.items()}
    text = json.dumps({"version": VERSION, "benchmarks": benchmarks}, ensure_ascii=False)
    path.write_text(re.sub(r' ?(\{"table": |"[\w-]+": \{"commit": )', r"\n\1", text) + "\n")
