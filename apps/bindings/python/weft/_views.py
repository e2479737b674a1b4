# SPDX-License-Identifier: Apache-2.0
"""Decides whether a large received message is read in place, and for how long.

A receiver cannot tell how much memory its senders have left. So each view has a mapping of its own, and can be
detached: a private copy replaces its pages at the same address, and the sender gets its buffer back.
"""
import contextlib
import dataclasses
import os
import sys
import threading
import time
import weakref
from collections.abc import Callable, Iterable
from importlib.machinery import PathFinder
from typing import Any

from ._array import MAGIC
from ._base import ffi, lib, on_release, view

COPY_MAX_BYTES = 64 << 10  # shorter messages are always copied
CHECK_S = 0.1
WAIT_MAX_S = 1  # how long a view may be the reason why its receiver waits
AGE_MAX_S = 10  # how long it may keep its sender from serving others
_COPY_FOR_S = 60  # how long new messages are copied once the program is seen to collect them
_BUFFER_MIN_BYTES = 1 << 20  # what a longer message may occupy at its sender
_VIEWS_MAX = 512  # half of the loans that a link lends


@dataclasses.dataclass(eq=False)
class _View:
    pointer: Callable[[], Any]  # a weak reference; the mapping lasts as long as its target
    size: int
    source: int | None  # the id of its channel's or subscriber's queue, or None for a reply
    release: Callable[[], object]
    expires: float
    waited_since: float = 0


class Views:
    """The views of one node. Only detach_all() and is_due() may run without the loop's lock."""

    def __init__(self, memory_max_bytes: int, in_place: bool | None) -> None:
        self.in_place = in_place
        self.copied = 0
        self.attached: dict[_View, bool] = {}  # whoever pops a view releases its loan
        self.waited_for: set[int] = set()  # the ids of queues, since the last check
        self.copy_until: dict[int | None, float] = {}  # by source
        self._has_logged = False
        self._detached: weakref.WeakSet[_View] = weakref.WeakSet()
        self._window_bytes = memory_max_bytes // 4  # what a sender with this node's memory lends
        self._count = self._bytes = 0
        self._next_check = 0.0
        self._detaching = threading.RLock()

    def allows(self, data: Any, size: int, source: int | None, is_channel_half_full: bool = False) -> bool:
        if size <= COPY_MAX_BYTES or self.in_place is not None:
            return size > COPY_MAX_BYTES and bool(self.in_place)
        is_single_loan = not self._count and ffi.buffer(data, len(MAGIC))[:] != MAGIC  # it may have any size
        fits = (self._count < _VIEWS_MAX and 2 * self._bytes < self._window_bytes
                and self._bytes + 2 * size <= self._window_bytes)
        is_collected = time.monotonic() < self.copy_until.get(source, 0)
        if is_channel_half_full or is_collected or has_pytorch() or not (fits or is_single_loan):
            self.copied += 1
            return False
        return True

    def explain(self) -> str:
        """For a timeout, since a sender's real window is unknown."""
        return (f"this node keeps views of {self._count} messages, which can stall a sender: copy them, or open the "
                "node without in_place") if self._count and self.in_place else ""

    def add(self, size: int, count: int) -> None:
        self._count += count
        self._bytes += count * max(size, _BUFFER_MIN_BYTES)

    def attach(self, data: Any, size: int, source: int | None, release: Callable[[], object]) -> memoryview | None:
        """A view that can be detached, if the memory allows one. Any thread may call release, once."""
        if not (pointer := lib.py_map_alias(data, size)):
            self.copied += 1
            return None
        # Many receivers may share a very large loan, and copies for all of them might not fit in memory.
        expires = time.monotonic() + AGE_MAX_S if 2 * size <= self._window_bytes else float("inf")
        entry = _View(weakref.ref(pointer), size, source, release, expires)
        self.attached[entry] = True
        on_release(pointer, lib.py_unmap, pointer + 0, size)
        _import_hook.watch(self)

        def drop(_: object = pointer) -> None:
            """Keeps the mapping until it is called."""
            self._release(entry)
        return view(pointer, size, drop)

    def _release(self, entry: _View) -> None:
        if self.attached.pop(entry, False):
            entry.release()

    def _detach(self, entry: _View) -> None:
        with self._detaching:
            if entry in self.attached and (pointer := entry.pointer()) and lib.py_detach(pointer, entry.size):
                self.copied += 1
                # A loop holds one message while it waits for the next, so only a second shows a collection.
                if any(other.source == entry.source for other in self._detached):
                    self.copy_until[entry.source] = time.monotonic() + _COPY_FOR_S
                self._detached.add(entry)
                self._release(entry)

    def detach_all(self) -> None:
        for entry in self.attached.copy():
            self._detach(entry)

    def is_due(self) -> bool:
        return bool(self.attached) and time.monotonic() >= self._next_check

    def detach_expired(self, waiting: Iterable[int]) -> None:
        """waiting has the ids of the queues that calls wait for now."""
        now, waited_for, self.waited_for = time.monotonic(), self.waited_for.union(waiting), set()
        self._next_check = now + CHECK_S
        for entry in self.attached.copy():
            if is_awaited := entry.source in waited_for or entry.source is None and bool(waited_for):
                entry.waited_since = entry.waited_since or now
            # The import hook misses a PyTorch outside sys.path, and a view that is made just as the import begins.
            if now >= entry.expires or is_awaited and now >= entry.waited_since + WAIT_MAX_S or has_pytorch():
                self._log_if_large(entry)
                self._detach(entry)

    def _log_if_large(self, entry: _View) -> None:
        if 2 * entry.size > self._window_bytes and not self._has_logged:
            self._has_logged = True
            with contextlib.suppress(OSError, ValueError):
                print(f"weft: copying a kept message of {entry.size} bytes, because it may hold up the next; "
                      "set WEFT_PYTHON_IN_PLACE=1 to go on sharing it", file=sys.stderr)


def has_pytorch() -> bool:
    """PyTorch ignores that an array is read-only, and a write to sealed memory kills the process."""
    return "torch" in sys.modules


class _ImportHook:
    """Detaches all views before PyTorch is imported. It finds no module itself."""

    def __init__(self) -> None:
        self._nodes: weakref.WeakValueDictionary[int, Views] = weakref.WeakValueDictionary()
        os.register_at_fork(after_in_child=self._nodes.clear)

    def watch(self, views: Views) -> None:
        self._nodes.setdefault(id(views), views)
        if self not in sys.meta_path:
            sys.meta_path.insert(0, self)

    def find_spec(self, name: str, path: object = None, target: object = None) -> None:
        # Libraries also look for PyTorch where it is not installed.
        if name == "torch" and PathFinder.find_spec(name):
            for reference in self._nodes.valuerefs():
                if views := reference():
                    views.detach_all()


_import_hook = _ImportHook()
