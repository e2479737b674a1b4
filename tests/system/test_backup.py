# SPDX-License-Identifier: Apache-2.0
"""`weft backup` and `weft restore` (docs/operate/backup.md)."""
import json
import os
import signal
import struct
import subprocess
import time

import pytest

from harness import BUILD, SOURCE, eventually

GOLDEN = SOURCE / "tests/core_services/storage/golden-backups"
WAIT = ("--timeout", "60s")


def weft(host, *arguments):
    return [json.loads(line) for line in host.run("weft", *arguments, "--json").stdout.splitlines()]


def export(host, *options):
    return weft(host, "config", "export", *options, *WAIT)[0]["yaml"]


def status(host):
    return weft(host, "status", *WAIT)[0]


def start_filled(host, *options):
    """The state is far larger than a pipe and the requests in flight."""
    member = host.weftd("--founders", 1, *options)
    text = "".join(f"k{number}: {'x' * 15000}\n" for number in range(100))
    host.run("weft", "config", "import", "-", "--batch", *WAIT, input=text)
    return member


def paused_backup(host):
    """A backup that has begun, and goes on when its output is read."""
    backup = host.start("weft", "backup", "-", *WAIT, stdout=subprocess.PIPE)
    return backup, os.read(backup.popen.stdout.fileno(), 4)


def test_a_backup_founds_a_cluster_with_other_names_and_addresses(network, scratch):
    old, first, second = (network.host() for _ in range(3))

    def on_network(host):
        return "--security", "none", "--listen", f"udp:{host.address}:7000", "--data-dir", host.name

    start_filled(old, *on_network(old))
    old.run("weft", "config", "schema", "-n", "typed", "-", input="properties: {port: {type: integer}}\n")
    old.run("weft", "config", "limits", "--quota", "100M")
    old.start("weft", "registry", "register", "shop/db", "--unique", "--endpoint", "old", "--", "sleep", "600")
    old.run("weft", "registry", "wait", "shop/db", *WAIT)
    saved = weft(old, "backup", "file")[0]
    assert (scratch / "file").stat().st_size == saved["size_bytes"] and (scratch / "file").stat().st_mode & 0o77 == 0
    assert weft(first, "restore", "--verify", "file") == [saved]
    assert weft(first, "restore", "file", "--data-dir", first.name, "--name", first.name, "--cluster", "new") == [saved]

    for host in first, second:
        host.env["WEFT_CLUSTER"] = "new"
        host.weftd(*on_network(host), "--grace", "10m", "--discovery", f"static udp:{first.address}:7000")
    assert export(second) == export(old)
    assert weft(second, "config", "history") == weft(old, "config", "history")
    assert weft(second, "config", "limits")[0]["quota_bytes"] == 100 << 20
    assert second.run("weft", "config", "set", "-n", "typed", "port", "text", check=False).returncode == 1
    assert second.run("weft", "registry", "lookup", "shop/db", check=False).returncode == 3
    assert weft(second, "config", "set", "new", "1")[0]["revision"] > saved["revision"]
    assert [member["name"] for member in status(first)["members"]] == [first.name, second.name]


def test_a_backup_is_of_one_revision_whatever_happens_meanwhile(host, scratch):
    member = start_filled(host, "--data-dir", "old")
    host.run("weft", "config", "limits", "--keep", "1")
    before = export(host)
    backup, begin = paused_backup(host)
    host.run("weft", "config", "import", "-", "--prune", input="{k0: changed, k99: changed, new: 1}")
    revision = weft(host, "config", "set", "k0", "again")[0]["revision"]
    host.run("weft", "config", "compact", revision)
    queued = [host.start("weft", "backup", "later", *WAIT), host.start("weft", "raft", "snapshot", *WAIT)]
    (scratch / "file").write_bytes(begin + backup.popen.stdout.read())
    assert [process.wait() for process in (backup, *queued)] == [0, 0, 0]
    assert weft(host, "restore", "--verify", "later")[0]["revision"] == revision

    member.stop()
    host.run("sh", "-c", f"cat file | {BUILD}/apps/examples/backup new h0")
    host.weftd("--data-dir", "new")
    assert export(host) == before


