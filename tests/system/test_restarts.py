# SPDX-License-Identifier: Apache-2.0
"""Restarts lose no replicated data: readiness, the hand-over, and the file in the data directory."""
import signal
import socket
import struct

import pytest

from cluster import ask, states, status
from harness import SOURCE, eventually

KEYS = 20
GOLDEN = bytes.fromhex((SOURCE / "tests/system/replicated-data-v1.hex").read_text())
GOLDEN_ITEMS = "drained\tb\nlimits\trate\t200\nmode\ton\nvisits\t5\n"


def state(host, *arguments, **options):
    return host.run("weft", "state", *arguments, "--timeout", "60s", **options)


def fill(host, letter="x"):
    for key in range(KEYS):
        state(host, "set", "map", key, letter * 30000)


def count(host):
    return len(state(host, "get", "map", check=False).stdout.splitlines())


def throttle(host, rate):
    host.run("tc", "qdisc", "replace", "dev", "eth0", "root", "tbf", "rate", rate, "burst", "32k", "latency", "50ms")


def start_alone(host):
    member = host.weftd("--founders", 1, "--data-dir", "data")
    member.expect("is ready")
    return member


def readyz(host):
    request = r"exec 3<>/dev/tcp/127.0.0.1/9470 && printf 'GET /readyz HTTP/1.0\r\n\r\n' >&3 && cat <&3"
    return " 200 " in host.run("bash", "-c", request, check=False).stdout


@pytest.mark.parametrize("index", [2, pytest.param(3, marks=pytest.mark.full)], ids=["voter", "mirror"])
def test_whatever_first_says_ready_the_data_is_there(cluster, scratch, index):
    *others, last = cluster.up(index + 1, mirrors=index - 2)
    cluster.stop(last)
    fill(others[0])
    for host in others:
        eventually(lambda: count(host) == KEYS)
        throttle(host, "3mbit")
    eventually(lambda: status(others[0])["state"] == "degraded")
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM | socket.SOCK_NONBLOCK) as manager:
        def notified():
            try:
                return b"READY=1" in manager.recv(999, socket.MSG_PEEK) or not manager.recv(999) or notified()
            except BlockingIOError:
                return False
        manager.bind(str(scratch / "notify"))
        cluster.start(last, "--http", "127.0.0.1:9470", env={"NOTIFY_SOCKET": str(scratch / "notify")})
        signs = (notified, lambda: readyz(last), lambda: ask(last, "status").get("ready"),
                 lambda: ask(others[0], "status").get("state") == "healthy")
        eventually(lambda: any(sign() for sign in signs))
        assert count(last) == KEYS
        for sign in signs:
            eventually(sign)


@pytest.mark.full
def test_a_stopping_member_hands_over_what_only_it_has(cluster):
    staying, leaving = cluster.up(2, voters=1, data_dir=False)
    throttle(leaving, "500kbit")
    fill(leaving)
    leaving.member.popen.terminate()
    eventually(lambda: ask(leaving, "status").get("ready") is False, "a member that serves during its hand-over")
    throttle(leaving, "10mbit")
    assert leaving.member.wait() == 0
    assert count(staying) == KEYS


@pytest.mark.full
def test_a_member_that_has_flapped_hands_over(cluster):
    staying, leaving = cluster.up(2, voters=1)

    def is_damped():
        return "h2 is alive reason damped" in staying.member.stderr

    def flap():
        leaving.member.popen.send_signal(signal.SIGSTOP)
        eventually(lambda: states(staying)["h2"] == "dead")
        leaving.member.popen.send_signal(signal.SIGCONT)
        eventually(lambda: is_damped() or states(staying)["h2"] == "alive")
        return is_damped()

    eventually(flap, "h2 is damped")
    state(leaving, "set", "mode", "on")
    cluster.stop(leaving)
    assert state(staying, "get", "mode").stdout == "on\n"


@pytest.mark.full
def test_a_member_that_stops_alone_says_that_its_disk_has_the_only_copy(cluster):
    leaving, killed = cluster.up(2, voters=1)
    cluster.kill(killed)
    state(leaving, "set", "mode", "on")
    cluster.stop(leaving)
    assert "keep the data directory" in leaving.member.stderr


@pytest.mark.full
def test_a_hand_over_to_a_stopping_member_without_a_disk_does_not_count(cluster):
    last, first = cluster.up(2, voters=1, data_dir=False)
    state(last, "set", "mode", "on")
    first.run("weft", "cache", "put", "--pin", "-", "--timeout", "60s", input="x" * (48 << 20))
    throttle(first, "20mbit")  # so that it is slow to stop
    first.member.popen.terminate()
    eventually(lambda: ask(last, "cache", "stat").get("fetched_bytes"), "the hand-over of the blob")
    assert last.member.stop() == 0 and "only this host has is lost" in last.member.stderr
    assert first.member.wait() == 0


