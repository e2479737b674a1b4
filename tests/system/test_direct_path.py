# SPDX-License-Identifier: Apache-2.0
"""Programs bypass weftd over udp, and fall back to it (docs/operate/networks.md, "The direct path")."""
import json
import re
import signal
import time

import pytest

from cluster import ask, succeed
from harness import eventually

RANGE = "62000-62999"
HOLD = """import socket, sys, time
held = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
held.bind(("0.0.0.0", int(sys.argv[1])))
print("held", flush=True)
time.sleep(600)
"""


class Pair:
    """A service on the second host, and its caller on the first. The caller exits on any error or wrong byte."""

    def __init__(self, hosts, program, name="echo", wrapper=(), env=None):
        self.hosts = hosts[:2]
        self.server = hosts[1].start(*wrapper, program("echo_load"), "serve", name, env=env)
        self.server.expect("ready")
        self.caller = hosts[0].start(*wrapper, program("echo_load"), "call", name, env=env)
        self.await_replies()

    def replies(self):
        assert self.caller.popen.poll() is None, self.caller.stdout[-200:]
        return len(self.caller.stdout.splitlines())

    def await_replies(self, groups=5):
        goal = self.replies() + groups
        eventually(lambda: self.replies() >= goal, "more replies")

    def await_direct(self, count):
        for host in self.hosts:
            eventually(lambda: metric(host, "weft_path_direct") == count, f"{count} direct paths on {host.name}")
        self.await_replies()

    def await_cut(self):
        """The caller has no path left, neither direct nor relayed, or has exited on a request that failed."""
        def has_path():
            return 'node="echo_load' in self.hosts[0].run("weft", "stats", "--prometheus", "weft_path_direct").stdout
        eventually(lambda: not has_path(), "the link is cut")


def metric(host, name):
    """Of the programs. weftd has direct paths of its own."""
    lines = host.run("weft", "stats", "--prometheus", name).stdout.splitlines()
    return sum(float(line.rpartition(" ")[2]) for line in lines
               if line.startswith(name) and f'node="{host.name}"' not in line)


def firewall(host, rule):
    """An input chain with the names that the printed rule uses."""
    host.run("nft", "-f", "-", input="flush ruleset\ntable inet filter {\nchain input {\n"
             f"type filter hook input priority 0\n{rule}\n}}\n}}\n")


def problems(host):
    view = ask(host, "top", "--count", 1)
    return [problem for problem in view.get("problems", []) if problem["kind"] == "path"]


def doctor(host):
    checks = json.loads(host.run("weft", "doctor", "--json", check=False).stdout)["checks"]
    return next(check for check in checks if check["name"] == "direct-path")


def udp_ports(host):
    return {int(port) for port in re.findall(r"10\.77\.\S+:(\d+) ", host.run("ss", "-Hlnu").stdout)}


def test_programs_talk_directly_and_outlive_both_weftds(cluster, program):
    hosts = cluster.up(2, "--grace", "10m", voters=1)
    pair = Pair(hosts, program)
    pair.await_direct(1)
    assert doctor(hosts[0])["severity"] == "ok" and not problems(hosts[0])
    for host in hosts:
        cluster.kill(host)
    pair.await_replies(400)  # with their pauses, longer than the peer timeout
    for host in hosts:
        cluster.start(host)
    cluster.await_ready()
    pair.await_direct(1)
    pair.server.kill()
    assert pair.caller.wait() == 1


def test_a_firewall_costs_no_request_and_the_printed_rule_opens_it(cluster, program):
    hosts = cluster.up(2, voters=1)
    firewall(hosts[1], "udp dport != 7000 drop")
    pair = Pair(hosts, program)
    eventually(lambda: {problem["host"] for problem in problems(hosts[0])} == {"h1", "h2"}, "a problem on each host")
    pair.await_direct(0)
    found = doctor(hosts[1])
    assert found["severity"] == "warn" and "slower" in found["measured"]
    rule = found["fix"][found["fix"].index("nft "):]
    assert f"ip saddr 10.77.0.1 udp dport {RANGE} accept" in rule and rule in str(problems(hosts[0]))
    hosts[1].run(*rule.split())
    pair.await_direct(1)
    eventually(lambda: not problems(hosts[0]) and doctor(hosts[1])["severity"] == "ok", "no problem")
    for host, lengths in zip(hosts, ("", "meta length gt 590")):  # each direction, in the middle of the traffic
        firewall(host, f"udp dport {RANGE} {lengths} drop")
        eventually(lambda: metric(hosts[0], "weft_path_direct") == 0, "a relayed path")
        pair.await_replies(20)
        firewall(host, "")
        pair.await_direct(1)


