# SPDX-License-Identifier: Apache-2.0
"""Turns adapt to programs that poll rarely, or use only shared memory."""
import pytest
from harness import SOURCE, compile_c, eventually


@pytest.fixture(scope="module")
def program(tmp_path_factory):
    return compile_c(SOURCE / "tests/system/programs/polling.c", tmp_path_factory.mktemp("polling") / "polling")


def listen(host, program, name):
    return host.start(program, name, env={"WEFT_SECURITY": "none", "WEFT_LISTEN": f"udp:{host.address}:7000"})


def flood(host, program, name, to):
    host.start(program, "flood", name, env={"WEFT_SECURITY": "none", "WEFT_PEERS": f"{name}=udp:{to.address}:7000"})


def test_a_rare_poll_delivers_many_bursts(network, program):
    here, there = network.host(), network.host()
    receiver = listen(here, program, "rare")
    flood(there, program, "rare", here)
    assert receiver.wait() == 0


def test_a_rare_poll_completes_a_connect(network, program):
    here, there = network.host(), network.host()
    listen(here, program, "serve")
    env = {"WEFT_SECURITY": "none", "WEFT_PEERS": f"serve=udp:{here.address}:7000"}
    # On a busy host, the peer may not get to run during the poll.
    eventually(lambda: there.run(program, "connect", "serve", env=env, check=False).returncode == 0)


def test_an_idle_socket_is_left_out_of_most_turns_and_still_heard(network, program):
    here, there = network.host(), network.host()
    receiver = listen(here, program, "busy")
    receiver.expect("socket left out")
    flood(there, program, "busy", here)
    assert receiver.wait() == 0