def test_a_ready_member_has_subscriptions_and_cache_names(cluster, scratch):
    other, restarted = cluster.up(2, voters=1)
    (scratch / "blob").write_text("content")
    other.run("weft", "cache", "put", "blob", "--name", "model", "--timeout", "60s")
    subscriber, tail = other.start("weft", "sub", "news"), other.start("weft", "events", "tail", "a.*", "--from-start")
    restarted.run("weft", "pub", "news", "--wait", 1, "--timeout", "60s", input="before\n")
    cluster.stop(restarted)
    cluster.start(restarted).expect("is ready")
    restarted.run("weft", "pub", "news", input="after\n")
    restarted.run("weft", "events", "emit", "a.after", "--timeout", "60s")
    assert restarted.run("weft", "cache", "get", "model", "--timeout", "60s").stdout == "content"
    subscriber.expect("after")
    tail.expect("a.after")


@pytest.mark.full
@pytest.mark.parametrize("send, receive", [(("pub", "a.b", "--wait", 1), ("sub", "a.b", "--policy", "drop-oldest")),
                                           (("events", "emit", "a.b", "--lines"),
                                            ("events", "tail", "a.b", "--from-start"))], ids=["topic", "events"])
def test_subscribers_get_what_only_a_stopping_member_has(cluster, send, receive):
    staying, leaving = cluster.up(2, voters=1)
    subscriber = staying.start("weft", *receive)
    leaving.run("weft", *send, "--timeout", "60s", input="first\n")
    subscriber.expect("first")
    throttle(leaving, "2mbit")
    leaving.run("weft", *send, "--timeout", "60s", input=("x" * 2000 + "\n") * 110 + "last\n")
    cluster.stop(leaving)
    subscriber.expect("last")


def test_acknowledged_changes_survive_a_kill_and_the_file_is_compacted(host, scratch):
    member = start_alone(host)
    for letter in "abcde":
        fill(host, letter)
    state(host, "rm", "map", 0)
    state(host, "incr", "visits", "--by", 2**63 - 1)
    before = state(host, "get").stdout
    member.kill()
    assert (scratch / "data/replicated-data").stat().st_size < 4 * KEYS * 30000
    start_alone(host)
    assert state(host, "get").stdout == before
    assert "would overflow" in state(host, "incr", "visits", check=False).stderr


@pytest.mark.parametrize("tail", [b"", GOLDEN[:40]], ids=["whole", "torn"])
def test_a_file_of_version_1_loads(host, scratch, tail):
    (scratch / "data").mkdir(0o700)
    (scratch / "data/replicated-data").write_bytes(GOLDEN + tail)
    member = start_alone(host)
    assert ("torn or damaged" in member.stderr) == (scratch / "data/replicated-data.damaged").exists() == bool(tail)
    state(host, "set", "zone", "east")
    member.kill()
    assert "damaged" not in start_alone(host).stderr
    assert state(host, "get").stdout == GOLDEN_ITEMS + "zone\teast\n"


def frame(magic: bytes, version: int, body: bytes = b"") -> bytes:
    rest, crc = struct.pack("<II", version, 16 + len(body)) + body, 0xffffffff
    for byte in rest:
        crc ^= byte
        for _ in range(8):
            crc = crc >> 1 ^ (crc & 1) * 0x82f63b78
    return magic + struct.pack("<I", crc ^ 0xffffffff) + rest


@pytest.mark.parametrize("magic", [b"WFRP", b"junk"], ids=["padding", "damage"])
def test_loading_continues_at_the_next_block(host, scratch, magic):
    (scratch / "data").mkdir(0o700)
    (scratch / "data/replicated-data").write_bytes(frame(magic, 1, bytes(65536 - 16)) + GOLDEN)
    assert ("torn or damaged" in start_alone(host).stderr) == (magic == b"junk")
    assert state(host, "get").stdout == GOLDEN_ITEMS


def test_a_newer_file_is_refused(host, scratch):
    (scratch / "data").mkdir(0o700)
    (scratch / "data/replicated-data").write_bytes(frame(b"WFRD", 2))
    member = host.weftd("--founders", 1, "--data-dir", "data")
    assert member.wait() == 1 and "newer format" in member.stderr


def test_a_failed_write_is_reported_and_retried(host, scratch):
    member = start_alone(host)
    (scratch / "data/replicated-data.new").mkdir()
    assert "is not on disk" in state(host, "set", "mode", "on", check=False).stderr
    eventually(lambda: host.run("weft", "stats", "state_disk_failing").stdout.split()[1:2] == ["1"])
    (scratch / "data/replicated-data.new").rmdir()
    member.expect("on disk again")
    member.kill()
    start_alone(host)
    assert state(host, "get", "mode").stdout == "on\n"


@pytest.mark.parametrize("is_killed", [False, True])
def test_a_deleted_file_is_written_again(host, scratch, is_killed):
    member = start_alone(host)
    state(host, "set", "mode", "on")
    (scratch / "data/replicated-data").unlink()
    if is_killed:
        assert "is not on disk" in state(host, "set", "zone", "east", check=False).stderr
        member.expect("on disk again")
    member.stop(signal.SIGKILL if is_killed else signal.SIGTERM)
    start_alone(host)
    assert state(host, "get", "mode").stdout == "on\n"
