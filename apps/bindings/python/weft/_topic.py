# SPDX-License-Identifier: Apache-2.0
"""Publish and subscribe."""
import re
from collections.abc import AsyncIterator, Iterator
from typing import Any, NamedTuple

from ._base import AGAIN, NULL, Buffer, check, decode, encode, ffi, lib
from ._loop import Handle, Loop, Operation, awaitable, blocking, loops


def has_local_subscriber(loop: Loop) -> bool:
    """Whether another node of this process has a subscriber that the node's publishers wait for."""
    patterns = [re.escape(pattern).replace(r"\*", "[^.]+").replace(">", ".+")
                for other in loops.copy() if not other.closing for pattern in other.blocking_patterns.copy().values()]
    return any(re.fullmatch(pattern, topic) for pattern in patterns for topic in loop.published.copy())


class TopicMessage(NamedTuple):
    """If missed is not 0, there is no data: that many messages from `sequence` on will not arrive."""
    topic: str
    data: bytes
    sequence: int
    missed: int


class Publisher(Handle):
    """From Node.publisher()."""

    def __init__(self, node: Handle, session: Any, topic: str) -> None:
        self._node, self._loop = node, node._loop
        self._publisher = publisher = ffi.new("struct weft_publisher **")
        check(lib.weft_publisher_open(session, encode(topic), NULL, publisher))
        self._loop.published.add(topic)
        self._own(lambda: lib.weft_publisher_close(publisher))

    def _publish(self, data: Buffer, *, timeout: float | None = None) -> Operation[None]:
        """Publishes a copy of data. Waits while a subscriber with the policy "block" is behind."""
        raw = ffi.from_buffer(data)
        while True:
            self._check_open()
            if (status := lib.weft_publish(self._publisher[0], raw, len(raw))) != AGAIN:
                break
            yield None
        check(status)
        self._loop.turn(0)
        self._loop.wake(True)  # this node's own subscribers

    def _wait_for_subscribers(self, count: int = 1, *, timeout: float | None = None) -> Operation[None]:
        """Waits until count subscribers will get the next message."""
        while True:
            self._check_open()
            if lib.weft_publisher_subscribers(self._publisher[0]) >= count:
                return
            yield None

    publish, publish_async = blocking(_publish), awaitable(_publish)
    wait_for_subscribers = blocking(_wait_for_subscribers)
    wait_for_subscribers_async = awaitable(_wait_for_subscribers)


class Subscriber(Handle):
    """From Node.subscribe()."""

    def __init__(self, node: Handle, session: Any, pattern: str, opts: Any) -> None:
        self._node, self._loop = node, node._loop
        self._subscriber = subscriber = ffi.new("struct weft_subscriber **")
        check(lib.weft_subscriber_open(session, encode(pattern), opts, subscriber))
        patterns = self._loop.blocking_patterns
        if opts.policy == lib.WEFT_TOPIC_BLOCK:
            patterns[subscriber] = pattern
        self._own(lambda: (patterns.pop(subscriber, None), lib.weft_subscriber_close(subscriber)))

    def _next(self, out: Any) -> int:
        return int(lib.weft_subscriber_next(self._subscriber[0], 0, out))

    def _receive(self, *, timeout: float | None = None) -> Operation[TopicMessage]:
        """Waits for the next message."""
        out = ffi.new("struct weft_topic_message **")
        while True:
            self._check_open()
            if (status := self._next(out)) != -lib.WEFT_ETIMEDOUT:
                break
            yield None
        check(status)
        message = out[0]
        data = ffi.buffer(message.data, message.len_bytes)[:] if message.data else b""
        return TopicMessage(decode(message.topic), data, message.sequence, message.missed)

    receive, receive_async = blocking(_receive), awaitable(_receive)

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
        self._replay = replay = ffi.new("struct weft_replay **")
        check(lib.weft_replay_open(session, encode(pattern), opts, replay))
        patterns = self._loop.blocking_patterns
        patterns[replay] = pattern
        self._own(lambda: (patterns.pop(replay, None), lib.weft_replay_close(replay)))

    def _next(self, out: Any) -> int:
        return int(lib.weft_replay_next(self._replay[0], 0, out))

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
