# SPDX-License-Identifier: Apache-2.0
"""A node: this process in the fabric."""
import functools
import inspect
import math
import os
import sys
import time
import weakref
from datetime import datetime
from types import FrameType
from typing import Any, Literal

from ._base import LINGER_S, NULL, check, check_threads, choice, deadline, encode, ffi, lib, optional, options
from ._channel import WINDOW_MESSAGES, Channel, Loan, get_loan
from ._loop import STALL_S, Handle, Loop, Operation, awaitable, blocking, loops
from ._topic import Publisher, Replay, Subscriber, has_local_subscriber
from ._views import Views

_named: "weakref.WeakValueDictionary[str, Node]" = weakref.WeakValueDictionary()


def _current_cell() -> FrameType | None:
    """The top-level code that is running: a notebook cell, a line at the prompt, or a whole module."""
    frame = inspect.currentframe()
    while frame and not frame.f_code.co_name.startswith(("<module>", "<cell ")):
        frame = frame.f_back
    return frame


def _open(opts: Any, name: str | None, listens: bool, cell: FrameType | None) -> Any:
    """Takes the name or address from nodes of this process that are closed but still have it."""
    node, end = ffi.new("struct weft_node **"), time.monotonic() + LINGER_S
    while True:
        closing = [loop for loop in loops.copy() if loop.closing and (loop.name == name or listens)]
        status = lib.weft_node_open(opts, node)
        if status != -lib.WEFT_EADDRINUSE or not closing or time.monotonic() > end:
            check(status)
            return node
        for loop in closing:
            if cell and loop.name == name and loop.cell_code and loop.cell_code() is not cell.f_code:
                loop.replaced = True  # an earlier cell's node, which may have been garbage-collected
            loop.evict()
        while loops.issuperset(closing) and time.monotonic() <= end:
            time.sleep(0.001)


def _close_topics(loop: Loop, topics: Any) -> None:
    least = lib.weft_topics_pending(topics[0])
    while lib.weft_topics_drain(topics[0], deadline(STALL_S)) == -lib.WEFT_ETIMEDOUT:
        if (pending := lib.weft_topics_pending(topics[0])) < least:
            least, loop.progress_time = pending, time.monotonic()
        if loop.replaced:  # not a warning, which a filter could turn into an exception in the middle of the close
            print(f"weft: node {loop.name} is replaced before its subscribers have taken all messages", file=sys.stderr)
            break
    loop.progress_time = time.monotonic()
    if (status := lib.weft_topics_close(topics)) != -lib.WEFT_ETIMEDOUT:
        loop.report_topic_loss(status)


