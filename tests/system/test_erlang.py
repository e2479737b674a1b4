# SPDX-License-Identifier: Apache-2.0
"""Erlang distribution between hosts, under network faults. What does not need weft also runs over the TCP carrier."""
import contextlib
import os
import re
import shutil
import signal
import subprocess

import pytest

from harness import BUILD, PATIENCE, eventually

LIBRARIES = BUILD / "apps/bindings/erlang"
pytestmark = [pytest.mark.full, pytest.mark.skipif(not (LIBRARIES / "weft/ebin").exists(), reason="needs Erlang")]
both_carriers = pytest.mark.parametrize("carrier", ["weft", "inet_tcp"])

EVALUATE = """
    (fun Loop(Bindings) ->
        {ok, Expressions, _} = io:parse_erl_exprs(''),
        {value, Value, Next} = erl_eval:exprs(Expressions, Bindings),
        io:format("~n=> ~w~n", [Value]),
        Loop(Next)
    end)([])"""
RABBITMQ = "/usr/lib/rabbitmq/bin"  # the commands in /usr/sbin change the user
EXIT_PORT = 9100
FIXED_PORT = "-kernel", "inet_dist_listen_min", EXIT_PORT


class Node:
    """Evaluates expressions in its process `main`."""

    def __init__(self, host, name, carrier, flags, env):
        self.name = f"'{name}@{host.address}'"
        naming = ["-name", f"{name}@{host.address}"] if name else []
        self.process = host.start("erl", "-noshell", "-proto_dist", carrier, *naming,
                                  *(["-no_epmd"] if carrier == "weft" else ["-start_epmd", "false"]), *flags,
                                  "-eval", EVALUATE, env=env, stdin=subprocess.PIPE, bufsize=0)
        self.count = 0
        self.begin("register(main, self())")

    def begin(self, code):
        self.process.popen.stdin.write(f"{code}.\n".encode())
        self.count += 1

    def __call__(self, code):
        self.begin(code)
        return eventually(lambda: re.findall("^=> (.*)\n", self.process.stdout, re.M)[self.count - 1:], code)[0]

    def connect(self, other):
        other("ok")
        assert self(f"net_adm:ping({other.name})") == "pong"

    def await_watching(self, count):
        """Waits until that many peers have answered on their TCP ports."""
        eventually(lambda: self("""length([P || P <- erlang:ports(), erlang:port_info(P, name) =:= {name, "tcp_inet"},
                                           inet:getstat(P, [recv_oct]) =:= {ok, [{recv_oct, 1}]}])""") == str(count))


@pytest.fixture
def carrier():
    return "weft"


@pytest.fixture
def erl(scratch, carrier):
    """A function that starts a node with a key and default settings."""
    key = scratch / "key"
    key.touch(0o600)
    key.write_text(os.urandom(32).hex())
    common = {"HOME": str(scratch), "ERL_LIBS": str(LIBRARIES), "WEFT_KEY_FILE": str(key),
              "ERL_FLAGS": "-setcookie test +sbwt none +sbwtdcpu none +sbwtdio none"}

    def start(host, name, *flags, carrier=carrier, **env):
        if carrier != "weft" and not host.processes:
            host.start("epmd")
            eventually(lambda: host.run("epmd", "-names", check=False).returncode == 0)
        return Node(host, name, carrier, flags, common | env)
    return start


def drop_input(host, match):
    chain = f"type filter hook input priority 0\n{match} drop" if match else ""
    host.run("nft", "-f", "-", input=f"flush ruleset\ntable inet cut {{\nchain cut {{\n{chain}\n}}\n}}\n")


def send(sender, receiver, count):
    sender.begin(f"[{{main, {receiver.name}}} ! <<N:8000>> || N <- lists:seq(1, {count})], ok")


def send_to_port(sender, receiver, count):
    """Also waits until the port of the sender's only connection has taken the messages."""
    packets = "element(2, hd(element(2, inet:getstat(element(2, hd(erlang:system_info(dist_ctrl))), [send_cnt]))))"
    before = int(sender(packets))
    send(sender, receiver, count)
    eventually(lambda: int(sender(packets)) >= before + count)


def check_received(receiver, count):
    """A nodedown from monitor_node fails it too."""
    assert receiver(f"lists:search(fun(N) -> receive M -> M =/= <<N:8000>> end end, lists:seq(1, {count}))") == "false"


def connected_pair(a, b):
    a.connect(b)
    a(f"global:sync(), monitor_node({b.name}, true)")
    b(f"global:sync(), monitor_node({a.name}, true)")
    return a, b


