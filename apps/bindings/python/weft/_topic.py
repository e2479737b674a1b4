# SPDX-License-Identifier: Apache-2.0
"""Publish and subscribe."""
import asyncio
import re
import time
from collections.abc import AsyncIterator, Iterator
from typing import Any, NamedTuple

from ._array import MAGIC, Array, NDArray, as_array
from ._base import AGAIN, Buffer, ClosedError, Error, address_of, check, decode, encode, error, ffi, lib
from ._channel import Loan, prepare
from ._loop import SHORT_TIMEOUT_S, Handle, Loop, Operation, awaitable, blocking, loops, pop, stalled
from ._order import TimeSlice, Waiters, in_order
from ._views import COPY_MAX_BYTES


def has_local_subscriber(loop: Loop) -> bool:
    """Whether another node of this process has a subscriber that the node's publishers wait for."""
    patterns = [re.escape(pattern).replace(r"\*", "[^.]+").replace(">", ".+")
                for other in loops.copy() if not other.closing for pattern in other.blocking_patterns.copy().values()]
    return any(re.fullmatch(pattern, topic) for pattern in patterns for topic in loop.published.copy())


class TopicMessage(NamedTuple):
    """If missed is not 0, there is no data: that many messages from `sequence` on will not arrive.

    If their number is unknown, missed is 2**64 - 1. If their topic is unknown too, topic is the subscriber's pattern.
    """
    topic: str
    data: bytes
    sequence: int
    missed: int

    @property
    def array(self) -> NDArray:
        """The weft.Array that was published, as a read-only numpy view of `data`, which may then be a memoryview."""
        return as_array(self.data)


class Publisher(Handle):
    """From Node.publisher()."""

    def __init__(self, node: Handle, session: Any, topic: str, opts: Any) -> None:
        self._node = node
        self._loop = loop = node._loop
        self._publisher = publisher = ffi.new("struct weft_publisher **")
        check(lib.weft_publisher_open(session, encode(topic), opts, publisher))
        self._address = address_of(publisher[0])
        self._waiters: Waiters = {}
        self._send_slice = TimeSlice()
        loop.published.add(topic)
        loop.publishers.add(publisher)

        def close() -> None:
            loop.publishers.discard(publisher)
            loop.report_topic_loss(lib.weft_publisher_close(publisher))
        self._own(close)

    def _await_recorders(self) -> Operation[None]:
        while self._publisher[0] and lib.weft_publisher_awaits_recorders(self._publisher[0]):
            lib.weft_publisher_flush(self._publisher[0], 0)  # asks for prompt acknowledgements; closing reports a loss
            if self._publisher[0] and lib.weft_publisher_awaits_recorders(self._publisher[0]):
                yield None

    def close(self) -> None:
        """Waits until named recordings have the messages, and raises if any are known to be lost.

        Delivery to subscribers goes on until the node is closed. In asyncio, await flush_async() first.
        """
        def run() -> tuple[int, str]:
            result = lib.weft_publisher_close(self._publisher), decode(lib.weft_last_error())
            self._closer()()
            return result

        try:
            self._loop.run(self._await_recorders(), None)
            status, text = self._loop.call(run)
        except Error:  # the node is closing, or this is a signal handler
            super().close()
            return
        except BaseException:  # such as KeyboardInterrupt during the wait
            super().close()
            raise
        if status < 0:
            raise error(status, text)

    def _publish(self, data: Buffer | Loan | Array) -> Operation[None]:
        raw = yield from prepare(self._loop, data)
        while True:
            self._check_open()
            publisher = self._publisher[0]
            status = (raw._send(lambda loan: int(lib.weft_publish_loan(publisher, loan))) if isinstance(raw, Loan)
                      else lib.weft_publish(publisher, raw, len(raw)))
            if status != AGAIN:
                break
            yield None
        check(status)
        self._loop.turn(0)

    def publish(self, data: Buffer | Loan | Array, *, timeout: float | None = None) -> None:
        """Publishes a copy of data, or a loan. Waits while a subscriber with the policy "block" is behind."""
        if type(data) is Loan or self._waiters or not self._loop.fast.publish(self._key, self._address, data):
            self._loop.run(in_order(self._loop, self._waiters, None, self._publish(data)), timeout)

    async def publish_async(self, data: Buffer | Loan | Array, *, timeout: float | None = None) -> None:
        """The asyncio form of publish()."""
        if time.monotonic() > self._send_slice.end:
            await self._send_slice.renew()
        if type(data) is Loan or self._waiters or not self._loop.fast.publish(self._key, self._address, data):
            operation = in_order(self._loop, self._waiters, asyncio.get_running_loop(), self._publish(data))
            await self._loop.run_async(operation, timeout)

    def _flush(self, *, timeout: float | None = None) -> Operation[None]:
        """Waits until other nodes' subscribers with the policy "block" have all messages. Raises if any was lost."""
        while True:
            self._check_open()
            if (status := lib.weft_publisher_flush(self._publisher[0], 0)) != -lib.WEFT_ETIMEDOUT:
                break
            cause = decode(lib.weft_last_error())
            yield from stalled(None, lambda: cause)
        check(status)

    @property
    def subscribers(self) -> int:
        """How many subscribers will get the next message."""
        def count() -> int:
            self._check_open()
            return int(lib.weft_publisher_subscribers(self._publisher[0]))
        return self._loop.call(count)

    def _wait_for_subscribers(self, count: int = 1, *, timeout: float | None = None) -> Operation[None]:
        """Waits until count subscribers will get the next message."""
        while True:
            self._check_open()
            if lib.weft_publisher_subscribers(self._publisher[0]) >= count:
                return
            yield None

    flush, flush_async = blocking(_flush), awaitable(_flush)
    wait_for_subscribers = blocking(_wait_for_subscribers)
    wait_for_subscribers_async = awaitable(_wait_for_subscribers)


