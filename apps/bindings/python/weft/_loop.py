# SPDX-License-Identifier: Apache-2.0
"""Shares one weft worker among Python threads and asyncio tasks.

An operation is a generator that runs under the lock and yields when it must wait. A blocking caller then runs the
worker itself for a moment, so a quick reply needs no thread switch. After that it sleeps, as an asyncio task does at
once, and a background thread runs the worker. Finalizers take no lock: they leave their work to later().

The calls for single messages first try fast.c, which shares the lock and the queues.
"""
import asyncio
import contextlib
import functools
import itertools
import os
import re
import sys
import threading
import time
import warnings
from collections import deque
from collections.abc import Callable, Coroutine, Generator
from queue import Empty, SimpleQueue
from typing import Any, Concatenate, ParamSpec, TypeVar

from ._base import (LINGER_S, NEVER, SIGNAL_CHECK_S, Error, FastPath, Resource, Timeout, address_of, check_threads,
                    close_at_exit, closed, deadline, decode, encode, error, ffi, forked, lib, new_simple_queue,
                    read_only, view)
from ._views import CHECK_S, Views

T = TypeVar("T")
P = ParamSpec("P")
H = TypeVar("H", bound="Handle")
# An operation yields the queue that it waits for, or None to be resumed after any work.
Events = deque[int]  # the addresses of py_events
Operation = Generator[Events | None, None, T]

CALLER_TURN_NS = 1_000_000  # how long a blocking caller runs the worker
HANDOVER_S = 0.005  # how long the background thread leaves the worker to callers
RETRY_NS = 50_000_000  # sleepers without a queue try again at least this often
SHORT_TIMEOUT_S = 0.004  # a caller with so little time does not wait in the worker
STALL_S = 2
TASK_SLICE_S = 0.001  # how long a task that always finds a message may keep its event loop
LOCK_CHECK_S = 0.05  # how often a caller that waits for the lock checks whether to give up

_inside: set[int] = set()  # threads that hold the lock of a loop
loops: set["Loop"] = set()  # whose nodes hold their names
_EVENT = ffi.typeof("struct py_event *")
_WAITING: Any = object()
_new_queue: Callable[[], Events] = deque  # calling the alias Events would be several times slower


