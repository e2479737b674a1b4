# SPDX-License-Identifier: Apache-2.0
"""`weft top`, weftd's HTTP server and its page, and the files for Prometheus and Grafana.

With WEFT_TEST_PICTURES=DIRECTORY, the tests of the page leave screenshots there.
"""
import fcntl
import http.server
import json
import os
import pty
import random
import re
import shutil
import signal
import socket
import struct
import subprocess
import tempfile
import termios
import threading
import time
import urllib.error
import urllib.parse
import urllib.request
from pathlib import Path

import pytest
from selenium import webdriver
from selenium.webdriver.chrome.service import Service

from cluster import Cluster
from harness import BUILD, SOURCE, Network, eventually
from seeds import SEED

pytestmark = pytest.mark.full
PORT = 9470
MONITORING = SOURCE / "apps/weftd/monitoring"
HOSTILE = "<img src=x onerror=document.title=1>\"'\x1b[2J\x9b\n\\"
DIRECT = urllib.request.build_opener(urllib.request.ProxyHandler({}))


def get(url, **options):
    """The status and the body; 0 if nothing listens."""
    try:
        with DIRECT.open(urllib.request.Request(url, **options), timeout=30) as response:
            return response.status, response.read().decode()
    except urllib.error.HTTPError as error:
        return error.code, error.read().decode()
    except urllib.error.URLError:
        return 0, ""


def top(host, *options):
    return json.loads(host.run("weft", "top", "--json", "-n", 1, "-i", "600ms", *options).stdout)


def problems(view):
    return {(problem["kind"], problem["subject"]) for problem in view["problems"]}


def start_trouble(network):
    """A lossy link, a blocked channel, an unhealthy service, and hostile text."""
    h1, h2, h3 = network.hosts
    network.switch.run("nft", "-f", "-", input="""table bridge loss {\nchain loss {
        type filter hook forward priority 0
        iifname "h2" oifname "h3" numgen random mod 5 0 drop\n}\n}\n""")
    h3.start("weft", "sub", "prices.>", stdout=subprocess.DEVNULL)
    h1.start("weft", "sub", "prices.>", stdout=subprocess.DEVNULL)
    h2.start("sh", "-c", "while echo 42; do sleep 0.02; done | weft pub prices.gold")
    h1.start("weft", "recv", "archive", stdout=subprocess.PIPE)  # never read
    h1.start("sh", "-c", "weft send --wait archive </dev/zero")
    h1.start("weft", "registry", "register", "shop/web", "--", "sleep", "infinity")
    h3.start("weft", "registry", "register", "shop/db", "--peer", "absent", "--probe", "ping",
             "--", "sleep", "infinity", env={"WEFT_KEY_FILE": "h3.key"})


@pytest.fixture(scope="module")
def cluster():
    """Three members in trouble. The tests' own namespace is on their bridge."""
    with tempfile.TemporaryDirectory(prefix="weft-") as directory:
        network = Network(Path(directory))
        members = Cluster(network)
        try:
            for host in members.create(3, "--probe-interval", "1s"):
                host.url = f"http://{host.address}:{PORT}"
                members.start(host, "--http", f"{host.address}:{PORT},allow-plaintext")
            network.switch.run("ip", "link", "add", "tests", "up", "master", "br0", "type", "veth",
                               "peer", "name", "eth0", "netns", os.getpid())
            subprocess.run(["ip", "-batch", "-"], input=b"addr add 10.77.0.254/24 dev eth0\nlink set eth0 up\n",
                           check=True)
            # Early, because Prometheus waits five seconds before its first scrape.
            network.prometheus = start_prometheus(network)
            for host in network.hosts:
                eventually(lambda: get(f"{host.url}/readyz") == (200, "serving\n"), f"{host.name} is ready")
            start_trouble(network)
            yield network
        finally:
            network.close()


def start_prometheus(network):
    targets = [{"targets": [f"{host.address}:{PORT}" for host in network.hosts]}]
    (network.directory / "prometheus.yaml").write_text(json.dumps({
        "global": {"scrape_interval": "1s", "evaluation_interval": "1s"}, "rule_files": [f"{MONITORING}/alerts.yaml"],
        "scrape_configs": [{"job_name": "weft", "static_configs": targets}]}))
    network.hosts[0].start("prometheus", f"--config.file={network.directory}/prometheus.yaml",
                           f"--storage.tsdb.path={network.directory}/prometheus",
                           "--web.listen-address=10.77.0.1:9090")
    return "http://10.77.0.1:9090"


