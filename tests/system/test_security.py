# SPDX-License-Identifier: Apache-2.0
"""Keys and certificates between real processes. tests/fabric/path/encryption_ut.c has the packet-level cases."""
import shutil
from pathlib import Path

import pytest

from harness import BUILD, eventually

PATIENT = {"WEFT_PEER_TIMEOUT": "1h", "WEFT_CONNECT_TIMEOUT": "1m"}
ADDRESS = "udp:127.0.0.1:7000"
TEXT = "a secret line of text\n" * 5000
CAPTURE = """
import socket, sys
tap = socket.socket(socket.AF_PACKET, socket.SOCK_RAW, socket.htons(3))
tap.bind(("eth0", 0))
print("capturing", flush=True)
with open("capture", "wb", buffering=0) as out:
    while True:
        out.write(tap.recv(65536))
"""


def write_key(host, name):
    path = host.directory / name
    path.touch(0o600)
    path.write_text(host.run("weft", "pki", "key").stdout)


def issue(host, name, out, ca="ca"):
    if not (host.directory / ca).exists():
        host.run("weft", "pki", "init", ca)
    host.run("weft", "pki", "issue", name, "--ca", ca, "--out", out)


def stream(near, far, to, listen, sending, receiving, near_env=None, far_env=None):
    receiver = far.start("weft", "recv", "--listen", listen, *receiving, "inbox", env={**PATIENT, **(far_env or {})})
    receiver.expect("listens on")
    sender = near.run("weft", "send", "--to", to, *sending, "inbox", input=TEXT, env={**PATIENT, **(near_env or {})})
    assert receiver.wait() == 0
    assert receiver.stdout == TEXT
    return sender, receiver


def await_more(sink, count):
    before = sink.stdout.count("got")
    eventually(lambda: sink.stdout.count("got") >= before + count, f"{count} more messages")


