# SPDX-License-Identifier: Apache-2.0
"""Channels, messages, requests and loans."""
import functools
from collections.abc import AsyncIterator, Iterator
from typing import Any

from ._base import AGAIN, NULL, Buffer, Resource, Timeout, check, closed, decode, encode, error, ffi, lib, options, view
from ._control import Routes
from ._loop import Handle, Loop, Operation, awaitable, blocking, take

COPY_MAX_BYTES = 64 << 10  # longer messages are read in place
_OP = ffi.typeof("struct weft_op **")
# Nothing was sent, because the peer is behind or away.
_RETRY = AGAIN, -lib.WEFT_ECLOSED, -lib.WEFT_EPEERRESET, -lib.WEFT_ECONNREFUSED
# Or because the name has no instance, or the cluster no leader.
_RETRY_ROUTE = *_RETRY, -lib.WEFT_ENOENT, -lib.WEFT_ESTALE


def _loan_view(loop: Loop, loan: Any, size: int) -> memoryview:
    def release() -> None:
        lib.weft_loan_release(loan)
        loop.loans -= 1

    memory = view(lib.weft_loan_data(loan), size, lambda: loop.later(release))
    loop.loans += 1
    return memory


class Loan(Resource):
    """Shared memory from Node.loan(). Fill `data`, then send the loan, to any number of peers."""

    def __init__(self, loop: Loop, loan: Any, size: int) -> None:
        self._loop, self._loan = loop, loan
        self._memory: memoryview | None = _loan_view(loop, loan, size)

    @property
    def data(self) -> memoryview:
        """A view that is writable until the loan is sent, and stays valid as long as it lives."""
        if (memory := self._memory) is None:
            raise closed("loan")
        return memory[:]

    def __buffer__(self, flags: int) -> memoryview:
        return self.data

    def close(self) -> None:
        """Gives the memory back once no view is left."""
        self._memory = None

    def _send(self, sender: Any) -> int:
        self._memory = self.data.toreadonly()
        lib.weft_loan_share(self._loan)  # the views keep their own hold
        status: int = lib.weft_send_loan(sender, self._loan, NULL)
        if status == AGAIN:
            lib.weft_loan_release(self._loan)
        return status


class Message(Handle):
    """A received message or request. A request that is closed or dropped without a reply fails with WEFT_ECANCELED."""
    _event: Any = None

    def __init__(self, channel: "Channel", event: Any) -> None:
        self._channel, self._loop = channel, channel._loop
        self.peer = decode(event.text)
        self.is_request = bool(event.call)
        self._data: bytes | memoryview
        if (size := event.len_bytes) > COPY_MAX_BYTES and event.loan:
            loan, event.loan = event.loan, NULL
            self._data = _loan_view(self._loop, loan, size).toreadonly()
        else:
            self._data = ffi.unpack(event.data, size)
            if event.loan:  # a request that waits for its reply must not use up the window
                lib.weft_loan_release(event.loan)
                event.loan = NULL
        if self.is_request:
            self._event = event
            self._key = key = object()
            self._loop.closers[key] = functools.partial(lib.py_event_free, event)
        else:
            lib.py_event_free(event)

    @property
    def data(self) -> memoryview:
        """A read-only view, which stays valid as long as it lives. Above 64 KiB it is not a copy."""
        return memoryview(self._data)

    def __buffer__(self, flags: int) -> memoryview:
        return self.data

    def __bytes__(self) -> bytes:
        return bytes(self._data)

    def _reply(self, data: Buffer = b"", *, code: int = 0, timeout: float | None = None) -> Operation[None]:
        """Answers a request, once: with data, or with a positive error code, which the requester raises."""
        if code < 0:
            raise ValueError("an error code is positive")
        raw = data if type(data) is bytes else ffi.from_buffer(data)
        loop = self._loop
        while True:
            if self._key not in loop.closers:
                raise error(-lib.WEFT_EINVAL, "the message is not a request, or is already answered or closed")
            if (status := lib.py_reply(loop.native, self._event, -code, raw, len(raw))) != AGAIN:
                break
            yield None
        check(status)
        loop.closers.pop(self._key)()

    reply, reply_async = blocking(_reply), awaitable(_reply)


