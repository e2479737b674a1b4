# SPDX-License-Identifier: Apache-2.0
"""Channels, messages, requests and loans."""
import asyncio
import functools
import operator
import time
import weakref
from collections.abc import AsyncIterator, Callable, Iterator
from typing import Any

from ._array import Array, NDArray, as_array, flatten
from ._base import (AGAIN, NEVER, NULL, Buffer, Resource, address_of, check, closed, deadline, decode, encode, error,
                    ffi, lib, options, read_only)
from ._control import Routes
from ._loop import (SHORT_TIMEOUT_S, Events, Handle, Loop, Operation, first, pop, stalled, take,
                    warn_if_stalled)
from ._order import TimeSlice, Waiters, in_order

# A sender that is held back occupies its window in the worker's 2048 loans. Without a free loan none can be held back.
WINDOW_MESSAGES = 64
SENDER_WINDOW_MAX_BYTES = 256 << 20  # a quarter of the default memory_max_bytes
_OP = ffi.typeof("struct weft_op **")
_EVENT = ffi.typeof("struct py_event *")
# Nothing was sent, because the peer is behind or away.
_RETRY = AGAIN, -lib.WEFT_ECLOSED, -lib.WEFT_EPEERRESET, -lib.WEFT_ECONNREFUSED
# Or because the name has no instance, or the cluster no leader.
_RETRY_ROUTE = *_RETRY, -lib.WEFT_ENOENT, -lib.WEFT_ESTALE
_channels: "weakref.WeakValueDictionary[tuple[str, str], Channel]" = weakref.WeakValueDictionary()  # by node and name


class Loan(Resource):
    """Shared memory from Node.loan(). Fill `data`, then send the loan, to any number of peers."""

    def __init__(self, loop: Loop, loan: Any, size: int) -> None:
        self._loop, self._loan = loop, loan
        self._memory: memoryview | None = loop.view(loan, size)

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

    def _send(self, take_loan: Callable[[Any], int]) -> int:
        self._memory = memory if (memory := self.data).readonly else read_only(memory)
        lib.weft_loan_share(self._loan)  # the views keep their own hold
        status = take_loan(self._loan)
        if status == AGAIN:
            lib.weft_loan_release(self._loan)
        return status


def _explain_memory(loop: Loop) -> str:
    return (f"node {loop.name} has no free buffer; it keeps views of {len(loop.loans)} loans and messages, "
            "and receivers may keep more: delete some, or raise memory_max_bytes")


def get_loan(loop: Loop, size: int) -> Operation[Loan]:
    loan, since, cause = ffi.new("struct weft_loan **"), 0.0, functools.partial(_explain_memory, loop)
    while (status := lib.weft_loan_get(loop.worker, size, loan)) == AGAIN:
        since = warn_if_stalled(since, cause)
        yield from stalled(None, cause)
    check(status)
    return Loan(loop, loan[0], size)


def prepare(loop: Loop, data: Buffer | Loan | Array) -> Operation[Any]:
    """A Loan, or something that a C function takes as bytes."""
    if isinstance(data, Array):
        loan = yield from get_loan(loop, data.nbytes)
        data.write(loan.data)
        return loan
    if isinstance(data, Loan) and data._loop is not loop:
        raise ValueError("the loan belongs to another node")
    return data if type(data) is bytes or isinstance(data, Loan) else ffi.from_buffer(data)


def _to_bytes(reply: bytes | memoryview) -> bytes:
    try:
        return bytes(reply)
    except MemoryError:
        raise error(-lib.WEFT_ENOMEM, "the reply was dropped for lack of memory") from None


def _free_event(address: int) -> None:
    lib.py_event_free(ffi.cast(_EVENT, address))


