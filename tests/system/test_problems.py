# SPDX-License-Identifier: Apache-2.0
"""States that need an operator show in `weft top`, on the page and in a metric with an alert (docs/monitoring.md)."""
import json
import signal
import subprocess
import time

import pytest

from cluster import ask
from harness import SOURCE, eventually


def problems(host):
    view = ask(host, "top", "-n", 1)
    return {(row["kind"], row["subject"]): row for row in view["problems"]} if view and not view["missing"] else None


def shown(host, *keys):
    return eventually(lambda: set(keys) <= set(rows := problems(host) or {}) and rows, f"the problems {keys}")


def gone(host, *keys):
    eventually(lambda: (rows := problems(host)) is not None and not set(keys) & set(rows), f"the end of {keys}")


def get(host, path):
    return host.run("curl", "-s", "--noproxy", "*", f"http://127.0.0.1:9470/{path}").stdout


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
    first, second = cluster.up(2, "--rules", rules, "--cache-budget", "64M", voters=1)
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


def test_a_problem_fires_an_alert_of_its_level(tmp_path):
    labels = {"instance": "h1", "kind": "queue", "subject": "jobs", "level": "critical"}
    series = "weft_problem{" + ",".join(f'{name}="{value}"' for name, value in labels.items()) + ',text="why"}'
    alert = {"exp_labels": {**labels, "severity": "critical"},
             "exp_annotations": {"summary": "queue jobs on h1 needs attention; weft top says why"}}
    (tmp_path / "test.yaml").write_text(json.dumps({
        "rule_files": [str(SOURCE / "apps/weftd/monitoring/alerts.yaml")],
        "tests": [{"interval": "1m", "input_series": [{"series": series, "values": "1 1 1"}],
                   "alert_rule_test": [{"eval_time": "2m", "alertname": "WeftProblem", "exp_alerts": [alert]}]}]}))
    subprocess.run(["promtool", "test", "rules", tmp_path / "test.yaml"], check=True)
