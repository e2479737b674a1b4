# SPDX-License-Identifier: Apache-2.0
"""The job of one process group: the order of its operations, the thread for asynchronous ones, and its end.

A signal handler may use or destroy the group while its thread is inside a method here, though never inside a C call.
So the locks are reentrant, and the group's thread needs none but `_running`.
"""
import contextlib
import logging
import os
import sys
import threading
import time
import weakref
from collections import deque
from collections.abc import Callable
from datetime import timedelta
from math import inf
from queue import SimpleQueue
from typing import Any

from weft._base import at_exit, close_at_exit, lib

from ._failure import (bootstrap_frame, failing_exit, has_failed, has_uncaught_exception, is_failure, is_spawned,
                       watch_exit_status)
from ._rendezvous import nanoseconds, open_job
from ._tensors import Tensor, check_dense, pointer
from ._work import CollectiveWork, FinishedWork, MessageWork, Work, backend_error

Operation = Callable[[], None]
_GRACE_S = 5  # for pending collectives, during an exception or sys.exit with a status other than 0
_communicators: set["Communicator"] = set()
os.register_at_fork(after_in_child=_communicators.clear)


class Communicator:
    def __init__(self, store: Any, rank: int, size: int, timeout: timedelta) -> None:
        try:
            self.job, self._close_job = open_job(store, rank, size, timeout)
        except OSError as error:
            raise backend_error(error.strerror or str(error)) from None
        self.timeout = timeout
        self._applied_timeout: timedelta | None = None
        self._closed = False
        self._has_called = False  # whether the current blocking collective has reached the C library
        self._queue: deque[tuple[Operation, CollectiveWork]] = deque()
        self._messages: deque[weakref.ref[MessageWork]] = deque()  # in the order in which to test them
        self._lock = threading.RLock()  # guards the three above, and the end of self.job
        self._pending_messages: set[MessageWork] = set()
        self._running: Any = threading.RLock()  # held during an operation; the type stubs lack _is_owned
        self._dequeued = 0  # how many collectives from the queue are running; a signal handler may start a second
        self._wakeups: SimpleQueue[bool] = SimpleQueue()  # False ends the thread
        self.thread: threading.Thread | None = None  # started by the first asynchronous collective
        self._bootstrap = bootstrap_frame()
        self._opened_at = time.monotonic()
        if (handled := sys.exception()) is not None:  # the group is part of a recovery, or a fork has inherited this
            vars(handled).setdefault("_weft_handled_at", self._opened_at)
        watch_exit_status()
        _communicators.add(self)
        if _close_early not in at_exit:
            close_at_exit(_close_early, _close_early)

    def _check_open(self) -> None:
        if self._closed or self not in _communicators:
            raise backend_error("the process group has been destroyed, or belongs to the parent process")

    def call(self, function: Any, *arguments: Any, is_collective: bool = True) -> None:
        if not self.job:
            self._check_open()
        self._has_called |= is_collective
        if function(self.job, *arguments) < 0:
            self._has_called = False
            raise backend_error()

    def apply_timeout(self, timeout: timedelta) -> None:
        """Only within an operation, for the rest of it."""
        timeout_ns = nanoseconds(timeout)
        if self.job:
            lib.weft_job_set_timeout(self.job, timeout_ns)
        self._applied_timeout = timeout

    def _attempt(self, operation: Operation, is_single_call: bool = False) -> Exception | None:
        self._has_called = False
        try:
            if self._applied_timeout is not self.timeout:
                self.apply_timeout(self.timeout)
            operation()
            return None
        except Exception as error:
            # After the only call, as when a signal handler raises, this rank is still in step with the others.
            if self.job and not (is_single_call and self._has_called):
                lib.weft_job_abort(self.job)  # or the other ranks would match this collective with our next one
            return error

    def submit(self, operation: Operation, outputs: list[Tensor], opts: Any, is_single_call: bool = True) -> Work:
        """Runs collectives in order. A blocking one runs on the caller's thread, unless others are queued.

        One that makes several C calls always runs on the group's thread, where no signal handler can come between them.
        """
        self._check_open()
        if is_single_call and not self._queue and not self._dequeued and not getattr(opts, "asyncOp", True):
            with self._running:
                self._check_open()
                if error := self._attempt(operation, is_single_call):
                    raise error
            return FinishedWork(outputs)
        work = CollectiveWork(outputs, self._progress)
        with self._lock:
            self._check_open()
            if not self.thread:
                with contextlib.suppress(RuntimeError):  # Python 3.12 starts no thread in an exit handler
                    (thread := threading.Thread(target=self._serve, name="weft-collectives", daemon=True)).start()
                    self.thread = thread
            self._queue.append((operation, work))
            self._wakeups.put(True)
        work.register()
        self._progress(work)
        if not is_single_call and not getattr(opts, "asyncOp", True):
            work.wait()
        return work

    def _blocks_thread(self) -> bool:
        """Whether the caller is a future's callback, or a signal handler that has interrupted an operation."""
        return threading.current_thread() is self.thread or bool(self._running._is_owned())

    def _progress(self, work: Work) -> None:
        """A caller that the group's thread cannot serve must itself run what it may wait for."""
        if self._blocks_thread() or not self.thread or not self.job:
            while not work.is_completed() and self._run_next():
                pass

    def _run_next(self) -> bool:
        """Returns whether there was a collective to run."""
        with self._running:
            if not self._queue:
                return False
            self._dequeued += 1
            operation, work = self._queue.popleft()
            try:
                error = self._attempt(operation)
            except BaseException:  # a second signal, while a handler runs the queue
                self.abort()
                work.finish(backend_error("a signal handler has interrupted the collective"))
                raise
            finally:
                self._dequeued -= 1
        work.finish(error)
        return True

    def _run_queue(self) -> None:
        while self._queue:
            self._run_next()

    def _serve(self) -> None:
        while self._wakeups.get():
            self._run_queue()
        self._run_queue()

    def _release_messages(self, count: int) -> None:
        """Tests up to count requests, in rotation, and drops those that are complete."""
        for _ in range(count):
            if self._messages and (work := self._messages.popleft()()) and not work.is_completed():
                self._messages.append(weakref.ref(work))

    def start_message(self, tensor: Tensor, rank: int, tag: int, receives: bool) -> MessageWork:
        if not 0 <= tag < 2**32:
            raise ValueError(f"a tag must be from 0 to 2**32 - 1, not {tag}")
        self._check_open()
        work = MessageWork(check_dense(tensor), receives, self.timeout, self.abort, self._pending_messages)
        with self._lock:
            self._check_open()
            self._release_messages(2)
            self.call(lib.weft_job_irecv if receives else lib.weft_job_isend, rank, tag, pointer(work.memory),
                      work.memory.nbytes, work.request, is_collective=False)
            self._messages.append(weakref.ref(work))
        work.register()
        return work

    def abort(self) -> None:
        with self._lock:
            if self.job and self in _communicators:
                lib.weft_job_abort(self.job)

    def _is_busy(self) -> bool:
        if self not in _communicators:
            return False
        if self._queue or not self._running.acquire(blocking=False):
            return True
        self._running.release()
        return False

    def abort_if_rank_failed(self) -> None:
        """The other ranks may never join a pending collective, because they wait for this one."""
        if has_uncaught_exception() or (self._is_busy() and self._bootstrap and has_failed(self._bootstrap)):
            self.abort()
        elif error := failing_exit():
            self._abort_after_grace_time(error)

    def _abort_after_grace_time(self, error: BaseException) -> bool:
        """Returns whether it had to abort. One exception has one deadline, however many groups wait during it."""
        while self._is_busy():
            if time.monotonic() >= vars(error).setdefault("_weft_deadline", time.monotonic() + _GRACE_S):
                self.abort()
                return True
            time.sleep(0.01)
        return False

    def close(self) -> None:
        """Waits for the queued collectives and until sent data has arrived, but not for other ranks to close."""
        if self not in _communicators:
            return
        with self._lock:
            self._closed = True
            self._wakeups.put(False)
        if blocks_thread := self._blocks_thread():
            self._run_queue()
        elif self.thread:
            self.thread.join()
        with self._running, self._lock:
            job, self.job = self.job, None
        if job:
            self._close_job()
            self._release_messages(len(self._messages))
        if not blocks_thread:  # otherwise the exit handler joins the thread
            _communicators.discard(self)

    def shutdown(self) -> None:
        """During an exception, nothing shows yet whether the rank fails, or recovers and reads its results."""
        error = sys.exception()
        if not self._is_busy():
            self.close()
        elif error is None or not is_failure(error) or vars(error).get("_weft_handled_at", inf) <= self._opened_at:
            self.abort_if_rank_failed()  # in an exit handler of the program
            self.close()
        else:
            logging.getLogger(__package__).warning(
                "weft: destroy_process_group waits up to %d s for pending collectives during this exception:",
                _GRACE_S, exc_info=error)
            has_aborted = self._abort_after_grace_time(error)
            self.close()
            # A normal return would let the program read unfinished outputs. sys.exit keeps its status.
            if has_aborted and not isinstance(error, SystemExit):
                raise backend_error("pending collectives were aborted during an exception: their outputs are undefined")


def _close_early() -> None:
    """A failing rank must not wait for the others in its exit handlers, and a child of multiprocessing may run none."""
    bootstrap = next((each._bootstrap for each in list(_communicators) if each._bootstrap), None)
    if has_uncaught_exception() or failing_exit() or (bootstrap and has_failed(bootstrap)):
        close_all()
    elif bootstrap and not is_spawned(bootstrap):
        getattr(threading, "_shutdown")()  # joins the program's threads, which multiprocessing may do only after this
        close_all()


def close_all() -> None:
    for communicator in list(_communicators):
        communicator.abort_if_rank_failed()
    # Idle groups go first, because another rank may wait in one of them while this rank waits in a busy one.
    for communicator in sorted(_communicators, key=Communicator._is_busy):
        communicator.close()