def test_a_cluster_needs_only_the_shared_port_and_logs_the_fallback(cluster):
    hosts = cluster.create(3)
    for host in hosts:
        firewall(host, "udp dport != 7000 drop")
        cluster.start(host)
    cluster.await_ready()
    for host in hosts:
        host.member.expect(f"use the shared port instead of direct_ports {RANGE}: a firewall")
    assert not problems(hosts[0])
    cluster.kill(hosts[0])
    succeed(hosts[1], "config", "set", "test/key", "value")
    assert "value" in succeed(hosts[2], "config", "get", "test/key")
    assert hosts[1].member.stderr.count("a firewall or NAT") == 1


def test_a_range_that_is_taken_or_used_up_is_reported_and_then_used(cluster, program):
    hosts = cluster.up(2, "--direct-ports", "40000-40001", voters=1)
    holder = hosts[1].start("/usr/bin/python3", "-c", HOLD, 40000)
    holder.expect("held")
    first = Pair(hosts, program, "first")
    first.await_direct(1)
    second = Pair(hosts, program, "second")
    problem, = eventually(lambda: problems(hosts[0]), "a problem")
    assert problem["host"] == "h2" and "direct_ports (40000-40001)" in problem["text"]
    assert doctor(hosts[1])["severity"] == "warn"
    second.await_direct(1)
    holder.kill()
    second.await_direct(2)


@pytest.mark.parametrize("security, options, ports", [
    ("none", (), set()),
    pytest.param("none", ("--direct-ports", "40000"), {40000}, marks=pytest.mark.full),
    pytest.param("key,allow-plaintext", (), set(), marks=pytest.mark.full),
    pytest.param("key", ("--direct-ports", "none"), set(), marks=pytest.mark.full)])
def test_unprotected_traffic_opens_only_the_ports_that_the_settings_name(cluster, program, security, options, ports):
    hosts = cluster.up(2, *options, voters=1, security=security)
    pair = Pair(hosts, program)
    pair.await_direct(len(ports))
    source_ports = udp_ports(hosts[0]) - {7000} - ports  # they only send; see test_flows.py
    assert udp_ports(hosts[0]) >= {7000} | ports and bool(source_ports) == (security != "none" or bool(ports))
    assert not any(62000 <= port < 63000 for port in source_ports)
    assert not problems(hosts[0])


def test_containers_without_a_network_get_sockets_and_weftd_reports_for_them(cluster, program, scratch):
    hosts = cluster.create(2, voters=1)
    for host in hosts:
        host.env["WEFT_RUNTIME_DIR"] = str(scratch / f"{host.name}-run")
        cluster.start(host)
    cluster.await_ready()
    pair = Pair(hosts, program, wrapper=("unshare", "--net", "--ipc"))
    hosts[0].member.popen.send_signal(signal.SIGSTOP)
    pair.await_replies(20)
    hosts[0].member.popen.send_signal(signal.SIGCONT)
    firewall(hosts[0], f"udp dport {RANGE} drop")
    eventually(lambda: problems(hosts[0]), "a problem")
    pair.await_replies()


@pytest.mark.parametrize("text", ["1023-2000", "2001-2000", "65000-65536", "2000-", "-2000", "all", "123456789-2"])
def test_a_wrong_range_is_refused(host, text):
    done = host.run("weftd", "--check-config", f"--direct-ports={text}", check=False)
    assert done.returncode == 2 and "not a port range" in done.stderr


@pytest.mark.full
@pytest.mark.parametrize("how", [signal.SIGKILL, signal.SIGSTOP], ids=["dead", "hung"])
def test_direct_paths_stop_when_weftd_is_silent_for_a_minute(cluster, program, how):
    hosts = cluster.up(2, "--grace", "10m", voters=1)
    pair = Pair(hosts, program)
    pair.await_direct(1)
    hosts[1].member.popen.send_signal(how)
    time.sleep(40)
    pair.await_replies()
    pair.await_cut()


@pytest.mark.full
def test_a_removed_host_loses_its_direct_paths(cluster, program):
    hosts = cluster.up(2, "--grace", "10m", voters=1)
    pair = Pair(hosts, program)
    pair.await_direct(1)
    hosts[0].run("weft", "raft", "remove", "h2")
    pair.await_cut()
