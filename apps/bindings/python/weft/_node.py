# SPDX-License-Identifier: Apache-2.0
"""A node: this process in the fabric."""
from typing import Any, Literal

from ._base import AGAIN, NULL, check, choice, decode, encode, ffi, lib, optional, options
from ._channel import Channel, Loan
from ._loop import Handle, Loop, Operation, awaitable, blocking
from ._topic import Publisher, Subscriber

# A sender that is held back occupies its window in the worker's 2048 loans. Without a free loan none can be held back.
WINDOW_MESSAGES = 64


class Node(Handle):
    """Opens a node, by default with a unique name. The options are those of weft_node_opts."""

    def __init__(self, name: str | None = None, *, listen: str | None = None, peers: str | None = None,
                 memory_max_bytes: int = 1 << 30) -> None:
        texts = {"name": optional(name), "listen": optional(listen), "peers": optional(peers)}
        node = ffi.new("struct weft_node **")
        check(lib.weft_node_open(options("node", worker_count=0, memory_max_bytes=memory_max_bytes, **texts), node))
        self.name = decode(lib.weft_node_name(node[0]))
        self._topics = ffi.new("struct weft_topics **")
        self._loop = Loop(node)

    def close(self) -> None:
        """Waits until what was sent is delivered, and closes all that is open on the node. Views stay valid."""
        self._loop.close()

    def __del__(self) -> None:
        if hasattr(self, "_loop"):
            self._loop.close(wait=False)

    def set_peer(self, name: str, addresses: str) -> None:
        """Says where a node on another host is, such as "udp:10.0.0.2:7000"."""
        self._loop.call(lambda: check(lib.weft_node_set_peer(self._loop.node[0], encode(name), encode(addresses))))

    def channel(self, name: str, *, max_message_bytes: int = 1 << 20,
                delivery: Literal["reliable", "best_effort", "latest"] = "reliable",
                priority: Literal["urgent", "high", "normal", "bulk"] = "normal") -> Channel:
        """Opens a channel. Both ends open it under the same name."""
        # A loop still holds the previous message while it waits for the next, so the window needs room for several.
        opts = options("channel", max_message_bytes=max_message_bytes, window_bytes=max(4 * max_message_bytes, 4 << 20),
                       window_messages=WINDOW_MESSAGES,
                       delivery=choice("WEFT_", delivery, "reliable best_effort latest"),
                       priority=choice("WEFT_PRIORITY_", priority, "urgent high normal bulk"))
        return self._loop.call(Channel, self, name, opts)

    def _session(self) -> Any:
        topics = self._topics
        if not topics[0]:
            check(lib.weft_topics_open(self._loop.node[0], self._loop.worker, NULL, topics))
            self._loop.closers[object()] = lambda: lib.weft_topics_close(topics)
        return topics[0]

    def publisher(self, topic: str) -> Publisher:
        """Opens a publisher."""
        return self._loop.call(lambda: Publisher(self, self._session(), topic))

    def subscribe(self, pattern: str, *, policy: Literal["block", "drop_oldest", "latest"] = "block",
                  history: int = 0) -> Subscriber:
        """Subscribes to the topics that match a pattern. The policy applies when the subscriber falls behind."""
        opts = options("subscriber", policy=choice("WEFT_TOPIC_", policy, "block drop_oldest latest"), history=history)
        return self._loop.call(lambda: Subscriber(self, self._session(), pattern, opts))

    def _loan(self, size: int, *, timeout: float | None = None) -> Operation[Loan]:
        """Gets shared memory to fill in place and send without a copy."""
        loan = ffi.new("struct weft_loan **")
        while (status := lib.weft_loan_get(self._loop.worker, size, loan)) == AGAIN:
            yield None
        check(status)
        return Loan(self._loop, loan[0], size)

    def _flush(self, *, timeout: float | None = None) -> Operation[None]:
        """Waits until all messages and replies have reached their peers. Raises if any was lost."""
        while (status := lib.weft_flush(self._loop.worker, 0, NULL, 0)) == -lib.WEFT_ETIMEDOUT:
            yield None
        check(status)

    loan, loan_async = blocking(_loan), awaitable(_loan)
    flush, flush_async = blocking(_flush), awaitable(_flush)
