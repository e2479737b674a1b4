# SPDX-License-Identifier: Apache-2.0
"""Runs C calls that cannot be interrupted on another thread, so that Ctrl-C and asyncio work meanwhile."""
import asyncio
import functools
import threading
from collections.abc import Callable, Coroutine
from concurrent.futures import Future
from typing import Any, Concatenate, ParamSpec, TypeVar

from ._base import SIGNAL_CHECK_S, Resource

T = TypeVar("T")
P = ParamSpec("P")
R = TypeVar("R", bound="Threaded")


class Threaded(Resource):
    def _dispatch(self, task: Callable[[], None]) -> None:
        raise NotImplementedError

    def _submit(self, function: Callable[[], T]) -> Future[T]:
        future: Future[T] = Future()
        # Emptied by the task, so that the thread keeps neither arguments nor result alive.
        pending = [(future, function)]

        def task() -> None:
            promise, call = pending.pop()
            if promise.set_running_or_notify_cancel():
                try:
                    result = call()
                    del call
                    promise.set_result(result)
                except Exception as failure:
                    promise.set_exception(failure)

        self._dispatch(task)
        return future


def result_of(future: Future[T]) -> T:
    """Waits on a lock, because the TimeoutError of Future.result looks like one that a signal handler raises."""
    done = threading.Lock()
    done.acquire()
    future.add_done_callback(lambda _: done.release())
    try:
        while not done.acquire(timeout=SIGNAL_CHECK_S):
            pass
        return future.result()
    finally:
        del future  # a saved traceback must not keep a late result alive


def blocking(method: Callable[Concatenate[R, P], T]) -> Callable[Concatenate[R, P], T]:
    @functools.wraps(method)
    def run(self: R, /, *args: P.args, **kwargs: P.kwargs) -> T:
        return result_of(self._submit(lambda: method(self, *args, **kwargs)))
    return run


def awaitable(method: Callable[Concatenate[R, P], T]) -> Callable[Concatenate[R, P], Coroutine[Any, Any, T]]:
    @functools.wraps(method)
    async def run(self: R, /, *args: P.args, **kwargs: P.kwargs) -> T:
        return await asyncio.wrap_future(self._submit(lambda: method(self, *args, **kwargs)))
    return run
