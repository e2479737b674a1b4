# SPDX-License-Identifier: Apache-2.0
"""Measures a topic's rate to eight hosts on slow links, beside a NATS cluster with TLS."""
import time

from groups import Group
from runner import WEFT, Run

from .topics import start_nats, transfer

FAN_OUT_HOSTS, FAN_OUT_MBITS, FAN_OUT_BYTES = range(9), 100, 16384


def fan_out(run: Run, group: Group) -> None:
    """Each host's uplink is limited, so the copies that the busiest one sends decide the rate."""
    group.add_members(len(FAN_OUT_HOSTS))
    start_nats(group, FAN_OUT_HOSTS)
    time.sleep(3)  # so that the servers have their routes
    for host in FAN_OUT_HOSTS:
        group.limit_rate(host, "eth0", FAN_OUT_MBITS)
    run.add("topics", f"16 KiB topic rate to 8 hosts, on links of {FAN_OUT_MBITS} Mb/s", "Mb/s",
            {name: 8 * FAN_OUT_BYTES * transfer(run, group, system, FAN_OUT_HOSTS, count, size=FAN_OUT_BYTES)
             for name, system, count in (("a NATS cluster", "nats", 500), (WEFT, "topic", 2000))})


PARTS = {"fan-out": fan_out}


def measure(run: Run) -> None:
    run.repeat_in_groups(PARTS)
