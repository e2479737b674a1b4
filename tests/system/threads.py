# SPDX-License-Identifier: Apache-2.0
"""The threads of a running process. Short-lived ones can end between the listing and the read, and are left out."""
import contextlib
import os
from pathlib import Path


def of_each_thread(pid, read):
    """Maps each thread's id to read(id)."""
    found = {}
    for thread in map(int, os.listdir(f"/proc/{pid}/task")):
        with contextlib.suppress(FileNotFoundError, ProcessLookupError):
            found[thread] = read(thread)
    return found


def thread_files(pid, name):
    return of_each_thread(pid, lambda thread: Path(f"/proc/{pid}/task/{thread}/{name}").read_text())


def threads_named(pid, name):
    return [thread for thread, comm in thread_files(pid, "comm").items() if comm == name + "\n"]


def child_pids(pid):
    return [int(child) for children in thread_files(pid, "children").values() for child in children.split()]
