# SPDX-License-Identifier: Apache-2.0
"""`weft init`, `join`, `token` and `leave` with --dir. tests/packages runs them under systemd."""
import base64
import json
import re
import shlex
import signal
import time
from pathlib import Path

import pytest

from cluster import all_alive, await_states, status, succeed
from harness import BUILD, eventually

FAKETIME = next(Path("/usr/lib").glob("*/faketime/libfaketimeMT.so.1"), None)


def weft(host, *command, **keywords):
    return host.run("weft", *command, "--dir", host.name, **keywords)


def answer(host, *command):
    return json.loads(weft(host, *command, "--json").stdout)


def refusal(host, *command, exit_status=1, **keywords):
    done = weft(host, *command, check=False, **keywords)
    assert done.returncode == exit_status and not done.stdout, done.stderr
    return done.stderr


def tls(host, name):
    return host.directory / host.name / "data/tls" / name


def start(host, *options, **keywords):
    host.member = host.start("weftd", "--config", f"{host.name}/weftd.yaml", *options, **keywords)


def init(network, *options):
    """Returns the first host, with weftd running, and the token."""
    host = network.host()
    printed = answer(host, "init")
    host.member = host.start(*shlex.split(printed["command"]), *options)
    return host, printed["token"]


def join(network, token, *options):
    host = network.host()
    weft(host, "join", token)
    start(host, *options)
    return host


def await_key_holders(hosts, expected):
    def holders():
        return [host for host in hosts if tls(host, "ca.key").exists()]
    eventually(lambda: holders() == expected, "the CA's key is on the voters only")
    listed = {f"{host.address}:7000" for host in expected}
    for host in hosts:
        eventually(lambda: set(tls(host, "servers").read_text().split(",")) >= listed, f"{host.name} knows them")


def three_voters(network, *options):
    h1, token = init(network, *options)
    hosts = [h1, join(network, token, *options), join(network, token, *options)]
    await_key_holders(hosts, hosts)
    await_states(hosts, all_alive(hosts))
    return hosts, token


def certificate(host, *options):
    return host.run("openssl", "x509", "-in", tls(host, "tls.crt"), "-noout", *options).stdout.strip()


def await_expiry(host):
    eventually(lambda: host.run("openssl", "x509", "-checkend", "0", "-in", tls(host, "tls.crt"),
                                check=False).returncode == 1)


def enrolled(host):
    return succeed(host, "config", "ls", "-n", "weft.enrollment", "hosts/").count("hosts/")


def assert_untouched(host):
    assert not (host.directory / host.name).exists()


def test_the_cluster_outlives_its_first_host_and_goes_on_admitting(network):
    (h1, h2, h3), first_token = three_voters(network)
    eventually(lambda: status(h2)["failure_tolerance"] == 1)
    h1.member.kill()
    succeed(h2, "config", "set", "greeting", "hello")

    h4 = join(network, weft(h3, "token", "create").stdout.strip())
    assert succeed(h4, "config", "get", "greeting") == "hello\n"
    h5 = network.host()
    weft(h5, "join", first_token, "--server", f"{h2.address}:7000")

    # The lost host's vote, and with it the key, go to the new one.
    serial = certificate(h1, "-serial").split("=")[1]
    assert not tls(h4, "ca.key").exists()
    assert "may still have the CA's key" in weft(h2, "leave", "h1").stderr
    await_key_holders([h2, h3, h4], [h2, h3, h4])
    for host in h2, h3, h4:
        eventually(lambda: serial in host.run("openssl", "crl", "-text", "-in", tls(host, "ca.crl")).stdout)
    start(h1)
    h1.member.expect("revoked")
    assert "h1" not in [member["name"] for member in status(h2)["members"]]


