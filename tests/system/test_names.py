# SPDX-License-Identifier: Apache-2.0
"""Host names in addresses, and DNS discovery, with the resolver configured as on real machines."""
import json
import sys
import time

import pytest

from harness import BUILD, SOURCE, eventually

SECURE = ("--security", "none")


class Resolver:
    """A host's own /etc/hosts and /etc/resolv.conf, and the name servers of name_server.py on its loopback."""

    def __init__(self, host, hosts="", resolv="nameserver 127.0.0.1\n"):
        self.host = host
        self.zone = host.directory / f"{host.name}.zone"
        for name, text in ("hosts", hosts), ("resolv.conf", resolv), ("nsswitch.conf", "hosts: files dns\n"):
            self.replace(name, text)

    def replace(self, name, text):
        path = self.host.directory / f"{self.host.name}.{name}"
        path.unlink(missing_ok=True)
        path.write_text(text)
        self.host.run("sh", "-c", f"umount -lq /etc/{name}; mount --bind {path} /etc/{name}")

    def publish(self, records):
        self.zone.with_suffix(".new").write_text(json.dumps(records))
        self.zone.with_suffix(".new").rename(self.zone)

    def serve(self, records):
        self.publish(records)
        self.host.start(sys.executable, SOURCE / "tests/system/name_server.py", self.zone).expect("ready")
        return self


def seeker(host, source):
    return host.weftd("--listen", "udp:127.0.0.1:7000", "--discovery", source)


def transfer(sender, receiver, listen, *options, env=None):
    receiving = receiver.start("weft", "recv", "box", "--listen", listen, *SECURE)
    receiving.expect("listens on")
    sender.run("weft", "send", "box", *SECURE, *options, input="hello", env=env)
    assert receiving.wait() == 0 and receiving.stdout == "hello"


def test_seeds_are_found_past_a_dead_server_and_a_failing_search_domain(host):
    resolv = "nameserver 127.0.0.2\nnameserver 127.0.0.1\nsearch a.servfail good.test\noptions ndots:5 timeout:1\n"
    Resolver(host, "127.0.9.2 n2.lan\n", resolv).serve({
        "_weft._udp.good.test": ["7000 n1.good.test", "7000 n2.lan"],
        "n1.good.test": ["127.0.9.1"],
        "n1.good.test.good.test": ["127.0.9.3", "127.0.9.4"],  # the search list does not apply to targets
    })
    seeker(host, "dns _weft._udp").expect("seeds 2")


def test_a_truncated_answer_is_fetched_over_tcp(host):
    Resolver(host).serve({"_weft._udp.test": [f"{7001 + i} n.test" for i in range(40)], "n.test": ["127.0.9.1"]})
    seeker(host, "dns _weft._udp.test").expect("seeds 40")


def test_a_named_server_is_asked_over_ipv6_and_targets_may_be_in_etc_hosts(host):
    Resolver(host, "::1 ns\n127.0.9.2 n2.lan\n", "nameserver 127.0.0.2\n").serve({
        "_weft._udp.test": ["7000 n1.test", "7000 n2.lan"], "n1.test": ["127.0.9.1"]})
    seeker(host, "dns _weft._udp.test server=ns:53").expect("seeds 2")


@pytest.mark.full
def test_a_hanging_lookup_delays_neither_a_new_resolv_conf_nor_the_exit(host):
    hanging = "nameserver 127.0.0.2\noptions timeout:30 attempts:5\n"
    resolver = Resolver(host, resolv=hanging).serve({"n.test": ["127.0.9.1"]})
    member = seeker(host, "static udp:other.test:7000, dns n.test:7000")
    eventually(lambda: "n.test" in host.processes[0].stdout and "other.test" in host.processes[0].stdout)
    resolver.replace("resolv.conf", "nameserver 127.0.0.1\n")
    member.expect("answer source dns n.test:7000 seeds 1")
    assert member.stop() == 0


