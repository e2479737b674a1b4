# SPDX-License-Identifier: Apache-2.0
"""States that need an operator show in `weft top`, on the page and as an alert (docs/observe/monitoring.md)."""
import json
import os
import signal
import subprocess
import time

import pytest

from access_helpers import NOBODY, USER
from cluster import ask
from harness import SOURCE, eventually
from supervision_helpers import apply, shell, supervise

pytestmark = pytest.mark.ci


def problems(host, may_miss=False):
    view = ask(host, "top", "-n", 1)
    if not view or (view["missing"] and not may_miss):
        return None
    return {(row["kind"], row["subject"]): row for row in view["problems"]}


def shown(host, *keys):
    return eventually(lambda: set(keys) <= set(rows := problems(host, may_miss=True) or {}) and rows, str(keys))


def gone(host, *keys):
    eventually(lambda: (rows := problems(host)) is not None and not set(keys) & set(rows), f"the end of {keys}")


def get(host, path):
    return host.run("curl", "-s", "--noproxy", "*", f"http://127.0.0.1:9470/{path}", check=False).stdout


def await_problem(host, kind, subject):
    """Waits for it in the host's metrics."""
    eventually(lambda: any(f'kind="{kind}"' in line and f'subject="{subject}"' in line
                           for line in get(host, "metrics").splitlines()), f"the metric of {kind} {subject}")


def reissue(host, age_days, days_left):
    (host.directory / "index").write_text("")
    (host.directory / "ca.cnf").write_text("[ca]\ndefault_ca=it\n[it]\ndatabase=index\nnew_certs_dir=.\n"
                                           "rand_serial=yes\ndefault_md=sha256\npolicy=any\n[any]\n")
    host.run("openssl", "req", "-new", "-key", f"{host.name}/tls.key", "-subj", f"/OU=weft-member/CN={host.name}",
             "-out", "request")
    start = time.strftime("%Y%m%d%H%M%SZ", time.gmtime(time.time() - age_days * 86400))
    host.run("openssl", "ca", "-batch", "-config", "ca.cnf", "-cert", "ca/ca.crt", "-keyfile", "ca/ca.key", "-in",
             "request", "-preserveDN", "-startdate", start, "-days", days_left, "-out", f"{host.name}/tls.crt")


def test_an_expiring_certificate_is_announced_until_it_is_renewed(cluster):
    first, second = cluster.up(2, "--http", 9470, voters=1, security="tls")
    key = "certificate", str(cluster.directory / "h2")
    reissue(second, 364, 1)
    problem = shown(first, key)[key]
    assert (problem["level"], problem["host"]) == ("critical", "h2") and "expires on" in problem["text"]
    eventually(lambda: problem["text"] in get(first, "overview.json"), "the page has it")
    metrics = get(second, "metrics")
    subprocess.run(["promtool", "check", "metrics"], input=metrics.encode(), check=True)
    assert any(line.startswith("weft_problem{") and 'kind="certificate"' in line for line in metrics.splitlines())
    expiry, = (line.split()[-1] for line in metrics.splitlines() if line.startswith("weft_certificate_expiry"))
    assert float(expiry) == pytest.approx(time.time() + 86400, abs=3600)
    reissue(second, 0, 1)  # short-lived, and not yet due
    gone(first, key)


