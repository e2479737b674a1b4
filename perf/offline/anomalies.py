# SPDX-License-Identifier: Apache-2.0
"""Anomaly detection and forecasts of `weft analyze`, beside simple baselines, on labelled series.

DATA holds CSV files and windows.json, which maps each file's path to its labelled [start, end] windows, as in the
Numenta Anomaly Benchmark (labels/combined_windows.json there). Files are taken alternately, in order of path, for two
halves.
"""
import argparse
import json
import subprocess
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import numpy as np

from groups import SOURCE
from runner import WEFT, Run

GAUSSIAN_WINDOWS = (100, 250, 500, 1000, 2000, 6400)
FALSE_ALARMS_PER_SERIES = 4
ALARM_RADIUS = 24  # samples around a false alarm that belong to it
DEFAULT_THRESHOLD = 0.2
HOUR, DAY = 3600, 86400


@dataclass
class Series:
    name: str
    time: Any
    value: Any
    score: Any
    forecast: Any
    windows: Any


def load(build: Path, data: Path, name: str, windows: list[list[str]]) -> Series:
    output = subprocess.check_output([build / "apps/weft/weft", "analyze", "--samples", data / name])
    samples = json.loads(output)["samples"]
    time, value, score, forecast = (np.array([sample[key] for sample in samples])
                                    for key in ("unix_time", "value", "score", "forecast"))
    return Series(name, time, value, score, forecast, np.array(windows, dtype="datetime64[us]").astype("int64") / 1e6)


def gaussian(value: Any, window: int) -> Any:
    """The distance from the mean of the previous samples, in their standard deviations."""
    value = value - np.median(value)
    end = np.arange(len(value))
    start = (end - window).clip(0)
    sums, squares = (np.r_[0, np.cumsum(terms, dtype=np.longdouble)] for terms in (value, value ** 2))
    count = (end - start).clip(1)
    mean = (sums[end] - sums[start]) / count
    return abs(value - mean) / np.sqrt(((squares[end] - squares[start]) / count - mean ** 2).clip(1e-12))


def peaks(group: list[Series], scores: list[Any], radius: int = ALARM_RADIUS) -> tuple[Any, Any]:
    """The highest score in each window, and the scores of the false alarms, highest first."""
    in_windows, outside = [], []
    for series, original in zip(group, scores):
        score = original.copy()
        score[:min(750, len(score) * 15 // 100)] = 0  # the benchmark's probationary period
        masks = [(series.time >= start) & (series.time <= end) for start, end in series.windows]
        in_windows += [score[mask].max(initial=0) for mask in masks]
        for mask in masks:
            score[mask] = 0
        for _ in range(FALSE_ALARMS_PER_SERIES * len(group) + 1):
            at = score.argmax()
            outside.append(score[at])
            score[max(0, at - radius):at + radius + 1] = 0
    return np.array(in_windows), np.sort(outside)[::-1]


def forecast_ratio(series: Series) -> float:
    """The mean absolute error one hour ahead, over that of the best naive forecast on the same samples."""
    time, value = series.time, series.value
    target = np.searchsorted(time, time + HOUR).clip(0, len(time) - 1)
    yesterday, last_week = (np.searchsorted(time, time[target] - back, "right") - 1 for back in (DAY, 7 * DAY))
    valid = (abs(time[target] - time - HOUR) <= 150) & (yesterday >= 0)
    weekly = np.where(last_week >= 0, last_week, yesterday)
    ours, *naive = (abs(guess - value[target])[valid].mean()
                    for guess in (series.forecast, value, value[yesterday], value[weekly]))
    return float(ours / min(naive)) if min(naive) > 0 else float("nan")


def report(run: Run, half: str, group: list[Series]) -> None:
    windows, alarms = peaks(group, [series.score for series in group])
    baselines = [peaks(group, [gaussian(series.value, size) for series in group]) for size in GAUSSIAN_WINDOWS]
    by_default = min(int((alarms > DEFAULT_THRESHOLD).sum()), len(alarms) - 1)
    many = FALSE_ALARMS_PER_SERIES * len(group)
    for allowed, threshold, note in (by_default, DEFAULT_THRESHOLD, ", the default"), (many, alarms[many], ""):
        best = max((theirs > false[allowed]).sum() for theirs, false in baselines)
        run.add("anomalies", f"{len(windows)} windows, at the threshold for {allowed} false alarms{note}", "found",
                {WEFT: (windows > threshold).sum(), "Gaussian": best}, variant=half)
    ratios = [forecast_ratio(series) for series in group]
    for label, ratio in ("median", np.nanmedian(ratios)), ("worst", np.nanmax(ratios)):
        run.add("anomalies", f"forecast error, {label} series", "%", {WEFT: 100 * ratio, "naive forecast": 100},
                variant=half)


def report_sensitivity(run: Run, group: list[Series]) -> None:
    """The comparison under other rules for counting, which can change the winner."""
    def found(parts: list[list[Series]], radius: int, window: int | None) -> int:
        total = 0
        for part in parts:  # each has its own threshold
            scores = [gaussian(one.value, window) if window else one.score for one in part]
            windows, alarms = peaks(part, scores, radius)
            total += int((windows > alarms[len(part)]).sum())
        return total

    for parts, radius in ([group], ALARM_RADIUS), ([group], 288), ([group], 0), ([[s] for s in group], ALARM_RADIUS):
        best = max(found(parts, radius, window) for window in GAUSSIAN_WINDOWS)
        run.add("anomaly rules", f"{'one threshold' if len(parts) == 1 else 'a threshold per series'}, false alarms "
                f"of length {2 * radius + 1}", "found", {WEFT: found(parts, radius, None), "Gaussian": best})


def add_options(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--data", type=Path, default=SOURCE / "build/nab", help="(default: build/nab)")
    parser.add_argument("--tuning", action="store_true", help="only the half on which parameters are chosen")


def measure(run: Run) -> None:
    labels = sorted(json.loads((run.options.data / "windows.json").read_text()).items())
    group = [load(run.build, run.options.data, *label) for label in labels]
    report(run, "tuning half", group[::2])
    if not run.options.tuning:
        report(run, "held-out half", group[1::2])
        report_sensitivity(run, group)
