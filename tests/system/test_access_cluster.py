# SPDX-License-Identifier: Apache-2.0
"""Clusters with credentials (docs/operate/access.md): who can join, what the wire shows, rotation and migration."""
import json
import os
import subprocess

import pytest

from access_helpers import NOBODY, USER
from cluster import all_alive, await_states, states, write_secret
from harness import eventually

RELOADED = "reloaded the credentials"
PATIENT = "--probe-interval", "1s"


class Load:
    """Numbered messages on a topic, writes, and calls of a service, all from one host to another."""

    def __init__(self, near, far, service):
        self.near, self.far, self.sent = near, far, 0
        self.subscriber = far.start("weft", "sub", "load")
        self.publisher = near.start("weft", "pub", "--wait", 1, "load", stdin=subprocess.PIPE)
        self.server = far.start(service, "serve", "far", "control", env={"VERBOSE": "1"})
        self.caller = near.start(service, "call", 1000, "polled", env={"VERBOSE": "1"})
        self.caller.expect("far got 1000")

    def step(self):
        self.publisher.popen.stdin.write("".join(f"{self.sent + i}\n" for i in range(100)).encode())
        self.publisher.popen.stdin.flush()
        self.sent += 100
        self.near.run("weft", "config", "set", "sent", self.sent)

    def until(self, condition, what):
        eventually(lambda: self.step() or condition(), what)

    def check(self):
        self.step()
        self.publisher.popen.stdin.close()
        assert self.publisher.wait() == 0
        self.subscriber.expect(f"\n{self.sent - 1}\n")
        assert self.subscriber.stdout.split() == [str(number) for number in range(self.sent)]
        assert self.far.run("weft", "config", "get", "sent").stdout == f"{self.sent}\n"
        assert self.caller.stdout.endswith("far got 1000\n") and "WEFT_E" not in self.caller.stdout


@pytest.mark.ci
@pytest.mark.parametrize("mode", ["key", *(pytest.param(mode, marks=pytest.mark.full) for mode in ("none", "tls"))])
def test_a_capture_shows_payloads_only_without_security(cluster, network, program, mode):
    first, learner, mirror = cluster.create(3, *PATIENT, voters=1, mirrors=1, security=mode)
    file = cluster.directory / "capture"
    capture = network.switch.start("dumpcap", "-q", "-i", "h1", "-i", "h2", "-i", "h3", "-w", file)
    capture.expect("File:")
    for host in cluster.hosts:
        cluster.start(host)
    cluster.await_ready()
    mirror.run("weft", "config", "set", "key", "config-payload")
    assert learner.run("weft", "config", "get", "key").stdout == "config-payload\n"
    subscriber = learner.start("weft", "sub", "-n", 1, "topic-name")
    mirror.run("weft", "pub", "--wait", 1, "topic-name", input="topic-payload\n")
    subscriber.expect("topic-payload")
    blob = first.run("weft", "cache", "put", "-", input="cache-payload" * 1000).stdout.strip()
    assert mirror.run("weft", "cache", "get", blob).stdout == "cache-payload" * 1000
    learner.start(program("service"), "serve", "service-payload", "workers")
    mirror.start(program("service"), "call", 1, "polled").expect("service-payload got 1")
    # A closed port would answer with an ICMP error, which quotes the packet.
    mirror.run("bash", "-c", f"echo end-of-capture >/dev/udp/{first.address}/7000")
    # Each interface has its own buffer, and every payload passes the mirror's.
    eventually(lambda: file.read_bytes().count(b"end-of-capture") >= 2, "the last packet on both of its interfaces")
    packets = file.read_bytes()
    for text in b"config-payload", b"topic-name", b"topic-payload", b"cache-payload", b"service-payload":
        assert (text in packets) == (mode == "none"), text


