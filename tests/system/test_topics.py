# SPDX-License-Identifier: Apache-2.0
"""Topics on one host, without a daemon."""
import json
import os
import pty
import random
import signal

import pytest

from harness import BUILD, eventually
from topic_helpers import account, numbers, publish, subscribe


def test_every_subscriber_that_was_there_gets_all_from_a_publisher_that_exits_at_once(host):
    subscribers = [subscribe(host, pattern, "--count", 20000) for pattern in ["a.b.c", "a.*.c", "a.>", ">"]]
    others = [subscribe(host, "a.*"), subscribe(host, "a.b.c.>"), subscribe(host, ">", "--cluster", "other")]
    host.run("weft", "pub", "a.b.c", input=numbers(20000))
    for subscriber in subscribers:
        assert subscriber.wait() == 0
        assert subscriber.stdout.replace("a.b.c ", "") == numbers(20000)
    assert [(other.stop(), other.stdout) for other in others] == [(0, "")] * 3


def test_publishers_can_start_first_and_each_stays_in_order(host, scratch):
    (scratch / "input").write_text(numbers(5000))
    publishers = [host.start("sh", "-c", "exec weft pub --wait 2 t <input") for _ in range(4)]
    subscribers = [host.start("weft", "sub", "--json", "--count", 20000, "t") for _ in range(2)]
    assert [process.wait() for process in publishers + subscribers] == [0] * 6
    for subscriber in subscribers:
        assert list(account(subscriber).values()) == [(5000, 0)] * 4


@pytest.mark.parametrize("data", [
    b"crlf\r\nkept\r\n", b"no final newline", b"\n\nempty\n\n", b"\xef\xbb\xbfbom\n\0nul\n\xff\xfe\n",
    b"".join(b"x" * size + b"\n" for size in [4095, 4096, 4097, 65535, 65536, 3_000_000, 1]),
    random.Random(1).randbytes(300_000),
], ids=["crlf", "unterminated", "empty", "bytes", "long", "random"])
def test_lines_arrive_unchanged(host, scratch, data):
    expected = data if data.endswith(b"\n") else data + b"\n"
    with (scratch / "output").open("wb") as output:
        subscriber = host.start("weft", "sub", "--count", expected.count(b"\n"), "t", stdout=output)
    host.run("weft", "pub", "--wait", 1, "t", input=data, text=False)
    assert subscriber.wait() == 0
    assert (scratch / "output").read_bytes() == expected


def test_text_stays_text_in_json_and_on_a_terminal(host):
    controller, terminal = pty.openpty()
    subscribers = [subscribe(host, "t", "--json", "--count", 2), subscribe(host, "t", "--count", 2, stdout=terminal)]
    host.run("weft", "pub", "t", input=b'\x1b[2J"\xc2\x9b\n\xff\n', text=False)
    assert [subscriber.wait() for subscriber in subscribers] == [0, 0]
    first, second = map(json.loads, subscribers[0].stdout.splitlines())
    assert (first["data"], second["data_hex"]) == ('\x1b[2J"\x9b', "ff")
    assert os.read(controller, 100).startswith(b't \\x1b[2J"\\xc2\\x9b')


def test_a_stopped_subscriber_holds_its_publisher_alone_until_it_dies(host):
    stopped, running = subscribe(host, "slow"), subscribe(host, "slow", "--json", "--count", 50000)
    other = subscribe(host, "other", "--count", 1)
    slow, fast = publish(host, "slow", "--wait", 2), publish(host, "other", "--wait", 1)
    slow.send(1, 1)
    stopped.expect("slow 1")
    stopped.popen.send_signal(signal.SIGSTOP)
    slow.finish(2, 50000)
    running.expect('"4096"')
    fast.send(1, 1)
    assert other.wait() == 0
    assert slow.popen.poll() is None and '"4200"' not in running.stdout
    stopped.kill()
    assert (slow.wait(), running.wait()) == (0, 0)
    assert list(account(running).values()) == [(50000, 0)]


