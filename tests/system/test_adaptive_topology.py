# SPDX-License-Identifier: Apache-2.0
"""The topology policy, with real members and real broadcasts."""
import json
import subprocess

import pytest

from harness import eventually

pytestmark = pytest.mark.full

PUBLISHER = """import subprocess, time
pub = subprocess.Popen(['weft', 'pub', 'load'], stdin=subprocess.PIPE, bufsize=0)
while pub.stdin.write(b'x\\n'): time.sleep(0.004)"""


def ask(host, *words):
    return json.loads(host.run("weft", *words, "--json", check=False).stdout or "{}")


def configure(host, path, value):
    host.run("weft", "config", "set", "--timeout", "60s", "-n", "weft", f"adaptive/{path}", value)


def decisions(host, outcome):
    return [one for one in ask(host, "advise", "--all", "topology").get("decisions", []) if one["outcome"] == outcome]


def test_broadcasts_lead_to_a_mesh_unless_the_operator_has_chosen(network):
    hosts = [network.host() for _ in range(9)]  # a topic is broadcast once eight hosts subscribe
    first = hosts[0]
    for host in hosts:
        host.weftd("--security", "none", "--listen", f"udp:{host.address}:7000", "--founders", 3,
                   "--discovery", "static udp:10.77.0.1:7000", "--probe-interval", "500ms", "--election-timeout", "5s")
    for host in hosts:
        host.await_cluster()
    for policy in ask(first, "advise")["modes"].keys() - {"topology"}:
        configure(first, policy, "off")
    configure(first, "interval_ms", 250)
    first.run("weft", "overlay", "switch", "hyparview")
    configure(first, "topology", "act")
    for host in hosts[1:]:
        host.start("weft", "sub", "load", stdout=subprocess.DEVNULL)
    first.start("/usr/bin/python3", "-c", PUBLISHER)

    assert eventually(lambda: decisions(first, "withheld"))[0]["reason"] == "the operator has set the topology"
    assert ask(first, "overlay", "status")["topology"] == "hyparview"
    first.run("weft", "config", "delete", "-n", "weft", "overlay/topology")
    eventually(lambda: ask(hosts[-1], "overlay", "status").get("topology") == "mesh" or decisions(first, "reverted"))
    assert "mesh" in eventually(lambda: decisions(first, "applied"))[0]["summary"]
    eventually(lambda: any("baseline" in one["evidence"][0]
                           for one in decisions(first, "applied") + decisions(first, "reverted")), "a comparison")
    configure(first, "topology", "off")
    eventually(lambda: ask(hosts[-1], "overlay", "status").get("topology") == "hyparview", "the switch is undone")
    print(first.run("weft", "advise", "--all").stdout)
