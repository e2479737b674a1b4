# SPDX-License-Identifier: Apache-2.0
"""Links between two shared NICs use several source ports."""
import json
import random
import subprocess
import time

import pytest

from cluster import NEEDS_DPDK, write_secret
from harness import BUILD
from topic_helpers import numbers

LINKS = 4
REFRESH_S = 0.1  # without an answer, until a path may get another port
# The low half of a packet's path ID is 16 bytes behind the start of its UDP header.
COUNT_FLOWS = """table bridge flows {{
    set seen {{ typeof @th,128,32 . udp sport; flags dynamic; }}
    chain count {{
        type filter hook prerouting priority 0
        iifname "{sender}" udp dport 7000 udp length > 1300 add @seen {{ @th,128,32 . udp sport }}
    }}
}}
"""
FIREWALL = """table inet firewall {{
    chain input {{
        type filter hook input priority 0
        ct state established,related accept
        {allowed} accept
        meta l4proto udp drop
    }}
}}
"""


def share(network, allowed="udp dport 7000", listen="{}", is_encrypted=True):
    hosts = network.host(), network.host()
    write_secret(network.directory / "key", hosts[0].run("weft", "pki", "key").stdout)
    for host in hosts:
        host.env.update({"WEFT_KEY_FILE": "key"} if is_encrypted else {"WEFT_SECURITY": "none"})
        host.run("nft", "-f", "-", input=FIREWALL.format(allowed=allowed))
        host.start("weft", "share", f"udp:{listen.format(host.address)}:7000").expect("is shared")
    return hosts


def transfer(network, sender, receiver):
    """Sends a file on each link. Returns the source ports of each path's long packets, logs and the longest time."""
    network.switch.run("nft", "-f", "-", input=COUNT_FLOWS.format(sender=sender.name))
    data, logs, longest_s = random.Random(1).randbytes(300_000), "", 0
    for link in range(LINKS):
        copy = network.directory / f"copy{link}"
        with copy.open("wb") as sink:
            receiving = receiver.start("weft", "recv", "--listen", "member:", f"inbox{link}", stdout=sink)
        receiving.expect("listens")
        began_s = time.monotonic()
        logs += sender.run("weft", "send", "--wait", "--to", f"member:{receiver.address}:7000", f"inbox{link}",
                           input=data, text=False, env={"WEFT_LOG": "info"}).stderr.decode()
        longest_s = max(longest_s, time.monotonic() - began_s)
        assert receiving.wait() == 0 and copy.read_bytes() == data
    listed = json.loads(network.switch.run("nft", "-j", "list", "set", "bridge", "flows", "seen").stdout)
    ports = {}
    for element in listed["nftables"][-1]["set"]["elem"]:
        path, port = element["concat"]
        ports.setdefault(path, []).append(port)
    return list(ports.values()), logs, longest_s


def assert_spread(ports, logs, longest_s):
    assert len(ports) == LINKS and "only from the shared port" not in logs
    assert len({tuple(of_path) for of_path in ports}) == LINKS
    assert all(len(of_path) <= 1 + longest_s // REFRESH_S and 7000 not in of_path for of_path in ports), ports


@pytest.mark.parametrize("listen", ["{}", ""], ids=["one address", "all addresses"])
def test_each_link_keeps_a_port_of_its_own_behind_a_stateful_firewall(listen, network):
    assert_spread(*transfer(network, *share(network, listen=listen)))


def test_unencrypted_links_open_no_further_socket(network):
    ports, *_ = transfer(network, *share(network, is_encrypted=False))
    assert ports == [[7000]] * LINKS


def test_links_fall_back_if_the_firewall_demands_the_shared_port_as_source(network):
    ports, logs, _ = transfer(network, *share(network, "udp sport 7000 udp dport 7000"))
    assert all(7000 in of_path for of_path in ports)
    assert logs.count("only from the shared port") == LINKS


def open_link(sender, receiver):
    receiving = receiver.start("weft", "recv", "--listen", "member:", "inbox")
    sending = sender.start("weft", "send", "--wait", "--to", f"member:{receiver.address}:7000", "inbox",
                           stdin=subprocess.PIPE, env={"WEFT_LOG": "info", "WEFT_PEER_TIMEOUT": "10m"})
    sending.popen.stdin.write(b"first\n")
    sending.popen.stdin.flush()
    receiving.expect("first")
    return sending, receiving


@pytest.mark.parametrize("blocked", [[0], [1], [0, 1]], ids=["acknowledgements", "data", "both"])
def test_a_link_outlasts_a_new_rule_against_its_port(blocked, network):
    hosts = share(network)
    sending, receiving = open_link(*hosts)
    for index in blocked:
        hosts[index].run("nft", "insert rule inet firewall input udp sport != 7000 drop")
    sending.popen.stdin.write(numbers(100_000).encode())
    sending.popen.stdin.close()
    assert sending.wait() == 0 and receiving.wait() == 0
    assert receiving.stdout == "first\n" + numbers(100_000)


def test_a_sender_gets_the_reset_for_a_killed_receiver(network):
    sending, receiving = open_link(*share(network))
    receiving.kill()
    assert sending.wait() == 1  # long before its peer timeout


@pytest.mark.parametrize("driver", [pytest.param("dpdk", marks=NEEDS_DPDK)])
def test_links_are_spread_through_a_router(driver, network):
    hosts = network.host(), network.host()
    for number, host in enumerate(hosts, 1):
        host.address, gateway = f"10.79.{number}.1", f"10.79.{number}.254"
        network.switch.run("ip", "addr", "add", f"{gateway}/24", "dev", "br0")
        host.env.update(WEFT_SECURITY="none", WEFT_DPDK_HUGE_PAGES="no", WEFT_MODULE_PATH=str(BUILD),
                        WEFT_DPDK_DEVICE=f"{host.address}/24@{gateway}=net_af_packet0,iface=eth0")
        host.start("weft", "share", f"{driver}:{host.address}:7000").expect("is shared")
    network.switch.run("sh", "-c", "echo 1 >/proc/sys/net/ipv4/ip_forward")
    assert_spread(*transfer(network, *hosts))
