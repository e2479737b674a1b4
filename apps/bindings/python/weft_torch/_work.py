# SPDX-License-Identifier: Apache-2.0
"""The Work objects of collectives, sends and receives."""
import threading
from collections.abc import Callable
from datetime import timedelta
from typing import Any

from weft._base import NEVER, deadline, decode, ffi, lib

from ._hooks import uncompiled, uncompiled_methods
from ._tensors import Tensor, dist, packed, torch, unpack

_c10d = torch._C._distributed_c10d
_NO_RANK = 2**32 - 1
_TERMS = {"weft_job_open": "init_process_group or new_group", "weft_job_close": "destroy_process_group",
          "WEFT_JOB_TIMEOUT": "the group's timeout"}


@uncompiled
def _value(future: Any) -> Any:
    return future.value()


def backend_error(text: str = "") -> Exception:
    text = text or decode(lib.weft_last_error())
    for c_term, torch_term in _TERMS.items():
        text = text.replace(c_term, torch_term)
    note = " (ranks are numbered within the process group)" if "rank" in text else ""
    error: Exception = dist.DistBackendError(f"weft: {text}{note}")
    return error


@uncompiled_methods
class Work(dist.Work):  # type: ignore[misc]
    def __init__(self, outputs: list[Tensor]) -> None:
        super().__init__()
        self._outputs = list(outputs)  # the caller may reuse its list
        self._error: Exception | None = None
        self._registered: list[Tensor] = []

    def register(self) -> None:
        """Lets wait_tensor find this work where the program asks for that, as PyTorch's own process groups do."""
        if _c10d._allow_inflight_collective_as_graph_input():
            for tensor in self._outputs:
                if not tensor.is_sparse:
                    _c10d._register_work(tensor, self)
                    self._registered.append(tensor)

    def _outcome(self) -> bool:
        registered, self._registered = self._registered, []
        for tensor in registered:  # only wait_tensor makes PyTorch release the work, and with it the tensors
            torch.ops._c10d_functional.wait_tensor(tensor)
        if self._error:
            raise self._error
        return True

    def is_success(self) -> bool:
        return not self._error

    def exception(self) -> Exception | None:
        return self._error

    def result(self) -> list[Tensor]:
        self.wait()
        return self._outputs


@uncompiled_methods
class FinishedWork(Work):
    def is_completed(self) -> bool:
        return True

    def wait(self, timeout: timedelta | None = None) -> bool:
        return True

    def get_future(self) -> Any:
        (future := torch.futures.Future()).set_result(self._outputs)
        return future


@uncompiled_methods
class CollectiveWork(Work):
    def __init__(self, outputs: list[Tensor], progress: Callable[[Work], None]) -> None:
        super().__init__(outputs)
        self._progress = progress
        self._is_done, self._future = False, torch.futures.Future()
        # Not an Event: a signal handler could interrupt its wait method, which would block its set method.
        self._unfinished = threading.Lock()
        self._unfinished.acquire()
        self._finishing_thread: int | None = None

    def finish(self, error: Exception | None) -> None:
        """As on Gloo, other threads see the work complete only after the future's callbacks have run."""
        self._error, self._finishing_thread = error, threading.get_ident()
        try:
            if error:
                self._future.set_exception(error)
            else:
                self._future.set_result(self._outputs)
        finally:
            self._is_done = True
            self._unfinished.release()

    def is_completed(self) -> bool:
        return self._is_done or self._finishing_thread == threading.get_ident()

    def wait(self, timeout: timedelta | None = None) -> bool:
        self._progress(self)
        seconds = max(timeout.total_seconds(), 0) if timeout else -1
        if not self.is_completed() and self._unfinished.acquire(timeout=seconds):
            self._unfinished.release()
        if not self.is_completed():
            raise backend_error("timed out waiting for a collective")
        return self._outcome()

    def get_future(self) -> Any:
        # C++ takes the argument of set_exception for a result. It sees an error only if a callback raises one.
        return self._future.then(_value)


@uncompiled_methods
class MessageWork(Work):
    """A send or a receive, which the C library completes. `pending` keeps it, and its memory, until then."""

    def __init__(self, tensor: Tensor, receives: bool, timeout: timedelta, abort: Callable[[], None],
                 pending: set["MessageWork"]) -> None:
        super().__init__([tensor] if receives else [])
        self.memory, self.request = packed(tensor).detach(), ffi.new("struct weft_job_request **")
        self._status, self._lock = ffi.new("struct weft_job_status *"), threading.RLock()
        self._status.rank = _NO_RANK  # only success changes it
        self._timeout, self._abort, self._pending = timeout, abort, pending
        pending.add(self)

    def _poll(self, deadline_ns: int) -> bool:
        """A signal handler may raise right after the C call, so the next poll must be able to do the rest."""
        if self not in self._pending:
            return True
        if self.request[0]:
            lib.weft_job_wait(self.request, deadline_ns, self._status)
        if self.request[0]:
            return False
        if self._status.rank == _NO_RANK:
            self._error = backend_error()
        elif self._outputs and self._outputs[0].data_ptr() != self.memory.data_ptr():
            unpack(self.memory, self._outputs[0])
        self._pending.discard(self)
        return True

    def is_completed(self) -> bool:
        if not self._lock.acquire(blocking=False):
            return False
        try:
            return self._poll(0)
        finally:
            self._lock.release()

    def wait(self, timeout: timedelta | None = None) -> bool:
        with self._lock:
            if not self._poll(deadline((timeout or self._timeout).total_seconds())):
                error = backend_error()
                self._abort()  # or the message could still arrive, in a tensor that the caller has reused
                self._poll(NEVER)
                self._error = error
        return self._outcome()

    def source_rank(self) -> int:
        return int(self._status.rank)

    _source_rank = source_rank