def test_a_failed_backup_says_so_and_keeps_the_earlier_file(host, scratch):
    member = start_filled(host, "--data-dir", "data")
    small = scratch / "small"
    small.mkdir()
    host.run("sh", "-c", f"mount -t tmpfs -o size=1M none {small} && echo earlier >{small}/file")
    failed = host.run("weft", "backup", small / "file", check=False)
    assert failed.returncode == 1 and "No space left" in failed.stderr
    assert host.run("sh", "-c", f"ls {small}; cat {small}/file").stdout == "file\nearlier\n"

    host.run("sh", "-c", f"{BUILD}/apps/examples/backup >file")
    failed = host.run("weft", "restore", "file", "--data-dir", small / "data", "--name", "h0", check=False)
    assert failed.returncode == 1 and "No space left" in failed.stderr
    assert host.run("ls", small).stdout == "file\n"

    backup, _ = paused_backup(host)
    member.stop(signal.SIGKILL)
    host.weftd("--data-dir", "data")
    backup.popen.stdout.read()
    assert backup.wait() == 1 and "restarted or cancelled" in backup.stderr


@pytest.mark.full
def test_a_member_without_a_majority_gives_a_stale_backup(host):
    members = [host.weftd("--name", name, "--founders", 3, "--discovery", "static a b c") for name in "abc"]
    revision = weft(host, "config", "set", "key", "1", "--member", "a", *WAIT)[0]["revision"]
    for member in members[1:]:
        member.kill()
    assert host.run("weft", "backup", "file", "--timeout", "200ms", check=False).returncode == 5
    assert weft(host, "backup", "file", "--stale")[0]["revision"] == revision


def test_a_damaged_backup_is_refused_and_changes_nothing(host, scratch):
    start_filled(host)
    host.run("weft", "backup", "file")
    good = (scratch / "file").read_bytes()
    second = 104 + 8 + struct.unpack_from("<I", good, 104)[0]
    third = second + 8 + struct.unpack_from("<I", good, second)[0]

    def flipped(at):
        return good[:at] + bytes([good[at] ^ 1]) + good[at + 1:]

    (scratch / "empty").mkdir()
    for data, why in [(b"", "is empty"), (b"key: value\n", "not a weft backup"), (good[:10], "truncated"),
                      (good[:second], "truncated"), (good[:-1], "truncated"), (good + good, "after the end"),
                      (flipped(20), "bad header"), (flipped(107), "bad block length"), (flipped(third - 1), "checksum"),
                      (flipped(len(good) - 1), "checksum"), (good[:second] + good[third:], "checksum")]:
        (scratch / "bad").write_bytes(data)
        for how in ("--verify",), ("-d", "missing", "-n", "h0"), ("-d", "empty", "-n", "h0"):
            refused = host.run("weft", "restore", "bad", *how, check=False)
            assert refused.returncode == 1 and why in refused.stderr, (len(data), refused)
        assert not (scratch / "missing").exists() and not list((scratch / "empty").iterdir())

    host.run("weft", "restore", "file", "-d", "empty", "-n", "h0")
    files = {path: path.read_bytes() for path in (scratch / "empty").iterdir()}
    assert "already has" in host.run("weft", "restore", "file", "-d", "empty", "-n", "h1", check=False).stderr
    assert files == {path: path.read_bytes() for path in (scratch / "empty").iterdir()}


def test_an_interrupted_restore_leaves_nothing(host, scratch):
    os.mkfifo(scratch / "pipe")
    restore = host.start("weft", "restore", "pipe", "-d", "data", "-n", "h0")
    with open(scratch / "pipe", "wb", buffering=0) as pipe:
        pipe.write((GOLDEN / "1").read_bytes()[:-8])
        eventually((scratch / "data/lock").exists)
        assert restore.stop(signal.SIGTERM) == -signal.SIGTERM
    assert "interrupted" in restore.stderr and not (scratch / "data").exists()
    assert host.run("weft", "restore", GOLDEN / "1", "--verify", "-d", "data", "-n", "h0", check=False).returncode == 2


def test_weftd_refuses_the_directory_of_a_killed_restore(host, scratch):
    os.mkfifo(scratch / "pipe")
    restore = host.start("weft", "restore", "pipe", "-d", "data", "-n", "h0")
    with open(scratch / "pipe", "wb", buffering=0) as pipe:
        pipe.write((GOLDEN / "1").read_bytes()[:-8])
        eventually(lambda: list(scratch.glob("data/*.draft")))
        restore.kill()
    refused = host.run("weftd", "--name", "h0", "--founders", 1, "--data-dir", "data", check=False)
    assert refused.returncode == 1 and "interrupted `weft restore`" in refused.stderr
    host.run("weft", "repair", "--discard-log", "--data-dir", "data")
    host.run("weft", "restore", GOLDEN / "1", "-d", "data", "-n", "h0")