def test_a_connection_fails_over_between_two_networks(network, erl):
    first, second = network.host(), network.host()
    first.run(*"ip link add eth1 type veth peer name eth1 netns".split(), second.pid)
    for number, host in enumerate([first, second], 1):
        host.run("ip", "-batch", "-", input=f"addr add 10.78.0.{number}/24 dev eth1\nlink set eth1 up\n")
    peers = ",".join(f"n.10.77.0.{n}=udp:10.77.0.{n}:7000+udp:10.78.0.{n}:7000" for n in (1, 2))
    a, b = connected_pair(*(erl(host, "n", WEFT_LISTEN="udp:0.0.0.0:7000", WEFT_PEERS=peers) for host in network.hosts))
    for device in "eth0", "eth1":
        drop_input(second, f"iifname {device}")
        send(a, b, 3000)
        send(b, a, 3000)
        check_received(a, 3000)
        check_received(b, 3000)


@both_carriers
def test_a_connection_survives_a_one_way_cut(network, erl):
    a, b = connected_pair(erl(network.host(), "a"), erl(network.host(), "b"))
    drop_input(network.hosts[1], "iifname eth0")
    send(a, b, 100)
    send(b, a, 100)
    a("timer:sleep(5000)")  # longer than weft's usual peer timeout
    drop_input(network.hosts[1], None)
    check_received(a, 100)
    check_received(b, 100)


@pytest.mark.parametrize("how", ["halt()", "init:stop()"])
def test_the_last_messages_cross_a_slow_link(network, erl, how):
    a, b = connected_pair(erl(network.host(), "a"), erl(network.host(), "b"))
    b.await_watching(1)
    network.hosts[0].run(*"tc qdisc add dev eth0 root tbf rate 500kbit burst 16k limit 32k".split())
    send_to_port(a, b, 240)
    a.begin(how)
    check_received(b, 240)
    assert b("receive {nodedown, Node} -> Node end") == a.name


@both_carriers
def test_the_nodes_of_a_host_are_killed_and_rejoin(network, erl, carrier):
    first, second = network.host(), network.host()
    drop_input(first, "ip protocol icmp")
    survivors = connected_pair(*(erl(first, name, "-kernel", "net_ticktime", 1000) for name in "ab"))
    for _ in range(2):
        victims = [erl(second, name) for name in "cd"]
        for node in victims:
            node.connect(survivors[0])
        eventually(lambda: all(node("length(nodes())") == "3" for node in [*survivors, *victims]))
        for node in survivors if carrier == "weft" else []:
            node.await_watching(2)
        for node in victims:
            node.process.stop(signal.SIGKILL)
        eventually(lambda: all(node("length(nodes())") == "1" for node in survivors))


def test_the_tcp_port_drops_clients_without_the_token(network, erl):
    a, b = erl(network.host(), "a", *FIXED_PORT), erl(network.host(), "b")
    a("ok")
    b(f"""Sockets = [begin
                         {{ok, S}} = gen_tcp:connect("10.77.0.1", {EXIT_PORT}, [{{active, false}}]),
                         ok = gen_tcp:send(S, binary:copy(<<"x">>, Bytes)),
                         S
                     end || Bytes <- [16 | lists:seq(0, 15)]]""")
    b.connect(a)
    assert b("gen_tcp:recv(hd(Sockets), 0)") == "{ok,[0]}"
    assert b("lists:usort([gen_tcp:recv(S, 0) || S <- Sockets])") == "[{error,closed}]"
    b("lists:foreach(fun gen_tcp:close/1, Sockets)")
    b.await_watching(1)


def test_a_program_may_use_the_tcp_port_with_its_nodes_number(network, erl):
    assert erl(network.host(), "a", WEFT_LISTEN="udp:10.77.0.1:7000")("element(1, gen_tcp:listen(7000, []))") == "ok"


@both_carriers
@pytest.mark.parametrize("names", ["a", "aa", "ab", "aba"])
def test_a_paused_peer_gets_what_was_sent_before_distribution_stopped(network, erl, carrier, names):
    """The sender stops, and starts again under each further name. The data fits TCP's socket buffers."""
    first, second = network.host(), network.host()
    a, peer = erl(first, None), erl(second, "peer")
    a.name = f"'{names[0]}@{first.address}'"
    a(f"net_kernel:start([{a.name}, longnames])")
    connected_pair(a, peer)
    peer.process.popen.send_signal(signal.SIGSTOP)
    send_to_port(a, peer, 100)
    for name in names[1:]:
        restart = f"net_kernel:stop(), element(1, net_kernel:start(['{name}@{first.address}', longnames]))"
        assert a(restart) == "ok"
    a("net_kernel:stop(), timer:sleep(3000)" if len(names) == 1 else "timer:sleep(3000)")
    peer.process.popen.send_signal(signal.SIGCONT)
    check_received(peer, 100)
    assert peer("receive {nodedown, Node} -> Node end") == a.name
    if len(names) > 1:
        a.connect(peer)
    eventually(lambda: a('[N || N <- registered(), lists:prefix("weft_linger", atom_to_list(N))]') == "[]")


