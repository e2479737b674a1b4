# SPDX-License-Identifier: Apache-2.0
"""Rollouts on real members, each with a program that knows nothing of them (apps/examples/canary.c)."""
import json
import re
import signal

import pytest

from access_helpers import NOBODY, USER
from harness import HAS_OTHER_USERS, SOURCE, compile_c, eventually

WATCH = ("-n", "demo", "--minimize", "canary_cost", "--json")
FAST = (*WATCH, "--hold", "500ms")


@pytest.fixture(scope="module")
def canary(tmp_path_factory):
    return compile_c(SOURCE / "apps/examples/canary.c", tmp_path_factory.mktemp("rollout") / "canary")


def config(host, *words, **options):
    return host.run("weft", "config", *words, "--timeout", "30s", **options)


def start_canaries(hosts, canary):
    config(hosts[0], "set", "-n", "demo", "batch", "10")
    for host in hosts:
        host.program = host.start(canary)
    for host in hosts:
        host.program.expect("batch 10")
    eventually(lambda: len(metric(hosts[0], "canary_cost")) == len(hosts), "all hosts report")
    return hosts


def metric(host, name):
    done = host.run("weft", "stats", "--all-hosts", "--json", "--by", "host", name, check=False)
    return {series["labels"]["host"]: series["value"] for series in json.loads(done.stdout or "{}").get("series", [])}


def seen(host):
    return [int(line.split()[1]) for line in host.program.stdout.splitlines()]


def status(host):
    return json.loads(config(host, "rollout", "status", "--json").stdout)


def outcome(done):
    return json.loads(done.stdout.splitlines()[-1])


def assert_reverted_on_one_host(hosts):
    done = config(hosts[0], "rollout", "batch", "60", *FAST, check=False)
    assert done.returncode == 1 and "canary_cost was 1700 on 1 of" in outcome(done)["reason"]
    eventually(lambda: sum(60 in seen(host) for host in hosts) == 1 and all(seen(host)[-1] == 10 for host in hosts))


def test_bad_changes_are_reverted_and_a_good_one_survives_its_leader(cluster, canary):
    hosts = start_canaries(cluster.up(3), canary)
    assert config(hosts[0], "rollout", "status", check=False).returncode == 3
    assert config(hosts[0], "rollout", "nothing", "1", *FAST, check=False).returncode == 3
    assert config(hosts[0], "rollout", "batch", "1", check=False).returncode == 2
    assert "has the type" in config(hosts[0], "rollout", "batch", "64M", *FAST, check=False).stderr
    assert_reverted_on_one_host(hosts)
    eventually(lambda: "canary_cost was 1700" in "".join(host.member.stderr for host in hosts))

    config(hosts[0], "rollout", "batch", "20", *WATCH, "--hold", "3s", "--detach")
    eventually(lambda: any(seen(host)[-1] == 20 for host in hosts))
    leaders = []

    def find_leader():
        leading = metric(hosts[0], "weft_raft_is_leader")
        leaders.extend(host for host in hosts if leading.get(host.name))
        return leaders
    eventually(find_leader)
    leader = leaders[0]
    leader.member.kill()
    others = [host for host in hosts if host is not leader]
    eventually(lambda: status(others[0])["phase"] in ("completed", "reverted"), timeout=120)
    # After a chance election, the leader that was killed may be the canary.
    reason = status(others[0])["reason"]
    assert reason in ("", f"{leader.name} does not report canary_cost")
    eventually(lambda: all(seen(host)[-1] == (10 if reason else 20) for host in others))


@pytest.mark.full
def test_reads_abort_missing_metrics_and_tuning(cluster, canary):
    hosts = start_canaries(cluster.up(3), canary)
    config(hosts[0], "rollout", "batch", "11", *WATCH, "--hold", "4s", "--detach")
    eventually(lambda: any(seen(host)[-1] == 11 for host in hosts))
    chosen = next(host for host in hosts if seen(host)[-1] == 11)
    assert config(chosen, "get", "-n", "demo", "batch").stdout.split() == ["11"]
    assert "11" in config(chosen, "ls", "-n", "demo").stdout
    assert "batch: 10" in config(chosen, "export", "-n", "demo").stdout
    assert config(chosen, "rollout", "batch", "12", *FAST, check=False).returncode == 4
    assert outcome(config(chosen, "rollout", "abort", "--json"))["phase"] == "reverted"
    eventually(lambda: seen(chosen)[-1] == 10)

    done = config(hosts[0], "rollout", "batch", "11", *FAST, "--maximize", "no_such_total", check=False)
    assert "there are 0" in outcome(done)["reason"]

    best = outcome(config(hosts[0], "tune", "batch", "1", "64", "--trials", "6", *FAST))["to"]
    assert abs(best - 20) <= 2
    eventually(lambda: all(seen(host)[-1] == best for host in hosts))