class Loop:
    def __init__(self, node: Any, views: Views, overload_status: int) -> None:
        self.node, self.views = node, views
        self.name = decode(lib.weft_node_name(node[0]))
        self.worker = lib.weft_node_worker(node[0], 0)
        native = lib.py_loop_new(self.worker, overload_status)
        if not native:
            lib.weft_node_close(node)
            raise MemoryError
        self.native = ffi.gc(native, lib.py_loop_free)
        self.ids = itertools.count(1)
        self.queues: dict[int, Events] = {}
        self.closers: dict[object, Callable[[], object]] = {}  # run in reverse order when the node closes
        self.loans: dict[Any, int] = {}  # the sizes of those that have views, and keep the node's memory
        self.published: set[str] = set()
        self.publishers: set[Any] = set()  # that are open
        self.blocking_patterns: dict[object, str] = {}  # of open subscribers with the policy "block"
        self.closing = self.replaced = self.connecting = self.forked = self._out_of_memory = self._evicting = False
        self.cell_code: Callable[[], object] | None = None  # a weak reference to the top-level code that opened it
        self.progress_time = 0.0  # when subscribers last took a message during the close
        self._retained: dict[Any, Any] = {}
        self._dropped: SimpleQueue[Any] = new_simple_queue()  # loans whose views went after the close
        self._lock = threading.RLock()  # which knows its owner, so call() can release it unconditionally
        self._contenders: set[int] = set()
        self._sleepers: dict[int, dict[Callable[[], object], None]] = {}  # by the id of what they wait for
        self._deferred: deque[Callable[[], object]] = deque()
        self._wakeups: SimpleQueue[None] = new_simple_queue()
        self._closed = threading.Event()
        self.loss: Error | None = None  # of topic messages, which no call has raised
        self.fast = FastPath(address_of(native), self._lock.acquire, self._lock.release, _inside, self._contenders,
                             self._deferred, self._sleepers, self.queues, self.closers)
        try:
            threading.Thread(target=self._background, name="weft", daemon=True).start()
        except RuntimeError:
            lib.weft_node_close(node)
            raise
        loops.add(self)
        close_at_exit(Loop, _close_loops)

    def call(self, function: Callable[..., T], *arguments: Any, end: float | None = None) -> T:
        """Runs function as the worker's owner."""
        thread = threading.get_ident()
        if self.forked:
            raise forked("node")
        if thread in _inside:
            raise Error(lib.WEFT_EBUSY, "a signal handler or finalizer called weft in the middle of another call")
        try:
            _inside.add(thread)
            self._contenders.add(thread)
            if self.fast.is_turning:
                lib.py_interrupt(self.native)
            try:
                while not self.closing and not self._lock.acquire(True, LOCK_CHECK_S):
                    check_threads("node")
                    if self.connecting and end is not None and time.monotonic() >= end:
                        raise Timeout(lib.WEFT_ETIMEDOUT, "timed out while another thread connects the node to weftd")
                self._contenders.discard(thread)
                if self.closing:
                    raise MemoryError("the node ran out of memory") if self._out_of_memory else closed("node")
                lib.py_enter(self.native)
                while self._deferred:
                    self._deferred.popleft()()
                return function(*arguments)
            finally:
                try:
                    self._lock.release()
                except RuntimeError:  # it was not acquired
                    pass
        finally:
            _inside.discard(thread)
            self._contenders.discard(thread)
            if self._sleepers:
                self._wakeups.put(None)

    def later(self, function: Callable[[], object]) -> None:
        """Has function run as the worker's owner soon. Safe in finalizers and signal handlers."""
        if not self.forked:
            self._deferred.append(function)
            lib.py_interrupt(self.native)

    def soon(self, function: Callable[[], object]) -> None:
        """Runs function now if that is possible, else later."""
        self.later(function)
        with contextlib.suppress(Error):
            self.call(self.turn, 0)

    def view(self, loan: Any, size: int) -> memoryview:
        """A view that takes the loan, and releases it once all views made from it are gone."""
        self.loans[loan] = size
        return view(lib.weft_loan_data(loan), size, self._releaser(loan, lambda: None))

    def _releaser(self, loan: Any, released: Callable[[], object]) -> Callable[[], None]:
        def release() -> None:
            del self.loans[loan]
            released()
            if retained := self._retained.pop(loan, None):
                lib.weft_memory_release(retained)
            lib.weft_loan_release(loan)

        def defer() -> None:
            self.later(release)
            if self.closing:
                self._dropped.put(loan)

        return defer

    def received_view(self, loan: Any, size: int, source: int | None,
                      released: Callable[[], object] = lambda: None) -> memoryview | None:
        """As view(), but read-only, and counted in the budget. After None, the caller still has the loan."""
        def uncount() -> None:
            self.views.add(size, -1)
            released()

        release = self._releaser(loan, uncount)
        memory = (view(lib.weft_loan_data(loan), size, release) if self.views.in_place
                  else self.views.attach(loan, size, source, release))
        if memory is None:
            return None
        self.loans[loan] = size
        self.views.add(size, 1)
        return read_only(memory)

    def turn(self, timeout_ns: int, until_work: bool = True) -> bool:
        """Runs the worker, hands out its events and wakes those who wait for them."""
        try:
            self.fast.is_turning = True
            # Whoever comes after this check sees is_turning and interrupts.
            if self._contenders or self._deferred:
                timeout_ns = 0
            worked: bool = lib.py_turn(self.native, timeout_ns, until_work)
        finally:
            self.fast.is_turning = False
        while event := lib.py_next(self.native):
            queue = self.queues.get(event.handler)
            if queue is None:
                if not event.handler:  # a call might wait for ever for the event that was lost
                    self._out_of_memory = True
                    self.close(wait=False)
                lib.py_event_free(event)
            else:
                queue.append(address_of(event))
                self.wake(id(queue))
        if worked or timeout_ns == RETRY_NS and not self._contenders:
            self.wake(id(None))
        return worked

    def wake(self, key: int) -> None:
        for wake in self._sleepers.pop(key, ()):
            wake()

    def wake_everybody(self) -> None:
        for key in list(self._sleepers):
            self.wake(key)

    def _stop_sleeping(self, wake: Callable[[], object], keys: list[int]) -> None:
        """Withdraws a sleeper that no turn has woken. The caller holds the lock."""
        if keys and wake in (sleepers := self._sleepers.get(key := keys.pop(), {})):
            del sleepers[wake]
            if not sleepers:
                del self._sleepers[key]

    def _give_up(self, wake: Callable[[], object], keys: list[int]) -> None:
        if keys and wake in self._sleepers.get(keys[0], ()):
            self.later(lambda: self._stop_sleeping(wake, keys))

    def listen(self) -> tuple[int, Events]:
        """A handler id for callbacks, and the queue that gets their events."""
        handler = next(self.ids)
        self.queues[handler] = queue = _new_queue()
        return handler, queue

    def forget(self, handler: int) -> None:
        queue = self.queues.pop(handler, None)
        self.views.copy_until.pop(id(queue), None)
        while queue:
            lib.py_event_free(pop(queue))

    def _step(self, operation: Operation[Any], turn_ns: int, wake: Callable[[], object], keys: list[int]) -> Any:
        """Returns the operation's result, or _WAITING after registering wake as a sleeper and its key in keys."""
        self._stop_sleeping(wake, keys)
        try:
            queue = next(operation)
            # Work that does not concern the caller, such as an acknowledgement, often comes just before its reply.
            for _ in 1, 2, 3, 4:
                worked = self.turn(turn_ns)
                queue = next(operation)
                if not worked:
                    break
        except StopIteration as end:
            return end.value
        keys[:] = id(queue),
        if self.views.attached:
            self.views.waited_for.add(id(queue))
        self._sleepers.setdefault(id(queue), {})[wake] = None
        return _WAITING

    def run(self, operation: Operation[T], timeout: float | None) -> T:
        end = None if timeout is None else time.monotonic() + timeout
        turn_ns = CALLER_TURN_NS if timeout is None or timeout > SHORT_TIMEOUT_S else 0
        alarm = threading.Lock()
        wake = alarm.release
        keys: list[int] = []
        result: T
        try:
            alarm.acquire()
            while (result := self.call(self._step, operation, turn_ns, wake, keys, end=end)) is _WAITING:
                check_threads("node")
                turn_ns = 0
                while not alarm.acquire(timeout=min(_remaining(operation, end, timeout), SIGNAL_CHECK_S)):
                    pass
            return result
        except BaseException:
            self._give_up(wake, keys)
            operation.close()
            raise

    async def run_async(self, operation: Operation[T], timeout: float | None) -> T:
        end = None if timeout is None else time.monotonic() + timeout
        event_loop, alarm = asyncio.get_running_loop(), asyncio.Event()
        keys: list[int] = []
        result: T

        def wake() -> None:
            with contextlib.suppress(RuntimeError):  # the event loop is closed
                event_loop.call_soon_threadsafe(alarm.set)

        try:
            while (result := self.call(self._step, operation, 0, wake, keys, end=end)) is _WAITING:
                timer = event_loop.call_later(_remaining(operation, end, timeout), alarm.set)
                try:
                    await alarm.wait()
                finally:
                    timer.cancel()
                alarm.clear()
            return result
        finally:
            self._give_up(wake, keys)
            operation.close()

    def close(self, wait: bool = True) -> None:
        if self.forked:
            return
        self.closing = self.fast.is_shut = True
        self._wakeups.put(None)
        lib.py_interrupt(self.native)
        if wait:
            self.wait_closed(None)

    def wait_closed(self, timeout: float | None) -> bool:
        """Whether all that was sent is delivered. Does not wait if the background thread cannot get there."""
        if self.forked or threading.get_ident() in _inside or sys.is_finalizing():
            return self._closed.is_set()
        while timeout is None and not self._closed.wait(SIGNAL_CHECK_S):
            pass
        return self._closed.wait(timeout)

    def evict(self) -> None:
        """Makes a closing node give up its name and links even if it has views."""
        self._evicting = True
        self.close(wait=False)

    def _retain_loans(self) -> bool:
        with self._lock:
            self.views.detach_all()
            if self.views.attached:  # there is no memory for a copy
                self._evicting = False
                return False
            while self._deferred:
                self._deferred.popleft()()
            for loan in self.loans.keys() - self._retained.keys():
                out = ffi.new("struct weft_retained **")
                if lib.weft_memory_retain(lib.weft_loan_data(loan), self.loans[loan], out) < 0:
                    self._evicting = False
                    return False
                self._retained[loan] = out[0]
        return True

    def _serve(self) -> None:
        with self._lock:
            lib.py_enter(self.native)
            if self.views.is_due():
                self.views.check(self._sleepers)
            while self._deferred:
                self._deferred.popleft()()
            if self.closing and not (self._closed.is_set() and self.loans) or self._evicting:
                self.turn(0)
            elif self._sleepers:
                # A large message takes many turns, and those who wait for its event need none of them.
                self.turn(RETRY_NS, until_work=id(None) in self._sleepers)
            else:
                # Stays in C, so that peers and locks are served even while another thread keeps the GIL.
                self.turn(int(CHECK_S * 1e9) if self.views.needs_checks() else NEVER, until_work=False)
        while self._contenders or not self._sleepers:
            self.fast.has_turned = False
            with contextlib.suppress(Empty):
                self._wakeups.get(timeout=HANDOVER_S)
            if not self.fast.has_turned or self._deferred or self.closing or self.views.is_due():
                break
        while not self._wakeups.empty():
            self._wakeups.get()

    def _report_loss(self) -> None:
        """Prints a loss that no flush has raised."""
        if lib.weft_flush(self.worker, 0, ffi.NULL, 0) not in (0, -lib.WEFT_ETIMEDOUT, -lib.WEFT_ECLOSED):
            self._print(decode(lib.weft_last_error()))

    def _print(self, text: str | None) -> None:
        """Not a warning, which a filter could turn into an exception in the middle of a close."""
        with contextlib.suppress(OSError, ValueError):
            print(f"weft: node {self.name}: {text}", file=sys.stderr)

    def report_topic_loss(self, status: int) -> None:
        """For the result of a close that may have no caller to raise it."""
        if status < 0:
            self.loss = error(status, decode(lib.weft_last_error()))
            self._print(self.loss.strerror)

    def _background(self) -> None:
        _inside.add(threading.get_ident())
        try:
            while not self.closing:
                self._serve()
            with self._lock:
                lib.py_enter(self.native)
                self._report_loss()
                self.wake_everybody()
                while self._deferred or self.closers:
                    (self._deferred.popleft() if self._deferred else self.closers.popitem()[1])()
                if self.loans:
                    lib.weft_flush(self.worker, deadline(LINGER_S), ffi.NULL, 0)
                    self._closed.set()
            while self.loans and not (self._evicting and self._retain_loans()):
                self._serve()
            with self._lock:
                self.views.close()
                lib.py_loop_detach(self.native)
                lib.weft_node_close(self.node)
        finally:
            self.closing = self.fast.is_shut = True
            loops.discard(self)
            self._closed.set()
            _inside.discard(threading.get_ident())
        while self._retained:
            if retained := self._retained.pop(self._dropped.get(), None):
                lib.weft_memory_release(retained)