@pytest.mark.parametrize("mode", [pytest.param("key", marks=pytest.mark.full), "tls"])
def test_only_members_can_join(cluster, mode):
    first, = cluster.up(1, voters=1, security=mode)
    plain, other = cluster.add(security="none"), cluster.add()
    cluster.start(plain)
    write_secret(cluster.directory / "other.key", cluster.pki("key"))
    cluster.pki("init", "other-ca")
    cluster.pki("issue", other.name, "--member", "--ca", "other-ca", "--out", "other")
    cluster.start(other, *(("--key-file", "other.key") if mode == "key" else ("--tls-dir", "other")))
    for host in plain, other:
        first.member.expect(host.address)
        assert "is serving" not in host.member.stderr

    if mode == "key":
        write_secret(cluster.directory / "app.key", cluster.pki("key", "--application", "h1.key"))
    else:
        cluster.pki("issue", "app", "--ca", "ca", "--out", "app")
    credentials = ("--key-file", "app.key") if mode == "key" else ("--tls-dir", "app")
    refused = other.run("weftd", "--dry-run", "--name", "app", *credentials, check=False)
    assert refused.returncode == 2 and "member" in refused.stderr
    assert states(first) == {"h1": "alive"}


@pytest.mark.skipif(os.geteuid() != 0, reason="only root can be a second user")
def test_an_allowed_user_can_serve_but_cannot_join(cluster, program):
    first, second = cluster.create(2, *PATIENT, voters=1)
    cluster.start(first, "--allowed-uids", USER)
    cluster.start(second, "--role", "client")
    second.await_cluster()
    first.start(*NOBODY[:-1], program("service"), "serve", "nobody", "control")
    second.start(program("service"), "call", 1, "polled").expect("nobody got 1")
    impostor = first.start(*NOBODY[:-1], "weftd", "--name", "h9", "--discovery", "static h1")
    first.member.expect(f"denied user {USER}: joining as member h9")
    assert "is serving" not in impostor.stderr
    assert "h9" not in first.run("weft", "raft", "status").stdout


@pytest.mark.skipif(os.geteuid() != 0, reason="only root can be a second user")
@pytest.mark.parametrize("mode", [pytest.param("none", marks=pytest.mark.full), "key"])
def test_an_allowed_user_with_the_name_of_a_member_gets_its_messages_only_without_security(cluster, program, mode):
    first, second = cluster.create(2, *PATIENT, voters=1, security=mode)
    impostor = second.start(*NOBODY[:-1], program("member_name"), "h1")
    impostor.expect("listening")
    cluster.start(first)
    cluster.start(second, "--allowed-uids", USER, "--discovery", f"static h1=udp:{first.address}:7000")
    if mode == "none":
        impostor.expect("greeted")
    else:
        second.await_cluster()
        assert "greeted" not in impostor.stdout


@pytest.mark.full
def test_a_registered_command_needs_credentials_of_its_own(cluster, program):
    near, far = cluster.up(2, *PATIENT, voters=1)
    command = program("service"), "answer", "it", "polled", "it"
    register = "weft", "registry", "register", "who", "--peer", "it", "--", *command
    assert "WEFT_KEY_FILE" in far.run(*register, check=False).stderr
    far.start(*register, env={"WEFT_KEY_FILE": "h2.key"})
    near.start(program("service"), "call", 1, "polled").expect("it got 1")


def rotate(load, change):
    """Changes each host's files under load, and waits until its program has got the result from weftd."""
    for host, program in (load.far, load.server), (load.near, load.caller):
        count = program.stderr.count(RELOADED)
        change(host)
        load.until(lambda: program.stderr.count(RELOADED) > count, f"{host.name} has the new credentials")


def check_rotation(cluster, load, service):
    """Nothing was lost, and programs that have run throughout accept one that has only the new credentials."""
    load.check()
    load.near.start(service, "call", 7, "control").expect("far got 7")
    for host in cluster.hosts:
        assert "lost its link" not in host.member.stderr


@pytest.mark.full
def test_a_key_rotates_under_load(cluster, program):
    far, near = cluster.up(2, *PATIENT, voters=1)
    load = Load(near, far, program("service"))
    old, new = (cluster.directory / "h1.key").read_text(), cluster.pki("key")
    for keys in new + old, new:
        rotate(load, lambda host: write_secret(cluster.directory / f"{host.name}.key", keys))
    check_rotation(cluster, load, program("service"))