def test_each_refusal_names_its_cause_and_leaves_nothing_behind(network):
    h1, token = init(network)
    h2, other = network.host(), network.host()
    h1.await_cluster()
    foreign = answer(other, "init")["token"].replace(other.address, h1.address)
    short = answer(h1, "token", "create", "--ttl", "1s")["token"]
    revoked = answer(h1, "token", "create")
    assert revoked["id"] in weft(h1, "token", "ls").stdout
    weft(h1, "token", "revoke", revoked["id"])
    assert "no such token" in refusal(h1, "token", "revoke", revoked["token"], exit_status=3)
    eventually(lambda: len(answer(h1, "token", "ls")["tokens"]) == 1, "only the first token is left")
    eventually(lambda: time.time() > int(short.split("_")[3]))

    extended = re.sub(r"_\d{10}_", "_4000000000_", short)
    for bad, cause in [(token[:-1] + "01"[token[-1] == "0"], "wrong"), (token[:-1], "damaged"), ("hello", "not a join"),
                       (short, "expired"), (extended, "wrong"), (revoked["token"], "revoked"),
                       (foreign, "another cluster")]:
        assert cause in refusal(h2, "join", bad)
    assert "name H1 is taken" in refusal(h2, "join", token, "--name", "H1", exit_status=4)
    assert "underscore" in refusal(h2, "join", token, "--name", "h1_2", exit_status=2)
    assert "no NIC eth9" in refusal(h2, "join", token, "--nic", "eth9")
    for offset in "+2h", "-400d":
        assert "clock" in refusal(h2, "join", token, env={"LD_PRELOAD": str(FAKETIME), "FAKETIME": offset,
                                                          "FAKETIME_DONT_FAKE_MONOTONIC": "1",
                                                          "ASAN_OPTIONS": "verify_asan_link_order=0"})
    assert "loopback" in refusal(h2, "join", token, "--address", "127.0.0.1", "--timeout", "100ms")
    h2.run("sh", "-ec", "mkdir small; mount -t tmpfs -o size=8k none small")
    assert "1 MiB free" in h2.run("weft", "join", token, "--dir", "small/h2", check=False).stderr
    assert not h2.run("ls", "small").stdout
    assert_untouched(h2)
    assert enrolled(h1) == 1
    for logged in "has expired", "is wrong", "is taken":
        assert re.search(f"refused {h2.address}.*{logged}", h1.member.stderr)
    assert token.split("_")[-1] not in h1.member.stderr

    # A name is taken as soon as it has a certificate, also before its weftd runs.
    weft(h2, "join", "--token-file", "-", input=token + "\n")
    assert "is taken" in h2.run("weft", "join", token, "--dir", "again", "--port", "7001", check=False).stderr
    assert "another cluster" in refusal(other, "join", token, exit_status=4)


@pytest.mark.full
@pytest.mark.parametrize("blocked, rule, cause", [
    ("h1", "tcp dport 7000 drop", "firewall blocks TCP port 7000"),
    ("h1", "udp dport 7000 drop", "firewall blocks UDP port 7000 on the way there"),
    ("h2", "udp dport 7000 ct state new drop", "firewall blocks UDP port 7000 on the way to this host")])
def test_a_blocked_port_is_named(network, blocked, rule, cause):
    h1, token = init(network)
    h2 = network.host()
    eventually(lambda: not tls(h1, "first-token").exists())
    host = {"h1": h1, "h2": h2}[blocked]
    host.run("nft", "-f", "-", input=f"table ip f {{\nchain c {{\ntype filter hook input priority 0\n{rule}\n}}\n}}\n")
    assert cause in refusal(h2, "join", token, "--timeout", "1s", exit_status=5)
    assert_untouched(h2)
    assert enrolled(h1) == 1
    host.run("nft", "flush", "ruleset")
    weft(h2, "join", token)