def _linger_s() -> float:
    """WEFT_LINGER, if that is longer than the default."""
    text, ns = os.environ.get("WEFT_LINGER"), ffi.new("uint64_t *")
    if text:
        lib.weft_parse_duration(encode(text), 10**9, 0, NEVER, ns)
    return max(LINGER_S, int(ns[0]) / 1e9)


def _close_loops() -> None:
    """Closes all nodes at once, since one may wait for another's subscriber. Waits as long as they make progress."""
    closing, start, linger = loops.copy(), time.monotonic(), _linger_s()

    def finishes(loop: Loop) -> bool:
        while (left := max(start, loop.progress_time) + linger - time.monotonic()) > 0:
            if loop.wait_closed(min(left, SIGNAL_CHECK_S)):
                break
        return loop.wait_closed(0)

    for loop in closing:
        loop.close(wait=False)
    if late := [loop.name for loop in closing if not finishes(loop)]:
        warnings.warn(f"weft: exiting after {linger:g} s without progress, although peers or subscribers have not "
                      f"taken all messages of {', '.join(late)}; raise WEFT_LINGER, or call Node.close()",
                      RuntimeWarning)


def _remaining(operation: Operation[Any], end: float | None, timeout: float | None) -> float:
    left = 3600 if end is None else min(end - time.monotonic(), 3600)
    if not left > 0:
        try:  # the operation may add what it was waiting for
            operation.throw(Timeout(lib.WEFT_ETIMEDOUT, f"timed out after {timeout} s"))
        except Timeout as failure:
            text = failure.strerror
        raise Timeout(lib.WEFT_ETIMEDOUT, text)  # a new one, whose traceback does not hold the operation's buffers
    return left