@pytest.fixture(scope="module")
def browser():
    options = webdriver.ChromeOptions()
    flags = ("headless disable-gpu disable-quic no-first-run disable-background-networking disable-component-update "
             "disable-sync no-proxy-server disable-dev-shm-usage hide-scrollbars window-size=1400,1000")
    for flag in flags.split() + ["no-sandbox"] * (os.geteuid() == 0):
        options.add_argument(f"--{flag}")
    with webdriver.Chrome(service=Service(shutil.which("chromedriver")), options=options) as driver:
        driver.execute_cdp_cmd("Emulation.setTimezoneOverride", {"timezoneId": "Asia/Tokyo"})
        yield driver


def texts(browser, selector):
    """In one step, because the page replaces its elements every second."""
    return browser.execute_script("return [...document.querySelectorAll(arguments[0])].map(e => e.textContent)",
                                  selector)


def finish_page(browser, name):
    assert browser.execute_script("return document.body.scrollWidth <= window.innerWidth")
    assert [line for line in browser.get_log("browser") if line["source"] != "network"] == []
    if directory := os.environ.get("WEFT_TEST_PICTURES"):
        time.sleep(30)  # to fill the charts
        height = browser.execute_script("return document.body.scrollHeight")
        browser.set_window_size(1400, height + 150)
        browser.save_screenshot(f"{directory}/{name}.png")
    browser.get("about:blank")


def test_the_page_shows_the_lossy_link_the_blocked_channel_and_the_failing_service(cluster, browser):
    browser.get(cluster.hosts[0].url)
    expected = {"h2 → h3", "weft.stream on h1", "shop/db"}
    eventually(lambda: expected <= set(texts(browser, "#problems b")), "the page names the problems")
    eventually(lambda: texts(browser, "#links tr:nth-child(2).critical td")[:2] == ["h2", "h3"], "the worst link")
    for picture in ("#matrix .cell", "#topology .edge"):
        eventually(lambda: [text[:7] for text in texts(browser, f"{picture}.critical")] == ["h2 → h3"], picture)
    eventually(lambda: texts(browser, "#members td:nth-child(2)") == ["alive"] * 3, "all members")
    assert texts(browser, "#status + section h2") == ["Members"] and texts(browser, ".folded #rollouts") == ["None."]
    assert "prices.gold" in texts(browser, "#topics td")
    assert len(texts(browser, "#cache tr")) == 1 + 3
    assert re.fullmatch(r"\(\d+ internal\)", texts(browser, "#channels td:first-child")[-1])
    for is_listed in True, False:
        browser.execute_script("internal.click()")
        assert ("weft.mesh.control" in texts(browser, "#channels td")) == is_listed
    # Only now, because the page shows only recent errors.
    for kind, data in (("weft.error", {"fingerprint": "2", "service": "web", "message": "cannot take the order"}),
                       ("order.shipped", {"order": 17, "to": "Oslo"})):
        cluster.hosts[0].run("weft", "events", "emit", kind, json.dumps(data))
    eventually(lambda: texts(browser, "#services .warning td:first-child") == ["shop/web"], "the service with errors")
    eventually(lambda: "order: 17, to: Oslo" in texts(browser, "#events td"), "the event")
    finish_page(browser, "3")


def test_top_names_the_same_problems_from_any_member(cluster):
    h1, _, h3 = cluster.hosts
    expected = {("link", "h2 -> h3"), ("channel", "weft.stream on h1"), ("service", "shop/db")}
    eventually(lambda: expected <= problems(top(h3)), "weft top names the problems")
    local = top(h1, "--local")
    assert [member["name"] for member in local["members"]] == ["h1"]
    assert ("channel", "weft.stream on h1") in problems(local)
    folded, listed = (h1.run("weft", "top", "-n", 1, "-i", "1ms", *option).stdout
                      for option in ([], ["--show-internal"]))
    assert " internal)" in folded and "\nweft.mesh" not in folded
    assert listed.index("\nweft.stream") < listed.index("\nweft.mesh")