def test_the_timeout_limits_back_pressure_before_the_input_ends(host):
    stopped, publisher = subscribe(host, "t"), publish(host, "t", "--timeout", "200ms")
    publisher.send(1, 1)
    stopped.expect("t 1")
    stopped.popen.send_signal(signal.SIGSTOP)
    publisher.send(2, 5000)
    assert publisher.wait() == 5 and "has not caught up" in publisher.stderr


def test_a_publisher_limits_blocking_and_its_history(host):
    stopped = subscribe(host, "t", "--json")
    publisher = publish(host, "t", "--block-limit", "100ms", "--history", 2)
    publisher.send(1, 10)
    stopped.expect('"10"')

    def history():
        return host.run("weft", "sub", "--history", 5, "--count", 1, "t").stdout
    eventually(lambda: history() == "9\n")
    stopped.popen.send_signal(signal.SIGSTOP)
    publisher.finish(11, 100000)
    assert publisher.wait() == 0
    stopped.popen.send_signal(signal.SIGCONT)
    stopped.expect('"100000"')
    (received, missed), = account(stopped).values()
    assert received + missed == 100000 and missed > 0


def test_stopped_subscribers_that_drop_hold_nothing_up_and_are_told_what_they_missed(host):
    subscribers = [subscribe(host, "t", "--json", "--policy", policy) for policy in ["drop-oldest", "latest"]]
    publisher = publish(host, "t", "--wait", 2)
    publisher.send(1, 1)
    for subscriber in subscribers:
        subscriber.expect('"sequence"')
        subscriber.popen.send_signal(signal.SIGSTOP)
    publisher.finish(2, 200000)
    assert publisher.wait() == 0
    for subscriber in subscribers:
        subscriber.popen.send_signal(signal.SIGCONT)
        subscriber.expect('"200000"')
        (received, missed), = account(subscriber).values()
        assert received + missed == 200000 and missed > 100000


@pytest.mark.full
@pytest.mark.parametrize("count", [1000, 100000])
def test_a_subscriber_that_is_stopped_for_the_publishers_whole_life_gets_the_end(host, count):
    subscriber = subscribe(host, "t", "--json")
    subscriber.popen.send_signal(signal.SIGSTOP)
    assert "does not answer" in host.run("weft", "pub", "t", input=numbers(count)).stderr
    subscriber.popen.send_signal(signal.SIGCONT)
    subscriber.expect(f'"{count}"')
    (received, missed), = account(subscriber).values()
    assert received + missed == count and received >= 1000


def test_a_stopped_process_does_not_hold_up_publishers_of_other_topics(host):
    stopped, running = subscribe(host, "other.*"), subscribe(host, "t", "--json", "--count", 10000)
    stopped.popen.send_signal(signal.SIGSTOP)
    assert "does not answer" not in host.run("weft", "pub", "t", input=numbers(10000)).stderr  # as after a wait
    assert running.wait() == 0 and list(account(running).values()) == [(10000, 0)]
    stopped.kill()


def test_pub_warns_of_a_missing_weftd_and_sub_only_if_it_is_missed(host):
    def warns():
        return "weftd is not running" in host.run("weft", "pub", "t", input="x\n").stderr

    subscriber = subscribe(host, "t")
    assert warns() and "weftd" not in subscriber.stderr
    up = host.start("weft", "up", "--members", 1)
    up.expect("is up")
    host.run("weft", "pub", "--member", "weft-1", "--wait", 1, "t")
    eventually(lambda: not warns())
    up.stop()
    subscriber.expect("weftd has gone")
    subscribe(host, "other").expect("other programs have seen it go")


