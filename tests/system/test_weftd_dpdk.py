# SPDX-License-Identifier: Apache-2.0
"""The DPDK settings in weftd's file reach the driver, and its address answers ping."""
import signal

import pytest

from harness import BUILD, eventually

pytestmark = pytest.mark.skipif(not (BUILD / "libweft-dpdk.so").exists(), reason="built without DPDK")

SETTINGS = """\
founders: 1
security: none
share: dpdk:10.9.0.1:7000
dpdk_device: net_null0,no-rx=1
dpdk_queues: 2
"""


def start(host, scratch, more):
    (scratch / "weftd.yaml").write_text(SETTINGS + more)
    return host.start("weftd", "--config", scratch / "weftd.yaml", env={"WEFT_DPDK_HUGE_PAGES": "no"})


def test_the_file_sets_up_the_device_and_a_change_needs_a_restart(host, scratch):
    daemon = start(host, scratch, "dpdk_mtu: 9000\ndpdk_eal_args: -m 128\n")
    host.await_cluster()
    (scratch / "weftd.yaml").write_text(SETTINGS + "dpdk_mtu: 4000\n")
    daemon.popen.send_signal(signal.SIGHUP)
    daemon.expect("needs a restart: dpdk_mtu from 9000 to 4000")
    daemon.expect("needs a restart: dpdk_eal_args from -m 128 to unset")


def test_wrong_eal_arguments_are_named(host, scratch):
    daemon = start(host, scratch, "dpdk_eal_args: --iova-mode=sideways\n")
    assert daemon.wait() == 1
    assert "check WEFT_DPDK_EAL_ARGS" in daemon.stderr


@pytest.mark.parametrize("own, peer", [("10.77.0.101", None), ("fd00:7::101", "fd00:7::2/64")])
def test_the_address_answers_ping(network, own, peer):
    host, other = network.host(), network.host()
    if peer:
        other.run("ip", "addr", "add", peer, "dev", "eth0", "nodad")
    env = {"WEFT_DPDK_HUGE_PAGES": "no", "WEFT_DPDK_DEVICE": "net_af_packet0,iface=eth0", "WEFT_SECURITY": "none"}
    host.start("weft", "share", f"dpdk:[{own}]:7000" if peer else f"dpdk:{own}:7000", env=env).expect("is shared")
    for size in 56, 1401:
        eventually(lambda: other.run("ping", "-c1", "-W1", "-s", size, own, check=False).returncode == 0)


@pytest.mark.full
def test_weftd_opens_an_interface_that_was_deleted_and_made_again(host, scratch):
    def add_interface():
        host.run("sh", "-ec", """ip link add fast type veth peer name other
            ip address add 10.9.0.2/24 dev other; ip link set fast up; ip link set other up""")

    def await_ping():
        eventually(lambda: host.run("ping", "-c1", "-W1", "10.9.0.1", check=False).returncode == 0)

    def status():
        return host.run("weft", "status", check=False).stdout

    add_interface()
    (scratch / "weftd.yaml").write_text(SETTINGS.replace("net_null0,no-rx=1", "net_af_packet0,iface=fast,qpairs=2"))
    host.start("weftd", "--config", scratch / "weftd.yaml", env={"WEFT_DPDK_HUGE_PAGES": "no"})
    host.await_cluster()
    await_ping()
    for _ in range(2):
        host.run("ip", "link", "delete", "fast")
        eventually(lambda: "was removed, and is opened again when it is back" in status())
        add_interface()
        await_ping()
        eventually(lambda: "was removed" not in status())