def test_a_service_whose_last_instance_died_stays_a_problem(cluster):
    h1, h2, _ = cluster.hosts
    instance = h2.start("weft", "registry", "register", "shop/mail", "--", "sleep", "infinity")
    eventually(lambda: h1.run("weft", "events", "query", "weft.service.added", "--correlation", "shop/mail",
                              check=False).stdout, "it is registered")
    instance.kill()
    expected = {"level": "critical", "kind": "service", "subject": "shop/mail",
                "text": "has lost its last instance, on h2"}
    eventually(lambda: expected in top(h1)["problems"], "weft top names the service")


def test_top_does_not_call_a_host_healthy_if_it_sees_nothing(host):
    assert problems(top(host, "--local")) == {("monitoring", "metrics")}


def test_a_warning_event_reads_as_a_sentence(host):
    host.weftd("--founders", 1)
    host.await_cluster()
    host.start("weft", "registry", "register", "db", "--peer", "absent", "--probe", "ping", "--", "sleep", "infinity")
    sentence = r"default/db .* fails its probe on channel ping: [a-z ]+; it is not picked until one passes"
    eventually(lambda: any(re.fullmatch(sentence, event["details"]) for event in top(host)["events"]))


def read_screen(host, rows, columns):
    """The first frame that weft top draws on a terminal."""
    master, terminal = pty.openpty()
    fcntl.ioctl(terminal, termios.TIOCSWINSZ, struct.pack("4H", rows, columns, 0, 0))
    process = host.start("weft", "top", stdout=terminal, env={"NO_COLOR": "1"})
    os.close(terminal)
    output = b""
    while b"\x1b[J" not in output:
        output += os.read(master, 65536)
    assert process.stop(signal.SIGINT) == 0
    os.close(master)
    return output.split(b"\x1b[H")[2].split(b"\x1b[J")[0].replace(b"\x1b[K", b"").decode().splitlines()


def test_hostile_text_stays_text_in_the_page_and_the_terminal(cluster, browser):
    h1, h2, _ = cluster.hosts
    error = json.dumps({"fingerprint": "1", "service": HOSTILE, "message": HOSTILE, "origin": "db"})
    h2.run("weft", "events", "emit", "order.paid", HOSTILE)
    h2.run("weft", "events", "emit", "weft.error", error)
    browser.get(h2.url)
    for selector in ("#events td", "#errors td", "#problems b"):
        eventually(lambda: HOSTILE in texts(browser, selector), selector)
    assert texts(browser, "main img") == [] and browser.title != "1"
    browser.get("about:blank")

    report = eventually(lambda: re.match(r"(?s).*order\.paid.*", h1.run("weft", "top", "-n", 1, "-i", "1ms").stdout))[0]
    assert "<img src=x onerror=document.title=1>\"'?[2J??\\\n" in report
    assert re.fullmatch(r"[ -~\n]*", report)
    screen = read_screen(h1, 24, 80)
    assert len(screen) < 24 and all(re.fullmatch(r"[ -~]{0,79}", line) for line in screen)
    assert any(line.startswith("MEMBER") for line in screen)


def test_the_page_shows_advice_and_the_progress_of_a_rollout(cluster, browser):
    h1 = cluster.hosts[0]
    for path, value in (("adaptive/rollout", "off"), ("adaptive/interval_ms", 200), ("rollout/key", "shop/batch"),
                        ("rollout/state", "{phase: canary, step: 1, steps: [5, 20]}")):
        h1.run("weft", "config", "set", "-n", "weft", path, value)
    browser.get(h1.url)
    eventually(lambda: texts(browser, "#rollout") == ["shop/batch: canary on 20 % of the hosts"], "the progress")
    eventually(lambda: any("packet loss: " in text for text in texts(browser, "#advice td")), "the lossy link")
    h1.run("weft", "config", "delete", "-n", "weft", "adaptive/interval_ms")
    finish_page(browser, "advice")


def test_the_server_only_reads(cluster):
    url = cluster.hosts[0].url
    assert get(f"{url}/healthz")[0] == 200
    assert get(f"{url}/healthz", method="HEAD") == (200, "")
    assert get(f"{url}/metrics", method="POST", data=b"x")[0] == 405
    assert get(f"{url}/../../etc/passwd")[0] == 404


