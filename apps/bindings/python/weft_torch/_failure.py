# SPDX-License-Identifier: Apache-2.0
"""Finds out whether this process is failing, which Python does not tell exit handlers."""
import functools
import gc
import sys
import threading
from types import FrameType
from typing import Any

from ._hooks import uncompiled

_final_exit: SystemExit | None = None


def is_failure(error: BaseException) -> bool:
    if isinstance(error, SystemExit):
        return bool(error.code)
    return not isinstance(error, (StopIteration, StopAsyncIteration, GeneratorExit))


@functools.cache
def watch_exit_status() -> None:
    """Wraps SystemExit.code, which the interpreter reads, with no Python caller, just before the exit handlers.

    Python has no hook for this. A wrapper of sys.exit would miss `raise SystemExit`, and on_exit(3) runs after the
    threads of the collectives have stopped. A bounded wait at every exit would fail healthy ranks whose peers are late.
    """
    slot = vars(SystemExit)["code"]

    def read(error: SystemExit) -> Any:
        global _final_exit
        code = slot.__get__(error)
        if code and not sys._getframe().f_back:
            _final_exit = SystemExit(code)  # the original would keep the program's frames alive
        return code

    gc.get_referents(vars(SystemExit))[0]["code"] = property(uncompiled(read), slot.__set__, slot.__delete__)
    (getattr(sys, "_clear_internal_caches", None) or sys._clear_type_cache)()


def failing_exit() -> SystemExit | None:
    """In an exit handler, the SystemExit that ends the process with a status other than 0."""
    return _final_exit


def bootstrap_frame() -> FrameType | None:
    """In a child of multiprocessing, the frame that calls the target. Nothing else has the child's exit status."""
    frame = sys._current_frames().get(threading.main_thread().ident or 0)
    wanted = "multiprocessing.process", "_bootstrap"
    while frame and (frame.f_globals.get("__name__"), frame.f_code.co_name) != wanted:
        frame = frame.f_back
    return frame


def has_failed(bootstrap: FrameType) -> bool:
    """Exit handlers run after that frame has returned, or in older Pythons in its `finally` block."""
    if "exitcode" in bootstrap.f_locals:
        return bool(bootstrap.f_locals["exitcode"])
    error = sys.exception()
    if error is None or not error.__traceback__ or error.__traceback__.tb_frame is not bootstrap:
        return False  # a forked child inherits the exception that its parent was handling
    return bool(error.code) if isinstance(error, SystemExit) else True


def has_uncaught_exception() -> bool:
    # Test runners and the interactive prompt also record exceptions, which they have caught.
    trace = getattr(sys, "last_traceback", None)
    return bool(trace and not trace.tb_frame.f_back and not hasattr(sys, "ps1"))
