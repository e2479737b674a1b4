# SPDX-License-Identifier: Apache-2.0
"""A process that closes right after its last message: the message arrives, or the sender is told."""
import signal
import subprocess

import pytest

LOST = "messages may be lost"
PATIENT = {"WEFT_SECURITY": "none", "WEFT_PEER_TIMEOUT": "1m", "WEFT_CONNECT_TIMEOUT": "1m"}


class Pair:
    """Starts tests/system/programs/closing.c on one host (shm), or on two."""

    def __init__(self, network, program, driver, rate=None):
        self.program = program("closing")
        self.near = network.host()
        self.far = self.near if driver == "shm" else network.host()
        self.near_env, self.far_env = dict(PATIENT), dict(PATIENT)
        if driver != "shm":
            self.far_env["WEFT_LISTEN"] = f"udp:{self.far.address}:7000"
            self.near_env["WEFT_PEERS"] = f"receiver={driver}:{self.far.address}:7000"
        if driver == "member":
            self.near_env.update(WEFT_SHARE=f"udp:{self.near.address}:7000", WEFT_LISTEN="member:")
        for host in [self.near, self.far] if rate else []:
            host.run(*f"tc qdisc add dev eth0 root tbf rate {rate} burst 16k limit 64k".split())

    def receiver(self, count):
        process = self.far.start(self.program, "receive", count, env=self.far_env)
        process.expect("ready")
        return process

    def sender(self, *arguments, env=None, **popen):
        return self.near.start(self.program, *arguments, env={**self.near_env, **(env or {})}, **popen)

    def sender_to_stopped(self, receiver, *arguments, env=None, how=signal.SIGSTOP):
        """The sender sends once its link is up and the receiver has got the signal."""
        process = self.sender(*arguments, env=env, stdin=subprocess.PIPE)
        process.expect("ready")
        receiver.popen.send_signal(how)
        if how == signal.SIGKILL:
            receiver.wait()
        process.popen.stdin.close()
        return process


def received(process):
    return [line for line in process.stdout.splitlines() if line.startswith("got")]


def assert_delivered(pair, how, count, size):
    receiver = pair.receiver(count)
    sender = pair.sender(how, count, size)
    assert sender.wait() == 0
    assert LOST not in sender.stderr
    assert receiver.wait() == 0
    assert received(sender if how == "ask" else receiver) == [f"got {size}"] * count


@pytest.mark.parametrize("driver", ["shm", "udp", pytest.param("member", marks=pytest.mark.full)])
def test_close_delivers_what_was_accepted(network, program, driver):
    pair = Pair(network, program, driver)
    for case in [("copy", 3, 1000000), ("loan", 1, 8000000), ("iovec", 4, 3000000), ("detach", 2, 200000),
                 ("detach", 5, 10), ("thread", 3, 500000), ("flush", 2000, 10), ("ask", 1, 2000000), ("ask", 1, 10)]:
        assert_delivered(pair, *case)


def test_a_node_that_shares_its_own_network_delivers_before_it_closes(network, program):
    assert_delivered(Pair(network, program, "member"), "copy", 3, 1000000)


@pytest.mark.full
@pytest.mark.parametrize("driver", ["udp", "member"])
@pytest.mark.parametrize("how", ["copy", "ask"])
def test_close_outlasts_a_slow_link(network, program, driver, how):
    assert_delivered(Pair(network, program, driver, rate="4mbit"), how, 1, 2000000)


def test_close_warns_when_the_linger_time_is_over(network, program):
    pair = Pair(network, program, "udp")
    sender = pair.sender_to_stopped(pair.receiver(1), "copy", 1, 200000, env={"WEFT_LINGER": "50ms"})
    assert sender.wait() == 0
    assert f"peer receiver {LOST} bytes 200" in sender.stderr


@pytest.mark.full
def test_flush_fails_when_the_receiver_was_killed(network, program):
    pair = Pair(network, program, "udp")
    sender = pair.sender_to_stopped(pair.receiver(1), "flush", 1, 10, env={"WEFT_PEER_TIMEOUT": "2500ms"},
                                    how=signal.SIGKILL)
    assert sender.wait() == 1
    assert 'may not have arrived, the first of them at "receiver"' in sender.stderr


def test_a_bad_linger_time_names_its_variable(host, program):
    done = host.run(program("closing"), "receive", 0, env={"WEFT_LINGER": "soon"}, check=False)
    assert done.returncode != 0
    assert "WEFT_LINGER" in done.stderr