def lingering_pair(network, erl, *flags, **env):
    """The first node has stopped distribution, with 100 messages for the second, which is paused."""
    first = network.host()
    a, peer = erl(first, None, *flags, **env), erl(network.host(), "peer")
    a.name = f"'a@{first.address}'"
    a(f"net_kernel:start([{a.name}, longnames])")
    connected_pair(a, peer)
    peer.process.popen.send_signal(signal.SIGSTOP)
    send_to_port(a, peer, 100)
    a("net_kernel:stop()")
    return a, peer


@pytest.mark.parametrize("obstacle", ["first port", "port of another VM", "name of another VM", "missing key"])
def test_a_start_keeps_the_messages_of_a_node_that_need_not_stop(network, erl, obstacle):
    last_port = EXIT_PORT + (obstacle == "first port")
    a, peer = lingering_pair(network, erl, *FIXED_PORT, "-kernel", "inet_dist_listen_max", last_port)
    first = network.hosts[0]
    if obstacle == "port of another VM":
        erl(first, "other", "-kernel", "inet_dist_listen_min", 9200)("ok")
        a("[application:set_env(kernel, Key, 9200) || Key <- [inet_dist_listen_min, inet_dist_listen_max]]")
    elif obstacle == "name of another VM":
        erl(first, "b")("ok")
    start = f"net_kernel:start(['b@{first.address}', longnames])"
    if obstacle == "missing key":
        start = f'weft:start(#{{name => "a.{first.address}", listen => "udp::{EXIT_PORT}", key_file => "missing"}})'
    assert a(f"element(1, {start})") == ("ok" if "port" in obstacle else "error")
    peer.process.popen.send_signal(signal.SIGCONT)
    check_received(peer, 100)
    assert "may be lost" not in a.process.stderr


@pytest.mark.parametrize("restarts", [False, True])
def test_a_node_that_lingers_refuses_connections(network, erl, restarts):
    a, peer = lingering_pair(network, erl)
    if restarts:
        a(f"{{ok, _}} = net_kernel:start(['b@{network.hosts[0].address}', longnames])")
    assert erl(network.host(), "third", "-kernel", "net_setuptime", 3600)(f"net_adm:ping({a.name})") == "pang"
    peer.process.popen.send_signal(signal.SIGCONT)
    check_received(peer, 100)


def test_an_exit_does_not_keep_one_node_waiting_for_the_peer_of_another(network, erl):
    a, peer = lingering_pair(network, erl, WEFT_LINGER="1h")
    silent = erl(network.host(), "silent")
    a(f"{{ok, _}} = net_kernel:start(['b@{network.hosts[0].address}', longnames])")
    a.connect(silent)
    silent.process.popen.send_signal(signal.SIGSTOP)
    send_to_port(a, silent, 100)
    a.begin("halt()")
    peer.process.popen.send_signal(signal.SIGCONT)
    check_received(peer, 100)
    silent.process.popen.send_signal(signal.SIGCONT)
    check_received(silent, 100)
    assert a.process.wait() == 0


def test_a_node_with_other_settings_takes_the_name_of_one_that_lingers(network, erl):
    a, peer = lingering_pair(network, erl)
    assert a(f'os:putenv("WEFT_LINGER", "1h"), element(1, net_kernel:start([{a.name}, longnames]))') == "ok"
    erl(network.host(), "third").connect(a)


def test_a_new_name_takes_the_fixed_port_of_a_node_that_lingers(network, erl):
    first = network.host()
    a, peer = erl(first, None, WEFT_LISTEN=f"udp:{first.address}:7000", WEFT_LINGER="1h"), erl(network.host(), "peer")
    a.name = f"'a@{first.address}'"
    a(f"net_kernel:start([{a.name}, longnames])")
    connected_pair(a, peer)
    peer.process.popen.send_signal(signal.SIGSTOP)
    send_to_port(a, peer, 100)
    assert a(f"net_kernel:stop(), element(1, net_kernel:start(['b@{first.address}', longnames]))") == "ok"
    assert a(f'weft_port_mapper:lookup({{<<"b.{first.address}">>, "{first.address}"}}, <<"udp::1">>)'
             f' =:= {{found, <<"udp:{first.address}:7000">>}}') == "true"
    eventually(lambda: "may be lost" in a.process.stderr)


