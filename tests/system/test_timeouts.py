# SPDX-License-Identifier: Apache-2.0
"""The peer and connect timeouts, as set in the environment."""
import signal
import subprocess
import time

import pytest

UDP = "udp:127.0.0.1:7000"


def test_a_longer_timeout_outlasts_a_stopped_peer(host):
    env = {"WEFT_PEER_TIMEOUT": "1h"}
    receiver = host.start("weft", "recv", "--listen", UDP, "inbox", env=env)
    sender = host.start("weft", "send", "--wait", "--to", UDP, "inbox", env=env, stdin=subprocess.PIPE, bufsize=0)
    sender.popen.stdin.write(b"first\n")
    receiver.expect("first")
    receiver.popen.send_signal(signal.SIGSTOP)
    sender.popen.stdin.write(b"second\n")
    sender.popen.stdin.close()
    time.sleep(4.5)  # past the default
    receiver.popen.send_signal(signal.SIGCONT)
    assert (sender.wait(), receiver.wait()) == (0, 0)
    assert receiver.stdout == "first\nsecond\n"


@pytest.mark.parametrize("variable", ["WEFT_PEER_TIMEOUT", "WEFT_CONNECT_TIMEOUT", "WEFT_STALL_TIMEOUT"])
@pytest.mark.parametrize("value", ["soon", "1ms"])
def test_a_bad_timeout_names_its_variable(host, variable, value):
    done = host.run("weft", "recv", "inbox", env={variable: value}, check=False)
    assert done.returncode != 0
    assert variable in done.stderr