def test_a_backup_of_format_1_is_restored(host):
    host.run("weft", "restore", GOLDEN / "1", "--data-dir", "data", "--name", "h0")
    host.weftd("--data-dir", "data")
    assert export(host, "-n", "shop") == "db:\n  host: db1\n  port: 5433"
    assert [change["value"] for change in weft(host, "config", "history", "-n", "shop", "db/port")] == [5432, 5433]


@pytest.mark.skipif(os.geteuid() != 0, reason="only root can be a second user")
def test_a_backup_needs_the_right_to_read_everything(host, scratch):
    def as_user(uid, *command):
        return host.run("setpriv", f"--reuid={uid}", f"--regid={uid}", "--clear-groups", "--inh-caps=+dac_override",
                        "--ambient-caps=+dac_override", "env", "WEFT_ALLOWED_UIDS=0", "weft", *command, check=False)

    (scratch / "rules").write_text('rules: [{users: [1], read: ["config:*", "registry:*"]},\n'
                                   '  {users: [2], read: ["config:*"]}, {users: [3], write: [config:shop]}]')
    member = host.weftd("--founders", 1, "--rules", "rules", "--allowed-uids", "1,2,3")
    for namespace in "shop", "secret":
        host.run("weft", "config", "set", "-n", namespace, "key", "1", *WAIT)
    assert "user 2 may not read registry:*" in as_user(2, "backup", "file").stderr
    assert "user 3 may not read config:*" in as_user(3, "backup", "file").stderr
    eventually(lambda: "denied user 3" in member.stderr)
    assert not list(scratch.glob("file*"))
    assert as_user(1, "backup", "file").returncode == 0
    listed = as_user(3, "config", "namespaces").stdout
    assert "shop" in listed and "secret" not in listed


def test_fencing_tokens_rise_through_restores_and_a_recovery(host):
    tokens = []

    def serve(directory, *options):
        member = host.weftd("--data-dir", directory, *options)
        host.run("weft", "config", "set", "key", directory, *WAIT)
        host.run("weft", "backup", f"{directory}.backup", *WAIT)
        tokens.extend(weft_lock() for _ in range(2))
        assert member.stop() == 0

    def weft_lock():
        return int(host.run("weft", "lock", "job", "-d", "1m", *WAIT, "--", "printenv", "WEFT_LOCK_TOKEN").stdout)

    serve("a", "--founders", 1)
    for source, directory in "ab", "ac", "bd":
        host.run("weft", "restore", f"{source}.backup", "--data-dir", directory, "--name", host.name)
        serve(directory)
    host.run("weft", "raft", "recover", "--yes", "a")
    serve("a")
    assert tokens == sorted(set(tokens))


def test_a_minimum_revision_overrides_a_clock_that_is_behind(host):
    restore = "weft", "restore", GOLDEN / "1", "--cluster", "weft", "--name", host.name, "--min-revision"
    refused = host.run(*restore, 1 << 53, "--data-dir", "data", check=False)
    assert refused.returncode != 0 and "below 2^53" in refused.stderr and not (host.directory / "data").exists()
    for directory, minimum, floor in ("ahead", 1 << 52, 1 << 52), ("behind", 5, time.time_ns() // 1000):
        host.run(*restore, minimum, "--data-dir", directory)
        member = host.weftd("--data-dir", directory)
        token = host.run("weft", "lock", "job", "-d", "1m", *WAIT, "--", "printenv", "WEFT_LOCK_TOKEN").stdout
        assert int(token) > floor
        assert member.stop() == 0


def test_the_golden_backup_of_a_restored_cluster_keeps_its_history(host):
    host.run("weft", "restore", GOLDEN / "1-with-gap", "--data-dir", "data", "--cluster", "weft", "--name", host.name)
    host.weftd("--data-dir", "data")
    before, after = sorted(change["revision"] for change in weft(host, "config", "history", *WAIT))
    assert before == 1 and after > 1 << 32 and "key: after" in export(host)


def test_root_on_a_limited_host_needs_the_grants_of_a_backup(cluster):
    rules = [{"certificates": ["h1"], "write": ["config:*", "registry:*"]},
             {"certificates": ["h2"], "read": ["config:*"]}]
    (cluster.directory / "rules").write_text(json.dumps({"rules": rules}))
    trusted, limited = cluster.up(2, "--rules", "rules", voters=1, security="tls")
    refused = limited.run("weft", "backup", "limited.backup", *WAIT, check=False)
    assert refused.returncode != 0 and "certificate h2 may not read registry:*" in refused.stderr
    trusted.run("weft", "backup", "trusted.backup", *WAIT)