@pytest.mark.full
def test_many_sessions_that_start_together_find_each_other(host):
    subscribers = [host.start("weft", "sub", "--json", "--count", 16000, "t") for _ in range(48)]
    publishers = [host.start("sh", "-c", "seq 2000 | weft pub --wait 48 t") for _ in range(8)]
    assert {process.wait() for process in publishers + subscribers} == {0}
    for subscriber in subscribers:
        assert list(account(subscriber).values()) == [(2000, 0)] * 8


def test_a_late_subscriber_gets_history_and_hears_of_a_killed_publisher(host):
    early, publisher = subscribe(host, "t"), publish(host, "t")
    publisher.send(1, 100)
    early.expect("t 100\n")
    late = subscribe(host, "t", "--history", 3)
    late.expect("t 100\n")
    publisher.kill()
    late.expect("before message 101")
    assert late.stdout == "t 98\nt 99\nt 100\n"


@pytest.mark.parametrize("in_directory", [False, True])
def test_killed_sessions_leave_nothing_in_the_way(host, scratch, in_directory):
    if in_directory:
        host.env["WEFT_RUNTIME_DIR"] = str(scratch / "run")
    first, second = subscribe(host, "t"), subscribe(host, "t", "--count", 1)
    first.kill()
    host.run("weft", "pub", "t", input="through\n")
    assert (second.wait(), second.stdout) == (0, "t through\n")
    assert not list(scratch.glob("run/@*"))
    assert "weft" not in host.run("cat", "/proc/net/unix").stdout


def test_other_users_meet_only_if_both_allow_it(host):
    nobody = ["setpriv", "--reuid", 65534, "--regid", 65534, "--clear-groups", "weft", "sub", "-v", "-n", 1, "t"]
    subscriber = host.start(*nobody, env={"WEFT_ALLOWED_UIDS": "0"})
    subscriber.expect("subscribed")
    host.run("weft", "pub", "t", input="private\n")
    host.run("weft", "pub", "t", input="shared\n", env={"WEFT_ALLOWED_UIDS": "65534"})
    assert (subscriber.wait(), subscriber.stdout) == (0, "t shared\n")


def test_a_weftd_of_another_user_is_reported(host):
    nobody = ["setpriv", "--reuid", 65534, "--regid", 65534, "--clear-groups", "weft", "pub", "t"]
    assert "weftd is not running" in host.run(*nobody).stderr
    host.start("weft", "up", "--members", 1).expect("is up")
    eventually(lambda: "weftd runs as user 0" in host.run(*nobody).stderr)
    eventually(lambda: "weftd refuses user 65534" in host.run(*nobody, env={"WEFT_ALLOWED_UIDS": "0"}).stderr)
    assert "weftd is not running" in host.run(*nobody, "--cluster", "other").stderr


def test_a_session_does_not_take_the_name_of_a_member(host):
    subscriber = subscribe(host, "t")
    host.start("weftd", "--name", f"weft-{subscriber.pid}", "--founders", 1, "--data-dir", "data")
    host.await_cluster()


@pytest.mark.parametrize("command, status, text", [
    (["pub", "a.*"], 2, "only subscribers"), (["pub", "a..b"], 2, "tokens"), (["sub", "a.>.b"], 2, "last one"),
    (["sub", "x" * 256], 2, "255"), (["sub", "--policy", "drop", "t"], 2, "drop-oldest"),
    (["pub", "--wait", 1, "--timeout", "50ms", "t"], 5, "0 of 1"), (["sub", "--timeout", "50ms", "t"], 5, "no message"),
    (["pub", "--member", "typo", "t"], 0, "typo is not running"),
])
def test_problems_are_explained(host, command, status, text):
    done = host.run("weft", *command, check=False)
    assert done.returncode == status and text in done.stderr


def test_the_examples_talk_to_each_other(host):
    subscriber = host.start(BUILD / "apps/examples/subscriber")
    eventually(lambda: host.run(BUILD / "apps/examples/publisher", "hello", "world") and subscriber.stdout)
    subscriber.expect("news.local: hello\nnews.local: world\n")
