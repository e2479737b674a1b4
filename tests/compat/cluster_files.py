# SPDX-License-Identifier: Apache-2.0
"""What write-cluster-files and test_cluster_files.py agree on."""
import time
from pathlib import Path

from harness import Host, Network
from perf_helpers import PATIENT

PCI = "0000:3b:00.0"
RULES = '{"rules": [{"certificates": ["*"], "write": ["config:*", "registry:*", "topic:>", "cache:*", "event:*"]}]}'


def hosts_at(network: Network, count: int, unix_time: int) -> list[Host]:
    """Hosts whose wall clocks start at that time, because certificates and tokens expire."""
    hosts = [network.host() for _ in range(count)]
    offset = f"{unix_time - int(time.time()):+}"
    for host in hosts:
        host.env.update(LD_PRELOAD=str(next(Path("/usr/lib").glob("*/faketime/libfaketimeMT.so.1"))), FAKETIME=offset,
                        FAKETIME_DONT_FAKE_MONOTONIC="1", FAKETIME_FORCE_MONOTONIC_FIX="0", NO_FAKE_STAT="1")
    return hosts


def start(host: Host) -> None:
    host.member = host.start("weftd", "--config", f"{host.name}/weftd.yaml", "--cache-dir", f"{host.name}/cache")


def record_command(host: Host) -> list[str]:
    return ["weft", "topics", "record", "orders", "--dir", f"{host.name}/orders", "--name", "orders", "--copies", "2"]


def perf_report(host: Host) -> str:
    return host.run("weft", "perf", "cluster", "--cores", "none", "--duration", "100ms", "--json", env=PATIENT,
                    check=False, timeout=200).stdout


def index_version(host: Host) -> int:
    index = host.directory / host.name / "cache/weft-cache.index"
    return int(index.read_text().split()[3]) if index.exists() else 0