class Message(Resource):
    """A received message or request. A request that is closed or dropped without a reply fails with WEFT_ECANCELED."""
    is_request = False
    _key: object = None
    _event = 0

    def __init__(self, channel: "Channel", peer: str, data: bytes | memoryview) -> None:
        self._channel = channel
        self.peer = peer
        self._data = data

    def close(self) -> None:
        """Fails a request that has no reply."""

    @property
    def data(self) -> memoryview:
        """A read-only view, which stays valid as long as it lives. See Node for when it is not a copy."""
        return memoryview(self._data)

    @property
    def array(self) -> NDArray:
        """The weft.Array that was sent, as a read-only numpy view of `data`."""
        return as_array(self._data)

    def __buffer__(self, flags: int) -> memoryview:
        return self.data

    def __bytes__(self) -> bytes:
        return bytes(self._data)

    def _unanswered(self) -> Any:
        if self._key not in self._channel._loop.closers:
            raise error(-lib.WEFT_EINVAL, "the message is not a request, or is already answered or closed")
        return ffi.cast(_EVENT, self._event)

    @property
    def time_left(self) -> float | None:
        """The seconds until the requester's timeout, or None if it has none."""
        end: int = self._channel._loop.call(lambda: int(lib.weft_call_deadline(self._unanswered().call)))
        return None if end == NEVER else max(end - int(lib.py_now()), 0) / 1e9

    def check(self) -> None:
        """Raises Timeout, WEFT_ECANCELED or WEFT_EPEERRESET if the requester no longer waits."""
        def run() -> None:
            self._channel._loop.turn(0)
            check(lib.weft_call_status(self._unanswered().call))
        self._channel._loop.call(run)

    def _reply(self, data: Buffer | Array, code: int) -> None:
        if code < 0:
            raise ValueError("an error code is positive")
        raw = data if type(data) is bytes else ffi.from_buffer(flatten(data))
        status = lib.py_reply(self._unanswered(), -code, raw, len(raw))
        self._channel._loop.closers.pop(self._key)()
        check(status)

    def _reply_at_once(self, data: Buffer | Array, code: int) -> bool:
        status = None if code else self._channel._loop.fast.reply(self._key, self._event, data)
        if status is not True and status is not None:
            check(status)
        return status is True

    def reply(self, data: Buffer | Array = b"", *, code: int = 0, timeout: float | None = None) -> None:
        """Answers a request, once: with data, or with a positive error code, which the requester raises.

        It never waits, so the timeout has no effect.
        """
        if not self._reply_at_once(data, code):
            self._channel._loop.call(lambda: self._reply(data, code))

    async def reply_async(self, data: Buffer | Array = b"", *, code: int = 0, timeout: float | None = None) -> None:
        """The asyncio form of reply()."""
        self.reply(data, code=code)


class _Request(Handle, Message):
    """Only a request has something to close, so only it pays for a finalizer."""
    is_request = True

    def __init__(self, channel: "Channel", peer: str, data: bytes | memoryview, event: int) -> None:
        self._channel, self._loop, self.peer, self._data, self._event = channel, channel._loop, peer, data, event
        self._key = key = object()
        self._loop.closers[key] = functools.partial(_free_event, event)


