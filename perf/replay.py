#!/usr/bin/python3
# SPDX-License-Identifier: Apache-2.0
"""Records and replays 1 KiB messages on one host, beside JetStream with file storage.

Both keep their files in TMPDIR, and replay from the page cache. weft acknowledges after fsync, and JetStream before.
"""
import sys
from pathlib import Path

from runner import Group, expect, make_parser, run_benchmark, show

SYSTEMS = {"jetstream": "JetStream", "weft": "weft"}
PARTS = "recorded", "replayed"
TARGET = 3


def run(build: Path, system: str, count: int) -> dict[str, float]:
    """Gives million messages per second for each part."""
    with Group(build) as group:
        if system == "weft":
            recorder = group.start("weft", "topics", "record", "benchmark", "--dir", group.directory / "log")
            expect([recorder], "recording")
        else:
            expect([group.start("nats-server", "-a", "127.0.0.1", "-js", "-sd", group.directory)], "Server is ready")
        driver = group.start(build / "perf/replay-driver", system, count)
        driver.wait()
        return {part: count * 1e3 / driver.figure(part) for part in PARTS}


def measure(build: Path, rounds: int, count: int) -> bool:
    results = [{system: run(build, system, count) for system in SYSTEMS} for _ in range(rounds)]
    medians = [show(f"Messages {part} (target: at least {TARGET}x)", "M/s",
                    {label: [result[system][part] for result in results] for system, label in SYSTEMS.items()})
               for part in PARTS]
    return all(ours >= TARGET * theirs for theirs, ours in medians)


def main() -> int:
    parser = make_parser(__doc__, rounds=5)
    parser.add_argument("--count", type=int, default=500_000, help="messages in each round (default: 500000)")
    return run_benchmark(parser, lambda args: measure(args.build, args.rounds, args.count))


if __name__ == "__main__":
    sys.exit(main())
