# SPDX-License-Identifier: Apache-2.0
"""A process that does not poll its worker keeps its links. tests/guest/stall_check has the RDMA networks."""
import signal

import pytest

from harness import BUILD

PAUSE = 6  # seconds: past the default peer timeout, also on an idle path


def start_pair(network, program, net, keys, pause, *how, **settings):
    hosts = network.host(), network.host()
    env = {"WEFT_SECURITY": "none", "WEFT_CONNECT_TIMEOUT": "1m", "WEFT_MODULE_PATH": str(BUILD), **settings}
    if keys:
        key = network.directory / "key"
        key.write_text(hosts[0].run("weft", "pki", "key").stdout)
        key.chmod(0o600)
        env.update(WEFT_SECURITY="key", WEFT_KEY_FILE=str(key))
    listen = addresses = [f"{net}:{host.address}:7000" for host in hosts]
    if net == "dpdk":
        env.update(WEFT_DPDK_DEVICE="net_af_packet0,iface=eth0", WEFT_DPDK_HUGE_PAGES="no")
        listen = addresses = ["dpdk:10.79.0.1:7000", "dpdk:10.79.0.2:7000"]
    elif net == "member":
        for host in hosts:
            host.start("weft", "share", f"udp:{host.address}:7000", env=env).expect(host.address)
        listen = ["member:"] * 2
    elif net == "member to udp":
        hosts[1].start("weft", "share", f"udp:{hosts[1].address}:7000", env=env).expect(hosts[1].address)
        listen = [f"udp:{hosts[0].address}:7000", "member:"]
        addresses = [f"member:{hosts[0].address}:7000"]
    receiver = hosts[0].start(program("stalling"), "receive", pause, env={**env, "WEFT_LISTEN": listen[0]})
    receiver.expect("ready")
    sender = hosts[1].start(program("stalling"), "send", pause, *how,
                            env={**env, "WEFT_LISTEN": listen[1], "WEFT_PEERS": f"receive={addresses[0]}"})
    receiver.expect("stalling")
    return receiver, sender


@pytest.mark.parametrize("net, keys", [
    ("member", True),
    pytest.param("udp", False, marks=pytest.mark.full),
    pytest.param("dpdk", True, marks=[
        pytest.mark.full, pytest.mark.skipif(not (BUILD / "libweft-dpdk.so").exists(), reason="built without DPDK")])])
def test_a_slow_handler_and_a_pausing_sender_lose_nothing(network, program, net, keys):
    for process in reversed(start_pair(network, program, net, keys, PAUSE)):
        assert process.wait() == 0


@pytest.mark.full
def test_the_stall_timeout_gives_up_on_a_hung_handler(network, program):
    _, sender = start_pair(network, program, "udp", False, 3600, WEFT_STALL_TIMEOUT="3s")
    assert sender.wait() == 1


@pytest.mark.parametrize("net", ["udp", pytest.param("member", marks=pytest.mark.full),
                                 pytest.param("member to udp", marks=pytest.mark.full)])
def test_a_killed_peer_is_noticed_despite_a_long_timeout(network, program, net):
    receiver, sender = start_pair(network, program, net, True, 3600, WEFT_PEER_TIMEOUT="1h")
    receiver.stop(signal.SIGKILL)
    assert sender.wait() == 1


@pytest.mark.full
def test_a_close_outlasts_a_slow_handler(network, program):
    receiver, sender = start_pair(network, program, "udp", True, PAUSE, "close")
    assert receiver.wait() == 0 and sender.wait() == 0
    assert "may be lost" not in sender.stderr


def test_a_sender_is_told_when_the_linger_time_is_over(network, program):
    _, sender = start_pair(network, program, "udp", False, 3600, "close", WEFT_LINGER="500ms", WEFT_PEER_TIMEOUT="1h")
    sender.expect("lost")
