# SPDX-License-Identifier: Apache-2.0
"""Decides whether a large received message is read in place, and for how long.

Each view has a mapping of its own, so that it can be detached when its sender stalls:
a private copy replaces its pages at the same address, and the sender gets its buffer back.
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

from ._aliases import Alias, Aliases, unmap
from ._array import MAGIC
from ._base import ffi, lib, view_of

COPY_MAX_BYTES = 64 << 10  # shorter messages are always copied
CHECK_S = 0.1
STALL_MAX_S = 1  # how long a sender may stall while the receiver is busy, and so may yet drop the view
# These two limits apply while it is unknown whether the sender stalls.
WAIT_MAX_S = 1  # how long a view may be the reason why its receiver waits
AGE_MAX_S = 10  # how long it may keep its sender from serving others
_COPY_FOR_S = 60  # how long new messages are copied once the program is seen to collect them
_BUFFER_MIN_BYTES = 1 << 20  # what a longer message may occupy at its sender
_SPARE_S = 10  # how long unused aliases outlast the last view
_ORPHAN_MIN_BYTES = 16 << 20  # a shorter view does not justify keeping all the memory of a sender that has exited
_COPY_ON_WRITE_MIN_BYTES = 4 << 20  # a shorter message is cheaper to copy than to map
_VIEWS_MAX = 512  # half of the loans that a link lends


@dataclasses.dataclass(eq=False)
class _View:
    pointer: Callable[[], Any]  # a weak reference; the view lasts as long as its target
    loan: Any
    size: int
    source: int | None  # the id of its channel's or subscriber's queue, or None for a reply
    release: Callable[[], object]
    is_private: bool  # mapped copy-on-write
    is_reusable: bool = True
    stalls: int | None = None  # the sender's counter at the last check
    needed_since: float = 0  # since when the sender stalls, or may do so
    waited_since: float = 0


class Views:
    """The views of one node. Only detach_all() and is_due() may be called without the loop's lock."""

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
        self._aliases = Aliases()
        self._next_check = self._last_view_time = 0.0
        self._detaching = threading.RLock()
        if in_place is None and has_pytorch():
            lib.weft_memory_allow_private()

    def allows(self, data: Any, size: int, source: int | None, is_channel_half_full: bool = False) -> bool:
        if size <= COPY_MAX_BYTES or self.in_place is not None:
            return size > COPY_MAX_BYTES and bool(self.in_place)
        fits = (self._count < _VIEWS_MAX and 2 * self._bytes < self._window_bytes
                and self._bytes + 2 * size <= self._window_bytes)
        fits = fits or not self._count and ffi.buffer(data, len(MAGIC))[:] != MAGIC  # a single loan may have any size
        is_collected = self.copy_until and time.monotonic() < self.copy_until.get(source, 0)
        if is_channel_half_full or is_collected or not fits:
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

    def attach(self, loan: Any, size: int, source: int | None, release: Callable[[], object]) -> memoryview | None:
        """A view that can be detached, if the memory allows one. Any thread may call release, once."""
        data, is_private = lib.weft_loan_data(loan), has_pytorch()
        if not (mapped := _map_private(data, size) if is_private else self._aliases.take(data, size)):
            self.copied += 1
            return None
        alias, pointer = mapped, mapped[0] + 0  # the sum is a new object, which lives as long as the view
        entry = _View(weakref.ref(pointer), loan, size, source, release, is_private)
        if not self._last_view_time:
            _import_hook.watch(self)
        self._last_view_time = time.monotonic()

        def drop() -> None:
            if (is_attached := self.attached.pop(entry, False)) and entry.is_reusable and not is_private:
                self._aliases.put(data, alias)
            else:
                unmap(alias)
            if is_attached:
                release()
        memory = view_of(pointer, size, drop)
        self.attached[entry] = True
        return memory

    def _detach(self, entry: _View) -> None:
        detach = lib.py_detach_private if entry.is_private else lib.py_detach
        with self._detaching:
            # Holding the pointer keeps drop() from running meanwhile.
            if entry not in self.attached or not (pointer := entry.pointer()):
                return
            entry.is_reusable = False  # first, because Ctrl-C can end an import at any point
            if detach(pointer, entry.size):
                del self.attached[entry]
                self.copied += 1
                # A loop holds one message while it waits for the next, so only a second shows a collection.
                if any(other.source == entry.source for other in self._detached):
                    self.copy_until[entry.source] = time.monotonic() + _COPY_FOR_S
                self._detached.add(entry)
                entry.release()

    def detach_all(self) -> None:
        for entry in self.attached.copy():
            self._detach(entry)

    def close(self) -> None:
        self._aliases.trim(keep_valid=False)

    def needs_checks(self) -> bool:
        return bool(self.attached or self._aliases.spares)

    def is_due(self) -> bool:
        return self.needs_checks() and time.monotonic() >= self._next_check

    def check(self, waiting: Iterable[int]) -> None:
        """Detaches the views that stall their senders. waiting has the ids of the queues that calls wait for now."""
        now, waited_for, self.waited_for = time.monotonic(), self.waited_for.union(waiting), set()
        self._next_check = now + CHECK_S
        self._aliases.trim(keep_valid=now < self._last_view_time + _SPARE_S)
        for entry in self.attached.copy():
            # The import hook misses a PyTorch outside sys.path, and a view that is made just as the import begins.
            if self._is_needed(entry, now, waited_for) or has_pytorch() and not entry.is_private:
                self._log_if_large(entry)
                self._detach(entry)

    def _is_needed(self, entry: _View, now: float, waited_for: set[int]) -> bool:
        """Whether it is time to give the sender its buffer back."""
        counter = ffi.new("uint32_t *")
        status = lib.weft_loan_sender_stalls(entry.loan, counter)
        previous, entry.stalls = entry.stalls, None if status else counter[0]
        is_stalled = not status and (counter[0] & 1 or previous not in (None, counter[0]))
        # A detached copy-on-write mapping would still keep the segment of a sender that has exited.
        is_orphan = status == -lib.WEFT_ECLOSED and (entry.size >= _ORPHAN_MIN_BYTES or entry.is_private)
        if is_orphan or not status and not is_stalled:
            entry.needed_since = entry.waited_since = 0
            return False
        entry.needed_since = entry.needed_since or now
        if entry.source in waited_for or waited_for and (is_stalled or entry.source is None):
            entry.waited_since = entry.waited_since or now
            if now > entry.waited_since + (0 if is_stalled else WAIT_MAX_S):
                return True
        # Many receivers may share a very large loan, and copies for all of them might not fit in memory.
        is_very_large = 2 * entry.size > self._window_bytes
        return not is_very_large and now >= entry.needed_since + (STALL_MAX_S if is_stalled else AGE_MAX_S)

    def _log_if_large(self, entry: _View) -> None:
        if 2 * entry.size > self._window_bytes and not self._has_logged:
            self._has_logged = True
            with contextlib.suppress(OSError, ValueError):
                print(f"weft: copying a kept message of {entry.size} bytes, because it may hold up the next; "
                      "set WEFT_PYTHON_IN_PLACE=1 to go on sharing it", file=sys.stderr)


def _map_private(data: Any, size: int) -> Alias | None:
    lib.weft_memory_allow_private()  # for later segments, if PyTorch was imported after the node opened
    address = size >= _COPY_ON_WRITE_MIN_BYTES and lib.py_map_private(data, size)
    return (address, size, 0) if address else None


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