def test_a_token_with_the_joining_hosts_own_address_is_explained(network):
    h1, h2 = network.host(), network.host()
    for host in h1, h2:
        host.run("ip", "address", "add", "10.0.2.15/32", "dev", "eth0")
    token = answer(h1, "init", "--address", "10.0.2.15")["token"]
    start(h1)
    said = refusal(h2, "join", token, "--timeout", "100ms", exit_status=5)
    assert "this host's own address" in said and said.endswith("not running\n") and "weft init --nic" in said
    assert_untouched(h2)
    assert "`weft leave`, with --force" in weft(h1, "init", "--nic", "eth0").stderr
    h1.await_cluster()
    h1.run("weft", "config", "set", "-n", "weft", "upgrade/format", 3, "--timeout", "50s")  # as during an upgrade
    eventually(lambda: "rollback  to 0.2.0 does not apply" in h1.run("weft", "status", check=False).stdout)
    weft(h1, "leave", "--force")
    token = answer(h1, "init", "--nic", "eth0")["token"]
    start(h1)
    weft(h2, "join", token)


def test_running_a_command_again_changes_nothing(network):
    h1, h2 = network.host(), network.host()

    def contents(host):
        return [path.read_bytes() for path in [tls(host, "tls.key"), tls(host, "tls.crt"), tls(host, "ca.crt"),
                                               host.directory / host.name / "weftd.yaml"]]
    printed = weft(h1, "init").stdout
    token, before = re.search(r"weft join (\S+)", printed)[1], contents(h1)
    assert f"weftd --config {h1.directory}/h1/weftd.yaml" in printed
    assert answer(h1, "init")["token"] == token
    assert answer(h1, "init", "--cluster", "weft", "--port", 7000)["token"] == token
    for option in ("--cluster", "other"), ("--port", 7100):
        assert "another cluster name or port" in refusal(h1, "init", *option, exit_status=4)
    assert "not running" in refusal(h2, "join", token, "--timeout", "100ms", exit_status=5)
    start(h1)
    weft(h2, "join", token)
    assert answer(h1, "init")["token"] != token and contents(h1) == before
    before = contents(h2)
    assert "already" in weft(h2, "join", token).stdout and contents(h2) == before
    assert "already" in refusal(h2, "join", token, "--name", "other", exit_status=4)

    # A join that was interrupted after the cluster had answered goes on with the same key.
    serial = certificate(h2, "-serial")
    tls(h2, "tls.crt").unlink()
    weft(h2, "join", token)
    assert certificate(h2, "-serial") == serial and enrolled(h1) == 2

    # Files that somebody else wrote stay as they are.
    settings = h1.directory / "manual/weftd.yaml"
    settings.parent.mkdir()
    settings.write_text("name: mine\n")
    done = h2.run("weft", "init", "--dir", "manual", check=False)
    assert done.returncode == 4 and "by hand" in done.stderr and list(settings.parent.iterdir()) == [settings]


def test_only_voters_have_the_key_and_manage_the_cluster(network):
    h1, token = init(network, "--allowed-uids", "1001")
    learner, mirror = join(network, token), join(network, token, "--role", "mirror")
    await_states([h1], all_alive([h1, learner, mirror]))
    h1.run("weft", "backup", "backup")
    secrets = [tls(h1, "ca.key").read_text().splitlines()[2], token.split("_")[-1]]

    def read_files():
        files = [path for host in (learner, mirror) for path in (h1.directory / host.name).rglob("*") if path.is_file()]
        try:
            return {path: path.read_bytes() for path in [*files, h1.directory / "backup"]}
        except FileNotFoundError:  # weftd has renamed a temporary file
            return None

    for path, content in eventually(read_files, "a complete listing").items():
        assert not any(secret.encode() in content for secret in secrets), path

    for host in learner, mirror:
        assert "not a voter" in refusal(host, "token", "create")
        assert "not a voter" in refusal(host, "leave", "h1")
        assert "not a voter" in request(host, h1, {"type": "ca-key"}, "tls")["message"]
    assert "needs a member's certificate" in request(learner, h1, {"type": "ca-key"})["message"]

    # Another user's programs find weftd through the file that `weft init` writes without --dir.
    (h1.directory / "etc/weft").mkdir(parents=True)
    (h1.directory / "etc/weft/weftd.uid").write_text("0\n")
    h1.run("mount", "-t", "overlay", "none", "-o", f"ro,lowerdir={h1.directory}/etc:/etc", "/etc")
    user = "setpriv", "--reuid=1001", "--regid=1001", "--clear-groups"
    subscriber = learner.start("weft", "sub", "-n", 1, "news")
    h1.run(*user, "weft", "pub", "--wait", 1, "news", input="hello\n")
    subscriber.expect("hello")
    h1.run(*user, "weft", "cache", "put", "-", input="data")
    for command, cause in [(("weft", "config", "set", "-n", "weft.enrollment", "tokens/x", "y"), "weft.enrollment"),
                           (("weft", "raft", "add", "h2", "--role", "voter"), "may not change the members"),
                           (("cat", tls(h1, "ca.key")), "Permission denied")]:
        assert cause in h1.run(*user, *command, check=False).stderr

    # A mirror's name is free again as soon as it has left.
    weft(mirror, "leave")
    assert mirror.member.wait() == 0
    weft(mirror, "join", token)


