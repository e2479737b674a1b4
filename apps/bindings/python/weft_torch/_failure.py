# SPDX-License-Identifier: Apache-2.0
"""Finds out whether this process is failing, which Python does not tell exit handlers."""
import functools
import gc
import sys
import threading
from types import FrameType
from typing import Any

from weft._base import normalize_system_exit

from ._hooks import uncompiled_methods

_CODE = vars(SystemExit)["code"]
_final_exit: SystemExit | None = None


def _is_failing_status(code: object) -> bool:
    """As in the interpreter, any code but None and the integer 0 is a failure."""
    return code != 0 if isinstance(code, int) else code is not None


def is_failure(error: BaseException) -> bool:
    if isinstance(error, SystemExit):
        return _is_failing_status(error.code)
    return not isinstance(error, (StopIteration, StopAsyncIteration, GeneratorExit))


@uncompiled_methods
class _CodeWatcher:
    """Stands in for SystemExit.code. A class still shows the original, because dataclasses and others examine it."""

    # Not in globals, which are cleared while the interpreter shuts down and objects may still read their code.
    _get_code, _get_frame = _CODE.__get__, staticmethod(sys._getframe)
    __set__, __delete__ = _CODE.__set__, _CODE.__delete__

    def __get__(self, error: SystemExit | None, owner: type | None = None) -> Any:
        global _final_exit
        code = self._get_code(error, owner)
        if error is not None and not self._get_frame().f_back and _is_failing_status(code):
            _final_exit = SystemExit(1)  # the original would keep the program's frames alive
        return code


@functools.cache
def watch_exit_status() -> None:
    """Wraps SystemExit.code, which the interpreter reads, with no Python caller, just before the exit handlers.

    Python has no hook for this. A wrapper of sys.exit alone would miss `raise SystemExit` and `sys.exit(main())`,
    sys.monitoring would slow down every exception, and on_exit(3) runs after the threads of the collectives have
    stopped. A bounded wait at every exit would fail healthy ranks whose peers are late, which Gloo waits for.
    """
    gc.get_referents(vars(SystemExit))[0]["code"] = _CodeWatcher()
    (getattr(sys, "_clear_internal_caches", None) or sys._clear_type_cache)()
    if sys.version_info < (3, 12):
        normalize_system_exit(sys)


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


def is_spawned(bootstrap: FrameType) -> bool:
    """A spawned child exits as any program does. The other start methods end in os._exit."""
    caller = bootstrap.f_back and bootstrap.f_back.f_back
    return caller is not None and caller.f_code.co_name == "spawn_main"


def has_failed(bootstrap: FrameType) -> bool:
    """Exit handlers run after that frame has returned, or in older Pythons in its `finally` block."""
    if "exitcode" in bootstrap.f_locals:
        return bool(bootstrap.f_locals["exitcode"])
    error = sys.exception()
    if error is None or not error.__traceback__ or error.__traceback__.tb_frame is not bootstrap:
        return False  # a forked child inherits the exception that its parent was handling
    return _is_failing_status(error.code) if isinstance(error, SystemExit) else True


def has_uncaught_exception() -> bool:
    # Test runners and the interactive prompt also record exceptions, which they have caught.
    trace = getattr(sys, "last_traceback", None)
    return bool(trace and not trace.tb_frame.f_back and not hasattr(sys, "ps1"))
