# SPDX-License-Identifier: Apache-2.0
"""Revoked and removed hosts are cut off (docs/operate/access.md)."""
import base64

import pytest

from cluster import states, succeed
from harness import BUILD, eventually

RELOADED = "reloaded the credentials"
# step-ca's CRLs name a distribution point that its certificates lack.
CA_CONFIG = """[ca]
default_ca=it
[it]
database=index
certificate=ca/ca.crt
private_key=ca/ca.key
default_md=sha256
default_crl_days=1
unique_subject=no
[scoped]
authorityKeyIdentifier=keyid
issuingDistributionPoint=critical,@point
[point]
fullname=URI:https://ca.example/1.0/crl
onlyuser=TRUE
"""


def openssl_crl(host, *revoked, form="DER", options=("-crlexts", "scoped")):
    """A CRL with those hosts' certificates among 10,000 others."""
    (host.directory / "ca.cnf").write_text(CA_CONFIG)
    (host.directory / "index").write_text("".join(
        f"R\t400101000000Z\t200101000000Z,keyCompromise\t{2 ** 126 + i:X}\tunknown\t/CN=old\n" for i in range(10000)))
    for name in revoked:
        host.run("openssl", "ca", "-config", "ca.cnf", "-revoke", f"{name}/tls.crt")
    host.run("openssl", "ca", "-config", "ca.cnf", "-gencrl", *options, "-out", "crl.pem")
    host.run("openssl", "crl", "-in", "crl.pem", "-outform", form, "-out", "crl.out")
    return (host.directory / "crl.out").read_bytes()


def install_crl(host, crl):
    (host.directory / "new").write_bytes(crl)
    (host.directory / "new").rename(host.directory / host.name / "ca.crl")


def start_calls(server, client, service):
    server.start(service, "serve", "far", "control")
    caller = client.start(service, "call", 1, "polled", env={"VERBOSE": "1"})
    caller.expect("far got 1")
    return caller


def test_a_large_crl_cuts_off_a_host_whose_links_predate_its_certificate(cluster, program):
    first, second, revoked = cluster.up(3, "--grace", "10m", voters=1, security="tls")
    caller = start_calls(first, revoked, program("service"))
    cluster.pki("issue", "h3", "--member", "--ca", "ca", "--out", "h3")
    caller.expect(RELOADED)
    crl = openssl_crl(first, "h3")
    for host in first, second:
        install_crl(host, crl)
    first.member.expect("peer h3 is no longer trusted")
    eventually(lambda: states(first).get("h3") == "dead", "h3 is cut off")
    eventually(lambda: "revoked" in caller.stderr, "its program is cut off")
    second.start(program("service"), "call", 1, "polled").expect("far got 1")


@pytest.mark.full
@pytest.mark.parametrize("role", ["leader", "follower"])
def test_a_crl_on_one_host_reaches_the_others_and_stops_the_revoked_hosts_writes(cluster, role):
    hosts = cluster.up(3, security="tls")
    first, second, revoked = hosts
    succeed(first, "raft", "transfer", "h3" if role == "leader" else "h2")
    install_crl(first, openssl_crl(first, "h3"))
    second.member.expect("is revoked by the cluster's CRLs")
    succeed(first, "config", "set", "key", 1)
    eventually(lambda: "is revoked" in revoked.run("weft", "state", "set", "early", 1, check=False).stderr,
               "a refused write")
    assert revoked.run("weft", "state", "set", "refused", 1, check=False).returncode != 0
    eventually(lambda: "h3 is revoked" in revoked.run("weft", "top", "--local", "-n", 1).stdout, "the problem")

    cluster.restart(second)
    second.member.expect(RELOADED)
    cluster.pki("issue", "h3", "--member", "--ca", "ca", "--out", "h3")
    succeed(revoked, "state", "set", "renewed", 1)
    succeed(first, "state", "get", "renewed")
    assert first.run("weft", "state", "get", "refused", check=False).returncode != 0


@pytest.mark.full
def test_a_revoked_mirrors_holder_stops_before_its_lock_and_services_pass_on(cluster):
    leader, mirror = cluster.up(2, voters=1, mirrors=1, security="tls")
    mirror.start("weft", "registry", "register", "web", "--", "sleep", "1h")
    holder = mirror.start("weft", "lock", "job", "--", "flock", "busy", "sh", "-c", "echo holds; sleep 1h")
    holder.expect("holds")
    succeed(leader, "registry", "lookup", "web")
    waiter = leader.start("weft", "lock", "job", "--", "flock", "--nonblock", "busy", "true")
    install_crl(leader, openssl_crl(leader, "h2"))
    assert waiter.wait() == 0
    assert holder.wait() in (4, 5) and "the command was killed" in holder.stderr
    eventually(lambda: "web" not in succeed(leader, "registry", "ls"), "its services are gone")


def test_a_node_believes_only_an_authentic_refusal(host):
    for command in ("init",), ("issue", "caller"), ("revoke", "caller"), ("issue", "listener"):
        host.run("weft", "pki", *command)
    host.run(BUILD / "tests/fabric/path/refusal_probe", env={"WEFT_MODULE_PATH": str(BUILD)})


