# SPDX-License-Identifier: Apache-2.0
"""The job of one process group: the order of its operations, the thread for asynchronous ones, and its end."""
import os
import sys
import threading
from collections import deque
from collections.abc import Callable
from datetime import timedelta
from typing import Any

from weft._base import at_exit, close_at_exit, ffi, lib

from ._rendezvous import open_job
from ._tensors import Tensor, check_dense, pointer
from ._work import CollectiveWork, MessageWork, backend_error

Operation = Callable[[], None]
_CLOSE_WAIT_S = 1
_communicators: set["Communicator"] = set()
os.register_at_fork(after_in_child=_communicators.clear)


class Communicator:
    def __init__(self, store: Any, rank: int, size: int, timeout: timedelta) -> None:
        try:
            self.job = open_job(store, rank, size, timeout)
        except OSError as error:
            raise backend_error(error.strerror or str(error)) from None
        self.timeout = timeout
        self._closed = False
        self._queue: deque[tuple[Operation, CollectiveWork]] = deque()  # the first one is running
        self._messages: deque[MessageWork] = deque()
        self._changed = threading.Condition()  # guards the three above
        self._running = threading.Lock()  # held during an operation
        self._finished = CollectiveWork([])
        self._finished.finish(None)
        self.thread = threading.Thread(target=self._serve, name="weft-collectives", daemon=True)
        self.thread.start()
        _communicators.add(self)
        if _close_all not in at_exit:
            close_at_exit(_close_all, _close_all)

    def _check_open(self) -> None:
        if self._closed or self not in _communicators:
            raise backend_error("the process group has been destroyed, or belongs to the parent process")

    def call(self, function: Any, *arguments: Any) -> None:
        if function(self.job, *arguments) < 0:
            raise backend_error()

    def _attempt(self, operation: Operation) -> Exception | None:
        try:
            operation()
            return None
        except Exception as error:
            lib.weft_job_abort(self.job)  # or the other ranks would match this collective with our next one
            return error

    def submit(self, operation: Operation, outputs: list[Tensor], opts: Any) -> CollectiveWork:
        """Runs collectives in order. A blocking one runs on the caller's thread, unless others are queued."""
        self._check_open()
        if not self._queue and not getattr(opts, "asyncOp", True):
            with self._running:
                self._check_open()
                if error := self._attempt(operation):
                    raise error
            return self._finished
        work = CollectiveWork(outputs)
        if threading.current_thread() is self.thread:  # a future's callback, which may wait for the result
            self._run(operation, work)
            return work
        with self._changed:
            self._check_open()
            self._queue.append((operation, work))
            self._changed.notify()
        return work

    def _run(self, operation: Operation, work: CollectiveWork) -> None:
        with self._running:
            error = self._attempt(operation)
        work.finish(error)

    def _serve(self) -> None:
        while True:
            with self._changed:
                self._changed.wait_for(lambda: self._queue or self._closed)
            if not self._queue:
                break
            self._run(*self._queue[0])
            self._queue.popleft()
        with self._running:
            lib.weft_job_close(ffi.new("struct weft_job **", self.job))  # each operation has reported its own error
        self._release_messages(len(self._messages))
        _communicators.discard(self)

    def _release_messages(self, count: int) -> None:
        """Tests up to count requests, in rotation, and drops those that are complete."""
        for _ in range(min(count, len(self._messages))):
            if self._messages[0].is_completed():
                self._messages.popleft()
            else:
                self._messages.rotate(-1)

    def start_message(self, tensor: Tensor, rank: int, tag: int, receives: bool) -> MessageWork:
        if not 0 <= tag < 2**32:
            raise ValueError(f"a tag must be from 0 to 2**32 - 1, not {tag}")
        work = MessageWork(check_dense(tensor), receives, self.timeout, self.abort)
        self._check_open()
        with self._changed:
            self._check_open()
            self._release_messages(2)
            self._messages.append(work)
            self.call(lib.weft_job_irecv if receives else lib.weft_job_isend, rank, tag, pointer(work.memory),
                      work.memory.nbytes, work.request)
        return work

    def abort(self) -> None:
        with self._changed:
            if not self._closed and self in _communicators:
                lib.weft_job_abort(self.job)

    def close(self, wait_s: float = _CLOSE_WAIT_S) -> None:
        """The job closes in the background, because other ranks may close their groups later or in another order."""
        if self in _communicators:
            with self._changed:
                self._closed = True
                self._changed.notify()
            self.thread.join(wait_s)


def _close_all() -> None:
    has_failed, communicators = hasattr(sys, "last_value"), list(_communicators)
    for communicator in communicators:
        if has_failed:
            communicator.abort()
        communicator.close(0)
    for communicator in communicators:
        communicator.thread.join(_CLOSE_WAIT_S if has_failed else None)