def observe_faults(network, erl, carrier):
    """What a program sees of its peers through pauses, outages and restarts."""
    first, second = network.host(), network.host()
    flags = "-kernel", "net_setuptime", 40, "-connect_all", "false"
    a, near, far = (erl(host, name, *flags, carrier=carrier, WEFT_LINGER="1h")
                    for host, name in ((first, None), (first, "near"), (second, "far")))
    seen = {}

    def restart(name):
        a.name = f"'{name}@{first.address}'"
        return a(f"net_kernel:stop(), element(1, net_kernel:start([{a.name}, longnames]))")

    def during(fault, code):
        """Evaluates code while a fault outlasts weft's lookup and its connect timeout together."""
        with fault:
            a(f"spawn(fun() -> main ! {{result, catch {code}}} end), timer:sleep(5000)")
        return a("(fun() -> receive {result, Result} -> Result end end)()")

    @contextlib.contextmanager
    def paused(node):
        node("ok")
        node.process.popen.send_signal(signal.SIGSTOP)
        yield
        node.process.popen.send_signal(signal.SIGCONT)

    @contextlib.contextmanager
    def outage():
        drop_input(second, "iifname eth0")
        yield
        drop_input(second, None)

    seen["start"] = restart("a")
    a("net_kernel:monitor_nodes(true)")
    seen["connect to no node"] = a(f"net_adm:ping('nobody@{second.address}')")
    seen["connect in an outage"] = far("ok") and during(outage(), f"net_adm:ping({far.name})")
    seen["call in a pause"] = during(paused(far), f"erpc:call({far.name}, erlang, abs, [-1])")
    seen["call in an outage"] = during(outage(), f"erpc:call({far.name}, erlang, abs, [-2])")
    far.process.stop(signal.SIGKILL)
    eventually(lambda: a("nodes()") == "[]")
    far = erl(second, "far", *flags, carrier=carrier)
    for label, node in ("a restarted peer", far), ("a local peer", near):
        seen[f"connect to {label} in a pause"] = during(paused(node), f"net_adm:ping({node.name})")
    seen["events"] = a("[Event || {Event, _} <- element(2, process_info(self(), messages))]")
    for name in "ab":
        with outage():
            a(f"{{nobody, {far.name}}} ! hello, net_adm:ping({near.name})")
            seen[f"restart as {name} in an outage"] = restart(name)
        seen[f"reconnect as {name}"] = a(f"[net_adm:ping(Node) || Node <- [{near.name}, {far.name}]]")
    seen["crashes"] = (a.process.stdout + a.process.stderr).count("terminating")
    return seen


def test_a_program_sees_the_same_faults_as_over_tcp(network, erl):
    over_tcp = observe_faults(network, erl, "inet_tcp")
    assert over_tcp["events"] == "[nodeup,nodedown,nodeup,nodeup]" and over_tcp["reconnect as b"] == "[pong,pong]"
    assert observe_faults(network, erl, "weft") == over_tcp


@pytest.mark.skipif(not shutil.which(f"{RABBITMQ}/rabbitmq-server"), reason="needs rabbitmq-server")
def test_a_rabbitmq_cluster_boots_on_busy_cores(network, erl, scratch):
    hosts = [network.host() for _ in range(3)]
    names = [f"rabbit@{host.address}" for host in hosts]
    (config := scratch / "rabbitmq.conf").write_text(f"cluster_formation.classic_config.nodes.1 = {names[0]}\n")
    for _ in os.sched_getaffinity(0):
        hosts[0].start("sh", "-c", "while :; do :; done")
    for host, name in zip(hosts, names):
        (home := scratch / name).mkdir()
        host.start("epmd")
        server = host.start(f"{RABBITMQ}/rabbitmq-server", env={
            "HOME": str(home), "WEFT_KEY_FILE": str(scratch / "key"), "RABBITMQ_NODENAME": name,
            "RABBITMQ_USE_LONGNAME": "true", "RABBITMQ_CONFIG_FILE": str(config), "RABBITMQ_LOGS": "-",
            "RABBITMQ_MNESIA_BASE": str(home), "RABBITMQ_LOG_BASE": str(home),
            "RABBITMQ_ENABLED_PLUGINS_FILE": str(home / "plugins"),
            "RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS": f"-pa {LIBRARIES}/weft/ebin -proto_dist weft -setcookie test"})
        eventually(lambda: "startup complete" in server.stdout or server.popen.poll() is not None, timeout=5 * PATIENCE)
        server.expect("Server startup complete")
    client = erl(hosts[0], "client", "-hidden")
    assert client(f"""erpc:call('{names[0]}', rabbit_vhost, add, [<<"shop">>, <<"test">>])""") == "ok"
    for name in names:
        assert client(f"length(erpc:call('{name}', rabbit_nodes, all_running, []))") == "3"
        assert client(f"""erpc:call('{name}', rabbit_vhost, exists, [<<"shop">>])""") == "true"