def test_clients_that_stall_hold_up_neither_the_member_nor_other_clients(cluster):
    h1, h2, _ = cluster.hosts
    stalled = []
    for request in [b"GET /metr"] * 8 + [b"GET /metrics HTTP/1.1\r\nHost: h1\r\n\r\n" * 400] * 2:
        stalled.append(socket.socket())
        stalled[-1].setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 1024)
        stalled[-1].connect((h1.address, PORT))
        stalled[-1].sendall(request)
    eventually(lambda: int(h1.run("ss", "-Htn", f"sport = {PORT}", "dport", "=", stalled[-1].getsockname()[1])
                           .stdout.split()[2]) > 10000, "the server cannot get rid of its responses")
    h1.run("weft", "config", "set", "answer", "42", "--timeout", "30s")
    h2.run("weft", "ping", "h1", "--count", 1, "--timeout", "30s")
    assert get(f"{h1.url}/healthz")[0] == 200
    for client in stalled:
        client.close()


def promql(cluster, expression):
    status, body = get(f"{cluster.prometheus}/api/v1/query?{urllib.parse.urlencode({'query': expression})}")
    assert status in (0, 200, 503), body
    return [series["metric"] for series in json.loads(body)["data"]["result"]] if status == 200 else []


def test_prometheus_scrapes_the_cluster_and_the_rules_and_panels_find_the_trouble(cluster):
    for name in "published", "missed":
        eventually(lambda: promql(cluster, f"weft_topic_{name}_messages_total"), "the topic is in use")
    pages = [get(f"{host.url}/metrics")[1] for host in cluster.hosts]
    subprocess.run(["promtool", "check", "metrics"], input=pages[0].encode(), check=True)
    known = set(re.findall(r"weft_\w+", "".join(pages))) | {"weft_problem"}  # which has no series until one is raised
    known.add("weft_trace_dropped_spans_total")
    known.add(eventually(lambda: promql(cluster, "weft_cluster_degraded"), "the leader's verdict")[0]["__name__"])
    subprocess.run(["promtool", "check", "rules", MONITORING / "alerts.yaml"], check=True)
    for name in ("alerts.yaml", "dashboard.json"):
        assert set(re.findall(r"weft_\w+", (MONITORING / name).read_text())) <= known
    eventually(lambda: len(promql(cluster, "weft_raft_has_leader == 1")) == 3, "all members are scraped")

    def loss_alerts():
        alerts = json.loads(get(f"{cluster.prometheus}/api/v1/alerts")[1])["data"]["alerts"]
        return [alert["annotations"]["summary"] for alert in alerts if alert["labels"]["alertname"] == "WeftPacketLoss"]
    eventually(lambda: ["from h2 to h3" in text for text in loss_alerts()] == [True], "one alert names the hosts")
    for panel in json.loads((MONITORING / "dashboard.json").read_text())["panels"]:
        for target in panel["targets"]:
            expression = target["expr"].replace("$instance", ".*").replace("$__rate_interval", "1m")
            found = eventually(lambda: promql(cluster, expression), f"panel {panel['title']} has data")
            legend = re.findall(r"{{(\w+)}}", target.get("legendFormat", ""))
            assert len({tuple(series[label] for label in legend) for series in found}) == len(found)
            assert {series.get("channel") for series in found} <= {None, "ping", "weft.stream"}


def test_a_cable_that_loses_packets_to_and_from_all_peers_is_one_alert(scratch):
    series = {f'weft_raft_term{{job="weft", instance="i{n}", node="h{n}"}}': "1+0x20" for n in (1, 2, 3)}
    for a, b, lost in (1, 2, 200), (2, 1, 150), (2, 3, 100), (3, 2, 50), (1, 3, 0):
        for port, peer in enumerate([f"h{b}", f"h{b}/mesh", "shop-*"]):
            labels = f'{{job="weft", instance="i{a}", peer="{peer}", address="[fd00::{b}]:{port}"}}'
            for name, step in ("sent_packets", 1000), ("lost_packets", lost), ("spurious_losses", 0):
                series[f"weft_path_{name}_total{labels}"] = f"0+{step}x20"
            series[f"weft_path_info{labels}"] = "1+0x20"
            if (a, b) == (2, 1):  # it becomes the worst pair after the alert has begun
                series[f"weft_path_lost_packets_total{labels}"] = "0+150x6 1200+300x13"
    summary = "Packet loss: 30% from h2 to h1, 20% from h1 to h2, 10% from h2 to h3, 5% from h3 to h2"
    labels = {"job": "weft", "severity": "warning", "instance": "i1", "peer": "h2", "peer_ip": "[fd00::2]"}
    alert = {"exp_labels": labels, "exp_annotations": {"summary": summary}}
    (scratch / "test.yaml").write_text(json.dumps({"rule_files": [f"{MONITORING}/alerts.yaml"], "tests": [{
        "interval": "30s", "input_series": [{"series": key, "values": value} for key, value in series.items()],
        "alert_rule_test": [{"eval_time": "6m", "alertname": "WeftPacketLoss", "exp_alerts": [alert]}]}]}))
    subprocess.run(["promtool", "test", "rules", scratch / "test.yaml"], check=True)