def test_a_host_cannot_give_itself_a_vote_or_a_token(network):
    voters, token = three_voters(network, "--replace-after", "1s")
    first = join(network, token)
    first.await_cluster()
    eager = join(network, token, "--role", "voter", "--priority", 255)
    mirror = join(network, token, "--role", "mirror")
    (h1, h2, h3), hosts = voters, [*voters, first, eager, mirror]
    await_states([h1], all_alive(hosts))
    for host in eager, mirror:
        succeed(host, "config", "set", "greeting", "hello")
        for command in [("raft", "add", host.name, "--role", "voter"), ("raft", "add", "h2", "--role", "learner"),
                        ("raft", "remove", "h2"), ("config", "set", "-n", "weft.enrollment", "tokens/x", "y")]:
            assert "is not a voter" in host.run("weft", *command, "--timeout", "60s", check=False).stderr
    assert "tokens/x" not in succeed(h1, "config", "ls", "-n", "weft.enrollment", "tokens/")

    # A dead voter keeps its place. Once it is removed, the host that joined first gets the vote.
    h3.member.kill()
    eventually(lambda: status(h1)["members"] and max(each["silent_ns"] for each in status(h1)["members"]) > 2e9)
    await_key_holders(hosts, voters)
    assert "no majority" in refusal(h1, "leave", "h2", "--force", "--timeout", "100ms", exit_status=5)
    weft(h1, "leave", "h3")
    await_key_holders([h1, h2, first, eager, mirror], [h1, h2, first])
    succeed(h2, "raft", "add", eager.name, "--role", "voter")
    eventually(tls(eager, "ca.key").exists)


def test_status_counts_on_no_voter_that_lacks_the_key(network):
    h1, token = init(network)
    h2, h3 = network.host(), network.host()
    for host in h2, h3:
        weft(host, "join", token)
    h1.run("nft", "-f", "-", input="table ip f {\nchain c {\ntype filter hook input priority 0\n"
           "tcp dport 7000 reject with tcp reset\n}\n}\n")
    for host in h2, h3:
        start(host)
    eventually(lambda: [(each["role"], each["health"]) for each in status(h1)["members"]] == [("voter", "well")] * 3)
    text = succeed(h1, "status")
    assert "degraded: 3 of 3 voters work, 0 more may fail" in text and "only h1 has the CA's key" in text
    assert sorted(status(h2)["voters_without_ca_key"]) == ["h2", "h3"]
    h1.run("nft", "flush", "ruleset")
    eventually(lambda: status(h2)["failure_tolerance"] == 1 and status(h2)["can_restart"])


@pytest.mark.full
def test_a_core_dump_of_a_voter_lacks_the_key(network):
    hosts, _ = three_voters(network)
    lines = tls(hosts[0], "ca.key").read_text().splitlines()[1:-1]
    scalar = base64.b64decode("".join(lines))[36:68]
    for host in hosts[:2]:  # one has sent the key, and one has received it
        host.run("gcore", "-o", host.name, str(host.member.pid))
        core = (host.directory / f"{host.name}.{host.member.pid}").read_bytes()
        assert not any(secret in core for secret in [scalar, scalar[::-1], lines[1].encode()])