@pytest.mark.parametrize("mode,net", [("none", "udp"), ("key", "udp"), ("tls", "member")])
def test_a_capture_has_the_payload_only_without_keys(network, scratch, mode, net):
    near, far = network.host(), network.host()
    write_key(near, "key")
    issue(near, "client", "client")
    issue(near, "inbox", "inbox")
    sending = {"none": ("--security", "none"), "key": ("--key-file", "key"), "tls": ("--tls-dir", "client")}[mode]
    receiving = ("--tls-dir", "inbox") if mode == "tls" else sending
    to = listen = f"{net}:{far.address}:7000"
    if net == "member":  # the shared NICs have no keys
        for host in near, far:
            host.start("weft", "share", "--security", "none", f"udp:{host.address}:7000").expect(":7000")
        listen = "member:"
    far.start("/usr/bin/python3", "-c", CAPTURE).expect("capturing")
    stream(near, far, to, listen, sending, receiving)
    eventually(lambda: (scratch / "capture").stat().st_size > len(TEXT) // 4, "a capture")
    assert (b"secret line" in (scratch / "capture").read_bytes()) == (mode == "none")


@pytest.mark.full
@pytest.mark.skipif(not (BUILD / "libweft-dpdk.so").exists(), reason="built without DPDK")
def test_a_stream_crosses_dpdk(network):
    near, far = network.host(), network.host()
    write_key(near, "key")
    env = {"WEFT_DPDK_DEVICE": "net_af_packet0,iface=eth0", "WEFT_DPDK_HUGE_PAGES": "no", "WEFT_KEY_FILE": "key"}
    address = "dpdk:10.79.0.2:7000"
    stream(near, far, address, address, (), (), {**env, "WEFT_LISTEN": "dpdk:10.79.0.1:7000"}, env)


@pytest.fixture
def fips(host, program, scratch):
    """The variables for FIPS mode. Without OpenSSL's FIPS provider, weft is only told that the mode is on."""
    module = next(Path("/usr/lib").glob("*/ossl-modules/fips.so"), None)
    if not module:
        return {"LD_PRELOAD": str(program("claim_fips", "-shared", "-fPIC"))}
    host.run("openssl", "fipsinstall", "-module", module, "-section_name", "fips", "-out", "fips.cnf")
    settings = scratch / "fips.cnf"
    settings.write_text("openssl_conf=main\n[main]\nalg_section=evp\nproviders=list\n[evp]\nfips_mode=yes\n"
                        "[list]\nfips=fips\nbase=base\n[base]\nactivate=1\n" + settings.read_text())
    return {"OPENSSL_CONF": str(settings)}


@pytest.mark.parametrize("mode", ["key", "tls"])
def test_hosts_in_fips_mode_talk_to_each_other_and_to_others(host, fips, mode):
    write_key(host, "key")
    for name in "client", "inbox":
        issue(host, name, name)
    options = [("--key-file", "key") if mode == "key" else ("--tls-dir", name) for name in ("client", "inbox")]
    for sender, receiver in (fips, fips), (fips, {}), ({}, fips):  # the last takes a HelloRetryRequest
        stream(host, host, ADDRESS, ADDRESS, *options, sender, receiver)


def test_fips_mode_keeps_aes_256_gcm(host, fips):
    write_key(host, "key")
    fastest, fixed = (("--key-file", "key", "--security", f"key,cipher={name}") for name in ("fastest", "aes-128-gcm"))
    sender, _ = stream(host, host, ADDRESS, ADDRESS, fixed, fastest, {}, fips)
    assert "cannot agree on the cipher AES-128-GCM" in sender.stderr and "AES-256-GCM is used" in sender.stderr
    refused = host.start("weft", "recv", "--listen", ADDRESS, *fixed, "inbox", env=fips)
    assert refused.wait() != 0 and "FIPS mode has only AES-256-GCM" in refused.stderr


def test_top_and_perf_name_the_cipher(cluster):
    host, _ = cluster.up(2, "--security", "tls,cipher=aes-128-gcm")
    eventually(lambda: "AES-128-GCM" in host.run("weft", "top", "-n", 1).stdout, "the cipher of a link")
    write_key(host, "key")
    report = host.run("weft", "perf", "bw", "--driver", "udp", "--duration", "100ms",
                      env={"WEFT_KEY_FILE": "key", "WEFT_SECURITY": "key,cipher=aes-128-gcm"})
    assert "with AES-128-GCM" in report.stdout


def test_both_sides_say_why_a_handshake_fails(host):
    write_key(host, "one")
    write_key(host, "other")
    issue(host, "inbox", "inbox")
    issue(host, "client", "client")
    issue(host, "client", "foreign", ca="other-ca")
    shutil.copy(host.directory / "ca/ca.crt", host.directory / "foreign")
    (host.directory / "foreign/ca.crl").unlink()
    for sending, receiving, why in [
        ("--key-file=other", "--key-file=one", "wrong key"),
        ("--tls-dir=foreign", "--tls-dir=inbox", "unknown CA"),
        ("--tls-dir=client", "--tls-dir=client", "wrong name"),
        ("--tls-dir=client", "--key-file=one", "the same mode"),
        ("--security=none", "--key-file=one", "the same mode"),
        ("--key-file=one", "--security=none", "the same mode"),
    ]:
        receiver = host.start("weft", "recv", "--listen", ADDRESS, receiving, "inbox")
        receiver.expect("listens on")
        sender = host.run("weft", "send", "--to", ADDRESS, sending, "inbox", input=TEXT, env=PATIENT, check=False)
        assert sender.returncode == 1 and why in sender.stderr
        receiver.expect(why)
        receiver.kill()
        assert not receiver.stdout


def test_plain_text_needs_allow_plaintext_and_is_logged(host):
    write_key(host, "key")
    moving = ("--security", "key,allow-plaintext", "--key-file", "key")
    assert "has no keys" in stream(host, host, ADDRESS, ADDRESS, moving, ())[0].stderr
    assert "has no keys" in stream(host, host, ADDRESS, ADDRESS, (), moving)[1].stderr
    for other in moving, ("--key-file", "key"):
        assert not any("has no keys" in end.stderr for end in stream(host, host, ADDRESS, ADDRESS, moving, other))


def test_bad_settings_are_refused(host):
    write_key(host, "key")
    cases = [(("--security", "key"), "needs --key-file"), (("--security", "tls"), "needs --tls-dir"),
             (("--security", "none", "--key-file", "key"), "the credentials are for"),
             (("--key-file", "key", "--tls-dir", "."), "not both"),
             (("--security", "key,allow", "--key-file", "key"), "is not allow-plaintext")]
    if (BUILD / "libweft-verbs.so").exists():
        cases.append((("--key-file", "key", "--listen", "verbs:127.0.0.1:7000"), "use ud:ADDRESS"))
    for options, why in cases:
        done = host.run("weft", "recv", "--listen", ADDRESS, *options, "inbox", check=False)
        assert done.returncode == 2 and why in done.stderr
    env = {"WEFT_SECURITY": "none", "WEFT_KEY_FILE": "key"}
    done = host.run("weft", "send", "--to", ADDRESS, "inbox", input=TEXT, env=env, check=False)
    assert done.returncode == 2 and "unset one of them" in done.stderr


@pytest.mark.full
def test_a_certificate_is_replaced_under_traffic_and_then_revoked(network, scratch, program):
    near, far = network.host(), network.host()
    issue(near, "sink", "sink")
    issue(near, "client", "client")
    publish, address = program("publish", "-rdynamic"), f"udp:{far.address}:7000"
    sink = far.start(publish, 0, "sink", env={**PATIENT, "WEFT_LISTEN": address, "WEFT_TLS_DIR": "sink"})
    sender = near.start(publish, 8, "sink", env={**PATIENT, "WEFT_PEERS": f"sink={address}", "WEFT_TLS_DIR": "client"})
    sink.expect("got 8")

    def revoke(directory):
        near.run("weft", "pki", "revoke", f"{directory}/tls.crt", "--ca", "ca")
        shutil.copy(scratch / "ca/ca.crl", scratch / "new.crl")
        (scratch / "new.crl").rename(scratch / "sink/ca.crl")

    issue(near, "client", "new")
    (scratch / "client").rename(scratch / "old")
    (scratch / "new").rename(scratch / "client")
    sender.expect("reloaded")
    revoke("old")
    sink.expect("reloaded")
    await_more(sink, 3500)  # longer than an untrusted peer is given
    assert "lost" not in sender.stdout
    revoke("client")
    sink.expect("is no longer trusted")
    sender.expect("lost sink")
    sender.expect("revoked")


@pytest.mark.full
def test_a_link_ends_when_the_new_certificate_lacks_the_nodes_name(network, scratch, program):
    near, far = network.host(), network.host()
    issue(near, "client", "client")
    issue(near, "host", "sink")
    near.run("openssl", "req", "-key", "sink/tls.key", "-CA", "ca/ca.crt", "-CAkey", "ca/ca.key", "-subj", "/CN=host",
             "-addext", "subjectAltName=DNS:host,DNS:sink", "-out", "sink/tls.crt")
    publish, address = program("publish", "-rdynamic"), f"udp:{far.address}:7000"
    sink = far.start(publish, 0, "sink", env={**PATIENT, "WEFT_LISTEN": address, "WEFT_TLS_DIR": "sink"})
    sender = near.start(publish, 8, "sink", env={**PATIENT, "WEFT_PEERS": f"sink={address}", "WEFT_TLS_DIR": "client"})
    sink.expect("got 8")
    near.run("weft", "pki", "revoke", "sink/tls.crt", "--ca", "ca")
    issue(near, "host", "sink")
    sink.expect("reloaded")
    shutil.copy(scratch / "ca/ca.crl", scratch / "client")
    sender.expect("lost sink")


def test_a_restarted_receiver_behind_a_shared_nic_is_noticed(network, program):
    near, far = network.host(), network.host()
    write_key(near, "key")
    publish, address = program("publish", "-rdynamic"), f"udp:{far.address}:7000"
    env = {**PATIENT, "WEFT_KEY_FILE": "key"}
    far.start("weft", "share", address, env=env)
    first = far.start(publish, 0, "sink", env={**env, "WEFT_LISTEN": "member:"})
    sender = near.start(publish, 8, "sink", env={**env, "WEFT_PEERS": f"sink={address}"})
    first.expect("got 8")
    first.kill()
    far.start(publish, 0, "sink", env={**env, "WEFT_LISTEN": "member:"}).expect("got 8")
    assert "lost sink WEFT_EPEERRESET" in sender.stdout
