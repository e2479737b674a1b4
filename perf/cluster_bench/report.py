# SPDX-License-Identifier: Apache-2.0
"""Turns a row's runs into its JSON record, and records into Markdown."""
import math
import statistics
from typing import Any

from .meter import Reading
from .rows import MIB, Row, Run
from .systems import Job

COLLAPSE_FACTOR = 10  # times slower than the peer
UNITS = {"request": "µs", "topic": "M/s", "stream": "MB/s", "fetch": "MB/s"}

Record = dict[str, Any]


def figure(job: Job, rate: float) -> float:
    if job.role == "request":
        return 1e6 / rate
    return rate / 1e6 * (1 if job.role == "topic" else job.size_bytes)


def summarize(job: Job, runs: list[Run]) -> Record:
    samples = [figure(job, rate) for run in runs for rate in run.rates]
    record = {"value": statistics.median(samples) if samples else None, "samples": samples,
              "cpu_us": None, "packets": None, "copies": None,
              "collapse": next((run.collapse for run in runs if run.collapse), None)}
    if costs := [cost for run in runs for cost in run.costs]:
        total = Reading(*map(sum, zip(*costs)))
        units = total.operations * max(1, job.size_bytes // MIB)
        record.update(cpu_us=total.cpu_seconds * 1e6 / units, packets=total.packets / units)
        if any(run.counts_copies for run in runs):
            record["copies"] = total.copied_bytes / (total.operations * job.size_bytes)
    return record


def make_record(row: Row, rounds: list[tuple[Run, Run]], error: str | None = None) -> Record:
    weft, peer = (summarize(row.job, [runs[side] for runs in rounds]) for side in (0, 1))
    pairs = [[summarize(row.job, [run])["value"] for run in runs] for runs in rounds if all(run.rates for run in runs)]
    ratios = [ours / (ours + theirs if row.is_share else theirs) for ours, theirs in pairs]
    ratio = statistics.median(ratios) if ratios else None
    if weft["collapse"]:
        status, note = "collapsed", weft["collapse"]
    elif error or ratio is None:
        status, note = "not measured", error or f"{row.beside}: {peer['collapse']}"
    elif row.target:
        status, note = "met" if row.target[0] <= ratio <= row.target[1] else "missed", None
    elif (ratio if row.job.role == "request" else 1 / ratio) > COLLAPSE_FACTOR:
        status, note = "collapsed", f"more than {COLLAPSE_FACTOR} times slower than {row.beside}"
    else:
        status, note = "ok", None
    least, most = row.target or (0, math.inf)
    return {"name": row.name, "size_bytes": row.job.size_bytes, "unit": UNITS[row.job.role], "beside": row.beside,
            "costs_per": "MiB" if row.job.size_bytes >= MIB else "round trip" if row.job.role == "request"
            else "message", "weft": weft, "peer": peer, "ratio": ratio, "is_share": row.is_share,
            "at_least": least or None, "at_most": most if most < math.inf else None, "status": status, "note": note}


def number(value: float | None, unit: str = "") -> str:
    if value is None:
        return ""
    return f"{value:,.0f}{unit}" if value >= 100 else f"{value:.3g}{unit}"


def line(*cells: str) -> str:
    return "| " + " | ".join(cells) + " |"


def header(*cells: str) -> str:
    return line(*cells) + "\n" + "|---" * len(cells) + "|"


RESULTS_HEADER = header("row", "weft", "spread", "beside", "its result", "its spread", "ratio", "target", "status")


def result_line(record: Record) -> str:
    def ratio(value: float | None) -> str:
        return number(value and 100 * value, " %") if record["is_share"] else number(value, "x")

    def cells(side: Record) -> tuple[str, str]:
        samples, median = side["samples"], side["value"]
        spread = f"{100 * (max(samples) - min(samples)) / median:.0f} %" if len(samples) > 1 and median else ""
        return number(median, " " + record["unit"]), spread

    least, most = ratio(record["at_least"]), ratio(record["at_most"])
    target = f"{least} to {most}" if least and most else f"at least {least}" if least else most and f"at most {most}"
    return line(record["name"], *cells(record["weft"]), record["beside"], *cells(record["peer"]),
                ratio(record["ratio"]), target, record["status"])


def costs_and_notes(records: list[Record]) -> str:
    lines = ["", header("row", "per", "weft's CPU", "peer's CPU", "weft's packets", "peer's packets", "weft's copies",
                        "peer's copies")]
    for record in records:
        cells = [number(record[side][key], unit) for key, unit in (("cpu_us", " µs"), ("packets", ""), ("copies", "x"))
                 for side in ("weft", "peer")]
        if any(cells):
            lines.append(line(record["name"], record["costs_per"], *cells))
    notes = [f"- {record['name']}: {' '.join(record['note'].split())}" for record in records if record["note"]]
    return "\n".join([*lines, "", *notes]).rstrip()