def test_leaving_deletes_only_what_it_may_and_can_be_repeated(network):
    h1, token = init(network)
    h2 = network.host()
    data = h2.directory / "h2/data"
    data.mkdir(parents=True)
    for name in "results.csv", ".git":
        (data / name).touch()
        for command in ["init"], ["join", token]:
            assert "is not empty" in refusal(h2, *command, exit_status=4)
        (data / name).unlink()

    weft(h2, "join", token)
    start(h2)
    h2.await_cluster()
    h2.member.kill()
    assert "not stopped cleanly" in refusal(h2, "leave")
    start(h2)
    h2.await_cluster()

    h2.member.stop()
    h2.run("mount", "--bind", "-o", "ro", data / "store", data / "store")
    assert "cannot remove" in refusal(h2, "leave")
    assert tls(h2, "tls.crt").exists() and enrolled(h1) == 1
    h2.run("umount", data / "store")

    h2.run("sh", "-ec", f"mkdir volume {data}/store/mounted; touch volume/kept; mount -B volume {data}/store/mounted")
    weft(h2, "leave")
    assert (h2.directory / "volume/kept").exists() and not [path for path in data.rglob("*") if path.is_file()]
    weft(h2, "join", token)


CLIENT = """
import socket, ssl, sys
context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
if len(sys.argv) > 3:
    context.load_cert_chain(sys.argv[3] + "/tls.crt", sys.argv[3] + "/tls.key")
with context.wrap_socket(socket.create_connection((sys.argv[1], 7000))) as connection:
    connection.sendall(len(sys.argv[2]).to_bytes(4, "big") + sys.argv[2].encode())
    stream = connection.makefile("rb")
    print(stream.read(int.from_bytes(stream.read(4), "big")).decode() or "{}")
"""


def request(host, server, message, credentials=None):
    """Sends a request that no command would, and returns the reply."""
    directory = [tls(host, "")] if credentials else []
    return json.loads(host.run("python3", "-c", CLIENT, server.address, json.dumps(message), *directory).stdout)


@pytest.mark.ci
def test_malformed_requests_are_refused_and_enroll_nobody(network):
    h1, token = init(network)
    h2 = network.host()
    weft(h2, "join", token)
    expires, secret = token.split("_")[-2:]
    joining = {"type": "join", "expires": int(expires), "secret": secret, "name": "h3"}
    other_curve = h2.run("openssl", "req", "-new", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-384", "-nodes",
                         "-keyout", "h3.key", "-subj", "/CN=h3").stdout
    for fields, cause in (({"csr": "text"}, "P-256"), ({"csr": other_curve}, "P-256"),
                          ({"name": "a/b"}, "a member's name"), ({"name": "x" * 200}, "a member's name"),
                          ({"group": "0123456789abcdef"}, "another cluster")):
        assert cause in request(h2, h1, joining | fields)["message"]
    for ttl in 0, 365 * 86400 + 1:
        assert "a token lasts" in request(h1, h1, {"type": "token-create", "ttl": ttl}, True)["message"]
    assert request(h2, h1, ["join"]) == {}
    h1.member.expect("not a JSON object")
    assert "no host h3" in request(h1, h1, {"type": "leave", "name": "h3"}, True)["message"]
    assert enrolled(h1) == 2


@pytest.mark.ci
def test_a_revoked_certificate_is_not_renewed(network):
    h1, token = init(network)
    h2 = network.host()
    weft(h2, "join", token)
    assert "certificate" in request(h2, h1, {"type": "renew"}, True)
    h1.run("weft", "pki", "revoke", tls(h2, "tls.crt"), "--ca", tls(h1, ""))
    assert "h2 is revoked" in eventually(lambda: request(h2, h1, {"type": "renew"}, True).get("message"))


