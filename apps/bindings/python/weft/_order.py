# SPDX-License-Identifier: Apache-2.0
"""Keeps senders that have to wait in the order in which they began."""
import asyncio
import time
from collections import deque
from collections.abc import Callable, Hashable

from ._loop import TASK_SLICE_S, Events, Loop, Operation, stalled

# The keys of threads and of each event loop differ: a blocking call may keep the loop of an earlier task from running.
Waiters = dict[Hashable, deque[Events]]


class TimeSlice:
    """Makes a task whose sends never wait yield to its event loop."""

    def __init__(self) -> None:
        self.end = 0.0
        self._task_ids: list[int] = []  # of the task that began the slice; emptied when the event loop runs
        self._yielding = 0

    async def renew(self) -> None:
        """Comes before a send, so that a canceled call sends nothing. Later calls yield too, to keep the order."""
        task_id = id(asyncio.current_task())
        if self._yielding or task_id in self._task_ids:
            self._yielding += 1
            try:
                await asyncio.sleep(0)
            finally:
                self._yielding -= 1
        if not self._yielding:
            self._task_ids = task_ids = [task_id]
            asyncio.get_running_loop().call_soon(task_ids.clear)
            self.end = time.monotonic() + TASK_SLICE_S


def in_order(loop: Loop, waiters: Waiters, key: Hashable, send: Operation[None],
             cause: Callable[[], str] = str) -> Operation[None]:
    """Runs send after the earlier ones with this key. cause explains a timeout before that."""
    ticket: Events = deque()  # only its identity counts
    queue = waiters.setdefault(key, deque())

    def leave() -> None:
        for index, other in enumerate(queue):
            if other is ticket:
                del queue[index]
                break
        if queue:
            loop.wake(id(queue[0]))
        elif waiters.get(key) is queue:
            del waiters[key]

    try:
        queue.append(ticket)
        while queue[0] is not ticket:
            yield from stalled(ticket, cause)
        yield from send
        leave()
    except BaseException:  # a timeout or cancellation comes without the loop's lock
        loop.later(leave)
        raise