@pytest.mark.full
def test_the_trouble_of_each_service_is_shown_until_it_is_fixed(cluster):
    rules = cluster.directory / "rules"
    rules.write_text("rules: []")
    first, second = cluster.up(2, "--rules", rules, "--cache-budget", "64M", "--cache-dir=", voters=1)
    paths = "events/rules", "adaptive/health", "overlay/topology"
    for path in paths:
        first.run("weft", "config", "set", "-n", "weft", path, 7)
    rules.write_text("rules: 7")
    second.member.popen.send_signal(signal.SIGHUP)
    key_file = cluster.directory / "h2.key"
    key_file.rename(cluster.directory / "moved")
    blob = second.run("weft", "cache", "put", "--pin", "-", input="x" * (58 << 20)).stdout.strip()
    first.start("weft", "work", "serve", "broken", "--", "false")
    for queue in "broken", "idle":
        first.run("weft", "work", "submit", queue, "task", "--attempts", 1)
    (cluster.directory / "supervisor.yaml").write_text("user: 65534")
    second.start("weft", "service", "supervise", "supervisor.yaml")
    for name, needs in ("crashing", {}), ("homeless", {"capabilities": ["gpu"]}):
        child = {"name": "web", "command": ["/bin/false"], **needs}
        first.run("weft", "service", "apply", "-", input=json.dumps({"name": name, "children": [child]}))
    keys = (("events", "rules"), ("key", paths[1]), ("key", paths[2]), ("setting", "files"), ("cache", "budget"),
            ("credentials", str(key_file)), ("queue", "broken"), ("queue", "idle"), ("service", "crashing"),
            ("process", "homeless/web"))
    rows = shown(second, *keys)
    assert "dead letters" in rows["queue", "broken"]["text"] and "no worker" in rows["queue", "idle"]["text"]

    for path in paths:
        first.run("weft", "config", "delete", "-n", "weft", path)
    (cluster.directory / "moved").rename(key_file)
    rules.write_text("rules: []")
    second.member.popen.send_signal(signal.SIGHUP)
    second.run("weft", "cache", "pin", "--undo", blob)
    first.run("weft", "config", "delete", "-n", "work.broken", "--recursive", "dead")
    first.start("weft", "work", "serve", "idle", "--", "true")
    for name in "crashing", "homeless":
        first.run("weft", "service", "rm", name)
    gone(second, *keys)


def test_a_worker_that_is_stopped_is_not_reported_as_lost(cluster):
    host, = cluster.up(1, voters=1)
    worker = host.start("weft", "work", "serve", "jobs", "--timeout", "60s", "--", "true")
    worker.expect("serving")
    assert worker.stop() == 0
    host.start("weft", "events", "tail", "weft.service.*", "--from-start").expect("weft.service.removed")


@pytest.mark.full
def test_a_slow_crash_loop_and_a_task_that_no_worker_takes_are_shown(cluster):
    host, = cluster.up(1, voters=1)
    for queue, command in ("render", "true"), ("busy", "sleep 600"):
        host.start("weft", "work", "serve", queue, "--slots", 1, "--", *command.split()).expect("serving")
    host.run("weft", "work", "submit", "busy", "task")
    eventually(lambda: ask(host, "work", "status", "busy").get("running"))
    for queue in ["busy"] * 5 + ["render"]:
        host.run("weft", "work", "submit", queue, "task", "--capabilities", "gpu")
    supervise(host)
    apply(host, shell("loop", "sleep 1"), period="500ms")
    rows = shown(host, ("queue", "render"), ("process", "s/loop"))
    assert "no worker takes" in rows["queue", "render"]["text"] and ("queue", "busy") not in rows
    assert "keeps restarting" in rows["process", "s/loop"]["text"]
    host.start("weft", "work", "serve", "render", "--capabilities", "gpu", "--", "true")
    gone(host, ("queue", "render"))


@pytest.mark.full
@pytest.mark.skipif(os.geteuid() != 0, reason="only root can be a second user")
def test_under_rules_problems_show_without_their_names(cluster):
    (cluster.directory / "rules").write_text(json.dumps({"rules": [{"users": [USER], "read": ["config:weft"]}]}))
    host, = cluster.up(1, "--rules", "rules", "--allowed-uids", USER, "--http", 9470, voters=1)
    host.run("weft", "work", "submit", "payroll", "task")
    shown(host, ("queue", "payroll"))
    host.run("weft", "events", "emit", "weft.error", json.dumps({"fingerprint": "1", "service": "payroll"}))
    shown(host, ("service", "payroll"))
    for path in "metrics", "overview.json":
        eventually(lambda: all(text in get(host, path) for text in ("no worker", "see `weft errors`")), path)
        assert "payroll" not in get(host, path)
    report = host.run(*NOBODY, "top", "-n", 1).stdout
    assert "no worker" in report and "payroll" not in report
    assert "payroll" not in host.run(*NOBODY, "config", "ls", "-n", "weft").stdout


