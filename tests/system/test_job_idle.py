# SPDX-License-Identifier: Apache-2.0
"""A job in which all pairs have talked and then fall silent sends little, and still notices a death."""
import re
import time

import pytest

from harness import eventually
from job_helpers import outputs, start_step

pytestmark = pytest.mark.ci


def start_silent(hosts, program, env=None):
    (hosts[0].directory / "go").touch()
    ranks = start_step(hosts, program("job_rank", "-lweft-job"), "silent", env=env)
    for rank in ranks:
        rank.expect("silent")
    return ranks


def sent_packets(hosts):
    return sum(int(host.run("cat", "/proc/net/snmp").stdout.split("Udp:")[2].split()[3]) for host in hosts)


def test_idle_traffic_grows_with_ranks_and_a_lone_dead_rank_is_named(network, program):
    a, b, c = hosts = [network.host() for _ in range(3)]
    ranks = start_silent([a] * 8 + [b] * 8 + [c], program)

    def has_two_pings_for_each_rank():
        """With room for retransmissions. One ping for each of the 80 pairs would take 160 packets."""
        before = sent_packets(hosts)
        time.sleep(4)
        return 0 < sent_packets(hosts) - before <= 6 * len(ranks)

    eventually(has_two_pings_for_each_rank)
    c.run("kill", "-KILL", ranks[-1].pid)
    said = outputs(ranks[:-1])
    assert all("WEFT_EPEERRESET: rank 16 on h3 died" in text for text in said), said


def test_a_dead_host_ends_an_idle_job(network, program):
    a, b, c = (network.host() for _ in range(3))
    ranks = start_silent([a, a, a, b, b, b, c, c, c], program, {"WEFT_PEER_TIMEOUT": "4s"})
    network.switch.run("ip", "link", "set", c.name, "down")
    said = outputs(ranks)
    assert all(re.search("rank [678] on h3 died, lost its network", text) for text in said[:6]), said
    assert all("WEFT_EPEERRESET" in text for text in said[6:]), said
