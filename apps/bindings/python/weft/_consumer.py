# SPDX-License-Identifier: Apache-2.0
"""Consumer groups."""
import asyncio
import contextlib
import os
import threading
import time
import warnings
from collections.abc import AsyncIterator, Iterator
from datetime import datetime
from typing import Any, Literal

from ._base import (Error, Resource, Timeout, at_exit, check, close_at_exit, closed, deadline, encode, ffi, forked, lib,
                    optional, options)
from ._topic import TopicMessage, _copy

_SLICE_S = 0.1  # of a wait in C, which signals cannot interrupt
_POLL_S = 0.005


class Consumer(Resource):
    """Joins a consumer group, whose members share the messages of a named recording. It needs no Node.

    `since` is where a new group starts, as in Node.replay(). The other options are those of weft_consumer_opts.
    """

    def __init__(self, group: str, pattern: str, *, since: Literal["start"] | datetime | float = "start",
                 recording: str | None = None, partitions: int = 0, session_timeout: float = 30,
                 cluster: str | None = None, member: str | None = None, timeout: float | None = 30) -> None:
        if isinstance(since, str) and since != "start":
            raise ValueError(f"{since!r} is not start or a time")
        seconds = 0 if isinstance(since, str) else since.timestamp() if isinstance(since, datetime) else since
        names = {"recording": optional(recording), "cluster": optional(cluster), "member": optional(member)}
        opts = options("consumer", since_ns=int(max(seconds, 0) * 1e9), partitions=partitions,
                       session_timeout_ns=int(session_timeout * 1e9), **names)
        self._pid, self._lock = os.getpid(), threading.RLock()
        self._is_closing = self._is_busy = False
        self._pointer, self._out = ffi.new("struct weft_consumer **"), ffi.new("struct weft_topic_message **")
        check(lib.weft_consumer_open(encode(group), encode(pattern), opts, deadline(timeout), self._pointer))
        self._session_timeout, self._polled = session_timeout or 30, time.monotonic()
        close_at_exit(self, self.close)

    @contextlib.contextmanager
    def _entered(self) -> Iterator[Any]:
        if os.getpid() != self._pid:
            raise forked("consumer")
        with self._lock:
            if self._is_closing:
                raise closed("consumer")
            if self._is_busy:
                raise Error(lib.WEFT_EBUSY, "a signal handler or finalizer called weft in the middle of another call")
            try:
                self._is_busy = True
                yield self._pointer[0]
            finally:
                self._is_busy = False
                if self._is_closing:
                    self.close()

    def _warn_of_pause(self) -> None:
        if time.monotonic() - self._polled > self._session_timeout:
            warnings.warn("weft: a consumer has made no call for longer than its session_timeout, so its messages "
                          "may be repeated: raise that, or call commit() during long work", RuntimeWarning, 3)

    def close(self) -> None:
        """Stores the acknowledgements, and leaves the group. Calls that wait raise ClosedError."""
        if os.getpid() != self._pid:
            return
        self._is_closing = True
        with self._lock:
            if not self._is_busy:  # otherwise this is a signal handler, and the interrupted call closes it
                at_exit.pop(self, None)
                check(lib.weft_consumer_close(self._pointer))

    def receive(self, *, timeout: float | None = None) -> TopicMessage:
        """Waits for the next message of this member's partitions."""
        end = deadline(timeout)
        self._warn_of_pause()
        while True:
            with self._entered() as consumer:
                status = lib.weft_consumer_next(consumer, min(end, deadline(_SLICE_S)), self._out)
                self._polled = time.monotonic()
                if status != -lib.WEFT_ETIMEDOUT or deadline(0) >= end:
                    check(status)
                    return _copy(self._out[0])

    async def receive_async(self, *, timeout: float | None = None) -> TopicMessage:
        """The asyncio form of receive(). It polls, so cancelling it loses no message."""
        end = deadline(timeout)
        await asyncio.sleep(0)
        while deadline(0) < end:
            with contextlib.suppress(Timeout):
                return self.receive(timeout=0)
            await asyncio.sleep(_POLL_S)
        return self.receive(timeout=0)

    def ack(self) -> None:
        """Acknowledges all that receive() has returned, except rejected messages."""
        with self._entered() as consumer:
            lib.weft_consumer_ack(consumer)

    def reject(self) -> None:
        """Says that the last message failed. Its partition pauses, and then repeats its unacknowledged messages."""
        with self._entered() as consumer:
            check(lib.weft_consumer_reject(consumer))

    def commit(self, *, timeout: float | None = None) -> None:
        """Waits until the store has the acknowledgements. During long work, it also keeps the member in the group."""
        end = deadline(timeout)
        while True:
            with self._entered() as consumer:
                status = lib.weft_consumer_commit(consumer, min(end, deadline(_SLICE_S)))
                self._polled = time.monotonic()
                if status != -lib.WEFT_ETIMEDOUT or deadline(0) >= end:
                    return check(status)

    def __iter__(self) -> Iterator[TopicMessage]:
        while True:
            yield self.receive()

    async def __aiter__(self) -> AsyncIterator[TopicMessage]:
        while True:
            yield await self.receive_async()
