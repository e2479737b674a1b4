# SPDX-License-Identifier: Apache-2.0
"""One message goes from Erlang to Python, on to C, and back the same way."""
import sys

import pytest

from harness import BUILD

pytestmark = pytest.mark.ci
ERLANG = """
ok = weft:start(#{name => <<"erlang">>}),
{ok, Channel} = weft:open_channel(<<"greet">>, #{active => true}),
{ok, Sender} = weft:open_sender(Channel, <<"python">>, #{wait_for_peer => true}),
ok = weft:send(Sender, <<"Erlang">>),
receive {weft, Channel, Peer, Text} -> io:format("~s: ~s~n", [Peer, Text]) end,
halt().
"""
PYTHON = """
import weft
channel = weft.Node("python").channel("greet")
message = channel.receive()
channel.send(message.peer, channel.request("greeter", bytes(message) + b" and Python"))
"""


def test_c_python_and_erlang_exchange_messages(host):
    if not (BUILD / "apps/bindings/erlang/weft/ebin").exists():
        pytest.skip("the Erlang binding is not built")
    host.start(BUILD / "apps/examples/simple_server")
    python = host.start(sys.executable, "-c", PYTHON, env={"PYTHONPATH": str(BUILD / "apps/bindings/python")})
    erlang = host.run("erl", "-noshell", "+S", "1", "-eval", ERLANG,
                      env={"ERL_LIBS": str(BUILD / "apps/bindings/erlang")})
    assert erlang.stdout == "python: hello, Erlang and Python\n"
    assert python.wait() == 0
