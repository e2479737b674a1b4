# SPDX-License-Identifier: Apache-2.0
"""`weft selftest` between two hosts, on a healthy network and on faulty ones."""
import json
import signal

import pytest

QUICK = ["--duration", "20ms", "--max-size", "2000"]


@pytest.fixture
def pair(network):
    hosts = network.host(), network.host()
    for host in hosts:
        host.env.update(WEFT_CONNECT_TIMEOUT="30s", WEFT_PEER_TIMEOUT="30s")
    return hosts


def make_key(host, name):
    host.run("sh", "-c", f"umask 077 && weft pki key >{name}")


def listen(host, *options):
    listener = host.start("weft", "selftest", "--listen", "udp::7000", *options)
    listener.expect("listens on")
    return listener


def selftest(host, to, *options, env=None):
    """Returns the exit status, the report, and the last check of each name."""
    done = host.run("weft", "selftest", "--to", to, "--json", *QUICK, *options, check=False, env=env)
    report = json.loads(done.stdout)
    print(*report["checks"], *report["log"], sep="\n")
    assert report == json.loads((host.directory / "weft-selftest.json").read_text())
    assert done.returncode == ["ok", "warn", "fail"].index(report["worst"])
    return done.returncode, report, {check["name"]: check for check in report["checks"]}


def test_two_addresses_pass_with_a_key_that_stays_out_of_the_report(pair, scratch):
    client, server = pair
    server.run("ip", "addr", "add", "10.77.0.102/24", "dev", "eth0")
    make_key(client, "secret.key")
    listener = listen(server, "--key-file", "secret.key")
    status, report, checks = selftest(client, f"udp:{server.address}:7000+udp:10.77.0.102:7000", "--key-file",
                                      "secret.key",
                                      env={"WEFT_DPDK_DEVICE": "net_memif0,secret=hunter2"})
    assert status < 2 and len(report["checks"]) == 15
    # A stalled machine may drop packets, so loss may warn.
    assert all(check["result"] == "ok" for check in report["checks"] if check["name"] != "loss")
    assert checks["mtu"]["payload_to_listener_bytes"] > 1400 and checks["throughput"]["bytes_per_second"] > 0
    assert report["listener"]["version"] == report["client"]["version"]
    text = json.dumps(report)
    key = (scratch / "secret.key").read_text().split()[-1]
    assert all(secret not in text for secret in ["hunter2", "secret.key", key])
    assert listener.stop(signal.SIGINT) == 0


def test_a_switch_with_a_small_mtu_is_found(pair, network):
    client, server = pair
    for host in pair:
        host.run("ip", "link", "set", "eth0", "gso_max_segs", "1")  # veth would pass a burst whole
    network.switch.run("ip", "link", "set", server.name, "mtu", "1300")
    listen(server, "--security", "none")
    status, _, checks = selftest(client, f"udp:{server.address}:7000", "--security", "none", "--max-size", "64")
    assert status == 1 and checks["throughput"]["result"] == "ok" and checks["failover"]["result"] == "skip"
    assert checks["mtu"]["result"] == "warn" and checks["mtu"]["payload_to_listener_bytes"] <= 1300


def test_loss_is_found(pair):
    client, server = pair
    server.run("nft", "-f", "-", input="table inet t { chain c { type filter hook input priority 0; "
               "udp dport 7000 numgen inc mod 25 == 24 drop; }; }")
    listen(server, "--security", "none")
    status, _, checks = selftest(client, f"udp:{server.address}:7000", "--security", "none", "--max-size", "64")
    assert status == 1 and checks["loss"]["result"] == "warn" and checks["loss"]["lost_percent"] > 0.5


def test_a_wrong_key_fails_and_is_reported(pair):
    client, server = pair
    for name in ("one.key", "other.key"):
        make_key(client, name)
    listen(server, "--key-file", "one.key")
    status, report, checks = selftest(client, f"udp:{server.address}:7000", "--key-file", "other.key")
    assert status == 2 and checks["connect"]["result"] == "fail" and "sizes" not in checks
    assert report["listener"] is None


def test_an_error_that_quotes_the_dpdk_device_hides_its_secret(network):
    env = {"WEFT_LISTEN": "dpdk:10.77.0.8:7000", "WEFT_DPDK_DEVICE": "10.77.0.7=net_memif0,secret=hunter2"}
    status, report, checks = selftest(network.host(), "dpdk:10.77.0.9:7000", "--security", "none", env=env)
    if "libweft-dpdk" in checks["connect"]["detail"]:
        pytest.skip("built without DPDK")
    assert status == 2 and "secret=***" in checks["connect"]["detail"] and "hunter2" not in json.dumps(report)


def test_an_unknown_host_is_named(network):
    status, _, checks = selftest(network.host(), "udp:nowhere.invalid:7000", "--security", "none")
    assert status == 2 and '"nowhere.invalid" cannot be resolved' in checks["connect"]["detail"]


@pytest.mark.full
def test_all_sizes_pass_with_certificates(pair):
    client, server = pair
    client.run("weft", "pki", "init")
    for host in pair:
        client.run("weft", "pki", "issue", host.name)
    listen(server, "--tls-dir", server.name)
    done = client.run("weft", "selftest", "--to", f"udp:{server.address}:7000", "--tls-dir", client.name, "--duration",
                      "20ms", check=False)
    assert done.returncode < 2
    assert "ok    sizes       0 to 16777216 bytes" in done.stdout or "too slow to check larger" in done.stdout