def _copy(message: Any) -> TopicMessage:
    data = ffi.buffer(message.data, message.len_bytes)[:] if message.data else b""
    return TopicMessage(decode(message.topic), data, message.sequence, message.missed)


class Subscriber(Handle):
    """From Node.subscribe()."""

    def __init__(self, node: Handle, session: Any, pattern: str, opts: Any) -> None:
        self._node = node
        self._loop = loop = node._loop
        self._reader = opts.user = reader = ffi.new("struct py_reader *")
        self._address = address_of(reader)
        opts.on_readable = ffi.addressof(lib, "py_on_readable")
        check(lib.weft_subscriber_open(session, encode(pattern), opts, ffi.addressof(reader, "subscriber")))
        reader.handler, self._queue = loop.listen()
        if opts.policy == lib.WEFT_TOPIC_BLOCK:
            loop.blocking_patterns[reader] = pattern

        def close() -> None:
            loop.blocking_patterns.pop(reader, None)
            lib.weft_subscriber_close(ffi.addressof(reader, "subscriber"))
            loop.forget(reader.handler)
        self._own(close)

    def ack(self) -> None:
        """With manual_ack: acknowledges all that receive() has returned."""
        def run() -> None:
            self._check_open()
            lib.weft_subscriber_ack(self._reader.subscriber)
        self._loop.call(run)

    def _poll_sync(self) -> int:
        return int(lib.weft_subscriber_sync(self._reader.subscriber, 0))

    def _sync(self, *, timeout: float | None = None) -> Operation[None]:
        """Waits until the subscription has taken effect at every publisher. Raises if one cannot be reached."""
        while True:
            self._check_open()
            if (status := self._poll_sync()) != -lib.WEFT_ETIMEDOUT:
                break
            yield None
        check(status)

    sync, sync_async = blocking(_sync), awaitable(_sync)

    def _view(self, message: Any) -> TopicMessage | None:
        """A large array where it is, if the budget allows it and it is in a loan that no other subscriber has."""
        out = ffi.new("struct weft_loan **")
        if (message.len_bytes <= COPY_MAX_BYTES or ffi.buffer(message.data, len(MAGIC))[:] != MAGIC
                or not self._loop.views.allows(message.data, message.len_bytes, id(self._queue))
                or lib.weft_subscriber_keep(self._reader.subscriber, out) < 0):
            return None
        loop, loan = self._loop, out[0]
        start = address_of(message.data) - address_of(lib.weft_loan_data(loan))
        data: Any = loan not in loop.loans and loop.received_view(loan, start + message.len_bytes, id(self._queue))
        if not data:
            lib.weft_loan_release(loan)
            return None
        return TopicMessage(decode(message.topic), data[start:], message.sequence, 0)

    def _receive(self) -> Operation[TopicMessage]:
        reader = self._reader
        while True:
            self._check_open()
            while self._queue:
                lib.py_event_free(pop(self._queue))
            if (status := lib.py_reader_peek(reader)) != -lib.WEFT_ETIMEDOUT:
                break
            yield from stalled(self._queue, self._loop.views.explain)
        reader.status = 0
        check(status)
        message = self._view(reader.message) or _copy(reader.message)
        reader.message = ffi.NULL
        return message

    def _receive_at_once(self, may_wait: bool) -> TopicMessage | None:
        found = self._loop.fast.next(self._key, self._address, self._queue, may_wait)
        return tuple.__new__(TopicMessage, found) if found else None

    def receive(self, *, timeout: float | None = None) -> TopicMessage:
        """Waits for the next message."""
        if found := self._receive_at_once(timeout is None or timeout > SHORT_TIMEOUT_S):
            return found
        return self._loop.run(self._receive(), timeout)

    async def receive_async(self, *, timeout: float | None = None) -> TopicMessage:
        """The asyncio form of receive()."""
        if time.monotonic() > self._slice_end:
            await self._run_other_tasks()
        if found := self._receive_at_once(False):
            return found
        return await self._loop.run_async(self._receive(), timeout)

    def __iter__(self) -> Iterator[TopicMessage]:
        while True:
            yield self.receive()

    async def __aiter__(self) -> AsyncIterator[TopicMessage]:
        while True:
            yield await self.receive_async()