class Channel(Handle):
    """From Node.channel(). A peer is "NODE", "NODE/WORKER", or "@NAME" for an instance of a registered name.

    Calls wait for a peer that is not running.
    """

    def __init__(self, node: Handle, name: str, opts: Any) -> None:
        self._node = node
        self._loop = loop = node._loop
        self._channel = channel = ffi.new("struct weft_channel **")
        self._senders: dict[str, Any] = {}
        self._routes = routes = Routes(loop, channel)
        check(lib.weft_channel_open(loop.node[0], encode(name), opts, channel))
        handler, self._queue = loop.listen()
        lib.weft_channel_handle(channel[0], ffi.addressof(lib, "py_on_message"), ffi.cast("void *", handler))

        def close() -> None:
            loop.forget(handler)
            routes.close()
            lib.weft_channel_close(channel)
        self._own(close)

    def _sender(self, peer: str) -> Any:
        """The sender to a node, or None while there is no room for one."""
        if (sender := self._senders.get(peer)) is None:
            out = ffi.new("struct weft_sender **")
            status = lib.weft_sender_open(self._loop.worker, self._channel[0], encode(peer),
                                          options("sender", wait_for_peer=True), out)
            if status == AGAIN:
                return None
            check(status)
            sender = self._senders[peer] = out[0]
        return sender

    def _route(self, peer: str) -> Any:
        """The route to a registered name, or None if the peer is a node."""
        self._check_open()
        return self._routes.get(peer) if isinstance(peer, str) and peer.startswith("@") else None

    def _wait_to_retry(self, peer: str, route: Any, status: int) -> Operation[None]:
        if status not in (_RETRY_ROUTE if route else _RETRY):
            check(status)
        cause = f": {self._routes.explain(peer)}" if route else ""
        try:
            yield None
        except Timeout as failure:
            raise Timeout(failure.errno, f"{failure.strerror}{cause}") from None

    def disconnect(self, peer: str) -> None:
        """Frees the connection to a peer that is no longer needed. Requests to it fail with ClosedError."""
        def close() -> None:
            self._check_open()
            self._routes.disconnect(peer)
            if sender := self._senders.pop(peer, None):
                lib.weft_sender_close(ffi.new("struct weft_sender **", sender))
        self._loop.call(close)

    def _send(self, peer: str, data: Buffer | Loan, *, timeout: float | None = None) -> Operation[None]:
        """Sends a copy of data, or a loan without a copy. Waits for room; after an error nothing was sent."""
        if isinstance(data, Loan) and data._loop is not self._loop:
            raise ValueError("the loan belongs to another node")
        raw = data if type(data) is bytes or isinstance(data, Loan) else ffi.from_buffer(data)
        while True:
            if route := self._route(peer):
                picked = ffi.new("struct weft_sender **")
                status, sender = lib.weft_route_pick(route, picked, NULL), picked[0]
            else:
                status, sender = AGAIN, self._sender(peer)
            if sender:
                status = raw._send(sender) if isinstance(raw, Loan) else lib.weft_send(sender, raw, len(raw))
                if status == 0:
                    return
            yield from self._wait_to_retry(peer, None if sender else route, status)

    def _request(self, peer: str, data: Buffer, *, timeout: float | None = None) -> Operation[bytes]:
        """Sends a request and returns its reply. After a timeout it may still have been carried out."""
        raw = data if type(data) is bytes else ffi.from_buffer(data)
        loop, op = self._loop, ffi.new(_OP)
        handler, queue = loop.listen()

        def cancel() -> None:
            loop.turn(0)  # op is valid only until its event
            if op[0] and not queue and key in loop.closers:
                lib.weft_op_cancel(op[0])
            loop.forget(handler)

        key = self._key
        try:
            while True:
                status = AGAIN
                if route := self._route(peer):
                    status = lib.py_route_request(route, raw, len(raw), handler, op)
                elif sender := self._sender(peer):
                    status = lib.py_request(sender, raw, len(raw), handler, op)
                if status == 0:
                    break
                yield from self._wait_to_retry(peer, route, status)
            while not queue:
                yield queue
        except BaseException:
            loop.later(cancel)
            raise
        del loop.queues[handler]
        event = queue.pop()
        try:
            if event.status:
                raise error(event.status, f"{peer}: {decode(event.text)}")
            reply: bytes = ffi.unpack(event.data, event.len_bytes)
            return reply
        finally:
            lib.py_event_free(event)

    def _receive(self, *, timeout: float | None = None) -> Operation[Message]:
        """Waits for the next message or request."""
        while not self._queue:
            self._check_open()
            yield self._queue
        if self._queue[0].status:
            take(self._queue)  # raises
        return Message(self, self._queue.popleft())

    send, send_async = blocking(_send), awaitable(_send)
    request, request_async = blocking(_request), awaitable(_request)
    receive, receive_async = blocking(_receive), awaitable(_receive)

    def __iter__(self) -> Iterator[Message]:
        while True:
            yield self.receive()

    async def __aiter__(self) -> AsyncIterator[Message]:
        while True:
            yield await self.receive_async()
