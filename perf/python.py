#!/usr/bin/python3
# SPDX-License-Identifier: Apache-2.0
"""Measures the Python binding: a 64 B request and reply beside pyzmq over ipc, and handing over a 1 GiB array.

Usage: PYTHONPATH=BUILD/apps/bindings/python perf/python.py. Exit status: 0 all targets met, 1 one is missed.
"""
import importlib
import multiprocessing
import os
import statistics
import sys
import time
from collections.abc import Callable

# Imported by name, so that checking this file's types needs none of them.
numpy, weft, zmq = map(importlib.import_module, ["numpy", "weft", "zmq"])
GIB = 1 << 30
REQUEST = bytes(64)


def serve_weft(name: str) -> None:
    node = weft.Node(name)
    for request in node.channel("echo"):
        request.reply(request.data)


def serve_arrays(name: str) -> None:
    channel = weft.Node(name).channel("arrays", max_message_bytes=GIB)
    while True:
        message = channel.receive()
        channel.send(message.peer, numpy.frombuffer(message.data, numpy.uint8)[-1:])
        del message


def serve_zmq(name: str) -> None:
    socket = zmq.Context().socket(zmq.REP)
    socket.bind(f"ipc://@{name}")
    while True:
        socket.send(socket.recv())


def times_us(call: Callable[[], object], count: int) -> list[float]:
    times = []
    for _ in range(count):
        start = time.perf_counter()
        call()
        times.append((time.perf_counter() - start) * 1e6)
    return times


def main() -> int:
    name = f"perf-{os.getpid()}"
    for serve, suffix in (serve_weft, "echo"), (serve_arrays, "arrays"), (serve_zmq, "zmq"):
        multiprocessing.Process(target=serve, args=(f"{name}-{suffix}",), daemon=True).start()
    node = weft.Node(memory_max_bytes=4 * GIB)
    echo, arrays = node.channel("echo"), node.channel("arrays", max_message_bytes=GIB)
    socket, server = zmq.Context().socket(zmq.REQ), f"{name}-echo"
    socket.connect(f"ipc://@{name}-zmq")
    ours, theirs = [], []
    for _ in range(5):
        ours += times_us(lambda: echo.request(server, REQUEST), 4000)
        theirs += times_us(lambda: (socket.send(REQUEST), socket.recv()), 4000)
    ratio = statistics.median(theirs) / statistics.median(ours)
    print(f"64 B request and reply, median: weft {statistics.median(ours):.1f} us, "
          f"pyzmq {statistics.median(theirs):.1f} us, {ratio:.1f}x (target 3x)")

    def hand_over() -> None:
        arrays.send(f"{name}-arrays", loan)
        assert arrays.receive().data == b"\7"

    arrays.send(f"{name}-arrays", b"connect")
    arrays.receive()
    loan = node.loan(GIB)
    numpy.frombuffer(loan.data, numpy.uint8)[:] = 7
    first, *later = times_us(hand_over, 21)
    print(f"1 GiB array, until the receiver confirms its last byte: first {first:.0f} us, "
          f"then median {statistics.median(later):.0f} us (target 1000 us for both)")
    return int(ratio < 3 or max(first, statistics.median(later)) >= 1000)


if __name__ == "__main__":
    sys.exit(main())
