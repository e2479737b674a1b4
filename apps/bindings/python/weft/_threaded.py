# SPDX-License-Identifier: Apache-2.0
"""Runs C calls that cannot be interrupted on another thread, so that Ctrl-C and asyncio work meanwhile."""
import asyncio
import functools
from collections.abc import Callable, Coroutine
from concurrent.futures import Future
from typing import Any, Concatenate, ParamSpec, TypeVar

from ._base import Resource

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


def blocking(method: Callable[Concatenate[R, P], T]) -> Callable[Concatenate[R, P], T]:
    @functools.wraps(method)
    def run(self: R, /, *args: P.args, **kwargs: P.kwargs) -> T:
        return self._submit(lambda: method(self, *args, **kwargs)).result()
    return run


def awaitable(method: Callable[Concatenate[R, P], T]) -> Callable[Concatenate[R, P], Coroutine[Any, Any, T]]:
    @functools.wraps(method)
    async def run(self: R, /, *args: P.args, **kwargs: P.kwargs) -> T:
        return await asyncio.wrap_future(self._submit(lambda: method(self, *args, **kwargs)))
    return run