def test_short_lived_clients_add_no_series_of_their_own(cluster):
    h1, names = cluster.hosts[0], []
    for number in range(6):
        client = h1.start("weft", "sub", f"visit.{'abcdef'[number]}")
        page = eventually(lambda: f"visit.{'abcdef'[number]}" in (text := get(f"{h1.url}/metrics")[1]) and text)
        names.append(set(re.findall(r'(?:node|peer)="((?:topics|weft|control)-\d[^"/]*)', page)))
        client.stop()
    assert set.union(*names[3:]) <= set.union(*names[:3]) and 'node="topics-*-*"' in page
    subprocess.run(["promtool", "check", "metrics"], input=page.encode(), check=True)


def test_a_killed_member_is_missing_and_a_problem(cluster):
    """The last test of this cluster."""
    h1, _, h3 = cluster.hosts
    h3.member.kill()
    view = eventually(lambda: (view := top(h1, "--timeout", "300ms"))["missing"] == ["h3"] and view, "h3 is missing")
    assert ("member", "h3") in problems(view)


def generate_view(count):
    draw = random.Random(SEED)
    members = [{"name": f"host{i}", "state": "alive", "zone": f"rack{i // 32}", "role": "mirror", "health": "well",
                "addresses": f"udp:10.0.{i // 32}.{i % 32}:7000", "sent_per_s": draw.randrange(10 ** 6),
                "cache_bytes": draw.randrange(2 ** 34), "cache_budget_bytes": 2 ** 34} for i in range(count)]
    members[0]["role"] = "leader"
    members[77].update(state="dead", missing=True, level="critical")
    links = [{"host": f"host{a}", "name": f"host{b}", "neighbour": n < 6, "loss": 0,
              "bytes_per_s": draw.randrange(10 ** 8),
              "rtt_ns": draw.randrange(20000, 40000) * (1 if a // 32 == b // 32 else 8)}
             for a in range(count) for n, b in enumerate(draw.sample(range(count), 16)) if a != b]
    links.insert(0, {"host": "host141", "name": "host23", "loss": 0.1, "rtt_ns": 90000, "level": "critical"})
    found = [{"level": "critical", "kind": "member", "subject": "host77", "text": "is dead"},
             {"level": "critical", "kind": "link", "subject": "host141 -> host23", "text": "loses 10 % of its packets"}]
    found += [{"level": "warning", "kind": "CRL", "subject": "ca", "text": f"is old (from {name})", "host": name}
              for name in "abcdefg"]
    return {"scope": "cluster", "cluster": "large", "member": "host1", "leader": "host0", "time_ms": 1, "totals": {},
            "members": members, "links": links, "problems": found,
            **{table: [] for table in ("channels", "topics", "services", "errors", "events")}}


def test_with_256_members_the_trouble_is_labelled_and_lost_contact_is_shown(browser, scratch):
    shutil.copytree(SOURCE / "apps/weftd/page", scratch, dirs_exist_ok=True)
    evidence = [{"metric": "loss", "unit": "ratio", "value": 0.079, "baseline": 0.001}, None]
    decisions = [{"time_ms": 0, "policy": policy, "outcome": "advised", "summary": HOSTILE, "evidence": evidence}
                 for policy in ("health", "anomaly", "rollout")]
    (scratch / "overview.json").write_text(json.dumps({**generate_view(256), "decisions": decisions}))

    def handler(*arguments):
        return http.server.SimpleHTTPRequestHandler(*arguments, directory=scratch)
    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), handler) as server:
        threading.Thread(target=server.serve_forever, args=(0.05,), daemon=True).start()
        url = f"http://127.0.0.1:{server.server_port}/"
        browser.get(url)
        eventually(lambda: len(texts(browser, "#topology .node")) == 256, "the topology is drawn")
        assert set(texts(browser, "#topology text")) == {"host141", "host23", "host77"}
        assert set(texts(browser, "#matrix text")) == {"host141", "host23", "host77"}
        assert texts(browser, "#problems .warning") == ["CRLcais old (from a, b, c, d, e and 2 more)"]
        assert texts(browser, "#members td")[0] == "host77"
        assert texts(browser, "#advice td")[0] == "00:00:00Z"
        for table in ("#advice", "#anomalies", "#rollouts"):
            assert texts(browser, f"{table} td")[-3:] == ["advised", HOSTILE, "loss: 7.9 % against 0.1 %"]
        assert texts(browser, "main img") == []
        type_in = "filter.value = arguments[0]; filter.dispatchEvent(new Event('input'))"  # faster than send_keys
        browser.execute_script(type_in, "rack3")
        assert len(texts(browser, "#members tr")) == 1 + 32
        browser.execute_script(type_in, "")
        if "WEFT_TEST_PICTURES" in os.environ:
            finish_page(browser, "256")
            browser.get(url)
        (scratch / "overview.json").unlink()
        eventually(lambda: browser.find_element("id", "offline").is_displayed(), "the page says that it has no data")
        browser.get("about:blank")
        server.shutdown()


