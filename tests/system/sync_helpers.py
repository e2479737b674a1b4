# SPDX-License-Identifier: Apache-2.0
"""Traces the syncs of weftd's event files, and injects faults into them."""
from pathlib import Path

from harness import Host, Process


def trace_syncs(host: Host, weftd: Process, event_dir: Path, *options: str) -> Process:
    """Attaches strace, which prints to its stderr. The path filter leaves Raft's syncs alone."""
    paths = [f"--trace-path={event_dir / name}" for name in ("", "application.log", "spans.log", "spans.old")]
    tracer = host.start("strace", "--follow-forks", "--decode-fds=path", "--trace=fsync", *paths, *options,
                        "--attach", weftd.pid)
    tracer.expect("attached")
    return tracer