@pytest.mark.ci
def test_a_voter_reports_a_taken_port_and_listens_once_it_is_free(network):
    h1, h2 = network.host(), network.host()
    token = answer(h1, "init")["token"]
    taker = h1.start("python3", "-uc", "import signal, socket; s = socket.create_server(('', 7000)); "
                     "print('bound'); signal.pause()")
    taker.expect("bound")
    start(h1)
    h1.member.expect(f"keeps failing: cannot listen on {h1.address}:7000")
    taker.kill()
    weft(h2, "join", token, "--timeout", "50s")


@pytest.mark.ci
def test_weftd_replaces_damaged_lists_of_voters_and_seeds(network):
    h1, _ = init(network)
    weft(h1, "token", "ls")
    files = tls(h1, "servers"), tls(h1, "cluster")
    eventually(files[1].exists)
    assert h1.member.stop() == 0
    intact = [file.read_text() for file in files]
    for file in files:
        file.write_text("damaged")
    assert "start weftd, which replaces the file" in refusal(h1, "token", "ls")
    start(h1)
    eventually(lambda: [file.read_text() for file in files] == intact)
    weft(h1, "token", "ls")


@pytest.mark.ci
def test_a_ca_that_cannot_sign_or_write_says_why_and_changes_nothing(host, scratch):
    def failure(*command, **keywords):
        done = host.run("weft", "pki", *command, check=False, **keywords)
        assert done.returncode != 0
        return done.stderr
    issue = "issue", "new", "--out", "new", "--ca"
    assert "there is no CA" in failure(*issue, "ca")
    disk = scratch / "disk"  # relative paths do not see the host's mounts
    disk.mkdir()
    host.run("mount", "-t", "tmpfs", "-o", "size=64k", "none", disk)
    for directory in "ca", disk / "ca":
        host.run("weft", "pki", "init", directory)
    assert "exists already" in failure("init", "ca")
    assert "has expired" in failure(*issue, "ca", env={"LD_PRELOAD": str(FAKETIME), "FAKETIME": "+50y"})
    host.run("cp", disk / "ca/ca.key", "ca")
    assert "does not belong to ca.key" in failure(*issue, "ca")
    assert not (scratch / "new/tls.crt").exists()

    host.run("weft", "pki", *issue, disk / "ca")
    host.run("cp", "-r", disk / "ca", "before")
    host.run("dd", "if=/dev/zero", f"of={disk}/filler", "bs=4k", "count=16", check=False)
    assert "No space left" in failure("revoke", "new/tls.crt", "--ca", disk / "ca")
    host.run("diff", "-r", "before", disk / "ca")


IMPOSTOR = """
import socket, ssl, sys
context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
context.load_cert_chain(sys.argv[1], sys.argv[2])
listener = socket.create_server(("", 7000))
print("listening", flush=True)
try:
    print("received", context.wrap_socket(listener.accept()[0], server_side=True).recv(4096))
except ssl.SSLError:
    print("handshake failed")
"""


def test_a_member_without_the_key_does_not_get_the_secret(network):
    h1, token = init(network)
    h2, h3 = network.host(), network.host()
    weft(h2, "join", token)
    chain = h2.directory / "chain.pem"
    chain.write_text(tls(h2, "tls.crt").read_text() + tls(h2, "ca.crt").read_text())
    mock = h2.start("python3", "-c", IMPOSTOR, chain, tls(h2, "tls.key"))
    mock.expect("listening")
    assert "did not prove" in refusal(h3, "join", token, "--server", f"{h2.address}:7000")
    mock.expect("handshake failed")
    assert_untouched(h3)


@pytest.mark.full
def test_failed_attempts_are_limited_by_address(network):
    h1, token = init(network)
    h2, h3 = network.host(), network.host()
    wrong = token[:-1] + "01"[token[-1] == "0"]
    assert "wrong" in refusal(h2, "join", wrong)
    assert request(h2, h1, {"type": "join", "secret": "x" * 5000}) == {}
    h1.member.expect("longer than 4096 bytes")
    eventually(lambda: "too many failed attempts" in refusal(h2, "join", wrong))
    h1.member.expect("too many attempts")

    # Neither that address nor a client that stays silent holds up another host.
    silent = h3.start("python3", "-c", f"import socket, time; s = socket.create_connection(('{h1.address}', 7000));"
                      "print('connected', flush=True); time.sleep(100)")
    silent.expect("connected")
    weft(h3, "join", token)