class Replay(Subscriber):
    """From Node.replay()."""

    def __init__(self, node: Handle, session: Any, pattern: str, opts: Any) -> None:
        self._node, self._loop = node, node._loop
        self._has_ended = False
        self._replay = replay = ffi.new("struct weft_replay **")
        check(lib.weft_replay_open(session, encode(pattern), opts, replay))
        patterns = self._loop.blocking_patterns
        patterns[replay] = pattern
        self._own(lambda: (patterns.pop(replay, None), lib.weft_replay_close(replay)))

    def ack(self) -> None:
        """A replay needs no acknowledgement: keep its cursor."""

    def _poll_sync(self) -> int:
        return 0  # its recorder has whatever is published meanwhile

    def _receive_at_once(self, may_wait: bool) -> None:
        return None

    def _receive(self) -> Operation[TopicMessage]:
        out = ffi.new("struct weft_topic_message **")
        while True:
            self._check_open()
            if (status := lib.weft_replay_next(self._replay[0], 0, out)) != -lib.WEFT_ETIMEDOUT:
                break
            yield None
        self._has_ended = status == -lib.WEFT_ECLOSED
        check(status)
        return _copy(out[0])

    def __iter__(self) -> Iterator[TopicMessage]:
        try:
            yield from super().__iter__()
        except ClosedError:
            if not self._has_ended:
                raise

    async def __aiter__(self) -> AsyncIterator[TopicMessage]:
        try:
            while True:
                yield await self.receive_async()
        except ClosedError:
            if not self._has_ended:
                raise

    def _cursor(self) -> str | None:
        self._check_open()
        text = ffi.new("char **")
        if (status := lib.weft_replay_cursor(self._replay[0], text)) == AGAIN:
            return None
        check(status)
        return decode(ffi.gc(text[0], lib.free))

    @property
    def cursor(self) -> str | None:
        """Resumes after the last message received, if passed to Node.replay(). None until a recorder has answered."""
        return self._loop.call(self._cursor)
