# SPDX-License-Identifier: Apache-2.0
"""Discovery through Consul and Kubernetes, against the answers that real_discovery.py has recorded."""
import json
import sys
import time
from pathlib import Path

import pytest

import discovery_helpers
from discovery_helpers import CONSUL, KUBERNETES, RECORDINGS, SLICES, make_certificate, start_member
from harness import eventually

FALLBACK = "static udp:10.77.0.1:7000"
SLICES_SOURCE = f"kubernetes weft server={KUBERNETES} account=account"


def replace(path, text):
    path.with_suffix(".new").write_text(text)
    path.with_suffix(".new").rename(path)


def reply(host, *rules):
    replace(host.directory / "replies.json", json.dumps(rules))


def start_server(host, *arguments):
    server = host.start(sys.executable, discovery_helpers.__file__, *arguments)
    server.expect("listening")
    return server


@pytest.fixture
def founder(host):
    start_member(host, 1, "static m1", "--founders", 1).expect("weftd is serving")


@pytest.fixture
def api_server(host, scratch):
    make_certificate(host, scratch / "account")
    (scratch / "account/namespace").write_text("shop")
    (scratch / "account/token").write_text("first")
    return start_server(host, 6443, "account/ca.crt", "server.key")


def test_a_member_registers_in_consul_and_finds_the_others_there(host, scratch, founder):
    (scratch / "token").write_text("\ufeffsecret\r\n")
    rules = [{"match": "GET /v1/health/service/weft?passing=true&stale ", "token": "secret",
              "recording": "consul-members"},
             {"match": "PUT", "token": "secret", "recording": "consul-done"}]
    reply(host, *rules)
    agent = start_server(host, 8500)
    member = start_member(host, 2, f"consul http://127.0.0.1:8499 {CONSUL} token=token ttl=1")
    member.expect("weftd is serving")
    member.expect("seeds 2")  # its own registration is no seed
    agent.expect("PUT /v1/agent/check/pass/service:weft%3Aweft%3Am2 200")
    sent = json.loads(agent.stdout.split("PUT /v1/agent/service/register 200 ")[1].splitlines()[0])
    recorded = json.loads((RECORDINGS / "consul-members.json").read_text())["body"]
    assert sent["Meta"] in [entry["Service"]["Meta"] for entry in recorded] and sent["Check"]["TTL"] == "1s"
    assert (sent["Address"], sent["Port"]) == ("10.77.0.2", 7000)

    reply(host, {"match": "check/pass", "times": 1, "recording": "consul-unknown-check"}, *rules)
    eventually(lambda: member.stderr.count("discovery announced") >= 2)
    assert agent.stdout.count("service/register") >= 2
    assert member.stop() == 0
    agent.expect("PUT /v1/agent/service/deregister/weft%3Aweft%3Am2 200")
    assert "secret" not in member.stderr


@pytest.mark.full
def test_instances_that_others_have_registered_in_consul_are_seeds(host, founder):
    reply(host, {"match": "/v1/health/service/other?", "recording": "consul-other"})
    agent = start_server(host, 8500)
    start_member(host, 2, f"consul {CONSUL} service=other register=no").expect("weftd is serving")
    assert "PUT" not in agent.stdout


def test_each_failure_of_consul_is_explained_and_the_next_source_is_used(host):
    failures = {  # Consul 1.7, which was recorded, gives only the first
        "needs service:write": {"recording": "consul-forbidden"},
        "ACLs hide all": {"status": 200, "body": [], "headers": {"X-Consul-Results-Filtered-By-ACLs": "true"}},
        "429: rate limit exceeded": {"status": 429, "body": "rate limit exceeded"},
        "500: No cluster leader": {"status": 500, "body": "No cluster leader"},
        "not a list of instances": {"status": 200, "body": {}},
    }
    reply(host, *({"match": f"/s{number}?", **rule} for number, rule in enumerate(failures.values())))
    start_server(host, 8500)
    sources = [f"consul {CONSUL} register=no service=s{number}" for number in range(len(failures))]
    member = start_member(host, 2, ", ".join([*sources, f"consul {CONSUL} token=missing", FALLBACK]), "--log", "debug")
    for text in *failures, "cannot read missing", "answer source static":
        member.expect(text)


def test_endpoint_slices_are_read_in_pages_with_a_token_that_rotates(host, scratch, founder, api_server):
    cursor = json.loads((RECORDINGS / "kubernetes-page-1.json").read_text())["body"]["metadata"]["continue"]
    reply(host, {"token": "first", "recording": "kubernetes-unauthorized"},
          {"match": "continue=", "times": 1, "recording": "kubernetes-expired"},
          {"match": f"{SLICES}&continue={cursor} ", "token": "second", "recording": "kubernetes-page-2"},
          {"match": f"{SLICES} ", "token": "second", "recording": "kubernetes-page-1"})
    member = start_member(host, 2, SLICES_SOURCE, "--log", "debug")
    member.expect("missing, expired or of another cluster")
    replace(scratch / "account/token", "second")
    member.expect("seeds 3")  # those that are not ready, but none that terminates
    member.expect("weftd is serving")
    statuses = [line.split()[2] for line in api_server.stdout.splitlines()[1:]]
    assert "200 410 200 200" in " ".join(statuses)


@pytest.mark.full
def test_each_failure_of_kubernetes_is_explained_and_the_next_source_is_used(host, scratch, api_server):
    reply(host, {"match": "/closed/", "recording": "kubernetes-forbidden"},
          {"match": "/busy/", "status": 429, "body": "Too many requests", "headers": {"Retry-After": "600"}},
          {"recording": "kubernetes-page-2"})
    make_certificate(host, scratch / "foreign")
    (scratch / "foreign/token").write_text("token")
    sources = [f"{SLICES_SOURCE} {option}" for option in
               ("namespace=closed", "namespace=busy", "port=raft", "namespace=untrusted account=foreign")]
    member = start_member(host, 2, ", ".join([*sources, FALLBACK]), "--log", "debug")
    for text in ("grant it list on endpointslices in namespace closed", "status 429", "no port named raft",
                 "certificate problem", "answer source static", "has asked for a pause"):
        member.expect(text)
    asked = api_server.stdout.count("/busy/")
    eventually(lambda: member.stderr.count("has asked for a pause") > 1)
    assert api_server.stdout.count("/busy/") == asked and "/untrusted/" not in api_server.stdout


@pytest.mark.virtual
def test_retry_after_pauses_a_source_for_at_most_a_minute(host, api_server):
    reply(host, {"status": 429, "body": "Too many requests", "headers": {"Retry-After": "600"}})
    start_member(host, 2, SLICES_SOURCE)
    api_server.expect("GET")
    time.sleep(55)
    assert api_server.stdout.count("GET") == 1
    time.sleep(55)
    assert api_server.stdout.count("GET") == 2


def test_without_a_usable_libcurl_only_the_sources_that_need_it_fail(host, scratch):
    first = start_member(host, 1, "static m1", "--founders", 1)
    first.expect("weftd is serving")
    assert "libcurl" not in Path(f"/proc/{first.pid}/maps").read_text()
    host.run("cc", "-shared", "-x", "c", "-", "-o", "libcurl.so.4", input="void curl_global_init(void) {}")
    member = start_member(host, 2, f"consul {CONSUL}, {FALLBACK}", env={"LD_LIBRARY_PATH": str(scratch)})
    member.expect("this source needs libcurl 7.66 or later")
    member.expect("weftd is serving")
