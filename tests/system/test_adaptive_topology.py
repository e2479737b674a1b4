# SPDX-License-Identifier: Apache-2.0
"""The topology policy, with real members and real broadcasts."""
import json
import re
import subprocess

import pytest

from harness import eventually

pytestmark = pytest.mark.full

PATIENT = "--election-timeout", "5s", "--probe-interval", "500ms"
PUBLISHER = """import subprocess, time
pub = subprocess.Popen(['weft', 'pub', 'load'], stdin=subprocess.PIPE, bufsize=0)
while pub.stdin.write(b'x\\n'): time.sleep(0.004)"""


def ask(host, *words):
    return json.loads(host.run("weft", *words, "--json", check=False).stdout or "{}")


def configure(host, path, value):
    host.run("weft", "config", "set", "--timeout", "60s", "-n", "weft", f"adaptive/{path}", value)


def decisions(host, outcome):
    return [one for one in ask(host, "advise", "--all", "topology").get("decisions", []) if one["outcome"] == outcome]


def enable_only_the_topology_policy(first):
    for policy in ask(first, "advise")["modes"].keys() - {"topology"}:
        configure(first, policy, "off")
    configure(first, "interval_ms", 250)


def test_broadcasts_lead_to_a_mesh_unless_the_operator_has_chosen(cluster):
    hosts = cluster.up(9, *PATIENT)  # a topic is broadcast once eight hosts subscribe
    first = hosts[0]
    enable_only_the_topology_policy(first)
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


def test_one_publisher_among_34_members_leads_to_client_server_until_a_server_stops(cluster):
    hosts = cluster.up(34, *PATIENT)
    first = hosts[0]
    enable_only_the_topology_policy(first)
    configure(first, "topology", "act")
    for host in hosts[:8]:
        host.start("weft", "sub", "load", stdout=subprocess.DEVNULL)
    hosts[-1].start("/usr/bin/python3", "-c", PUBLISHER)

    switch = eventually(lambda: decisions(first, "applied"))[0]["summary"]
    names = re.search(r"client-server:(\S+)", switch)[1].split(",")
    servers = [host for host in hosts if host.name in names]
    assert len(servers) == 3
    # On a busy machine the policy may revert the switch first, because it measures a higher latency.
    eventually(lambda: ask(hosts[10], "overlay", "status").get("topology", "").startswith("client-server:")
               or decisions(first, "reverted"))
    servers[-1].member.stop()
    hosts.remove(servers[-1])
    eventually(lambda: decisions(first, "reverted"))
    for host in hosts:
        eventually(lambda: ask(host, "overlay", "status").get("topology") == "hyparview", f"{host.name} returns")
    print(first.run("weft", "advise", "--all").stdout)
