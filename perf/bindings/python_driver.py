# SPDX-License-Identifier: Apache-2.0
"""A process of the Python benchmarks, on weft or zmq: `loop SYSTEM COUNT`, or `serve|drive SYSTEM ADDRESS`."""
import importlib
import sys
from collections.abc import Callable
from typing import Any

ARRAY_BYTES = 16 << 20
SMALL = bytes(64)


def loop_back(system: str, count: int) -> None:
    library = importlib.import_module(system)
    if system == "weft":
        out, into = library.Node("a").channel("c"), library.Node("b").channel("c")
        for _ in range(count):
            out.send("b", SMALL)
            into.receive()
    else:
        out, into = map(library.Context().socket, (library.PUSH, library.PULL))
        into.bind("inproc://c")
        out.connect("inproc://c")
        for _ in range(count):
            out.send(SMALL)
            into.recv()


def serve(system: str, address: str) -> None:
    library, numpy = map(importlib.import_module, (system, "numpy"))
    if system == "weft":
        channel = library.Node("server").channel("c")
        print("ready", flush=True)
        for message in channel:
            if message.is_request:
                message.reply(message.data)
            else:
                channel.send(message.peer, message.array[-1:])
    socket = library.Context().socket(library.REP)
    socket.bind(f"tcp://{address}")
    print("ready", flush=True)
    while True:
        data = socket.recv()
        socket.send(numpy.frombuffer(socket.recv(copy=False), "u1")[-1:] if data == b"array" else data)


def drive(system: str, address: str) -> None:
    """Runs each line "WORK COUNT" of its input."""
    library, numpy = map(importlib.import_module, (system, "numpy"))
    array = numpy.ones(ARRAY_BYTES, "u1")
    works: dict[str, Callable[[], Any]]
    if system == "weft":
        channel = library.Node().channel("c")
        works = {"request": lambda: channel.request("server", SMALL),
                 "array": lambda: (channel.send("server", library.Array(array)), channel.receive())}
    else:
        socket = library.Context().socket(library.REQ)
        socket.connect(f"tcp://{address}")
        works = {"request": lambda: (socket.send(SMALL), socket.recv()),
                 "array": lambda: (socket.send_multipart([b"array", array], copy=False), socket.recv())}
    for work, count in map(str.split, sys.stdin):
        for _ in range(int(count)):
            works[work]()
        print("done", flush=True)


if __name__ == "__main__":
    if sys.argv[1] == "loop":
        loop_back(sys.argv[2], int(sys.argv[3]))
    else:
        {"serve": serve, "drive": drive}[sys.argv[1]](*sys.argv[2:])
