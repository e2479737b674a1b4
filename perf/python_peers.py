#!/usr/bin/python3
# SPDX-License-Identifier: Apache-2.0
"""The cost of the Python binding beside pyzmq: instructions on one host, and CPU time between two hosts.

The instructions are callgrind's, for one process that sends and receives 64 B. The CPU time is that of all processes
on both hosts. Nothing is encrypted, unless --encrypt gives weft a key and pyzmq CURVE.
"""
import argparse
import functools
import importlib
import os
import re
import sys
from collections.abc import Callable
from typing import Any

from runner import Group, address_of, compare, cpu_us, expect, make_parser, run_benchmark, show

PORT = 7000
ARRAY_BYTES = 16 << 20
INSTRUCTIONS_MAX = 10_000
SMALL = bytes(64)
CURVE_SECRET = b"0" * 40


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


def open_socket(zmq: Any, kind: int) -> Any:
    socket = zmq.Context().socket(kind)
    if "WEFT_KEY_FILE" in os.environ:
        socket.curve_secretkey, socket.curve_publickey = CURVE_SECRET, zmq.curve_public(CURVE_SECRET)
        if kind == zmq.REP:
            socket.curve_server = True
        else:
            socket.curve_serverkey = zmq.curve_public(CURVE_SECRET)
    return socket


def serve(system: str) -> None:
    library, numpy = map(importlib.import_module, (system, "numpy"))
    if system == "weft":
        channel = library.Node("server").channel("c")
        print("ready", flush=True)
        for message in channel:
            if message.is_request:
                message.reply(message.data)
            else:
                channel.send(message.peer, message.array[-1:])
    socket = open_socket(library, library.REP)
    socket.bind(f"tcp://{address_of(1)}:{PORT}")
    print("ready", flush=True)
    while True:
        data = socket.recv()
        socket.send(numpy.frombuffer(socket.recv(copy=False), "u1")[-1:] if data == b"array" else data)


def drive(system: str) -> None:
    """Runs each line "WORK COUNT" of its input."""
    library, numpy = map(importlib.import_module, (system, "numpy"))
    array = numpy.ones(ARRAY_BYTES, "u1")
    works: dict[str, Callable[[], Any]]
    if system == "weft":
        channel = library.Node().channel("c")
        works = {"request": lambda: channel.request("server", SMALL),
                 "array": lambda: (channel.send("server", library.Array(array)), channel.receive())}
    else:
        socket = open_socket(library, library.REQ)
        socket.connect(f"tcp://{address_of(1)}:{PORT}")
        works = {"request": lambda: (socket.send(SMALL), socket.recv()),
                 "array": lambda: (socket.send_multipart([b"array", array], copy=False), socket.recv())}
    for work, count in map(str.split, sys.stdin):
        for _ in range(int(count)):
            works[work]()
        print("done", flush=True)


def instructions(group: Group) -> bool:
    def total(system: str, count: int) -> int:
        out = group.directory / "callgrind.out"
        group.run("valgrind", "--tool=callgrind", f"--callgrind-out-file={out}", sys.executable, __file__, "loop_back",
                  system, count, env={"PYTHONHASHSEED": "0"})
        return int(re.findall(r"^(?:summary|totals): (\d+)", out.read_text(), re.M)[0])

    counts = {system: [(total(system, 22_000) - total(system, 2000)) / 20_000] for system in ("zmq", "weft")}
    return show(f"Instructions to send and receive, target {INSTRUCTIONS_MAX}", "", counts)[1] <= INSTRUCTIONS_MAX


def between_hosts(group: Group, rounds: int, encrypt: bool) -> bool:
    group.add_hosts(2)
    security = {"WEFT_KEY_FILE": str(group.key_file())} if encrypt else {"WEFT_SECURITY": "none"}
    clients, met = {}, True
    for system in "zmq", "weft":
        env = [{"WEFT_LISTEN": f"udp:{address_of(host)}:{PORT}", **security,
                "WEFT_PEERS": f"server=udp:{address_of(1)}:{PORT}"} for host in (0, 1)]
        expect([group.start(sys.executable, __file__, "serve", system, host=1, env=env[1])], "ready")
        clients[system] = group.start(sys.executable, __file__, "drive", system, host=0, env=env[0])
    for title, work, count in ("64 B request", "request", 5000), ("16 MiB array", "array", 15):
        for client in clients.values():
            cpu_us(group, client, work, count // 5)
        theirs, ours = compare(f"CPU time of a {title}, target 1x", "us", rounds, {
            system: functools.partial(cpu_us, group, client, work, count) for system, client in clients.items()})
        met &= ours <= theirs
    return met


def measure(args: argparse.Namespace) -> bool:
    with Group(args.build) as group:
        group.env["PYTHONPATH"] = str(args.build / "apps/bindings/python")
        return all([args.only == "hosts" or instructions(group),
                    args.only == "instructions" or between_hosts(group, args.rounds, args.encrypt)])


def main() -> int:
    roles: dict[str, Callable[..., None]] = {"loop_back": loop_back, "serve": serve, "drive": drive}
    if role := roles.get("".join(sys.argv[1:2])):
        role(sys.argv[2], *map(int, sys.argv[3:]))
        return 0
    parser = make_parser(__doc__, rounds=3)
    parser.add_argument("--only", choices=["instructions", "hosts"], help="one of the two comparisons")
    parser.add_argument("--encrypt", action="store_true", help="encrypt between the hosts")
    return run_benchmark(parser, measure)


if __name__ == "__main__":
    sys.exit(main())
