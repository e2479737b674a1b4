# SPDX-License-Identifier: Apache-2.0
"""The job of one process group: the order of its operations, the thread for asynchronous ones, and its end."""
import logging
import os
import sys
import threading
import time
from collections import deque
from collections.abc import Callable
from datetime import timedelta
from types import FrameType
from typing import Any

from weft._base import at_exit, close_at_exit, lib

from ._rendezvous import nanoseconds, open_job
from ._tensors import Tensor, check_dense, pointer
from ._work import CollectiveWork, FinishedWork, MessageWork, Work, backend_error

Operation = Callable[[], None]
_GRACE_S = 5  # for pending collectives, if their group is destroyed during an exception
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
        self._queue: deque[tuple[Operation, CollectiveWork]] = deque()  # the first one is running
        self._messages: deque[MessageWork] = deque()
        self._changed = threading.Condition()  # guards the three above, and the end of self.job
        self._running = threading.Lock()  # held during an operation
        self.thread: threading.Thread | None = None  # started by the first asynchronous collective
        self._bootstrap = _bootstrap_frame()
        _communicators.add(self)
        if _close_all not in at_exit:
            close_at_exit(_close_all, _close_all)

    def _check_open(self) -> None:
        if self._closed or self not in _communicators:
            raise backend_error("the process group has been destroyed, or belongs to the parent process")

    def call(self, function: Any, *arguments: Any) -> None:
        if function(self.job, *arguments) < 0:
            raise backend_error()

    def apply_timeout(self, timeout: timedelta) -> None:
        """Only within an operation, for the rest of it."""
        lib.weft_job_set_timeout(self.job, nanoseconds(timeout))
        self._applied_timeout = timeout

    def _attempt(self, operation: Operation) -> Exception | None:
        try:
            if self._applied_timeout is not self.timeout:
                self.apply_timeout(self.timeout)
            operation()
            return None
        except Exception as error:
            lib.weft_job_abort(self.job)  # or the other ranks would match this collective with our next one
            return error

    def submit(self, operation: Operation, outputs: list[Tensor], opts: Any) -> Work:
        """Runs collectives in order. A blocking one runs on the caller's thread, unless others are queued."""
        self._check_open()
        if not self._queue and not getattr(opts, "asyncOp", True):
            with self._running:
                self._check_open()
                if error := self._attempt(operation):
                    raise error
            return FinishedWork(outputs)
        work = CollectiveWork(outputs, self._progress)
        with self._changed:
            self._check_open()
            if not self.thread:
                (thread := threading.Thread(target=self._serve, name="weft-collectives", daemon=True)).start()
                self.thread = thread
            self._queue.append((operation, work))
            self._changed.notify()
        self._progress(work)
        return work

    def _progress(self, work: Work) -> None:
        """A future's callback runs on the group's thread, so it must itself run what it may wait for."""
        while threading.current_thread() is self.thread and not work.is_completed():
            self._run_next()

    def _run_next(self) -> None:
        operation, work = self._queue[0]
        with self._running:
            error = self._attempt(operation)
        self._queue.popleft()
        work.finish(error)

    def _serve(self) -> None:
        while True:
            with self._changed:
                self._changed.wait_for(lambda: self._queue or self._closed)
            if not self._queue:
                break
            self._run_next()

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
            if self.job and self in _communicators:
                lib.weft_job_abort(self.job)

    def _is_busy(self) -> bool:
        return self in _communicators and (bool(self._queue) or self._running.locked())

    def abort_if_rank_failed(self) -> None:
        """The other ranks may never join a pending collective, because they wait for this one."""
        if _has_uncaught_exception() or (self._is_busy() and self._bootstrap and _has_failed(self._bootstrap)):
            self.abort()

    def _abort_after_grace_time(self, error: BaseException) -> None:
        """One exception has one deadline, however many groups are destroyed during it."""
        deadline = vars(error).setdefault("_weft_deadline", time.monotonic() + _GRACE_S)
        log = logging.getLogger(__package__)
        log.warning("weft: destroy_process_group waits up to %d s for pending collectives during this exception:",
                    _GRACE_S, exc_info=error)
        while self._is_busy():
            if time.monotonic() >= deadline:
                log.warning("weft: destroy_process_group aborts pending collectives, whose outputs are undefined")
                self.abort()
                return
            time.sleep(0.01)

    def close(self) -> None:
        """Waits for the queued collectives and until sent data has arrived, but not for other ranks to close."""
        if self not in _communicators:
            return
        with self._changed:
            self._closed = True
            self._changed.notify()
        if self.thread:
            self.thread.join()
        with self._running, self._changed:
            job, self.job = self.job, None
        if job:
            self._close_job()
            self._release_messages(len(self._messages))
            _communicators.discard(self)

    def shutdown(self) -> None:
        """During an exception, nothing shows yet whether the rank fails, or recovers and reads its results."""
        if self._is_busy() and (error := sys.exception()) is not None and _is_failure(error):
            self._abort_after_grace_time(error)
        elif self._is_busy():
            self.abort_if_rank_failed()  # in an exit handler of the program
        self.close()


def _is_failure(error: BaseException) -> bool:
    if isinstance(error, SystemExit):
        return bool(error.code)
    return not isinstance(error, (StopIteration, StopAsyncIteration, GeneratorExit))


def _bootstrap_frame() -> FrameType | None:
    """In a child of multiprocessing, the frame that calls the target. Nothing else has the child's exit status."""
    frame = sys._current_frames().get(threading.main_thread().ident or 0)
    wanted = "multiprocessing.process", "_bootstrap"
    while frame and (frame.f_globals.get("__name__"), frame.f_code.co_name) != wanted:
        frame = frame.f_back
    return frame


def _has_failed(bootstrap: FrameType) -> bool:
    """Exit handlers run after that frame has returned, or in older Pythons in its `finally` block."""
    if "exitcode" in bootstrap.f_locals:
        return bool(bootstrap.f_locals["exitcode"])
    error = sys.exception()
    if error is None or not error.__traceback__ or error.__traceback__.tb_frame is not bootstrap:
        return False  # a forked child inherits the exception that its parent was handling
    return bool(error.code) if isinstance(error, SystemExit) else True


def _has_uncaught_exception() -> bool:
    # Test runners and the interactive prompt also record exceptions, which they have caught.
    trace = getattr(sys, "last_traceback", None)
    return bool(trace and not trace.tb_frame.f_back and not hasattr(sys, "ps1"))


def _close_all() -> None:
    for communicator in list(_communicators):
        communicator.abort_if_rank_failed()
    for communicator in list(_communicators):
        communicator.close()
