# SPDX-License-Identifier: Apache-2.0
"""weft/simple.h between processes, and with programs that use the ordinary API."""
import subprocess

import pytest

from harness import BUILD

EXAMPLES = BUILD / "apps/examples"


@pytest.fixture
def calls(program):
    return program("simple_calls")


def test_the_client_waits_for_the_server(host):
    client = host.start(EXAMPLES / "simple_client")
    host.start(EXAMPLES / "simple_server")
    assert client.wait() == 0 and client.stdout == "hello, world\n"


@pytest.mark.parametrize("peer", ["greeter", "@hello"])
def test_a_restarted_server_is_reached_again(host, calls, peer):
    names = ["hello"] if peer == "@hello" else []
    if names:
        host.weftd("--founders", "1")
    client = host.start(calls, "client", "greet", peer, stdin=subprocess.PIPE, bufsize=0)
    for run in range(2):
        server = host.start(EXAMPLES / "simple_server", *names)
        # A request that races with the death of the first server may fail.
        client.popen.stdin.write(f"request first\nrequest {run}\nsend note\n".encode())
        client.expect(f"hello, {run}")
        server.expect("client says: note")
        server.kill()
    client.popen.stdin.close()
    assert client.wait() == 0


@pytest.mark.parametrize("udp", [False, True])
def test_what_is_sent_right_before_exit_arrives(network, calls, udp):
    here = network.host()
    there = network.host() if udp else here
    env = {"WEFT_SECURITY": "none", "WEFT_LISTEN": f"udp:{there.address}:7000"} if udp else {}
    server = there.start(EXAMPLES / "listen", env=env)
    if udp:
        env = {**env, "WEFT_LISTEN": f"udp:{here.address}:7000", "WEFT_PEERS": f"hello=udp:{there.address}:7000"}
    assert here.run(calls, "client", "greetings", "hello", input="large\nlarge\nsend last\n", env=env).stdout == ""
    server.expect("client says: last")
    assert server.stdout.count("x") == 2 << 20


def test_weft_send_and_weft_recv(host, calls):
    receiver = host.start("weft", "recv", "sink")
    assert host.run(calls, "client", "weft.stream", "sink", input="begin\nsend some words\nend\n").stdout == ""
    assert receiver.wait() == 0 and receiver.stdout == "some words"

    sender = host.start("sh", "-c", "printf 'other words' | weft send --wait simple")
    assert host.run(calls, "simple", "weft.stream", "-", input="serve\n").stdout == "other words\n"
    assert sender.wait() == 0


def test_each_worker_of_a_server_can_be_addressed(host, calls):
    host.start(EXAMPLES / "workers", "a", "b")
    for peer, name in [("pool/b", "b"), ("pool/a", "a"), ("pool", "main")]:
        assert host.run(calls, f"to-{name}", "who", peer, input="request\n").stdout == f"{name}\n"


def test_a_forked_child_gets_an_error(host, calls):
    assert host.run(calls, "client", "greet", "greeter", input="fork\n").stdout == "WEFT_EFORK\n"
