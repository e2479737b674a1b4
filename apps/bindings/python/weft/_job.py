# SPDX-License-Identifier: Apache-2.0
"""Parallel jobs."""
import os
import sys
import threading
from collections.abc import Callable
from queue import SimpleQueue
from typing import Any, Literal

from ._base import (NULL, Buffer, at_exit, check, check_threads, choice, close_at_exit, closed, ffi, forked, lib,
                    new_simple_queue)
from ._threaded import Threaded, awaitable, blocking, result_of

_ANY_RANK = 2**32 - 1
_TYPES = {("i", 4): lib.WEFT_JOB_INT32, ("I", 4): lib.WEFT_JOB_UINT32, ("l", 8): lib.WEFT_JOB_INT64,
          ("L", 8): lib.WEFT_JOB_UINT64, ("q", 8): lib.WEFT_JOB_INT64, ("Q", 8): lib.WEFT_JOB_UINT64,
          ("f", 4): lib.WEFT_JOB_FLOAT, ("d", 8): lib.WEFT_JOB_DOUBLE}


def _writable(buffer: Buffer) -> Any:
    return ffi.from_buffer(buffer, require_writable=True)


class Job(Threaded):
    """Joins the job that the launcher started, and waits for all ranks. Calls run one after another."""

    def __init__(self) -> None:
        check_threads("job")
        self._pid = os.getpid()
        self._pointer = ffi.new("struct weft_job **")
        self._tasks: SimpleQueue[Callable[[], None]] = new_simple_queue()
        self._closed = self._busy = False
        self._lock = threading.RLock()
        threading.Thread(target=self._serve, name="weft-job", daemon=True).start()
        try:
            result_of(self._submit(lambda: check(lib.weft_job_open(NULL, self._pointer))))
        except BaseException:
            self._abandon()
            raise
        self.rank: int = lib.weft_job_rank(self._pointer[0])
        self.size: int = lib.weft_job_size(self._pointer[0])
        close_at_exit(self, self._exit)

    def _serve(self) -> None:
        while not (self._closed and self._tasks.empty()):
            self._tasks.get()()

    def _dispatch(self, task: Callable[[], None]) -> None:
        if os.getpid() != self._pid:
            raise forked("job")
        check_threads("job")
        with self._lock:
            if self._closed:
                raise closed("job")
            self._tasks.put(task)

    def _abandon(self) -> None:
        at_exit.pop(self, None)
        with self._lock:
            self._closed = True
            self._tasks.put(lambda: None)

    def _exit(self) -> None:
        # After a failure, leaving without close tells the other ranks; closing would wait for them.
        if not self._busy and not hasattr(sys, "last_value"):
            self.close()

    def __exit__(self, *exception: object) -> None:
        if exception[0] is None:
            self.close()
        elif os.getpid() == self._pid:
            self._abandon()

    def close(self) -> None:
        """Waits until all ranks have called it."""
        if os.getpid() != self._pid or sys.is_finalizing():
            return
        with self._lock:
            if self._closed:
                return
            done = self._submit(lambda: check(lib.weft_job_close(self._pointer)))
            self._abandon()
        result_of(done)

    def _call(self, function: Any, *arguments: Any) -> None:
        self._busy = True
        try:
            check(function(self._pointer[0], *arguments))
        finally:
            self._busy = False

    def _send(self, rank: int, data: Buffer, *, tag: int = 0) -> None:
        """Sends to a rank. It may wait until that rank receives."""
        raw = ffi.from_buffer(data)
        self._call(lib.weft_job_send, rank, tag, raw, len(raw))

    def _receive_into(self, rank: int | None, buffer: Buffer, *, tag: int = 0) -> tuple[int, int]:
        """Receives from a rank, or for None from any. Returns the sender and the length in bytes."""
        raw, status = _writable(buffer), ffi.new("struct weft_job_status *")
        self._call(lib.weft_job_recv, _ANY_RANK if rank is None else rank, tag, raw, len(raw), status)
        return status.rank, status.len_bytes

    def _sendrecv(self, to: int, data: Buffer, source: int, buffer: Buffer, *, tag: int = 0) -> int:
        """Sends and receives at the same time. Returns the received length in bytes."""
        sent, raw, status = ffi.from_buffer(data), _writable(buffer), ffi.new("struct weft_job_status *")
        self._call(lib.weft_job_sendrecv, tag, to, sent, len(sent), source, raw, len(raw), status)
        return int(status.len_bytes)

    def _barrier(self) -> None:
        """Waits until all ranks have called it."""
        self._call(lib.weft_job_barrier)

    def _broadcast(self, buffer: Buffer, *, root: int = 0) -> None:
        """Copies the root's buffer into that of every other rank."""
        raw = ffi.from_buffer(buffer) if root == self.rank else _writable(buffer)
        self._call(lib.weft_job_broadcast, root, raw, len(raw))

    def _allgather(self, data: Buffer) -> bytearray:
        """Returns the data of all ranks, which has the same length on each, in rank order."""
        raw = ffi.from_buffer(data)
        result = bytearray(len(raw) * self.size)
        self._call(lib.weft_job_allgather, raw, len(raw), _writable(result))
        return result

    def _allreduce(self, array: Buffer, op: Literal["sum", "product", "min", "max"] = "sum") -> None:
        """Combines the arrays of all ranks element by element, in place."""
        raw, items = _writable(array), memoryview(array)
        if (kind := _TYPES.get((items.format.lstrip("@"), items.itemsize))) is None:
            raise TypeError(f"allreduce needs aligned 32-bit or 64-bit integers or floats, not {items.format!r}")
        self._call(lib.weft_job_allreduce, raw, raw, len(raw) // items.itemsize, kind,
                   choice("WEFT_JOB_", op, "sum product min max"))

    send, send_async = blocking(_send), awaitable(_send)
    receive_into, receive_into_async = blocking(_receive_into), awaitable(_receive_into)
    sendrecv, sendrecv_async = blocking(_sendrecv), awaitable(_sendrecv)
    barrier, barrier_async = blocking(_barrier), awaitable(_barrier)
    broadcast, broadcast_async = blocking(_broadcast), awaitable(_broadcast)
    allgather, allgather_async = blocking(_allgather), awaitable(_allgather)
    allreduce, allreduce_async = blocking(_allreduce), awaitable(_allreduce)
