# SPDX-License-Identifier: Apache-2.0
"""The policies scale and cascade, with a real member, supervisor and programs."""
import json
import subprocess
import time

import pytest

from cluster import ask
from harness import BUILD, HAS_OTHER_USERS, SOURCE, eventually
from supervision_helpers import NOBODY, SLEEP, apply, running, supervise

EXAMPLES = BUILD / "apps/examples"


def configure(host, path, value):
    host.run("weft", "config", "set", "--timeout", "60s", "-n", *path.split("/", 1), json.dumps(value))


def decisions(host, policy, action):
    lines = host.run("weft", "events", "query", f"weft.adaptive.{policy}", "--json", check=False).stdout.splitlines()
    return [one for one in (json.loads(json.loads(line)["data"]) for line in lines) if one["action"] == action]


def await_problem(host, text):
    eventually(lambda: any(text in one.get("reason", "") for one in decisions(host, "scale", "check")), text)


@pytest.mark.skipif(not HAS_OTHER_USERS, reason="only root can be a second user")
def test_a_process_follows_its_load_and_the_site_hears_of_hosts(host):
    host.weftd("--founders", 1, "--allowed-uids", NOBODY)
    supervise(host)
    apply(host, {"name": "web", "command": SLEEP, "count": 2})
    configure(host, "weft/adaptive/interval_ms", 100)
    rule = {"metric": "metered_lines_total", "labels": {"source": "web"}, "target": 1, "max": 4, "per_host": 2,
            "lead_time": "0s", "stabilization": "300ms"}
    for rules, problem in ((7, "must be a map"), ({"s/web": {**rule, "mx": 1}}, "unknown key mx"),
                           ({"s/web": {**rule, "min": 5}}, "at least min"), ({"s/typo": rule}, "no process of that"),
                           ({"s/web": rule}, "no process reports")):
        configure(host, "weft.services/autoscale", rules)
        await_problem(host, problem)

    meter = host.start(EXAMPLES / "metered", "web", stdin=subprocess.PIPE)
    eventually(lambda: decisions(host, "scale", "scale"), "advice to scale an idle process down")
    running(host, 2)
    meter.kill()
    eventually(lambda: decisions(host, "scale", "scale")[-1]["outcome"] == "resolved", "no advice without metrics")

    configure(host, "weft/adaptive/scale", "act")
    host.start("sh", "-c", f"(until [ -e idle ]; do seq 100; sleep 0.02; done; sleep 600) | {EXAMPLES}/metered web",
               stdout=subprocess.DEVNULL)
    running(host, 4)
    (host.directory / "idle").touch()
    try:
        running(host, 1)
    finally:  # the policy waits silently while its sample is incomplete
        print(host.run("weft", "stats", "metered_lines_total", check=False))

    def hook_was_run():
        events = host.run("weft", "events", "query", "weft.adaptive.scale", "--json").stdout
        hook = host.run(SOURCE / "apps/examples/scale_hosts.py", "s/web", "echo", input=events)
        return hook.stdout.split()[-2:] == ["2", "1"]
    eventually(hook_was_run)


def test_a_caller_is_warned_when_its_server_fails(host):
    host.weftd("--founders", 1)
    configure(host, "weft/adaptive/interval_ms", 50)
    host.start(EXAMPLES / "tiers", "serve", "stock", env={"WEFT_SERVICE_NAME": "stock"})
    subscriber = host.start("weft", "events", "tail", "weft.adaptive.cascade", "--correlation", "shop")
    errors = "".join(json.dumps({"service": name}) + "\n" for name in ("stock", "shop", "other") * 100)

    def outage_is_announced():
        # Only this trace tells that shop depends on stock.
        host.run(EXAMPLES / "tiers", "order", "stock", "apple", check=False,
                 env={"WEFT_SERVICE_NAME": "shop", "WEFT_TRACE_SAMPLE": "1"})
        host.run("weft", "events", "emit", "weft.error", "--lines", input=errors + 'not JSON\n[]\n{"cause": 1}\n')
        time.sleep(0.5)
        return "Service stock is failing" in subscriber.stdout
    eventually(outage_is_announced)
    subscriber.expect("resolved")
    assert {one["subject"] for one in decisions(host, "cascade", "warn")} == {"shop"}


def test_cascade_pauses_while_the_rules_deny_its_events(cluster):
    host, = cluster.up(1, voters=1)
    configure(host, "weft/adaptive/interval_ms", 50)

    def grant(*grants):
        host.run("weft", "access", "apply", "-", "--timeout", "60s",
                 input=json.dumps({"rules": [{"certificates": [host.name], "write": grants}]}))

    def has_problem():
        return any("cascade" in row["subject"] for row in ask(host, "top", "-n", 1).get("problems", []))
    grant("config:*")
    host.member.expect("errors and spans are not followed")
    time.sleep(1.5)
    assert host.member.stderr.count("read event:weft.error") <= 1
    eventually(has_problem)
    grant("config:*", "event:*")
    eventually(lambda: not has_problem())