@pytest.mark.full
def test_deleting_the_state_reverts_the_rollout(cluster, canary):
    hosts = start_canaries(cluster.up(3), canary)

    def reverts():
        decisions = json.loads(hosts[0].run("weft", "advise", "rollout", "--all", "--json").stdout)["decisions"]
        return sum(one.get("reason") == "rollout/state was deleted" for one in decisions)

    for count, target in enumerate([["rollout/state"], ["--recursive", "rollout"]], 1):
        command = hosts[0].start("weft", "config", "rollout", "batch", "11", *WATCH, "--hold", "2s")
        eventually(lambda: any(seen(host)[-1] == 11 for host in hosts))
        config(hosts[0], "delete", "-n", "weft", *target)
        assert command.wait() == 3
        eventually(lambda: all(seen(host)[-1] == 10 for host in hosts) and reverts() == count)
        assert "rollout" not in config(hosts[0], "ls", "-n", "weft").stdout


@pytest.mark.full
def test_counters_histograms_leases_and_the_mode_off(cluster, program):
    hosts = start_canaries(cluster.up(3), program("rollout_worker"))
    # The mean can include samples from just before the worker saw the new value.
    for name, reason in (("canary_batch", r"(60|[2-5]\d(\.\d+)?) on 1 of 3 hosts, where 10 "),
                         ("canary_errors_total", ".* where 0 ")):
        done = config(hosts[0], "rollout", "-n", "demo", "batch", "60", "--minimize", name, "--hold", "3s", "--json",
                      check=False)
        assert re.match(f"{name} was {reason}", outcome(done)["reason"])
        eventually(lambda: all(seen(host)[-1] == 10 for host in hosts))

    config(hosts[0], "rollout", "batch", "11", *WATCH, "--hold", "24h", "--detach")
    config(hosts[0], "set", "-n", "weft", "adaptive/rollout", "off")
    eventually(lambda: status(hosts[0])["reason"] == "the rollout policy is off")
    eventually(lambda: status(hosts[0])["phase"] == "reverted")
    config(hosts[0], "set", "-n", "weft", "adaptive/rollout", "advise")

    config(hosts[0], "rollout", "batch", "11", *WATCH, "--hold", "5s", "--detach")
    config(hosts[0], "set", "-n", "demo", "batch", "10", "--ttl", "1h")
    eventually(lambda: status(hosts[0])["phase"] == "reverted")
    assert outcome(config(hosts[0], "get", "-n", "demo", "batch", "--json"))["lease"]


@pytest.mark.full
def test_a_harmful_change_reaches_less_than_a_quarter_of_16_members(cluster, canary):
    assert_reverted_on_one_host(start_canaries(cluster.up(16), canary))


def test_ctrl_c_leaves_the_rollout_running_and_advise_names_wrong_modes(host):
    host.weftd("--founders", 1)
    host.await_cluster()
    config(host, "set", "-n", "demo", "batch", "10")
    command = host.start("weft", "config", "rollout", "batch", "11", *WATCH, "--hold=1h", "--steps=10%,50%,100%",
                         "--tolerance=5%")
    command.expect("baseline")
    assert command.stop(signal.SIGINT) == -signal.SIGINT
    eventually(lambda: "the rollout continues" in command.stderr)
    assert [status(host)[field] for field in ("phase", "steps", "tolerance")] == ["baseline", [10, 50], 0.05]

    for key, value in ("health", "on"), ("helth", "act"), ("scale", "act"):
        config(host, "set", "-n", "weft", f"adaptive/{key}", value)
    done = host.run("weft", "advise")
    assert "health=advise" in done.stdout and "scale=act" in done.stdout
    assert "adaptive/health is ignored" in done.stderr and "adaptive/helth is ignored" in done.stderr


def test_the_c_api_checks_its_arguments_and_starts_and_aborts_rollouts(host, program):
    host.weftd("--founders", 1)
    host.await_cluster()
    config(host, "set", "-n", "demo", "batch", "10")
    host.run(program("rollout_calls"))
    assert status(host)["reason"] == "it was aborted"


def test_setting_the_old_value_ends_a_rollout(cluster, canary):
    hosts = start_canaries(cluster.up(3), canary)
    for hold, has_begun in ("1h", lambda: True), ("3s", lambda: any(seen(host)[-1] == 20 for host in hosts)):
        config(hosts[0], "rollout", "batch", "20", *WATCH, "--hold", hold, "--detach")
        eventually(has_begun)
        config(hosts[0], "set", "-n", "demo", "batch", "10")
        eventually(lambda: status(hosts[0])["phase"] == "reverted")
        assert status(hosts[0])["reason"] == "the key was changed directly"
        eventually(lambda: all(seen(host)[-1] == 10 for host in hosts))


@pytest.mark.skipif(not HAS_OTHER_USERS, reason="only root can be a second user")
def test_a_canary_needs_read_only_on_the_key(cluster, canary):
    (cluster.directory / "rules").write_text(json.dumps({"rules": [
        {"users": [USER], "read": ["config:demo"]}, {"certificates": ["*"], "write": ["config:*", "registry:*"]}]}))
    first, _ = hosts = start_canaries(cluster.up(2, "--rules", "rules", "--allowed-uids", USER, voters=1), canary)
    limited = [host.start(*NOBODY[:-1], canary) for host in hosts]
    for program in limited:
        program.expect("batch 10")
    assert config(first, "rollout", "batch", "60", *FAST, check=False).returncode == 1
    eventually(lambda: sum("batch 60" in program.stdout for program in limited) == 1)
    eventually(lambda: all(program.stdout.endswith("batch 10\n") for program in limited), "the staged value is gone")
