# SPDX-License-Identifier: Apache-2.0
"""Measures the CPU time of the Python binding beside pyzmq, of all processes on two hosts and without encryption."""
import sys
from pathlib import Path

from groups import Group, address_of, cpu_us, expect
from runner import WEFT, Run

DRIVER = sys.executable, Path(__file__).with_name("python_driver.py")
SERVER = f"{address_of(1)}:7000"


def measure(run: Run) -> None:
    with Group(run.build) as group:
        group.env.update(PYTHONPATH=str(run.build / "apps/bindings/python"), WEFT_SECURITY="none",
                         WEFT_PEERS=f"server=udp:{SERVER}")
        group.add_hosts(2)
        clients, env = {}, [{"WEFT_LISTEN": f"udp:{address_of(host)}:7000"} for host in (0, 1)]
        for name, module in (WEFT, "weft"), ("pyzmq", "zmq"):
            expect([group.start(*DRIVER, "serve", module, SERVER, host=1, env=env[1])], "ready")
            clients[name] = group.start(*DRIVER, "drive", module, SERVER, host=0, env=env[0])
        for _ in run.rounds():
            for label, work, count in ("64 B request", "request", 5000), ("16 MiB array", "array", 15):
                count = 5 if run.is_smoke else count
                for client in clients.values():
                    cpu_us(group, client, work, count // 5)  # warms up
                run.add("python", label, "µs",
                        {name: cpu_us(group, client, work, count) for name, client in clients.items()}, at_most=1)