@pytest.mark.full
def test_certificates_and_their_ca_rotate_under_load(cluster, program):
    far, near = cluster.up(2, *PATIENT, voters=1, security="tls")
    load = Load(near, far, program("service"))
    cluster.pki("init", "new-ca")
    old, new = ((cluster.directory / ca / "ca.crt").read_text() for ca in ("ca", "new-ca"))

    def reissue(host):
        cluster.pki("issue", host.name, "--member", "--ca", "new-ca", "--out", f"new-{host.name}")
        for name in "tls.key", "tls.crt":
            (cluster.directory / f"new-{host.name}" / name).rename(cluster.directory / host.name / name)

    rotate(load, lambda host: cluster.pki("issue", host.name, "--member", "--ca", "ca", "--out", host.name))
    rotate(load, lambda host: write_secret(cluster.directory / host.name / "ca.crt", old + new))
    rotate(load, reissue)
    rotate(load, lambda host: write_secret(cluster.directory / host.name / "ca.crt", new))
    check_rotation(cluster, load, program("service"))


@pytest.mark.full
def test_a_revoked_member_and_its_programs_are_cut_off(cluster, program):
    first, second, revoked = cluster.up(3, *PATIENT, voters=1, security="tls")
    load = Load(second, first, program("service"))
    caller = revoked.start(program("service"), "call", 1, "polled")
    caller.expect("far got 1")
    cluster.pki("revoke", "h3/tls.crt", "--ca", "ca")
    for host in first, second:
        write_secret(cluster.directory / host.name / "ca.crl", (cluster.directory / "ca/ca.crl").read_text())
    load.until(lambda: states(first).get("h3") != "alive" and "revoked" in first.member.stderr, "h3 is cut off")
    load.until(lambda: not caller.stdout.endswith("far got 1\n"), "its program is cut off")
    first.run("weft", "config", "set", "later", 1)
    assert revoked.run("weft", "config", "get", "later", "--read", "stale", check=False).returncode != 0
    load.check()


@pytest.mark.full
def test_a_running_cluster_moves_from_none_to_tls(cluster):
    cluster.up(3, *PATIENT, security="none")
    for mode in "tls,allow-plaintext", "tls":
        for host in cluster.hosts:
            for each in cluster.hosts:
                each.await_cluster()
            assert host.member.stop() == 0
            other = next(each for each in cluster.hosts if each is not host)
            other.run("weft", "config", "set", "--timeout", "60s", "step", f"{host.name} {mode}")
            cluster.start(host, security=mode)
            host.await_cluster()
            assert f"{host.name} {mode}" in host.run("weft", "config", "get", "step").stdout
    await_states(cluster.hosts, all_alive(cluster.hosts))


@pytest.mark.parametrize("options, complaint", [
    (("--security", "tls"), "tls needs tls_dir"),
    (("--security", "none", "--key-file", "key"), "needs security key, not none"),
    (("--security", "none,allow-plaintext"), "is not one of"),
    (("--key-file", "missing"), "missing"),
    (("--tls-dir", "missing"), "missing"),
])
def test_a_dry_run_explains_wrong_credentials(host, options, complaint):
    done = host.run("weftd", "--dry-run", *options, check=False)
    assert done.returncode == 2 and complaint in done.stderr


def test_a_member_needs_a_certificate_for_its_name(host):
    host.run("weft", "pki", "init")
    host.run("weft", "pki", "issue", "--member", "h0")
    for action in ("--dry-run",), ():
        done = host.run("weftd", *action, "--name", "h9", "--tls-dir", "h0", check=False)
        assert done.returncode == 2 and 'node "h9" has a certificate for "h0"' in done.stderr
    host.run("weftd", "--dry-run", "--name", "H0", "--tls-dir", "h0")
    daemon = host.weftd("--founders", 1, "--tls-dir", "h0", "--listen", "udp:127.0.0.1:7000")
    daemon.expect("is serving")
    host.run("weft", "pki", "issue", "--member", "h9", "--out", "h0")
    daemon.expect("keeping the old credentials: wrong name")


def test_doctor_tells_a_refused_handshake_from_silence(host):
    for name in "ours", "theirs":
        write_secret(host.directory / name, host.run("weft", "pki", "key").stdout)
    host.start("weft", "recv", "inbox", "--listen", "udp:127.0.0.1:7000", "--key-file", "theirs").expect("listens")
    for to in "udp:127.0.0.1:7000", "udp:127.0.0.1:7000+udp:127.0.0.1:7000":
        done = host.run("weft", "doctor", "--json", "--to", to, "--key-file", "ours", check=False)
        peer = json.loads(done.stdout)["checks"][0]
        assert peer["severity"] == "fail" and "the handshake fails" in peer["measured"]
        assert "credentials" in peer["fix"] and "wrong key" in done.stderr
