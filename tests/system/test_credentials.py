# SPDX-License-Identifier: Apache-2.0
"""Key files and certificates: `weft pki`, `weft doctor`, and what libweft-secure.so makes of them."""
import base64
import hmac
import json
import os
import re
import resource
import shutil
import signal
import subprocess
import time
from pathlib import Path

import pytest

BUILD = Path(os.environ["WEFT_BUILD"])
PROBE = BUILD / "tests/drivers/secure/secure_probe"
LEAF = "keyUsage=digitalSignature\nextendedKeyUsage=serverAuth,clientAuth\n"
CA = "basicConstraints=critical,CA:TRUE\nkeyUsage=keyCertSign,cRLSign\n"
EC = "ec -pkeyopt ec_paramgen_curve:P-256"


def run(*command, status=0, **options):
    done = subprocess.run(command, capture_output=True, text=True, timeout=120, **options)
    assert status is None or done.returncode == status, done.stderr
    return done.stdout if status in (0, None) else done.stderr


def pki(words, status=0):
    return run(BUILD / "apps/weft/weft", "pki", *words.split(), status=status)


def join(target, *sources):
    Path(target).parent.mkdir(exist_ok=True)
    Path(target).write_text("".join(Path(source).read_text() for source in sources))


def openssl_ca(issuer, *arguments):
    Path(f"{issuer}/index").touch()
    Path("ca.cnf").write_text(f"[ca]\ndefault_ca=it\n[it]\ndatabase={issuer}/index\nnew_certs_dir=.\nrand_serial=yes\n"
                              "default_md=sha256\ndefault_crl_days=1\npolicy=any\nunique_subject=no\n[any]\n")
    run("openssl", "ca", "-batch", "-config", "ca.cnf", "-keyfile", f"{issuer}/tls.key", *arguments)


def site(name, issuer=None, extensions=LEAF, key=EC, subject=None, dates="-days 100"):
    """Makes NAME/tls.key and NAME/tls.crt as a site's own CA would, and NAME/ca.crt with the CA called root."""
    Path(name).mkdir(exist_ok=True)
    Path("extensions").write_text(extensions)
    run("openssl", "req", "-new", "-nodes", "-newkey", *key.split(), "-keyout", f"{name}/tls.key", "-out", "request",
        "-subj", subject or f"/O=site/OU=weft-member/CN={name}")
    openssl_ca(issuer or name, *(["-cert", f"{issuer}/tls.crt"] if issuer else ["-selfsign"]), "-in", "request",
               "-preserveDN", "-extfile", "extensions", "-out", f"{name}/tls.crt", *dates.split())
    join(f"{name}/ca.crt", "root/tls.crt")


class Probe:
    def __init__(self, client, server, **options):
        self.process = subprocess.Popen([PROBE, client, server], stdin=subprocess.PIPE, stdout=subprocess.PIPE,
                                        **options)

    def __enter__(self):
        self("wait until the files are read")
        return self

    def __exit__(self, *_):
        self.process.communicate(timeout=120)
        assert self.process.returncode in (0, -signal.SIGABRT)

    def send(self, command):
        self.process.stdin.write(f"{command}\n".encode())
        self.process.stdin.flush()

    def __call__(self, command):
        self.send(command)
        return self.process.stdout.readline().decode().strip()


def handshake(client, server, name=""):
    return run(PROBE, client, server, input=f"handshake {name}".strip() + "\n").strip()


def load_error(path):
    return run(PROBE, f"member:{path}", f"member:{path}", status=1)


