# SPDX-License-Identifier: Apache-2.0
"""A link-local address means the same on the host that receives it."""
import pytest

from cluster import all_alive, await_states


@pytest.mark.parametrize("mode", ["share", pytest.param("listen", marks=pytest.mark.full)])
def test_hosts_number_their_interfaces_differently(network, mode):
    hosts = network.host(), network.host()
    network.switch.run("ip", "link", "del", "h2")
    network.switch.run("ip", "link", "add", "h2", "up", "master", "br0", "type", "veth",
                       "peer", "name", "eth0", "netns", hosts[1].pid)
    hosts[1].run("ip", "link", "set", "eth0", "up")
    assert len({host.run("ip", "-o", "link", "show", "eth0").stdout.split(":")[0] for host in hosts}) == 2
    for number, host in enumerate(hosts, 1):
        host.run("ip", "addr", "add", f"fe80::{number}/64", "dev", "eth0", "nodad")
        host.start("weftd", "--name", host.name, "--security", "none", f"--{mode}", f"udp:[fe80::{number}%eth0]:7000",
                   "--founders", 2 - number, "--discovery", "static udp:[fe80::1%eth0]:7000")
    await_states(hosts, all_alive(hosts))
    subscriber = hosts[1].start("weft", "sub", "feed")
    hosts[0].run("weft", "pub", "--wait", 1, "feed", input="hello\n")
    subscriber.expect("hello")
