# SPDX-License-Identifier: Apache-2.0
"""Replicated data (docs/guide/replicated-data.md), through `weft state` and the example."""
import json
import signal

from harness import BUILD, eventually

AS_USER = ("setpriv", "--reuid=65534", "--regid=65534", "--clear-groups", "--inh-caps=+dac_override",
           "--ambient-caps=+dac_override", "env", "WEFT_ALLOWED_UIDS=0")


def state(host, *arguments, user=(), **options):
    return host.run(*user, "weft", "state", *arguments, "--timeout", "60s", **options)


def await_output(hosts, expected, *arguments):
    for host in hosts:
        eventually(lambda: state(host, "get", *arguments, check=False).stdout == expected, f"{expected} on {host.name}")


def test_both_sides_of_a_partition_write_and_then_converge(cluster, network):
    hosts = a, b, c = cluster.up(3)
    watch = c.start("weft", "state", "watch", "limits")
    state(a, "set", "limits", "rate", 100)
    for element in "x", "y":
        state(a, "add", "drained", element)
    await_output(hosts, "drained\tx\ndrained\ty\nlimits\trate\t100\n")
    watch.expect("rate\t100\n\n")

    network.switch.run("ip", "link", "set", c.name, "nomaster")
    state(a, "set", "limits", "rate", 200)
    state(c, "set", "limits", "rate", 50)
    state(a, "rm", "drained")
    state(c, "add", "drained", "x")
    state(b, "incr", "visits", "--by", 5)
    state(c, "incr", "visits", "--by=-2")
    a.member.expect("member h3 is dead")
    assert state(c, "get", "visits").stdout == "-2\n"
    network.switch.run("ip", "link", "set", c.name, "master", "br0")

    conflict = "limits\trate\t50\t(written on h3)\nlimits\trate\t200\t(written on h1)\n"
    await_output(hosts, f"drained\tx\n{conflict}visits\t3\n", "--rule", "all")
    latest = state(b, "get", "limits", "rate")
    assert latest.stdout == "50\n" and "limits rate has 2 concurrent values" in latest.stderr
    assert state(b, "get", "limits", "rate", "--rule", "max").stdout == "200\n"
    eventually(lambda: '"key":"rate"' in a.run("weft", "events", "query", "weft.state.conflict", check=False).stdout)
    eventually(lambda: a.run("weft", "stats", "state_conflicts").stdout.split()[1:2] == ["1"], "the metric")

    c.member.stop(signal.SIGKILL)
    state(b, "set", "limits", "rate", 75)
    cluster.start(c)
    watch.expect("rate\t75\n\n")
    await_output(hosts, "drained\tx\nlimits\trate\t75\nvisits\t3\n", "--rule", "all")


def test_a_removed_counter_keeps_only_the_concurrent_increment(cluster, network):
    hosts = a, b = cluster.up(2, voters=1)
    state(b, "incr", "visits", "--by", 1000)
    await_output(hosts, "1000\n", "visits")
    network.switch.run("ip", "link", "set", b.name, "nomaster")
    state(a, "rm", "visits")
    state(b, "incr", "visits")
    cluster.restart(a, how=signal.SIGKILL)
    network.switch.run("ip", "link", "set", b.name, "master", "br0")
    await_output(hosts, "1\n", "visits")


def test_a_counter_that_overflows_in_a_merge_is_reported(cluster, network):
    a, b = cluster.up(2, voters=1)
    network.switch.run("ip", "link", "set", b.name, "nomaster")
    for host in a, b:
        state(host, "incr", "visits", "--by", 2**62)
    network.switch.run("ip", "link", "set", b.name, "master", "br0")
    await_output([a], f"{2**63 - 1}\n", "visits")
    assert "may have overflowed" in state(a, "get", "visits", "--json").stderr
    eventually(lambda: "has overflowed" in a.run("weft", "stats", "problem").stdout, "the problem")
    state(a, "incr", "visits", "--by=-2")
    eventually(lambda: "has overflowed" not in a.run("weft", "stats", "problem").stdout, "the end of the problem")


def test_rules_errors_and_the_example(host, scratch):
    (scratch / "rules.yaml").write_text("rules: [{users: [65534], read: [state:public], write: ['state:mine/*']}]")
    host.weftd("--founders", 1, "--allowed-uids", 65534, "--rules", "rules.yaml").expect("is serving")
    host.run(BUILD / "apps/examples/visits", "ada")
    assert host.run(BUILD / "apps/examples/visits", "bob").stdout == "visit 2\nada has been here\nbob has been here\n"

    state(host, "set", "public", "a\nb\udcff")
    state(host, "set", "mine/x", 1, user=AS_USER)
    items = json.loads(state(host, "get", "--json", user=AS_USER).stdout)["items"]
    assert [(item["name"], item.get("value") or item["value_hex"]) for item in items] == [
        ("mine/x", "1"), ("public", "610a62ff")]
    for denied in ("set", "public", 1), ("rm", "public"), ("get", "visits/count"), ("watch", "visits/count"):
        done = state(host, *denied, user=AS_USER, check=False)
        assert done.returncode == 1 and "user 65534 may not" in done.stderr

    for status, text, *arguments in ((3, "does not exist", "get", "absent"), (3, "does not exist", "rm", "mine/*"),
                                     (1, "another type", "add", "public", "x"), (1, "valid name", "set", "a b", 1),
                                     (1, "32 KiB", "set", "big", "x" * 32769), (2, "--rule", "get", "--rule", "any")):
        done = state(host, *arguments, check=False)
        assert done.returncode == status and text in done.stderr
    state(host, "set", "big", "x" * 32768)
    assert state(host, "watch", "big", "--count", 1).stdout == "x" * 32768 + "\n\n"