@pytest.fixture(autouse=True)
def files(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("WEFT_MODULE_PATH", str(BUILD))
    for name in "old", "new":
        Path(name).write_text(pki("key"))
    for words in "init", "issue a --member", "issue b --member", "issue app":
        pki(words)


def test_roles_with_keys():
    Path("apps").write_text(pki("key --application old"))
    assert Path("old").read_text().strip() not in Path("apps").read_text()
    assert re.fullmatch(r"client sees member (key-\w{16}); server sees member \1;",
                        handshake("member:old", "member:old"))
    for client in "application:old", "application:apps", "delegated:old":
        assert handshake(client, "application:apps").count("sees application") == 2
        assert re.match("server refuses: .*not a member's.*accepts only members", handshake(client, "member:old"))
        assert re.match("client refuses: .*not a member's", handshake("member:old", client))
    assert "not a member's" in load_error("apps")
    Path("apps").write_text(Path("apps").read_text().replace("application", "member"))
    assert "refuses" in handshake("member:apps", "member:old")


def test_roles_and_names_with_certificates():
    assert handshake("member:a", "member:b", "b") == "client sees member b; server sees member a;"
    assert handshake("application:app", "delegated:a", "any-name") == (
        "client sees delegated application a; server sees application app;")
    for client in "application:app", "delegated:a":
        assert re.match("server refuses: .*not a member's", handshake(client, "member:b"))
        assert re.match("client refuses: .*not a member's", handshake("member:b", client))
    assert "lacks OU=weft-member" in load_error("app")
    for name in "a", "b.x", ".b", "*":
        assert re.match(r"client refuses: wrong name.*\| wrong name", handshake("member:a", "member:b", name))


def test_an_application_cannot_give_itself_another_name_or_role():
    site("root", extensions=CA)
    site("plain", "root", subject="/CN=plain")
    proxy = "proxyCertInfo=critical,language:id-ppl-inheritAll\n"
    site("proxy", "plain", proxy, subject="/CN=plain/CN=b")
    site("child", "plain")
    for name, reason in ("proxy", "which is not a member"), ("child", "refuses"):
        join(f"{name}/tls.crt", f"{name}/tls.crt", "plain/tls.crt")
        assert reason in handshake(f"application:{name}", "application:plain")


def test_each_refusal_is_explained_on_both_sides():
    assert re.match(r"server refuses: wrong key.*/new;.*\| wrong key", handshake("member:old", "member:new"))
    for pair in ("member:old", "member:a"), ("member:a", "member:old"):
        assert handshake(*pair).count("another security mode") == 2
    site("root", extensions=CA)
    site("good", "root")
    site("expired", "root", dates="-startdate 20010101000000Z -enddate 20020101000000Z")
    site("early", "root", dates="-startdate 20900101000000Z -enddate 20910101000000Z")
    site("webserver", "root", "extendedKeyUsage=serverAuth\n")
    join("a/ca.crt", "a/ca.crt", "root/tls.crt")
    for name, here, there in (("expired", "expired on 2002-01-01", "has expired"), ("early", "2090", "not yet valid"),
                              ("a", "unknown CA", "unknown CA")):
        assert re.match(rf"server refuses: .*{here}.*\|.*{there}", handshake(f"member:{name}", "member:good"))
        assert re.match(rf"client refuses: .*{here}.*\|.*{there}", handshake("member:good", f"member:{name}"))
    assert "needs serverAuth and clientAuth" in handshake("member:webserver", "member:good")


def test_a_sites_ca_with_an_intermediate():
    site("root", extensions=CA)
    site("middle", "root", CA, key="rsa:2048")
    site("rsa", "middle", LEAF + "subjectAltName=DNS:n1.example.org,DNS:n1,DNS:*.n1.example.org\n", key="rsa:2048")
    site("ed", "middle", key="ed25519")
    join("rsa/tls.crt", "rsa/tls.crt", "middle/tls.crt", "root/tls.crt")
    join("ed/tls.crt", "ed/tls.crt", "middle/tls.crt", "ed/tls.key")
    join("docker/ca.pem", "middle/tls.crt")
    join("docker/cert.pem", "ed/tls.crt")
    join("docker/key.pem", "ed/tls.crt")
    for name in "n1", "N1.example.org", "x.n1.example.org":
        assert handshake("member:docker", "member:rsa", name) == (
            "client sees member n1.example.org; server sees member ed;")
    assert handshake("delegated:rsa", "delegated:ed").count("sees delegated application") == 2
    with Probe("member:ed", "member:rsa") as probe:
        assert "refuses" not in probe("handshake")
        openssl_ca("root", "-cert", "root/tls.crt", "-revoke", "middle/tls.crt")
        openssl_ca("root", "-cert", "root/tls.crt", "-gencrl", "-out", "rsa/ca.crl",
                   "-crl_lastupdate", "20010101000000Z", "-crl_nextupdate", "20020101000000Z")
        assert probe("reload") == "same; new;"
        assert re.match("ok; .*CN=middle is revoked", probe("recheck"))


def test_keys_roll_one_host_at_a_time():
    join("x", "old")
    join("y", "old")
    with Probe("member:x", "member:y") as probe, Probe("member:y", "member:x") as reverse:
        for host, keys in ("x", ["new", "old"]), ("y", ["new", "old"]), ("y", ["new"]), ("x", ["new"]):
            join(host, *keys)
            for one in probe, reverse:
                assert one("reload").count("new") == 1
                assert one("handshake").count("sees member") == 2
        assert probe("recheck") == "ok; ok;"
        join("y", "old")
        assert probe("reload") == "same; new;"
        assert probe("recheck").startswith("ok; wrong key")


def test_a_ca_is_replaced_one_host_at_a_time():
    pki("init second")
    with Probe("member:a", "member:b") as probe:
        def still_works():
            assert probe("reload").count("new") == 1
            assert probe("handshake") == "client sees member b; server sees member a;"
        for host in "ab":
            join(f"{host}/ca.crt", "weft-ca/ca.crt", "second/ca.crt")
            still_works()
        for host in "ab":
            pki(f"issue {host} --member --ca second")
            still_works()
        for host in "ab":
            join(f"{host}/ca.crt", "second/ca.crt")
            still_works()
    assert "unknown CA" in handshake("application:app", "application:a")


@pytest.mark.parametrize("role", ["application", "delegated"])
def test_revocation_reaches_established_peers(role):
    with Probe(f"{role}:a", f"{role}:b") as probe:
        probe("handshake")
        for name, verdict in ("app", "ok; ok;"), ("a/tls.crt", "ok; .*CN=a is revoked"), ("a", "ok; .*CN=a is revoked"):
            pki(f"revoke {name}")
            shutil.copy("weft-ca/ca.crl", "b")
            assert probe("reload") == "same; new;"
            assert re.match(verdict, probe("recheck"))
        assert re.match(r"server refuses: .*revoked.*\|.*revoked", probe("handshake"))
    assert "is revoked" in handshake("application:app", "application:b")


@pytest.mark.full
def test_a_node_whose_certificate_has_expired_still_takes_a_new_crl():
    site("root", extensions=CA)
    site("good", "root")
    end = time.time() + 3
    site("brief", "root", dates=time.strftime("-enddate %Y%m%d%H%M%SZ", time.gmtime(end)))
    with Probe("member:good", "member:brief") as probe:
        time.sleep(max(0, end + 1 - time.time()))
        openssl_ca("root", "-cert", "root/tls.crt", "-gencrl", "-out", "brief/ca.crl")
        assert probe("reload") == "same; new;"


def test_bad_files_leave_the_old_credentials_in_use():
    pki("init second")
    pki("issue b --member --ca second --out foreign")
    encrypted = run("openssl", "pkey", "-in", "b/tls.key", "-aes128", "-passout", "pass:x")
    with Probe("member:a", "member:b") as probe:
        for name, text, message in (
                ("tls.key", Path("a/tls.key").read_text(), "is not the key of"), ("tls.key", encrypted, "passphrase"),
                ("tls.crt", Path("b/tls.crt").read_text()[:300], "damaged or incomplete"),
                ("ca.crt", "", "no certificate"), ("ca.crt", Path("foreign/ca.crt").read_text(), "unknown CA"),
                ("ca.crl", "", "no CRL"), ("ca.crt", "0\0", "convert DER to PEM"), ("tls.crt", None, "cannot read")):
            path = Path("b", name)
            good = path.read_text()
            path.unlink()
            if text is not None:
                path.write_text(text)
            assert message in probe("reload")
            assert probe("handshake").count("sees member") == 2
            path.write_text(good)
            assert probe("reload") == "same; same;"


def test_key_files_as_editors_save_them():
    key = Path("old").read_text().strip()
    Path("edited").write_bytes(f"\ufeff\r\n# cluster\r  {key.upper()}\tmember # current\r\n".encode())
    assert handshake("member:edited", "member:old").count("sees member") == 2
    for text, message in ((key[1:], "line 1"), (f"\n{key}0", "line 2"), (f"{key} admin", "line 1"),
                          ("# none", "has no key"), (f"{key}\n" * 33, "more than 32")):
        Path("bad").write_text(text)
        error = load_error("bad")
        assert message in error and key[1:20] not in error
    os.mkfifo("pipe")
    assert "not a regular file" in load_error("pipe")


def test_pki_protects_its_files():
    with open("out", "w") as out:
        os.chmod("out", 0o644)
        subprocess.run([BUILD / "apps/weft/weft", "pki", "key"], stdout=out, check=True)
    assert [Path(name).stat().st_mode & 0o777 for name in ("out", "a/tls.key", "weft-ca/ca.key")] == [0o600] * 3
    assert not Path("a/ca.key").exists()
    run("openssl", "verify", "-x509_strict", "-crl_check", "-CAfile", "a/ca.crt", "-CRLfile", "a/ca.crl", "a/tls.crt")
    assert "exists already" in pki("init", status=1)
    assert "renew it with --member" in pki("issue a", status=1)
    assert "weft pki init" in pki("issue x --ca nowhere", status=1)
    assert "a node's name" in pki("issue x,DNS:y", status=2)
    pki("init second")
    assert "is not from the CA" in pki("revoke a --ca second", status=1)


def test_doctor():
    def doctor(name, *options):
        checks = json.loads(run(BUILD / "apps/weft/weft", "doctor", "--json", *options, status=None))["checks"]
        return next(f"{check['severity']}: {check['measured']}" for check in checks if check["name"] == name)

    os.chmod("old", 0o644)
    assert re.match("warn: .*other users", doctor("key-file", "--key-file", "old"))
    assert doctor("tls-key", "--tls-dir", "a").startswith("ok")
    assert doctor("tls-certificate", "--tls-dir", "a").startswith('ok: member "a" expires on')
    pki("revoke a")
    shutil.copy("weft-ca/ca.crl", "a")
    assert re.match("fail: .*revoked", doctor("tls-certificate", "--tls-dir", "a"))
    site("root", extensions=CA, dates="-startdate 20010101000000Z -days 5")
    site("node", "root")
    assert re.match('warn: .*CA "root" expires on', doctor("tls-certificate", "--tls-dir", "node"))
    site("node", "root", dates="-startdate 20010101000000Z -enddate 20020101000000Z")
    assert re.match("fail: .*expired on 2002", doctor("tls-certificate", "--tls-dir", "node"))
    site("node", "root", "extendedKeyUsage=serverAuth\n")
    assert re.match("fail: .*needs serverAuth and clientAuth", doctor("tls-certificate", "--tls-dir", "node"))
    shutil.copy("a/tls.key", "node")
    assert re.match("fail: .*is not the key", doctor("tls-certificate", "--tls-dir", "node"))


def test_a_dry_run_refuses_an_expired_certificate_but_weftd_starts(host):
    site("root", extensions=CA)
    site("h0", "root", dates="-startdate 20010101000000Z -enddate 20020101000000Z")
    options = "--founders", 1, "--tls-dir", Path("h0").resolve()
    done = host.run("weftd", "--dry-run", *options, check=False)
    assert done.returncode == 2 and "expired on 2002" in done.stderr
    daemon = host.weftd(*options)
    daemon.expect("is serving")
    assert "expired on 2002" in daemon.stderr


def test_an_indented_pem_block_is_not_skipped():
    pki("revoke b")
    for name in "ca.crl", "ca.crt":
        with open(f"a/{name}", "a") as file:
            file.writelines(f"  {line}" for line in Path("weft-ca", name).read_text().splitlines(True))
        assert re.search(f"{name}: .*indented", load_error("a"))


def test_a_key_in_place_of_its_file_is_not_printed():
    key = Path("old").read_text().strip()
    error = load_error(key)
    assert "looks like a key" in error and key not in error


def secrets_of(path):
    if Path(path).is_file():
        key = bytes.fromhex(Path(path).read_text())
        derived = hmac.digest(hmac.digest(b"weft", key, "sha256"), b"weft application key\1", "sha256")
        return [key, key.hex().encode(), derived, derived.hex().encode()]
    scalar = run("openssl", "pkey", "-in", f"{path}/tls.key", "-text", "-noout").split("priv:")[1].split("pub:")[0]
    scalar = bytes.fromhex(re.sub(r"[\s:]", "", scalar))[-32:]
    return [scalar, scalar[::-1], base64.b64encode(scalar[:30])]


@pytest.mark.parametrize("client, server", [("delegated:old", "application:old"), ("member:old", "member:old"),
                                            ("delegated:a", "application:b")])
def test_a_core_dump_has_no_keys(client, server):
    def allow_core():
        resource.setrlimit(resource.RLIMIT_CORE, (resource.getrlimit(resource.RLIMIT_CORE)[1],) * 2)

    # The kernel's own dump where it goes to the working directory; else gdb's, which leaves out the same mappings.
    by_kernel = re.fullmatch(r"core[^/|]*\n", Path("/proc/sys/kernel/core_pattern").read_text()) and resource.getrlimit(
        resource.RLIMIT_CORE)[1] == resource.RLIM_INFINITY
    with Probe(client, server, preexec_fn=allow_core if by_kernel else None) as probe:
        assert probe("reload") == "same; same;"
        assert "refuses" not in probe("handshake")
        probe.send("keys")
        traffic = probe.process.stdout.read(65)[:64]
        if by_kernel:
            probe.send("abort")
        else:
            run("gcore", str(probe.process.pid))
    core = next(Path().glob("core*")).read_bytes()
    assert server.encode() in core
    for secret in [traffic, *secrets_of(client.split(":")[1]), *secrets_of(server.split(":")[1])]:
        assert [at for at in range(0, len(secret) - 15, 8) if secret[at:at + 16] in core] == []


def test_perf_runs_with_certificates_for_its_node_names(host):
    for name in "perf-server", "perf-client":
        pki(f"issue {name}")
    address = "udp:127.0.0.1:7000"
    server = host.start("weft", "perf", "lat", "--listen", address, "--tls-dir", Path("perf-server").resolve())
    server.expect("listens")
    host.run("weft", "perf", "lat", "--to", address, "--duration", "10ms", "--tls-dir", Path("perf-client").resolve())


def test_new_options_leave_released_abbreviations_working(host):
    receiver = host.start("weft", "recv", "inbox", "--listen", "udp:127.0.0.1:7000")
    receiver.expect("listens")
    host.run("weft", "send", "inbox", "--t", "udp:127.0.0.1:7000", input="hello")
    receiver.expect("hello")
    done = host.run("weftd", "--dr", "--json", "--m", "64MiB", "--pro", "metal", "--req", "sleep", "--ru", "/run/x")
    settings = json.loads(done.stdout)["settings"]
    assert [settings[key]["value"] for key in ("memory", "profile", "require", "runtime_dir")] == [
        "64MiB", "metal", "sleep", "/run/x"]
