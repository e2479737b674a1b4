#!/usr/bin/python3
# SPDX-License-Identifier: Apache-2.0
"""Measures how soon a killed process runs again, and how soon a dead host's process runs on another. Needs root."""
import argparse
import json
import os
import signal
import statistics
import sys
import time

from runner import Group, Process, expect, make_parser, run_benchmark, wait_until

HOSTS = 5
RESTART_TARGET_MS = 100
FAILOVER_MARGIN_SECONDS = 2


class Singleton:
    """A service whose process appends its pid, its host and the time to a file when it starts."""

    def __init__(self, group: Group) -> None:
        self.starts = group.directory / "starts"
        self.starts.touch()
        self.starts.chmod(0o666)
        group.directory.chmod(0o711)
        script = f"echo $$ $WEFT_SERVICE_HOST $EPOCHREALTIME >>{self.starts}; exec sleep 600"
        file = group.directory / "service.yaml"
        file.write_text(json.dumps({"name": "s", "period": "1ms",
                                    "children": [{"name": "p", "command": ["/bin/bash", "-c", script]}]}))
        group.start("weft", "service", "apply", file, host=0)

    def start(self, number: int) -> tuple[int, int, float]:
        """Waits for that start, and returns its pid, host and time."""
        wait_until(lambda: self.starts.read_text().count("\n") > number, "the process starts")
        pid, host, seconds = self.starts.read_text().splitlines()[number].split()
        return int(pid), int(host[1:]), float(seconds)


def measure(args: argparse.Namespace) -> None:
    with Group(args.build) as group:
        members = group.start_cluster(HOSTS)
        settings = group.directory / "supervisor.yaml"
        settings.write_text(f"user: nobody\ngrace: {args.grace}s\n")
        supervisors: list[Process] = [group.start("weft", "service", "supervise", settings, host=host)
                                      for host in range(HOSTS)]
        expect(supervisors, "supervisor.ready")
        singleton = Singleton(group)

        restarts_ms = []
        for number in range(args.kills):
            pid = singleton.start(number)[0]
            time.sleep(0.05)
            killed = time.time()
            os.kill(pid, signal.SIGKILL)
            restarts_ms.append((singleton.start(number + 1)[2] - killed) * 1000)
        print(f"a killed process runs again: median {statistics.median(restarts_ms):.1f} ms, "
              f"worst {max(restarts_ms):.1f} ms of {args.kills}; target {RESTART_TARGET_MS} ms")

        host = singleton.start(args.kills)[1]
        role = "leader" if group.weft(host, "status")["leader"] == f"m{host}" else "follower"
        killed = time.time()
        supervisors[host].kill()
        members[host].kill()
        seconds = singleton.start(args.kills + 1)[2] - killed
        print(f"a dead {role}'s process runs elsewhere: {seconds:.2f} s; "
              f"target {args.grace + FAILOVER_MARGIN_SECONDS} s")


def main() -> int:
    parser = make_parser(__doc__, positional_build=True)
    parser.add_argument("--kills", type=int, default=30)
    parser.add_argument("--grace", type=int, default=5, help="seconds")
    return run_benchmark(parser, measure)


if __name__ == "__main__":
    sys.exit(main())