def test_a_node_imports_only_newer_crls_that_its_ca_has_signed(host, program):
    def import_crls(*texts):
        return host.run(program("import_crls"), *texts, env={"WEFT_TLS_DIR": "db"}).stdout

    for ca in "ca", "other":
        host.run("weft", "pki", "init", ca)
    host.run("weft", "pki", "issue", "db", "--ca", "ca", "--out", "db")
    old = (host.directory / "db/ca.crl").read_text()
    host.run("weft", "pki", "revoke", "db", "--ca", "ca")
    new, foreign = ((host.directory / ca / "ca.crl").read_text() for ca in ("ca", "other"))
    der = base64.b64decode("".join(new.splitlines()[1:-1]))
    altered = base64.encodebytes(der[:-1] + bytes([der[-1] ^ 1])).decode()
    assert import_crls(f"-----BEGIN X509 CRL-----\n{altered}-----END X509 CRL-----\n", foreign) == old + "valid\n"
    assert import_crls(new[:100]) == "refused\n" + old + "valid\n"
    assert import_crls(new, old, new) == old + new + "revoked\n"


@pytest.mark.full
def test_every_crl_in_a_file_counts_and_a_damaged_one_is_an_error(cluster):
    host, = cluster.up(1, voters=1, security="tls")
    dry_run = "weftd", "--dry-run", "--name", "h1", "--tls-dir", "h1"
    listed, unlisted = (openssl_crl(host, *names, form="PEM", options=()) for names in (["h1"], []))
    der = openssl_crl(host)
    for crl in unlisted, der:
        install_crl(host, crl)
        host.run(*dry_run)
    for crl, why in ((listed + unlisted, "is revoked"), (unlisted + listed, "is revoked"), (der[:-9], "ca.crl"),
                     (der[:-1] + bytes([der[-1] ^ 1]), "not signed by its CA")):
        install_crl(host, crl)
        done = host.run(*dry_run, check=False)
        assert done.returncode != 0 and why in done.stderr


@pytest.mark.full
def test_a_removed_host_loses_all_services_until_it_is_added_again(cluster, program):
    first, removed = cluster.up(2, voters=1)
    caller = start_calls(first, removed, program("service"))
    succeed(first, "raft", "remove", "h2")
    eventually(lambda: states(first).get("h2") in ("dead", "left"), "h2 is out of the overlay")
    caller.expect("withdrawn our credentials")
    eventually(lambda: "was removed" in removed.run("weft", "state", "set", "outside", 1, check=False).stderr,
               "a refused write")
    first.run("weft", "state", "set", "inside", 1)
    cluster.stop(removed)
    cluster.start(removed).expect("was removed from the cluster")
    eventually(lambda: "was removed" in removed.run("weft", "top", "--local", "-n", 1).stdout, "the problem")
    assert removed.run("weft", "state", "get", "inside", "--timeout", "1s", check=False).returncode != 0

    succeed(first, "raft", "add", "h2")
    succeed(removed, "state", "get", "inside")
    eventually(lambda: caller.stdout.endswith("far got 1\n"), "its program is back")


@pytest.mark.full
def test_the_others_shut_out_a_host_that_never_learns_of_its_removal(cluster):
    leader, removed, mirror = cluster.up(3, voters=1, mirrors=1)
    removed.start("weft", "registry", "register", "web", "--", "sleep", "1h")
    succeed(leader, "registry", "lookup", "web")
    cluster.network.block((leader, removed))
    removed.run("weft", "state", "set", "before", 1)
    succeed(leader, "state", "get", "before")  # through the mirror
    succeed(leader, "raft", "remove", "h2")
    succeed(mirror, "config", "get", "-n", "weft", "access/removed/h2")
    eventually(lambda: states(mirror)["h2"] == states(removed)["h3"] == "dead", "h2 is out of the overlay")
    eventually(lambda: "web" not in succeed(leader, "registry", "ls"), "its services are gone")

    cluster.restart(mirror)
    mirror.run("weft", "state", "set", "inside", 1)
    removed.run("weft", "state", "set", "outside", 1)
    blob = mirror.run("weft", "cache", "put", "-", input="data").stdout.strip()
    attempts = ((removed, "ping", "h3", "-c", 1), (removed, "cache", "get", blob), (removed, "state", "get", "inside"),
                (mirror, "state", "get", "outside"))
    for host, *command in attempts:
        assert host.run("weft", *command, "--timeout", "1s", check=False).returncode != 0
    assert "was removed" not in removed.member.stderr

    cluster.network.block()
    succeed(leader, "raft", "add", "h2")
    for host, *command in attempts:
        succeed(host, *command)
    eventually(lambda: "access/" not in succeed(leader, "config", "ls", "-n", "weft"), "the key is gone")


def test_a_certificate_covers_only_a_process_suffix_and_none_for_a_member(network):
    host, sender = network.host(), network.host()
    host.run("weft", "pki", "init")
    host.run("weft", "pki", "issue", "--member", "db")
    names = {"db_12": True, "db_perf-client": True, "db_x": False, "db_perf": False, "db_": False}
    for port, (name, is_covered) in enumerate(names.items(), 7000):
        done = host.run("weftd", "--dry-run", "--name", name, "--tls-dir", "db", check=False)
        assert done.returncode == 2 and "wrong name" in done.stderr
        address = f"udp:{host.address}:{port}"
        host.start("weft", "recv", name, "--listen", address, "--tls-dir", "db").expect("listens")
        done = sender.run("weft", "send", name, "--to", address, "--tls-dir", "db", input="x", check=False)
        assert (done.returncode == 0) == is_covered and ("wrong name" in done.stderr) != is_covered, done