def test_names_work_in_listen_to_and_peers(network):
    one, two = network.host(), network.host()
    long = ".".join(["n" * 60] * 4)
    for host in one, two:
        Resolver(host, f"{two.address} two {long}\n")
    transfer(one, two, " udp:two:7000 ", "--to", f"udp:{long}:7000, udp:two:9")
    transfer(one, two, f"udp:{long}:7001", env={"WEFT_PEERS": "other = udp:two:9 , box = udp:two:7001\n"})


@pytest.mark.full
def test_names_work_over_dpdk(network):
    if not (BUILD / "libweft-dpdk.so").exists():
        pytest.skip("the dpdk module is not built")
    one, two = network.host(), network.host()
    for host in one, two:
        Resolver(host, "10.9.0.1 one\n10.9.0.2 two\n")
        host.env["WEFT_DPDK_DEVICE"] = "net_af_packet0,iface=eth0"
    transfer(one, two, "dpdk:two:7000", "--to", "dpdk:two:7000", env={"WEFT_LISTEN": "dpdk:one:7000"})


@pytest.mark.full
def test_each_address_of_a_name_is_tried(network):
    one, two = network.host(), network.host()
    two.run("ip", "addr", "add", "fd00::2/64", "dev", "eth0", "nodad")
    one.run("ip", "addr", "add", "fd00::1/64", "dev", "eth0", "nodad")
    Resolver(one).serve({"two.test": [two.address, "fd00::2"]})
    transfer(one, two, "udp:[fd00::2]:7000", "--to", "udp:two.test:7000")


@pytest.mark.full
def test_a_name_that_does_not_resolve_is_reported_and_looked_up_again(network):
    one, two = network.host(), network.host()
    resolver = Resolver(one).serve({})
    assert '"two.test" cannot be resolved' in one.run("weftd", "--listen", "udp:two.test:7000", check=False).stderr
    assert '"two.test" cannot be resolved' in one.run("weft", "send", "box", "--to", "udp:two.test:7000",
                                                      check=False).stderr
    receiving = two.start("weft", "recv", "box", "--listen", "udp::7000", *SECURE)
    sending = one.start("weft", "send", "box", "--wait", "--to", "udp:two.test:7000", *SECURE)
    sending.expect('"two.test" cannot be resolved')
    resolver.publish({"two.test": [two.address]})
    assert sending.wait() == 0 and receiving.wait() == 0


@pytest.mark.virtual
def test_a_useless_seed_is_reported_once_a_minute(host):
    member = seeker(host, "static udp:10.77.0.9:7000")  # which needs a choice of security
    member.expect("useless seed")
    for count in 1, 2:
        time.sleep(55)
        assert member.stderr.count("useless seed") == count


@pytest.mark.virtual
def test_an_address_outlasts_its_name_until_it_is_unused_for_an_hour(host):
    """The node resolves all names when it opens. Each lookup discards the expired addresses of the other names."""
    Resolver(host, "127.0.0.1 n1 n2 n3 n4\n").serve({})
    code = f"""import contextlib, select, socket, time, weft
channel = weft.Node().channel("c")
open("{host.name}.hosts", "w").close()
for number, minutes in enumerate([59, 0, 2, 0], 1):
    time.sleep(60 * minutes)
    peer = socket.socket(type=socket.SOCK_DGRAM)
    peer.bind(("127.0.0.1", 7000 + number))
    with contextlib.suppress(weft.Error):
        channel.request(f"n{{number}}", b"", timeout=1)
    print("called" if select.select([peer], [], [], 0)[0] else "forgotten")
"""
    done = host.run(sys.executable, "-c", code, timeout=4000, env={
        "PYTHONPATH": str(BUILD / "apps/bindings/python"), "WEFT_SECURITY": "none",
        "WEFT_PEERS": ",".join(f"n{number}=udp:n{number}:700{number}" for number in range(1, 5))})
    assert done.stdout.split()[1::2] == ["called", "forgotten"]


def test_a_name_is_no_way_around_security(host):
    Resolver(host, "10.77.0.9 far\n")
    for command in ("weft", "send", "box", "--to"), ("weftd", "--listen"), ("weftd", "--share"):
        assert "security none" in host.run(*command, "udp:far:7000", check=False).stderr
    seeker(host, "static udp:far:7000").expect("unusable host far why far:7000: udp:10.77.0.9:7000 reaches beyond")


