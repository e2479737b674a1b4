# SPDX-License-Identifier: Apache-2.0
"""The JSON fields of perf/cluster and perf/cpu in version 0.3.0, derived from the common format's rows."""
import os
import re
from collections.abc import Callable, Iterable
from pathlib import Path
from statistics import median

from groups import MIB, Group
from results.origin import cmake_setting
from results.rows import WEFT, Row
from runner import Run

from .meter import ROLES, Collapse
from .parts import Part

Record = dict[str, object]


def add_fields(run: Run, group: Group, make_rows: Callable[[Run], Iterable[Record]]) -> None:
    model = re.search(r"model name\s*: (.*)", Path("/proc/cpuinfo").read_text())
    fixed = {"weft": group.run("weft", "--version").splitlines()[0],
             "build_type": cmake_setting(run.build, "CMAKE_BUILD_TYPE"), "kernel": os.uname().release,
             "cpu": model[1] if model else os.uname().machine, "cpus": len(os.sched_getaffinity(0)),
             "load": os.getloadavg()[0], "smoke": run.is_smoke}
    run.extra_fields = lambda: {**fixed, "rows": list(make_rows(run))}


def cluster_row(part: Part, row: Row | None, error: str | None) -> Record:
    def side(name: str, samples: list[float], collapse: str | None) -> Record:
        costs = {key: row.median(f"{name} {label}") if row and f"{name} {label}" in row.details else None
                 for key, label in (("cpu_us", "CPU µs"), ("packets", "packets"), ("copies", "copies"))}
        return {"value": median(samples) if samples else None, "samples": samples, **costs, "collapse": collapse}

    ours, theirs = (row.samples[WEFT], row.samples[row.peer]) if row else ([], [])
    if part.is_share:
        theirs = [both - own for own, both in zip(ours, theirs)]
    collapse = error if error and error.startswith(Collapse.__name__) else None
    if error or not row:
        status, note = "collapsed" if collapse else "not measured", error
    elif part.target:
        status, note = "met" if row.meets_target else "missed", None
    else:
        status, note = ("ok", None) if row.meets_target else ("collapsed", f"much slower than {part.beside}")
    (least, most), job = part.target or (None, None), part.job
    return {"name": part.name, "size_bytes": job.size_bytes, "beside": part.beside,
            "unit": {"request": "µs", "topic": "M/s"}.get(job.role, "MB/s"),
            "costs_per": "MiB" if job.size_bytes >= MIB else "round trip" if job.role == "request" else "message",
            "weft": side(WEFT, ours, collapse), "peer": side("peer", theirs, None), "ratio": row and row.ratio,
            "is_share": part.is_share, "at_least": least or None, "at_most": most, "status": status, "note": note}


def cpu_row(name: str, row: Row | None, system: str, most: float | None = None, error: str | None = None) -> Record:
    if error or not row:
        return {"name": name, "roles_us": {}, "totals_us": [], "to_tls": None, "to_tcp": None, "at_most": most,
                "status": "not measured", "note": error}
    prefix = "" if system == WEFT else f"{system} "
    return {"name": name, "roles_us": {role: median(row.details.get(prefix + role, [0.0])) for role in ROLES},
            "totals_us": row.counted(system), "to_tls": row.median(system) / row.median("TLS"),
            "to_tcp": row.median(system) / row.median("TCP"), "at_most": most,
            "status": "ok" if not most else "met" if row.meets_target else "missed", "note": None}