class Channel(Handle):
    """From Node.channel(). A peer is "NODE", "NODE/WORKER", or "@NAME" for an instance of a registered name.

    Calls wait for a peer that is not running.
    """

    def __init__(self, node: Handle, name: str, opts: Any, all_workers: bool) -> None:
        self._node = node
        self._loop = loop = node._loop
        self._channel = channel = ffi.new("struct weft_channel **")
        self._senders: dict[str, int] = {}  # their addresses
        self._lacks_channel: dict[str, Any] = {}  # a bool for each sender, which its callback sets
        self._waiters: Waiters = {}
        self._send_slice = TimeSlice()
        senders, lacks_channel = self._senders, self._lacks_channel
        self._name, self._window_bytes = name, opts.window_bytes
        self._kept: dict[Any, tuple[str, int]] = {}  # the sender and size of each message that has a view
        self._routes = routes = Routes(loop, channel, all_workers)
        opts.flags |= lib.WEFT_CHANNEL_FAIR_CALLS
        check(lib.weft_channel_open(loop.node[0], encode(name), opts, channel))
        handler, self._queue = loop.listen()
        lib.weft_channel_handle(channel[0], ffi.addressof(lib, "py_on_message"), ffi.cast("void *", handler))

        def close() -> None:
            loop.forget(handler)
            senders.clear()
            routes.close()
            lib.weft_channel_close(channel)
            lacks_channel.clear()
        self._own(close)
        _channels[loop.name, name] = self

    def _explain_views(self, only_if_full: bool = True) -> str:
        """Says which sender the views of received messages hold back, if any."""
        if not self._loop.views.in_place:
            return ""
        by_peer: dict[str, list[int]] = {}
        for peer, size in self._kept.copy().values():
            by_peer.setdefault(peer, []).append(size)
        window = min(self._window_bytes, SENDER_WINDOW_MAX_BYTES)
        for peer, sizes in sorted(by_peer.items(), key=lambda item: -sum(item[1])):
            if not only_if_full or len(sizes) >= WINDOW_MESSAGES or sum(sizes) + max(sizes) > window:
                return (f"node {self._loop.name} keeps views of {len(sizes)} messages ({sum(sizes)} bytes) on channel "
                        f"{self._name}, which use up the window of {peer}: copy or delete them")
        return ""

    def _sender(self, peer: str) -> Any:
        """The sender to a node, or None while there is no room for one."""
        if peer not in self._senders:
            out = ffi.new("struct weft_sender **")
            flag = ffi.new("bool *")
            opts = options("sender", wait_for_peer=True, on_event=ffi.addressof(lib, "py_on_sender"), user=flag)
            status = lib.weft_sender_open(self._loop.worker, self._channel[0], encode(peer), opts, out)
            if status == AGAIN:
                return None
            check(status)
            self._senders[peer], self._lacks_channel[peer] = address_of(out[0]), flag
        return ffi.cast("struct weft_sender *", self._senders[peer])

    def _route(self, peer: str) -> Any:
        """The route to a registered name, or None if the peer is a node."""
        self._check_open()
        return self._routes.get(peer) if isinstance(peer, str) and peer.startswith("@") else None

    def _known_cause(self, peer: str) -> str:
        if (flag := self._lacks_channel.get(peer)) and flag[0]:
            return f"{peer} is running, but has not opened the channel {self._name!r}: check the name on both sides"
        receiver = _channels.get((peer, self._name))
        return receiver._explain_views() if receiver else ""

    def _in_order(self, peer: str, event_loop: object, send: Operation[None]) -> Operation[None]:
        return in_order(self._loop, self._waiters, (peer, event_loop), send,
                        lambda: self._known_cause(peer) or f"earlier messages to {peer} are still waiting")

    def _wait_to_retry(self, peer: str, route: Any, status: int, since: float) -> Operation[float]:
        if status not in (_RETRY_ROUTE if route else _RETRY):
            check(status)
        known = functools.partial(self._known_cause, peer)
        cause = self._routes.explain(peer) if route else (
            f"{peer} is not running, is not receiving, or keeps views of earlier messages")
        yield from stalled(None, lambda: known() or cause)
        return warn_if_stalled(since, known)

    def disconnect(self, peer: str) -> None:
        """Frees the connection to a peer that is no longer needed. Requests to it fail with ClosedError."""
        def close() -> None:
            self._check_open()
            self._routes.disconnect(peer)
            if sender := self._senders.pop(peer, None):
                lib.weft_sender_close(ffi.new("struct weft_sender **", ffi.cast("struct weft_sender *", sender)))
                del self._lacks_channel[peer]
        self._loop.call(close)

    def _send(self, peer: str, data: Buffer | Loan | Array) -> Operation[None]:
        raw = yield from prepare(self._loop, data)
        since = 0.0
        while True:
            if route := self._route(peer):
                picked = ffi.new("struct weft_sender **")
                status, sender = lib.weft_route_pick(route, picked, NULL), picked[0]
            else:
                status, sender = AGAIN, self._sender(peer)
            if sender:
                status = (raw._send(lambda loan: int(lib.weft_send_loan(sender, loan, NULL)))
                          if isinstance(raw, Loan) else lib.weft_send(sender, raw, len(raw)))
                if status == 0:
                    return
            since = yield from self._wait_to_retry(peer, None if sender else route, status, since)

    def send(self, peer: str, data: Buffer | Loan | Array, *, timeout: float | None = None) -> None:
        """Sends a copy of data, or a loan without a copy. Waits for room; after an error nothing was sent."""
        if type(data) is Loan or self._waiters or not self._loop.fast.send(self._senders, peer, data):
            self._loop.run(self._in_order(peer, None, self._send(peer, data)), timeout)

    async def send_async(self, peer: str, data: Buffer | Loan | Array, *, timeout: float | None = None) -> None:
        """The asyncio form of send()."""
        if time.monotonic() > self._send_slice.end:
            await self._send_slice.renew()
        if type(data) is Loan or self._waiters or not self._loop.fast.send(self._senders, peer, data):
            operation = self._in_order(peer, asyncio.get_running_loop(), self._send(peer, data))
            await self._loop.run_async(operation, timeout)

    def _route_key(self, peer: str, key: int) -> Any:
        if not (self._routes.all_workers and isinstance(peer, str) and peer.startswith("@")):
            raise ValueError('a key needs a channel with all_workers=True, and a peer "@NAME"')
        return ffi.new("uint64_t *", operator.index(key) % (1 << 64))

    def _request(self, peer: str, data: Buffer | Array, end: int, key: int | None, event_loop: object = None,
                 sent: tuple[int, Events, int] | None = None) -> Operation[bytes | memoryview]:
        """sent is the handler, queue and weft_op of a request that the fast path has sent."""
        loop, closer = self._loop, self._key
        route_key = NULL if key is None else self._route_key(peer, key)
        handler, queue, address = sent or (*loop.listen(), 0)
        op = ffi.new(_OP, ffi.cast("struct weft_op *", address))

        def cancel() -> None:
            loop.turn(0)  # op is valid only until its event
            if op[0] and not queue and closer in loop.closers:
                lib.weft_op_cancel(op[0])
            loop.forget(handler)

        def send() -> Operation[None]:
            since = 0.0
            raw: Any = data if type(data) is bytes else ffi.from_buffer(flatten(data))
            while not op[0]:
                status = AGAIN
                if route := self._route(peer):
                    status = lib.py_route_request(route, route_key, raw, len(raw), end, handler, op)
                elif sender := self._sender(peer):
                    status = lib.py_request(sender, raw, len(raw), end, handler, op)
                if status != 0:
                    since = yield from self._wait_to_retry(peer, route, status, since)

        try:
            if not sent:
                yield from self._in_order(peer, event_loop, send())
            while not queue:
                yield queue
        except BaseException:
            loop.later(cancel)
            raise
        del loop.queues[handler]
        event = pop(queue)
        try:
            if event.status:
                raise error(event.status, f"{peer}: {decode(event.text)}")
            return self._content(event, None, lambda: None)
        finally:
            lib.py_event_free(event)

    def request(self, peer: str, data: Buffer | Array, *, timeout: float | None = None,
                key: int | None = None) -> bytes:
        """Sends a request and returns its reply. After a timeout it may still have been carried out.

        With a key, it goes to the instance's worker `key % worker_count`. The key is taken modulo 2**64.
        """
        loop, end, sent = self._loop, deadline(timeout), None
        if (key is None and (timeout is None or timeout > SHORT_TIMEOUT_S) and peer in self._senders
                and not self._waiters):
            handler, queue = loop.listen()
            result: bytes | int | None = loop.fast.request(self._senders, peer, data, end, handler, queue)
            if isinstance(result, int):
                sent = handler, queue, result
            else:
                del loop.queues[handler]
                if result is not None:
                    return result
        return _to_bytes(loop.run(self._request(peer, data, end, key, sent=sent), timeout))

    async def request_async(self, peer: str, data: Buffer | Array, *, timeout: float | None = None,
                            key: int | None = None) -> bytes:
        """The asyncio form of request()."""
        if time.monotonic() > self._send_slice.end:
            await self._send_slice.renew()
        operation = self._request(peer, data, deadline(timeout), key, asyncio.get_running_loop())
        return _to_bytes(await self._loop.run_async(operation, timeout))

    def request_array(self, peer: str, data: Buffer | Array, *, timeout: float | None = None,
                      key: int | None = None) -> NDArray:
        """Like request(), for a reply that is a weft.Array. Returns a read-only numpy view of it."""
        return as_array(self._loop.run(self._request(peer, data, deadline(timeout), key), timeout))

    async def request_array_async(self, peer: str, data: Buffer | Array, *, timeout: float | None = None,
                                  key: int | None = None) -> NDArray:
        """The asyncio form of request_array()."""
        if time.monotonic() > self._send_slice.end:
            await self._send_slice.renew()
        operation = self._request(peer, data, deadline(timeout), key, asyncio.get_running_loop())
        return as_array(await self._loop.run_async(operation, timeout))

    def _is_half_full(self, peer: str) -> bool:
        if len(self._kept) < 2:  # the window has room for four messages
            return False
        sizes = [size for sender, size in self._kept.values() if sender == peer]
        return 2 * len(sizes) >= WINDOW_MESSAGES or 2 * sum(sizes) >= int(self._window_bytes)

    def _content(self, event: Any, source: int | None, released: Callable[[], object],
                 is_half_full: bool = False) -> bytes | memoryview:
        """Takes the event's loan."""
        loan, event.loan = event.loan, NULL
        if (loan and self._loop.views.allows(event.data, event.len_bytes, source, is_half_full)
                and (memory := self._loop.received_view(loan, event.len_bytes, source, released))):
            return memory
        try:
            data: bytes = ffi.unpack(event.data, event.len_bytes)
            return data
        except MemoryError:
            raise error(-lib.WEFT_ENOMEM, "received data was dropped for lack of memory") from None
        finally:
            if loan:  # a request that waits for its reply must not use up the window
                lib.weft_loan_release(loan)

    def _receive(self) -> Operation[Message]:
        since, queue = 0.0, self._queue
        while not queue or not lib.py_event_claim(ffi.cast(_EVENT, self._loop.fast.select(queue))):
            self._check_open()
            if queue:
                lib.py_event_free(pop(queue))
            elif self._kept:
                since = warn_if_stalled(since, self._explain_views)
                yield from stalled(None if self._explain_views() else queue, lambda: self._explain_views(False))
            else:
                yield queue
        if first(queue).status:
            take(queue)  # raises
        event = pop(queue)
        peer, loan = decode(event.text), event.loan
        try:
            data = self._content(event, id(queue), functools.partial(self._kept.pop, loan), self._is_half_full(peer))
        except BaseException:
            lib.py_event_free(event)
            raise
        if isinstance(data, memoryview):
            self._kept[loan] = peer, len(data)
        if event.call:
            return _Request(self, peer, data, address_of(event))
        lib.py_event_free(event)
        return Message(self, peer, data)

    def receive(self, *, timeout: float | None = None) -> Message:
        """Waits for the next message or request. It skips requests that have timed out or were canceled."""
        if found := self._loop.fast.receive(self._queue, timeout is None or timeout > SHORT_TIMEOUT_S):
            peer, data, event = found
            return _Request(self, peer, data, event) if event else Message(self, peer, data)
        return self._loop.run(self._receive(), timeout)

    async def receive_async(self, *, timeout: float | None = None) -> Message:
        """The asyncio form of receive()."""
        if time.monotonic() > self._slice_end:
            await self._run_other_tasks()
        if found := self._loop.fast.receive(self._queue, False):
            peer, data, event = found
            return _Request(self, peer, data, event) if event else Message(self, peer, data)
        return await self._loop.run_async(self._receive(), timeout)

    def __iter__(self) -> Iterator[Message]:
        while True:
            yield self.receive()

    async def __aiter__(self) -> AsyncIterator[Message]:
        while True:
            yield await self.receive_async()
