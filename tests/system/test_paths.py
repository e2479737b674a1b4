# SPDX-License-Identifier: Apache-2.0
"""Restarts, narrow links and dead hosts over UDP. The peer timeout is an hour, so it is never what helps."""
import signal

import pytest

from harness import BUILD, eventually

ENV = {"WEFT_SECURITY": "none", "WEFT_PEER_TIMEOUT": "1h"}


@pytest.fixture
def publish(program):
    def start(host, size, *names, **env):
        return host.start(program("publish", "-rdynamic"), size, *names, env={**ENV, **env})
    return start


def await_more(subscriber, count):
    before = subscriber.stdout.count("got")
    eventually(lambda: subscriber.stdout.count("got") >= before + count, f"{count} more messages")


@pytest.mark.parametrize("shared", ["neither", "sender", "receiver"])
def test_a_restarted_receiver_resets_the_path(network, publish, shared):
    near, far = network.host(), network.host()
    listen, to, env = f"udp:{far.address}:7000", f"udp:{far.address}:7000", {}
    if shared == "receiver":
        far.start("weft", "share", listen, env=ENV)
        listen = "member:"
    elif shared == "sender":
        near.start("weft", "share", f"udp:{near.address}:7000", env=ENV)
        to, env = f"member:{far.address}:7000", {"WEFT_LISTEN": "member:"}
    first = publish(far, 0, "sink", WEFT_LISTEN=listen)
    sender = publish(near, 8, "sink", WEFT_PEERS=f"sink={to}", **env)
    first.expect("got 8")
    first.kill()
    second = publish(far, 0, "sink", WEFT_LISTEN=listen)
    sender.expect("lost sink WEFT_EPEERRESET")
    second.expect("got 8")


@pytest.mark.full
def test_a_restart_with_the_shared_nic_and_one_without_it_reset_the_path(network, publish):
    near, far = network.host(), network.host()
    address = f"udp:{far.address}:7000"
    sender = publish(near, 8, "sink", WEFT_PEERS=f"sink={address}")
    for _ in range(2):
        processes = [far.start("weft", "share", address, env=ENV), publish(far, 0, "sink", WEFT_LISTEN="member:")]
        processes[1].expect("got 8")
        for process in processes:
            process.kill()
    publish(far, 0, "sink", WEFT_LISTEN=address).expect("got 8")  # has no port with the old index
    assert sender.stdout.count("lost sink WEFT_EPEERRESET") == 2


@pytest.mark.full
@pytest.mark.skipif(not (BUILD / "libweft-dpdk.so").exists(), reason="built without DPDK")
def test_a_restarted_receiver_resets_the_path_over_dpdk(network, publish):
    near, far = network.host(), network.host()
    env = {"WEFT_DPDK_DEVICE": "net_af_packet0,iface=eth0", "WEFT_DPDK_HUGE_PAGES": "no",
           "WEFT_MODULE_PATH": str(BUILD)}
    address = "dpdk:10.79.0.2:7000"
    first = publish(far, 0, "sink", WEFT_LISTEN=address, **env)
    sender = publish(near, 8, "sink", WEFT_LISTEN="dpdk:10.79.0.1:7000", WEFT_PEERS=f"sink={address}", **env)
    first.expect("got 8")
    first.kill()
    publish(far, 0, "sink", WEFT_LISTEN=address, **env).expect("got 8")
    assert "lost sink WEFT_EPEERRESET" in sender.stdout


@pytest.mark.parametrize("narrow", ["sender", "receiver"])
def test_long_small_messages_cross_a_link_that_becomes_narrow(network, publish, narrow):
    near, far = network.host(), network.host()
    sink = publish(far, 0, "sink", WEFT_LISTEN=f"udp:{far.address}:7000")
    sender = publish(near, 1100, "sink", WEFT_PEERS=f"sink=udp:{far.address}:7000")
    sink.expect("got 1100")
    (near if narrow == "sender" else far).run("ip", "link", "set", "eth0", "mtu", 604)
    await_more(sink, 100)
    assert "lost" not in sender.stdout
    near.run("ip", "link", "set", "eth0", "mtu", 500)
    sender.expect("lost sink WEFT_EMSGSIZE")
    sender.expect("below the minimum of 604 bytes")


@pytest.mark.parametrize("mode", ["ipv4", *(pytest.param(m, marks=pytest.mark.full) for m in ["ipv6", "shared"])])
def test_hosts_that_do_not_answer_do_not_stall_the_others(network, publish, mode):
    near, sound, dead = network.host(), network.host(), network.host()
    prefix, length, family = ("fd00::", 64, "ipv6") if mode == "ipv6" else ("10.78.0.", 24, "ipv4")
    numbers = {near: [1], sound: [2], dead: range(3, 9)}
    net, env, peers, sinks = "udp", {}, [], []
    for host in numbers:
        for n in numbers[host]:
            host.run("ip", "addr", "add", f"{prefix}{n}/{length}", "dev", "eth0", *["nodad"] * (mode == "ipv6"))
    # The kernel keeps packets for an unresolved neighbour until it has given up asking.
    near.run("sh", "-c", f"echo 1000 >/proc/sys/net/{family}/neigh/eth0/mcast_solicit")
    if mode == "shared":
        publish(near, 0, "sharer", WEFT_SHARE=f"udp:{prefix}1:7000")
        net, env = "member", {"WEFT_LISTEN": "member:"}
    for host in sound, dead:
        for n in numbers[host]:
            address = f"[{prefix}{n}]:7000" if mode == "ipv6" else f"{prefix}{n}:7000"
            sinks.append(publish(host, 0, f"sink{n}", WEFT_LISTEN=f"udp:{address}"))
            peers.append(f"sink{n}={net}:{address}")
    sender = publish(near, 1000, *(peer.split("=")[0] for peer in peers), WEFT_PEERS=",".join(peers), **env)
    for sink in sinks:
        sink.expect("got")
    sender.popen.send_signal(signal.SIGSTOP)  # or it would spend its windows before the addresses are forgotten
    dead.run("ip", "link", "set", "eth0", "down")
    near.run("ip", "neigh", "flush", "dev", "eth0")
    sender.popen.send_signal(signal.SIGCONT)
    await_more(sinks[0], 300)