@pytest.mark.full
def test_the_trouble_of_members_and_their_programs_is_shown(cluster, program):
    first, silent, removed = cluster.up(3, "--http", 9470, "--cache-budget", "64M", "--cache-dir=", voters=1)
    cluster.kill(silent)
    first.run("weft", "raft", "remove", "h3")
    cluster.start(cluster.add("--cluster", "other"))
    lost = first.start(program("service"), "serve", "answer", "polled", "lost")
    lost.expect("registered")
    lost.kill()
    first.start(program("service"), "serve", "answer", "polled", "astray", env={"WEFT_MEMBER": "absent"})
    first.run("weft", "cache", "put", "--pin", "-", input="x" * (40 << 20))
    first.run("weft", "cache", "put", "-", input="y" * (40 << 20), check=False)
    first.run(program("state_filler"))
    first.run("weft", "config", "set", "large", "x" * 100000)
    first.run("weft", "config", "limits", "--quota", "64K")
    keys = (("member", "h2"), ("peer", "h3"), ("peer", "h4"), ("node", "astray"), ("cache", "memory"),
            ("state", "entries"), ("cluster", "weft"))
    shown(first, *keys)
    for kind, subject in (*keys, ("instance", "lost")):
        await_problem(first, kind, subject)
    await_problem(removed, "member", "h3")


@pytest.mark.full
@pytest.mark.skipif(os.geteuid() != 0, reason="only root can be a second user")
def test_mistakes_in_a_setup_are_shown(cluster, program):
    rules = [{"certificates": ["h1"], "write": ["config:*", "event:*"]}, {"users": [USER], "write": ["config:shop"]}]
    (cluster.directory / "rules").write_text(json.dumps({"rules": rules}))
    first, = cluster.up(1, "--rules", "rules", "--allowed-uids", USER, security="tls")
    cluster.join()  # it may not vote
    alone = cluster.add("--discovery", "etcd http://127.0.0.1:9470", "--http", 9470)  # its own page is no etcd
    cluster.start(alone)
    first.run(*NOBODY[:-1], program("leases"), "take")
    first.run(*(word.replace(str(USER), "4242") for word in NOBODY), "status", check=False)
    reissue(first, 0, 1)
    first.run("openssl", "ca", "-config", "ca.cnf", "-cert", "ca/ca.crt", "-keyfile", "ca/ca.key", "-gencrl",
              "-crlsec", 1, "-out", "h1/ca.crl")
    shown(first, ("Raft", "voters"), ("user", str(USER)), ("weftd", "admission"),
          ("CRL", str(cluster.directory / "h1")))
    await_problem(alone, "discovery", "http://127.0.0.1:9470")
    await_problem(alone, "member", "h3")


def check_alert(directory, name, series, labels, summary):
    """Of all the series, which are constant, one fires the alert."""
    alert = {"exp_labels": labels, "exp_annotations": {"summary": summary}}
    (directory / "test.yaml").write_text(json.dumps({
        "rule_files": [str(SOURCE / "apps/weftd/monitoring/alerts.yaml")],
        "tests": [{"interval": "1m", "input_series": [{"series": one, "values": f"{series[one]}x3"} for one in series],
                   "alert_rule_test": [{"eval_time": "3m", "alertname": name, "exp_alerts": [alert]}]}]}))
    subprocess.run(["promtool", "test", "rules", directory / "test.yaml"], check=True)


def test_a_problem_fires_an_alert_of_its_level(tmp_path):
    labels = {"instance": "h1", "kind": "queue", "subject": "jobs", "level": "critical"}
    series = "weft_problem{" + ",".join(f'{name}="{value}"' for name, value in labels.items()) + ',text="why"}'
    check_alert(tmp_path, "WeftProblem", {series: 1}, {**labels, "severity": "critical"},
                "queue jobs on h1 needs attention; weft top says why")


def test_a_link_that_is_down_fires_an_alert_unless_it_leads_to_a_seed(tmp_path):
    links = {"db": 0, "web": 1, "weft.anyone.1": 0}
    check_alert(tmp_path, "WeftLinkDown", {f'weft_link_up{{instance="h1",peer="{to}"}}': links[to] for to in links},
                {"peer": "db", "severity": "warning"}, "Links to db are down; weft top says from where")