def _after_fork() -> None:
    _inside.clear()
    while loops:
        loop = loops.pop()
        loop.forked = loop.fast.is_shut = True


os.register_at_fork(after_in_child=_after_fork)


class Handle(Resource):
    """Something that is open on a node."""
    _loop: Loop
    _key: object = None
    _slice_end = 0.0
    _next_turn: list[bool] | None = None  # emptied when the event loop runs

    async def _run_other_tasks(self) -> None:
        """For a receive that comes after _slice_end. It takes its message afterwards, so a cancellation loses none."""
        if self._next_turn:  # otherwise it need not yield, and a poll under asyncio.timeout(0) finds its message
            self._next_turn = None
            await asyncio.sleep(0)
        self._next_turn = turn = [True]
        asyncio.get_running_loop().call_soon(turn.clear)
        self._slice_end = time.monotonic() + TASK_SLICE_S

    def _own(self, close: Callable[[], object]) -> None:
        """close, which must not refer to self, runs once: on close(), garbage collection or the node's close."""
        self._key = object()
        self._loop.closers[self._key] = close

    def _check_open(self) -> None:
        if self._key not in self._loop.closers:
            raise closed(re.sub(r"\B(?=[A-Z])", " ", type(self).__name__).lower())

    def _closer(self) -> Callable[[], None]:
        loop, key = self._loop, self._key

        def close() -> None:
            if function := loop.closers.pop(key, None):
                function()
                loop.wake_everybody()
        return close

    def close(self) -> None:
        """Closes it. Calls that wait on it raise ClosedError."""
        self._loop.soon(self._closer())

    def __del__(self) -> None:
        if self._key is not None and self._key in self._loop.closers:
            self._loop.later(self._closer())


