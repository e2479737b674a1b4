# SPDX-License-Identifier: Apache-2.0
"""Access rules (docs/operate/access.md), by local user and by member."""
import json
import os
import signal

import pytest

from access_helpers import NOBODY, USER
from harness import HAS_OTHER_USERS, eventually

pytestmark = pytest.mark.skipif(not HAS_OTHER_USERS, reason="only root can be a second user")

RULES = f"""rules:
  - users: [{USER}]
    read: [config:shared, registry:shared, "topic:prices.>", cache:models/*]
    write: [config:shop*, registry:shop, "topic:orders.>", cache:mine]
  - users: [1]
    write: ["config:*", "registry:*", "topic:>", "cache:*"]
"""


def start(host, rules, *options):
    host.rules = host.directory / f"{host.name}.rules"
    host.rules.write_text(rules)
    host.daemon = host.weftd("--rules", host.rules, "--allowed-uids", USER, *options)
    host.await_cluster()
    return host


def start_pair(network, first_rules, second_rules):
    """The first host is the only voter."""
    hosts = network.host(), network.host()
    for host, rules, role in zip(hosts, (first_rules, second_rules), (("--founders", 1), ("--role", "client"))):
        start(host, rules, *role, "--security", "none", "--listen", f"udp:{host.address}:7000",
              "--discovery", f"static udp:{hosts[0].address}:7000")
    return hosts


def reload(host, rules, outcome="changed the access rules"):
    count = host.daemon.stderr.count(outcome)
    host.rules.write_text(rules)
    host.daemon.popen.send_signal(signal.SIGHUP)
    eventually(lambda: host.daemon.stderr.count(outcome) > count, outcome)


def denied(host, what, *command, **options):
    """Both the caller and the log must say who may not do what."""
    done = host.run(*NOBODY, *command, check=False, **options)
    assert done.returncode != 0 and f"user {USER} may not {what}" in done.stderr, done
    host.daemon.expect(f"denied user {USER}: {what}")


def test_configuration_is_read_and_written_by_the_rules(host):
    start(host, RULES, "--founders", 1)
    for namespace in "shared", "secret":
        host.run("weft", "config", "set", "-n", namespace, "key", f"{namespace}-value")
    host.run(*NOBODY, "config", "set", "-n", "shop2", "key", "1")
    assert host.run(*NOBODY, "config", "get", "-n", "shop2", "key").stdout == "1\n"
    assert "shared-value" in host.run(*NOBODY, "config", "ls", "-n", "shared").stdout
    denied(host, "write config:shared", "config", "set", "-n", "shared", "key", "1")
    for verb in ("get", "key"), ("ls",), ("watch",), ("history",):
        denied(host, "read config:secret", "config", *verb, "-n", "secret")
    local = host.run(*NOBODY, "config", "get", "-n", "secret", "key", "--read", "local", check=False)
    assert "rules hide it" in local.stderr
    host.run(*NOBODY, "raft", "status")
    denied(host, "write config:*", "raft", "snapshot")
    denied(host, "write config:*", "config", "compact", 1)


def test_a_rollout_needs_write_access_to_all_namespaces(host):
    start(host, RULES.replace("config:shop*", "config:weft"), "--founders", 1)
    host.run(*NOBODY, "config", "set", "-n", "weft", "adaptive/health", "off")
    for path in "rollout/key", "/rollout/to":
        denied(host, "write config:*", "config", "set", "-n", "weft", path, "secret/key")
    reload(host, RULES.replace("config:shop*", '"config:*"'))
    host.run(*NOBODY, "config", "set", "-n", "weft", "rollout/key", "secret/key")


def test_revoking_a_lease_needs_write_access_to_its_keys(host, program):
    start(host, RULES, "--founders", 1)
    for namespace, is_allowed in ("shared", False), ("shop", True):
        get = "weft", "config", "get", "-n", namespace, "key", "--json"
        host.run("weft", "config", "set", "-n", namespace, "key", "1", "--ttl", "1h")
        lease = json.loads(host.run(*get).stdout)["lease"]
        done = host.run(*NOBODY[:-1], program("revoke_lease"), lease, check=False)
        assert (done.returncode == 0) == is_allowed, done
        assert (host.run(*get, check=False).returncode != 0) == is_allowed
    host.daemon.expect(f"denied user {USER}: write config:shared")


def test_the_memory_that_a_user_maps_has_no_hidden_value(host):
    start(host, RULES, "--founders", 1)
    host.run("weft", "config", "set", "-n", "secret", "key", "hidden-before")
    host.run("weft", "config", "set", "-n", "shared", "old", "visible-before")
    watch = host.start(*NOBODY, "config", "watch", "-n", "shared", "--from", 1)
    watch.expect("visible-before")
    host.run("weft", "config", "set", "-n", "secret", "key", "hidden-after")
    host.run("weft", "config", "set", "-n", "shared", "new", "visible-after")
    watch.expect("visible-after")
    views = [path for fd in os.listdir(f"/proc/{watch.pid}/fd")
             if "view" in os.readlink(path := f"/proc/{watch.pid}/fd/{fd}")]
    assert len(views) == 1
    with open(views[0], "rb") as view:
        memory = view.read()
    assert b"visible-before" in memory and b"visible-after" in memory
    assert b"hidden" not in memory and b"secret" not in memory