def fetch(host, path):
    """From a server on the host's loopback interface."""
    script = rf"exec 3<>/dev/tcp/127.0.0.1/{PORT} && printf 'GET {path} HTTP/1.0\r\n\r\n' >&3 && cat <&3"
    header, _, body = host.run("bash", "-c", script, check=False).stdout.partition("\n\n")
    return int(header.split()[1]) if header else 0, body


def test_a_member_without_a_cluster_is_healthy_but_not_ready(host):
    member = host.weftd("--http", PORT)
    eventually(lambda: fetch(host, "/readyz") == (503, "looking for its cluster\n"), "it is not ready")
    assert fetch(host, "/healthz")[0] == 200
    view = json.loads(eventually(lambda: (response := fetch(host, "/overview.json"))[0] == 200 and response[1]))
    assert ("cluster", "weft") in problems(view)
    taken = host.run("weftd", "--name", "other", "--http", PORT, check=False)
    assert taken.returncode == 1 and "cannot listen on 9470: Address already in use" in taken.stderr
    assert member.stop() == 0


def test_access_rules_keep_services_and_events_off_the_page(host, scratch):
    (scratch / "rules.yaml").write_text('rules:\n  - users: [1001]\n    read: ["registry:*"]\n')
    host.weftd("--http", PORT, "--founders", 1, "--rules", "rules.yaml")
    host.await_cluster()
    host.start("weft", "registry", "register", "secret", "--", "sleep", "infinity")
    eventually(lambda: json.loads(host.run("weft", "top", "--json", "-n", 1, "-i", "1ms").stdout)["services"])
    view = json.loads(eventually(lambda: (response := fetch(host, "/overview.json"))[0] == 200 and response[1]))
    assert view["restricted"] and view["services"] == view["events"] == [] and view["members"]


@pytest.mark.parametrize("options, complaint", [
    (["--http", "[::1]:9470", "--key-file", "/key"], ""),
    (["--http", "10.0.0.1:9470,allow-plaintext", "--key-file", "/key"], ""),
    (["--http", "10.0.0.1:9470", "--key-file", "/key"], "the cluster is encrypted, but HTTP is not"),
    *[(["--http", text], "is not PORT, localhost:PORT, IPV4:PORT or [IPV6]:PORT")
      for text in (":", "65536", "h1:80", "[:80", "80,")]])
def test_the_address_is_checked(options, complaint):
    done = subprocess.run([BUILD / "apps/weftd/weftd", "-t", *options], capture_output=True, text=True)
    assert done.returncode == (2 if complaint else 0) and complaint in done.stderr