def stalled(queue: Events | None, cause: Callable[[], str]) -> Operation[None]:
    """Waits once, and adds the cause, if there is one, to a timeout."""
    try:
        yield queue
    except Timeout as failure:
        raise Timeout(failure.errno, f"{failure.strerror}: {cause()}".removesuffix(": ")) from None


def warn_if_stalled(since: float, cause: Callable[[], str]) -> float:
    """Warns once in a long wait that has a cause. Takes its own last result, at first 0."""
    now = time.monotonic()
    if since and now - since > STALL_S and (text := cause()):
        warnings.warn(f"weft is waiting: {text}", RuntimeWarning)
        return float("inf")
    return since or now


def first(queue: Events) -> Any:
    return ffi.cast(_EVENT, queue[0])


def pop(queue: Events) -> Any:
    return ffi.cast(_EVENT, queue.popleft())


def take(queue: Events) -> tuple[int, int, str, bytes]:
    """Frees the oldest event, and returns its status, number, text and data, or raises its error."""
    event = pop(queue)
    result = event.status, event.number, decode(event.text), ffi.unpack(event.data, event.len_bytes)
    lib.py_event_free(event)
    if result[0] < 0:
        raise error(result[0], result[2])
    return result


def blocking(method: Callable[Concatenate[H, P], Operation[T]]) -> Callable[Concatenate[H, P], T]:
    """The blocking form of an operation. It enforces the keyword argument `timeout`."""
    @functools.wraps(method)
    def run(self: H, /, *args: P.args, **kwargs: P.kwargs) -> T:
        timeout: Any = kwargs.get("timeout")
        return self._loop.run(method(self, *args, **kwargs), timeout)
    return run


def awaitable(method: Callable[Concatenate[H, P], Operation[T]]
              ) -> Callable[Concatenate[H, P], Coroutine[Any, Any, T]]:
    """The asyncio form of an operation."""
    @functools.wraps(method)
    async def run(self: H, /, *args: P.args, **kwargs: P.kwargs) -> T:
        timeout: Any = kwargs.get("timeout")
        return await self._loop.run_async(method(self, *args, **kwargs), timeout)
    return run