SILENT = """
import select, socket, sys, time
def connect(source):
    return socket.create_connection((sys.argv[1], 7000), source_address=(f"127.0.0.{source}", 0))
def is_closed(connection, seconds):
    return bool(select.select([connection], [], [], seconds)[0])
began = time.monotonic()
held = [connect(2) for _ in range(8)]
assert is_closed(connect(2), 60) and not any(is_closed(each, 0) for each in held), "8 from one address"
held += [connect(source) for source in range(3, 10) for _ in range(8)]
waiting = connect(10)
waiting.sendall(b"this is not TLS")
assert is_closed(waiting, 60) and time.monotonic() - began >= 10, "64 in all, for 10 s"
assert all(is_closed(each, 60) for each in held)
"""


@pytest.mark.full
def test_connections_are_limited_in_number_and_time(network):
    h1, token = init(network)
    weft(h1, "token", "ls")
    h1.run("python3", "-c", SILENT, h1.address)
    h1.member.expect("sent no request in time")
    weft(network.host(), "join", token)


def test_hosts_leave_one_by_one_and_pass_on_the_key(network):
    (h1, h2, h3), token = three_voters(network)
    succeed(h1, "config", "set", "greeting", "hello")
    for host in h1, h2:
        assert answer(host, "leave") == {"name": host.name, "revoked": True}
        assert host.member.wait() == 0 and not list((host.directory / host.name).iterdir())
    assert "was not set up" in refusal(h1, "leave", exit_status=3)
    assert succeed(h3, "config", "get", "greeting") == "hello\n"
    assert "--force" in refusal(h3, "leave")

    # The only voter hands over to a learner, which has a name that was in use before.
    weft(h1, "join", token, "--server", f"{h3.address}:7000")
    start(h1)
    h1.await_cluster()
    weft(h3, "leave")
    assert tls(h1, "ca.key").exists() and succeed(h1, "config", "get", "greeting") == "hello\n"
    assert h1.run("openssl", "crl", "-text", "-in", tls(h1, "ca.crl")).stdout.count("Serial Number") == 3
    publish = "weft", "pub", "--timeout", "1s", "orders"
    succeed(h1, "topics", "recordings", "set", "orders", "orders")
    eventually(lambda: h1.run(*publish, input="1\n", check=False).returncode == 5)
    weft(h1, "leave", "--force")
    assert h1.member.wait() == 0 and not list((h1.directory / "h1").iterdir())
    h1.run(*publish, input="1\n")


@pytest.mark.full
def test_certificates_renew_themselves_also_after_they_have_expired(network):
    short = "--certificate-lifetime", "6s"
    # Hosts join and leave only while h1 has a long certificate, because a stall of 2 s lets a short one expire.
    h1, token = init(network)
    h2 = join(network, token, *short)
    h2.await_cluster()
    h1.member.stop()
    start(h1, *short)
    serial = certificate(h2, "-serial")
    for host in h1, h2:
        eventually(lambda: host.member.stderr.count("has renewed its certificate") >= 3)
    succeed(h2, "config", "set", "greeting", "hello")
    assert certificate(h2, "-serial") == serial

    for host in h2, h1:
        assert host.member.stop(signal.SIGTERM) == 0
    for host in h1, h2:
        await_expiry(host)
    start(h2, *short)
    start(h1)
    succeed(h2, "config", "set", "greeting", "again")

    # A host that was removed gets no other certificate, and can only clean up.
    weft(h1, "leave", "h2")
    h1.member.expect("h2 has been removed")
    await_expiry(h2)
    h2.member.expect("keeps failing: cannot renew the certificate: h2 has been removed")
    assert h1.member.stderr.count("h2 has been removed") < 5, "retries use up the attempts of h2's address"
    assert "weft leave" in refusal(h2, "join", token, exit_status=4)
    weft(h2, "leave")
    weft(h2, "join", token)
    assert certificate(h2, "-serial") != serial