def start_pair(network):
    hosts = [network.host(), network.host()]
    resolvers = [Resolver(host, "10.77.0.1 h1\n10.77.0.2 h2\n") for host in hosts]
    members = [start_member(host) for host in hosts]
    for host in hosts:
        host.await_cluster()
    return hosts, resolvers, members


def start_member(host, discovery="static udp:h1:7000, udp:h2:7000"):
    address = f"udp:{host.name}:7000"
    return host.weftd("--founders", "2", "--data-dir", host.name, "--share", address, "--advertise", address,
                      "--discovery", discovery, *SECURE)


def test_members_and_their_services_are_reached_by_name(network, program):
    (one, two), _, _ = start_pair(network)
    assert "udp:h2:7000" in one.run("weft", "status", "--json").stdout
    two.start(program("service"), "serve", "far", "polled")
    one.start(program("service"), "call", 1, "polled").expect("far got 1")


@pytest.mark.full
def test_a_member_is_followed_to_its_new_address(network):
    (one, two), resolvers, members = start_pair(network)
    members[1].kill()
    two.run("ip", "-batch", "-", input="addr flush dev eth0\naddr add 10.77.0.9/24 dev eth0\n")
    resolvers[0].replace("hosts", "10.77.0.1 h1\n10.77.0.9 h2\n")
    resolvers[1].replace("hosts", "10.77.0.9 h2\n")
    start_member(two, "")
    eventually(lambda: one.run("weft", "config", "set", "moved", "yes", check=False).returncode == 0)


@pytest.mark.full
def test_a_bare_host_name_among_the_seeds_is_explained(host):
    seeker(host, "static node1.example.org").expect("for a host write udp:node1.example.org:PORT")


@pytest.mark.full
def test_etcd_is_found_past_dead_name_servers(host):
    Resolver(host, resolv="nameserver 127.0.0.2\nnameserver 127.0.0.1\noptions timeout:3\n").serve(
        {"etcd.test": ["127.0.0.1"]})
    host.start("etcd", "--data-dir", host.directory / "etcd", "--listen-client-urls", "http://127.0.0.1:2379",
               "--advertise-client-urls", "http://127.0.0.1:2379", "--listen-peer-urls", "http://127.0.0.1:2380")
    seeker(host, "etcd http://etcd.test:2379").expect("info discovery announced")


@pytest.mark.parametrize("options, cause", [
    (["--listen", "upd:127.0.0.1:7000"], '"upd"'),
    (["--listen", "node1:7000"], "not of the form NET:ADDRESS"),
    (["--listen", "udp:node1:70000"], "port from 0 to 65535"),
    (["--listen", "udp:127.0.0.1:1, udp:127.0.0.1:2"], "udp is named twice"),
    (["--listen", "udp:127.0.0.1:1", "--share", "udp:127.0.0.1:1"], "is shared already"),
    (["--share", "member:", *SECURE], "cannot be shared"),
    (["--advertise", "udp:node1:7000, udp:0.0.0.0:7000"], "nothing can be sent to udp:0.0.0.0:7000"),
    (["--advertise", "upd:node1:7000"], 'unknown network "upd"'),
    (["--discovery", "static udp:node1:7000\nstatic upd:node2:7000"], 'unknown network "upd"'),
])
def test_check_config_names_what_cannot_work(host, options, cause):
    done = host.run("weftd", "--check-config", *options, check=False)
    assert done.returncode == 2 and cause in done.stderr


def test_lists_may_have_white_space(host):
    member = host.weftd("--share", "udp:127.0.0.1:7000 , b = udp:127.0.0.1:7001", "--allowed-uids", "1, 2",
                        "--advertise", " udp:127.0.0.1:7000 + udp:127.0.0.2:7000, udp:127.0.0.3:7000\n")
    member.expect("address udp:127.0.0.1:7000+udp:127.0.0.2:7000+udp:127.0.0.3:7000 ")
    member.expect("shares udp:127.0.0.1:7001 as b")
