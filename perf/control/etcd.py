# SPDX-License-Identifier: Apache-2.0
"""Starts etcd for the benchmarks that compare with it."""
import os
import subprocess
from collections.abc import Sequence

from groups import Group, wait_until


def leader_port() -> int:
    for port in 23790, 23791, 23792:
        status = subprocess.run(["etcdctl", "--endpoints", f"127.0.0.1:{port}", "endpoint", "status"],
                                env={**os.environ, "ETCDCTL_API": "3"}, capture_output=True, text=True)
        if "B, true," in status.stdout:
            return port
    return 0


def start(group: Group, has_tls: bool, prefix: Sequence[str] = ()) -> int:
    """Three members with their defaults, on the benchmark's private loopback. Returns the leader's client port."""
    peers = [f"{'https' if has_tls else 'http'}://127.0.0.1:2380{i}" for i in range(3)]
    for i, peer in enumerate(peers):
        client = f"http://127.0.0.1:2379{i}"
        group.start(*prefix, "etcd", "--name", f"e{i}", "--data-dir", group.directory / f"e{i}",
                    "--advertise-client-urls", client, "--listen-peer-urls", peer, "--initial-advertise-peer-urls",
                    peer, "--initial-cluster", ",".join(f"e{j}={url}" for j, url in enumerate(peers)),
                    "--listen-client-urls", client, *["--peer-auto-tls"] * has_tls)
    wait_until(leader_port, "etcd has a leader")
    return leader_port()