@pytest.mark.full
def test_the_key_can_be_kept_offline_and_a_backup_gets_a_new_ca(network):
    h1, token = init(network)
    h2 = join(network, token)
    succeed(h2, "config", "set", "greeting", "hello")
    h1.member.stop()
    offline = tls(h1, "ca.key").rename(h1.directory / "ca.key")
    start(h1)
    succeed(h2, "config", "set", "greeting", "without the key")
    h1.member.expect("lacks the CA's key")
    h1.member.stop()
    offline.rename(tls(h1, "ca.key"))
    start(h1)
    weft(h1, "token", "create")

    succeed(h1, "backup", "backup")
    for host in h1, h2:
        weft(host, "leave", "--force")
    assert "`weft init`" in h1.run("weft", "restore", "backup", "--data-dir", "h1/data", "--name", "restored").stdout
    assert "member restored" in weft(h1, "init", "--name", "h1", check=False).stderr
    new_token = answer(h1, "init")["token"]
    start(h1)
    weft(h2, "join", new_token)
    start(h2)
    assert succeed(h2, "config", "get", "greeting") == "without the key\n"
    assert len(answer(h1, "token", "ls")["tokens"]) == 1


@pytest.mark.full
def test_members_share_a_host_without_root_and_over_ipv6(host, scratch):
    nobody = "setpriv", "--reuid=65534", "--regid=65534", "--clear-groups"
    scratch.chmod(0o777)
    common = "--address", "::1", "--json"
    first = json.loads(host.run(*nobody, "weft", "init", "--dir", "it's a", "--name", "a", *common).stdout)
    host.start(*nobody, "sh", "-c", first["command"])
    succeed(host, "config", "ls", weft=(*nobody, "weft"))
    arguments = "weft", "join", first["token"], "--dir", "b", "--name", "b", *common
    assert "choose another with --port" in host.run(*nobody, *arguments, check=False).stderr
    second = json.loads(host.run(*nobody, *arguments, "--port", "7001").stdout)
    host.start(*nobody, "sh", "-c", second["command"])
    succeed(host, "config", "set", "--member", "b", "greeting", "hello", weft=(*nobody, "weft"))


@pytest.mark.full
@pytest.mark.skipif(not (BUILD / "libweft-dpdk.so").exists(), reason="built without DPDK")
def test_a_nic_that_is_set_up_for_bypass_is_used(network):
    h1, h2 = network.host(), network.host()
    token = None
    for host in h1, h2:
        # The record of `weft nic setup`, in an /etc of the host's own.
        etc = host.directory / f"{host.name}-etc"
        address = host.address.replace("10.77.", "10.79.") + ":7000"
        record = {"version": 1, "pci": "0000:3b:00.0", "interface": "eth1", "user": "root", "address": address}
        (etc / "weft/nics").mkdir(parents=True)
        (etc / "weft/nics/0000:3b:00.0.json").write_text(json.dumps(record))
        host.run("mount", "-t", "overlay", "none", "-o", f"ro,lowerdir={etc}:/etc", "/etc")
        token = answer(host, "join", token, "--nic", "eth1")["token"] if token else answer(host, "init")["token"]
        settings = (host.directory / host.name / "weftd.yaml").read_text()
        assert f'share: "dpdk:{address}"' in settings and 'dpdk_device: "0000:3b:00.0"' in settings
        start(host, "--dpdk-device", "net_af_packet0,iface=eth0", "--devices", "none",
              env={"WEFT_DPDK_HUGE_PAGES": "no", "WEFT_MODULE_PATH": str(BUILD)})
    succeed(h2, "config", "set", "greeting", "hello")
