# SPDX-License-Identifier: Apache-2.0
"""The health policy and `weft advise`, with real members and real packet loss."""
import json
import signal
import subprocess
import time

import pytest

from harness import eventually


def ask(host, *words):
    return json.loads(host.run("weft", *words, "--json", check=False).stdout or "{}")


def configure(host, path, value):
    host.run("weft", "config", "set", "--timeout", "60s", "-n", "weft", f"adaptive/{path}", value)


def decisions(host):
    return {(one["action"], one["subject"], one["outcome"])
            for one in ask(host, "advise", "--all", "health").get("decisions", [])}


def draining(host):
    return {(one["name"], one["member"]) for one in ask(host, "registry", "ls") if one["state"] == "draining"}


def drop(network, *matches):
    rules = "".join(f"{match} numgen random mod 4 0 drop\n" for match in matches)
    network.switch.run("nft", "-f", "-", input="flush ruleset\ntable bridge loss {\nchain loss {\n"
                       f"type filter hook forward priority 0\n{rules}}}\n}}\n")


def start_traffic(hosts):
    for host in hosts:
        host.start("weft", "sub", "load", stdout=subprocess.DEVNULL)
        host.start("/usr/bin/python3", "-c", "import subprocess, time\n"
                   "pub = subprocess.Popen(['weft', 'pub', 'load'], stdin=subprocess.PIPE, bufsize=0)\n"
                   "while pub.stdin.write(b'x' * 4000 + b'\\n'): time.sleep(0.02)")


def register(host, name):
    host.start("weft", "registry", "register", name, "--", "sleep", "infinity")
    eventually(lambda: any((one["name"], one["member"]) == (name, host.name) for one in ask(host, "registry", "ls")))


@pytest.mark.full
def test_a_lossy_leader_and_a_lossy_link_are_relieved_and_restored(cluster, network):
    h1, h2, h3 = hosts = cluster.up(3, "--probe-interval", "1s", "--election-timeout", "3s", "--heartbeat", "50ms")
    configure(h1, "interval_ms", 100)
    for policy in ask(h1, "advise")["modes"].keys() - {"health"}:
        configure(h1, policy, "off")
    start_traffic(hosts)
    for host, name in (h1, "shop/web"), (h2, "shop/web"), (h1, "shop/only"), (h1, "shop/old"):
        register(host, name)
    h1.run("weft", "registry", "drain", "shop/old")
    register(h2, "shop/old")
    h1.run("weft", "raft", "transfer", "--timeout", "60s", "h1")

    drop(network, 'iifname "h1"')
    eventually(lambda: ("drain", "h1", "advised") in decisions(h2), "advice")
    assert draining(h2) == {("shop/old", "h1")}
    configure(h2, "health", "act")
    eventually(lambda: draining(h2) == {("shop/old", "h1"), ("shop/web", "h1")}, "h1 is drained")
    eventually(lambda: ask(h2, "status").get("leader") in ("h2", "h3"), "another leader")
    eventually(lambda: "Host h1 is degrading, so it is drained.\n  Evidence: " in
               h2.run("weft", "advise", "--all").stdout)

    drop(network)
    eventually(lambda: draining(h2) == {("shop/old", "h1")}, "h1 is restored, except for what the operator drained")
    eventually(lambda: ask(h2, "status").get("leader") == "h1", "leadership returns")

    drop(network, 'iifname "h2" oifname "h3"')
    eventually(lambda: ("reroute", "h2 to h3", "applied") in decisions(h1), "the link is found")
    eventually(lambda: ask(h2, "ping", "h3").get("route") == ["h2", "h1", "h3"], "a relayed route")
    drop(network)
    eventually(lambda: ("reroute", "h2 to h3", "resolved") in decisions(h1), "the link recovers")
    eventually(lambda: ask(h2, "ping", "h3").get("route") == ["h2", "h3"], "the direct route")
    print(h1.run("weft", "advise", "--all").stdout)


def test_a_stored_action_of_version_1_is_undone_when_the_policy_is_off(host):
    member = host.weftd("--founders", 1)
    host.await_cluster()
    configure(host, "interval_ms", 50)
    configure(host, "health", "sometimes")
    member.expect("the key adaptive/health is ignored")
    assert ask(host, "advise")["modes"]["health"] == "advise"
    assert host.run("weft", "advise", "wealth", check=False).returncode == 2
    configure(host, "health", "off")
    register(host, "shop/web")
    host.run("weft", "registry", "drain", "shop/web")
    one = ask(host, "registry", "ls")[0]

    configure(host, "health-actions", json.dumps('{"version":2}'))
    eventually(lambda: ("apply", "cluster", "failed") in decisions(host))
    configure(host, "health-actions", json.dumps(
        '{"version":1,"hosts":["h0"],"links":[["h0","h1"]],"former_leader":"",'
        f'"instances":{{"shop/web h0 {one["pid"]} {one["peer"]}":true}}}}'))
    eventually(lambda: {("drain", "h0", "reverted"), ("reroute", "h0 to h1", "reverted")} <= decisions(host))
    eventually(lambda: not draining(host))
    assert member.stop() == 0


@pytest.mark.full
@pytest.mark.parametrize("since", [True, 1000001])  # the second is from a wrong clock
def test_a_drained_instance_that_returns_after_losing_its_session_is_restored(host, since):
    options = "--founders", 1, "--grace", "3s", "--data-dir", host.directory / "data"
    member = host.weftd(*options)
    host.await_cluster()
    configure(host, "interval_ms", 50)
    instance = host.start("weft", "registry", "register", "shop/web", "--", "sleep", "infinity")
    eventually(lambda: ask(host, "registry", "ls"))
    host.run("weft", "registry", "drain", "shop/web")
    instance.expect("draining")
    one = ask(host, "registry", "ls")[0]
    instance.popen.send_signal(signal.SIGSTOP)
    assert member.stop() == 0
    host.weftd(*options)
    host.await_cluster()
    eventually(lambda: ask(host, "registry", "ls") == [], "the session ends")

    configure(host, "health-actions", json.dumps(json.dumps(
        {"version": 1, "hosts": ["h0"], "links": [], "instances": {f"shop/web h0 {one['pid']} {one['peer']}": since}})))
    eventually(lambda: json.dumps(since) not in
               host.run("weft", "config", "get", "-n", "weft", "adaptive/health-actions").stdout)
    instance.popen.send_signal(signal.SIGCONT)
    instance.expect("regained")
    eventually(lambda: [one["state"] for one in ask(host, "registry", "ls")] == ["available"], "it is restored")


def test_an_absent_drained_instance_is_forgotten_after_a_day(cluster):
    def recorded():
        text = ask(host, "config", "get", "-n", "weft", "adaptive/health-actions").get("value", "{}")
        return json.loads(text).get("instances")

    host, = cluster.up(1, voters=1)
    configure(host, "interval_ms", 50)
    day_ago = int(time.time()) - 86400
    kept, expired = {"shop/web h0 1 kept": day_ago + 600}, {"shop/web h0 2 expired": day_ago - 600}
    configure(host, "health-actions", json.dumps(json.dumps(
        {"version": 1, "hosts": [], "links": [], "instances": kept | expired})))
    eventually(lambda: recorded() == kept)