def test_a_reload_applies_to_running_programs_unless_the_rules_are_invalid(host):
    start(host, RULES, "--founders", 1)
    host.run("weft", "config", "set", "-n", "shared", "key", "first")
    service = host.start(*NOBODY, "registry", "register", "shop/till", "--", "sleep", "inf")
    watch = host.start(*NOBODY, "config", "watch", "-n", "shared", "--from", 1)
    watch.expect("first")
    instance = host.run("weft", "registry", "wait", "shop/till").stdout
    reload(host, "rules: [{users: [alice], read: [config:x]}]", 'rule 1: users: "alice"')
    host.run(*NOBODY, "config", "get", "-n", "shared", "key")
    reload(host, RULES.replace("config:shared", "config:other"))
    assert watch.wait() != 0 and "may not read config:shared" in watch.stderr
    assert host.run(*NOBODY, "registry", "wait", "shop/till").stdout == instance
    assert service.popen.poll() is None


def test_the_registry_and_cache_names_list_only_what_may_be_read(host):
    start(host, RULES, "--founders", 1)
    watch = host.start(*NOBODY, "registry", "watch")
    for name in "secret/vault", "shared/clock":
        host.start("weft", "registry", "register", name, "--", "sleep", "inf")
        host.run("weft", "registry", "wait", name)
    watch.expect("shared/clock")
    listing = host.run(*NOBODY, "registry", "ls").stdout
    assert "shared/clock" in listing and "secret" not in listing + watch.stdout
    denied(host, "read registry:secret", "registry", "wait", "secret/vault")
    denied(host, "write registry:shared", "registry", "register", "shared/clock", "--", "true")
    denied(host, "write registry:shared", "registry", "drain", "shared/clock")

    (host.directory / "blob").write_text("data")
    for name in "models/a", "private":
        host.run("weft", "cache", "put", "--name", name, "blob")
    host.run(*NOBODY, "cache", "put", "--name", "mine", "blob")
    names = host.run(*NOBODY, "cache", "ls", "--names").stdout
    assert "models/a" in names and "mine" in names and "private" not in names
    denied(host, "read cache:private", "cache", "get", "private")
    denied(host, "write cache:models/b", "cache", "put", "--name", "models/b", "blob")


def test_topics_cross_hosts_by_the_rules(network):
    first, second = start_pair(network, RULES, RULES)
    everything = first.start("weft", "sub", ">")
    second.run(*NOBODY, "pub", "--wait", 1, "orders.new", input="allowed\n")
    refused = second.run(*NOBODY, "pub", "--wait", 1, "prices.gold", input="forged\n", check=False)
    assert refused.returncode != 0 and "rules deny it" in refused.stderr
    second.daemon.expect(f"denied user {USER}: write topic:prices.gold")
    everything.expect("allowed")
    assert "forged" not in everything.stdout
    everything.stop()

    refused = second.run(*NOBODY, "sub", "salaries.*", check=False)
    assert refused.returncode != 0 and "rules deny it" in refused.stderr
    refused = second.run(*NOBODY, "sub", "--sync", "--count", 0, "salaries.*", check=False)
    assert refused.returncode != 0 and "rules deny it" in refused.stderr
    filtered = second.start(*NOBODY, "sub", ">")
    witness = second.start("weft", "sub", ">")
    first.run("weft", "pub", "--wait", 2, "prices.gold", input="public\n")
    first.run("weft", "pub", "--wait", 1, "salaries.all", input="hidden\n")
    reload(second, RULES.replace("prices", "salaries"))
    first.run("weft", "pub", "--wait", 2, "salaries.all", input="granted\n")
    witness.expect("hidden")
    filtered.expect("granted")
    assert filtered.stdout == "public\ngranted\n"


def test_other_members_enforce_the_rules_for_a_certificate(network):
    """The second host's own rules allow it everything. Denied reads of events would use up the log's rate limit."""
    first, second = start_pair(network, """rules:
      - {certificates: [h1], write: ["config:*", "topic:>", "cache:*"]}
      - {certificates: ["*"], read: ["event:*"]}
      - {certificates: [h2*], write: [config:edge, "topic:edge.>", cache:edge/*]}""",
                               'rules: [{certificates: ["*"], write: ["config:*", "topic:>", "cache:*"]}]')
    (second.directory / "blob").write_text("data")
    second.run("weft", "config", "set", "-n", "edge", "key", "1")
    second.run("weft", "cache", "put", "--name", "edge/a", "blob")
    subscriber = first.start("weft", "sub", ">")
    second.run("weft", "pub", "--wait", 1, "edge.load", input="allowed\n")
    second.start("weft", "config", "set", "-n", "core", "key", "1")
    second.start("weft", "cache", "put", "--name", "core", "blob")
    second.start("sh", "-c", "echo forged | weft pub --wait 1 core.load")
    for what in "config:core", "cache:core", "topic:core.load":
        first.daemon.expect(f"denied certificate h2: write {what}")
    assert first.run("weft", "config", "get", "-n", "core", "key", check=False).returncode != 0
    subscriber.expect("allowed")
    assert "forged" not in subscriber.stdout


@pytest.mark.parametrize("rules, complaint", [
    ("rules: [{users: [1], read: [queue:a]}]", "begin it with config:"),
    ("rules: [{users: [1], read: ['topic:a.*']}]", "for topics, a final >"),
    ("rules: [{users: [1], read: [config:a/b]}]", "whole namespace"),
    ("rules: [{read: [config:a]}]", "no users and no certificates"),
    ("rules: [{user: [1]}]", "'users'"),
    ("", "rules"),
])
def test_invalid_rules_are_explained(host, rules, complaint):
    (host.directory / "rules").write_text(rules)
    done = host.run("weftd", "--check-config", "--rules", "rules", check=False)
    assert done.returncode == 2 and complaint in done.stderr