class Node(Handle):
    """Opens a node, by default with a unique name. The options are those of weft_node_opts.

    It replaces a node of the same name that an earlier notebook cell has opened.

    in_place says whether large received messages are read without a copy. It defaults to $WEFT_PYTHON_IN_PLACE (0 or
    1). Without either, they are, until kept views stall a sender. overload_error answers
    requests beyond the limit of unanswered ones. It defaults to $WEFT_PYTHON_OVERLOAD_ERROR, else WEFT_EAGAIN.
    """
    _cell: FrameType | None

    def __init__(self, name: str | None = None, *, listen: str | None = None, peers: str | None = None,
                 memory_max_bytes: int = 1 << 30, in_place: bool | None = None,
                 overload_error: Literal["WEFT_EAGAIN", "WEFT_EBUSY"] | None = None) -> None:
        overload = choice("", overload_error or os.environ.get("WEFT_PYTHON_OVERLOAD_ERROR") or "WEFT_EAGAIN",
                          "WEFT_EAGAIN WEFT_EBUSY")
        if in_place is None and (setting := os.environ.get("WEFT_PYTHON_IN_PLACE")):
            if setting not in ("0", "1"):
                raise ValueError(f"WEFT_PYTHON_IN_PLACE is {setting!r}, but must be 0 or 1")
            in_place = setting == "1"
        texts = {"name": optional(name), "listen": optional(listen), "peers": optional(peers)}
        opts = options("node", worker_count=0, memory_max_bytes=memory_max_bytes, **texts)
        if not in_place and "dpdk:" not in (listen or os.environ.get("WEFT_LISTEN") or ""):
            opts.pages = lib.WEFT_PAGES_COLLAPSE  # a view of hugetlb pages cannot be detached
        check_threads("node")
        self._cell = cell = _current_cell() if name else None
        if cell and (old := _named.get(name or "")) and old._cell and old._cell is not cell and (
                old._cell.f_globals.get("__name__") == cell.f_globals.get("__name__")):
            old._loop.replaced = True
            old._loop.close(wait=False)
        self._topics = ffi.new("struct weft_topics **")
        self._loop = Loop(_open(opts, name, bool(listen or os.environ.get("WEFT_LISTEN")), cell),
                          Views(memory_max_bytes, in_place), -overload)
        self._loop.cell_code = weakref.ref(cell.f_code) if cell else None
        self.name = self._loop.name
        _named[self.name] = self

    def close(self) -> None:
        """Waits until what was sent is delivered, and closes all that is open on the node. Views stay valid.

        Raises if published messages may be lost and no earlier call has said so.
        """
        self._loop.close(wait=False)
        # This thread may be the one that has to read that subscriber, so delivery goes on in the background.
        if not self._loop.wait_closed(STALL_S) and not has_local_subscriber(self._loop):
            self._loop.wait_closed(None)
        loss, self._loop.loss = self._loop.loss, None
        if loss:
            raise loss

    def __del__(self) -> None:
        if hasattr(self, "_loop"):
            self._loop.close(wait=False)

    @property
    def copied_messages(self) -> int:
        """How many received messages were copied that in_place=True would have left in place."""
        return self._loop.views.copied

    def set_peer(self, name: str, addresses: str) -> None:
        """Says where a node on another host is, such as "udp:10.0.0.2:7000"."""
        self._loop.call(lambda: check(lib.weft_node_set_peer(self._loop.node[0], encode(name), encode(addresses))))

    def channel(self, name: str, *, max_message_bytes: int = 64 << 20,
                delivery: Literal["reliable", "best_effort", "latest"] = "reliable",
                priority: Literal["urgent", "high", "normal", "bulk"] = "normal", all_workers: bool = False) -> Channel:
        """Opens a channel. Both ends open it under the same name.

        With all_workers, messages and requests to "@NAME" use all workers of an instance. Then only requests with the
        same key keep their order.
        """
        # A loop still holds the previous message while it waits for the next, so the window needs room for several.
        opts = options("channel", max_message_bytes=max_message_bytes, window_bytes=max(4 * max_message_bytes, 4 << 20),
                       window_messages=WINDOW_MESSAGES,
                       delivery=choice("WEFT_", delivery, "reliable best_effort latest"),
                       priority=choice("WEFT_PRIORITY_", priority, "urgent high normal bulk"))
        return self._loop.call(Channel, self, name, opts, all_workers)

    def _session(self) -> Any:
        topics = self._topics
        if not topics[0]:
            check(lib.weft_topics_open(self._loop.node[0], self._loop.worker, options("topics", linger_ns=1), topics))
            self._loop.closers[object()] = functools.partial(_close_topics, self._loop, topics)
        return topics[0]

    def publisher(self, topic: str, *, high_priority: bool = False, block_limit: float | None = None,
                  history: int | None = None, producer: str | None = None, first_sequence: int = 0) -> Publisher:
        """Opens a publisher. A subscriber that takes nothing for block_limit seconds stops holding it up.

        It keeps `history` messages for late subscribers, by default 4096. With `producer`, messages are numbered from
        first_sequence or 1, and a named recording skips the numbers that it already has from that producer.
        """
        if block_limit is not None and not block_limit > 0:
            raise ValueError("block_limit is a positive number of seconds")
        name = optional(producer)
        opts = options("publisher", high_priority=high_priority, block_limit_ns=math.ceil((block_limit or 0) * 1e9),
                       history=lib.WEFT_TOPIC_HISTORY_NONE if history == 0 else history or 0,
                       producer=name, first_sequence=first_sequence)
        return self._loop.call(lambda: Publisher(self, self._session(), topic, opts))

    def subscribe(self, pattern: str, *, policy: Literal["block", "drop_oldest", "latest"] = "block",
                  history: int = 0, depth: int = 4096, manual_ack: bool = False, required: bool = False) -> Subscriber:
        """Subscribes to the topics that match a pattern. The policy applies when the subscriber falls behind.

        The other options are those of weft_subscriber_opts.
        """
        opts = options("subscriber", policy=choice("WEFT_TOPIC_", policy, "block drop_oldest latest"), history=history,
                       depth=depth, manual_ack=manual_ack, required=required, in_place=True)
        return self._loop.call(lambda: Subscriber(self, self._session(), pattern, opts))

    def replay(self, pattern: str, since: Literal["start", "last"] | datetime | float = "start", *,
               cursor: str | None = None, recorder: str | None = None, recording: str | None = None,
               until_caught_up: bool = False) -> Replay:
        """Reads recorded messages, then live ones. A number is a time as from time.time(). A cursor overrides since.

        With until_caught_up, iteration ends with the log, and receive() then raises ClosedError.
        """
        if isinstance(since, str) and since not in ("start", "last"):
            raise ValueError(f"{since!r} is not start, last or a time")
        seconds = 0 if isinstance(since, str) else since.timestamp() if isinstance(since, datetime) else since
        text, name = optional(cursor), optional(recording)
        opts = options("replay", last=since == "last", since_ns=int(max(seconds, 0) * 1e9), cursor=text,
                       recorder=int(recorder or "0", 16), recording=name, until_caught_up=until_caught_up)
        return self._loop.call(lambda: Replay(self, self._session(), pattern, opts))

    def _loan(self, size: int, *, timeout: float | None = None) -> Operation[Loan]:
        """Gets shared memory to fill in place and send without a copy."""
        return get_loan(self._loop, size)

    def _flush(self, *, timeout: float | None = None) -> Operation[None]:
        """Waits until all messages and replies have reached their peers. Raises if any was lost.

        It also raises a loss that a publisher knows of, but only Publisher.flush() waits for subscribers.
        """
        while (status := lib.weft_flush(self._loop.worker, 0, NULL, 0)) == -lib.WEFT_ETIMEDOUT:
            yield None
        check(status)
        for publisher in self._loop.publishers:
            if (status := lib.weft_publisher_flush(publisher[0], 0)) != -lib.WEFT_ETIMEDOUT:
                check(status)

    loan, loan_async = blocking(_loan), awaitable(_loan)
    flush, flush_async = blocking(_flush), awaitable(_flush)
