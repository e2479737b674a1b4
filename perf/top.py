#!/usr/bin/python3
# SPDX-License-Identifier: Apache-2.0
"""Measures how often `weft top` refreshes in a large cluster.

Real members talk over udp on the loopback interface of a private network namespace. 256 of them need 6 GiB.
"""
import argparse
import json
import statistics
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

from overlay import Result
from runner import UNPINNED, Group, expect, make_parser, run_benchmark

PAGE_PORT = 6999
REPORTS = 30
# Waits, so that there are rates to draw.
SCREENSHOT = """
import os, shutil, sys, time
from selenium import webdriver
options = webdriver.ChromeOptions()
for flag in ("headless disable-gpu disable-quic no-first-run disable-background-networking disable-component-update "
             "disable-sync window-size=1400,1300" + " no-sandbox" * (os.geteuid() == 0)).split():
    options.add_argument("--" + flag)
with webdriver.Chrome(service=webdriver.chrome.service.Service(shutil.which("chromedriver")), options=options) as page:
    page.get(sys.argv[1])
    time.sleep(15)
    page.save_screenshot(sys.argv[2])
"""


def refresh(group: Group, interval: str) -> tuple[list[float], int]:
    """Gives the seconds between reports, and how many reports lack a member."""
    top = group.start("weft", "top", "--json", "--count", REPORTS + 1, "--interval", interval, host=0)
    top.wait()
    reports = [json.loads(line) for line in top.output().splitlines() if line.startswith("{")]
    gaps = [(later["time_ms"] - earlier["time_ms"]) / 1000 for earlier, later in zip(reports, reports[1:])]
    return gaps, sum(any("sent_per_s" not in member for member in report["members"]) for report in reports[1:])


def results(build: Path, count: int, probe_interval: str, screenshot: Path | None) -> Iterator[Result]:
    with Group(build) as group:
        options = *UNPINNED, "--probe-interval", probe_interval
        group.start_cluster(count - 1, *options, batch=16)
        expect([group.start_member(count - 1, "--http", PAGE_PORT, *options)], "weftd is serving")
        group.await_members(list(range(count)))
        gaps, incomplete = refresh(group, "1s")
        # The 10 ms allow for the timer.
        yield Result(f"weft top on {count} members: time between refreshes, median", statistics.median(gaps), "s",
                     at_most=1.01)
        yield Result("  longest", max(gaps), "s")
        yield Result(f"  reports of {REPORTS} that lack a member", incomplete, "", at_most=0)
        yield Result("  collecting one report, without a pause, median",
                     statistics.median(refresh(group, "1ms")[0]), "s", at_most=1)
        if screenshot:
            subprocess.run([sys.executable, "-c", SCREENSHOT, f"http://127.0.0.1:{PAGE_PORT}/", screenshot], check=True)


def measure(arguments: argparse.Namespace) -> bool:
    is_met = True
    for result in results(arguments.build, arguments.members, arguments.probe_interval, arguments.screenshot):
        print(result, flush=True)
        is_met &= not result.is_missed()
    return is_met


def main() -> int:
    parser = make_parser(__doc__)
    parser.add_argument("--members", type=int, default=256, help="at least 4 (default: 256)")
    parser.add_argument("--probe-interval", default="100ms", metavar="TIME",
                        help="weftd's setting; a longer one lets a small machine run more members (default: 100ms)")
    parser.add_argument("--screenshot", type=Path, metavar="PNG",
                        help="also save a picture of the page; needs chromium-driver and python3-selenium")
    if parser.parse_args().members < 4:
        parser.error("--members must be at least 4")
    return run_benchmark(parser, measure)


if __name__ == "__main__":
    sys.exit(main())
