# SPDX-License-Identifier: Apache-2.0
"""The peer and connect timeouts, as set in the environment."""
import signal
import subprocess
import time

import pytest

UDP = "udp:127.0.0.1:7000"


def start_stream(host, env):
    receiver = host.start("weft", "recv", "--listen", UDP, "inbox", env=env)
    sender = host.start("weft", "send", "--wait", "--to", UDP, "inbox", env=env, stdin=subprocess.PIPE, bufsize=0)
    sender.popen.stdin.write(b"first\n")
    receiver.expect("first")
    return {"recv": receiver, "send": sender}


@pytest.mark.parametrize("stopped, env", [
    ("recv", {}),
    pytest.param("send", {}, marks=pytest.mark.full),
    pytest.param("recv", {"WEFT_PEER_TIMEOUT": "1h"}, marks=pytest.mark.full)])
def test_a_stream_outlasts_a_stopped_peer(host, stopped, env):
    ends = start_stream(host, env)
    receiver, sender = ends.values()
    ends[stopped].popen.send_signal(signal.SIGSTOP)
    sender.popen.stdin.write(b"second\n")
    sender.popen.stdin.close()
    time.sleep(5.5)  # past a node's default, also on an idle path
    ends[stopped].popen.send_signal(signal.SIGCONT)
    assert (sender.wait(), receiver.wait()) == (0, 0)
    assert receiver.stdout == "first\nsecond\n"


@pytest.mark.full
@pytest.mark.parametrize("killed, other", [("recv", "send"), ("send", "recv")])
def test_a_stream_does_not_wait_out_the_timeout_for_a_killed_peer(host, killed, other):
    ends = start_stream(host, {})
    ends[killed].stop(signal.SIGKILL)
    assert ends[other].popen.wait(60) == 1  # the timeout is 75 s


@pytest.mark.parametrize("variable", ["WEFT_PEER_TIMEOUT", "WEFT_CONNECT_TIMEOUT", "WEFT_STALL_TIMEOUT"])
@pytest.mark.parametrize("value", ["soon", "1ms"])
def test_a_bad_timeout_names_its_variable(host, variable, value):
    done = host.run("weft", "recv", "inbox", env={variable: value}, check=False)
    assert done.returncode != 0
    assert variable in done.stderr
