# SPDX-License-Identifier: Apache-2.0
"""The C library, its errors, and conversions of arguments and memory."""
import atexit
import contextlib
import importlib.util
import os
import sys
import threading
import types
import weakref
from collections.abc import Callable
from typing import Any, Self

_native = importlib.import_module("weft._native")
ffi: Any = _native.ffi
lib: Any = _native.lib
# A second module in the same shared object.
_spec = importlib.util.spec_from_file_location("weft._readonly", _native.__file__)
assert _spec
_types = importlib.util.module_from_spec(_spec)
_ReadOnly = _types.ReadOnly
FastPath: Any = _types.FastPath
normalize_system_exit: Callable[[types.ModuleType], None] = _types.normalize_system_exit
new_simple_queue: Any = importlib.import_module("_queue").SimpleQueue  # gevent replaces the one in queue

Buffer = Any  # any contiguous object with the buffer protocol, which has no type before Python 3.12
NEVER = 2**64 - 1
LINGER_S = 30  # the longest wait for a stalled process at exit
SIGNAL_CHECK_S = 0.5  # a signal that comes just before a wait, or to another thread, does not interrupt it
NULL = ffi.NULL
AGAIN: int = -lib.WEFT_EAGAIN


class Error(OSError):
    """A call failed. errno is the positive WEFT_E... code."""

    @property
    def name(self) -> str:
        """The name of the code, such as "WEFT_ECONFLICT"."""
        return decode(lib.weft_error_name(self.errno))


class Timeout(Error, TimeoutError):
    """The timeout has passed."""


class ClosedError(Error):
    """The object, or its peer, is closed."""


class ForkError(Error):
    """The object belongs to the parent process."""


class NotFoundError(Error, LookupError):
    """There is no such blob, path or name."""


_CLASSES = {lib.WEFT_ETIMEDOUT: Timeout, lib.WEFT_ECLOSED: ClosedError, lib.WEFT_EFORK: ForkError,
            lib.WEFT_ENOENT: NotFoundError}


def error(status: int, text: str) -> Error:
    return _CLASSES.get(-status, Error)(-status, text or decode(lib.weft_error_text(status)))


def closed(what: str) -> Error:
    return ClosedError(lib.WEFT_ECLOSED, f"the {what} is closed")


def forked(what: str) -> Error:
    return ForkError(lib.WEFT_EFORK, f"this {what} belongs to the parent process; open a new one after fork")


def check(status: int) -> None:
    if status < 0:
        raise error(status, decode(lib.weft_last_error()))


def check_threads(what: str) -> None:
    """Raises unless a background thread can run, since a call would wait for it for ever."""
    if sys.is_finalizing():
        raise ClosedError(lib.WEFT_ECLOSED, f"a {what} cannot be used while the interpreter shuts down")
    if not isinstance(threading.get_ident, types.BuiltinFunctionType):
        raise Error(lib.WEFT_EINVAL, f"a {what} needs real threads, which gevent or eventlet has replaced: "
                                     "monkey-patch with thread=False, or use asyncio")


def decode(pointer: Any) -> str:
    return str(ffi.string(pointer), "utf-8", "replace")


def encode(text: str) -> Any:
    """A C string, which lives as long as the result."""
    if not isinstance(text, str):
        raise TypeError(f"expected str, not {type(text).__name__}")
    if "\0" in text:
        raise ValueError("embedded null character")
    return ffi.new("char[]", text.encode())


def optional(text: str | None) -> Any:
    return NULL if text is None else encode(text)


def address_of(pointer: Any) -> int:
    return int(ffi.cast("uintptr_t", pointer))


def choice(prefix: str, value: str, allowed: str) -> int:
    if value not in allowed.split():
        raise ValueError(f"{value!r} is not one of: {allowed}")
    return int(getattr(lib, prefix + value.upper()))


def options(kind: str, **fields: Any) -> Any:
    """A struct weft_KIND_opts. The caller keeps alive what the fields point to."""
    opts = ffi.new(f"struct weft_{kind}_opts *")
    getattr(lib, f"weft_{kind}_opts_init")(opts, ffi.sizeof(opts[0]))
    for name, value in fields.items():
        setattr(opts, name, value)
    return opts


def deadline(timeout: float | None) -> int:
    if timeout is None and sys.is_finalizing():
        timeout = LINGER_S
    return NEVER if timeout is None or timeout >= 1e10 else int(lib.py_now()) + int(max(timeout, 0) * 1e9)


def on_release(target: object, function: Callable[..., object], *arguments: object) -> None:
    """Calls function when target is gone, but neither at exit nor in a forked child."""
    pid = os.getpid()
    weakref.finalize(target, lambda: os.getpid() == pid and function(*arguments)).atexit = False


# For each view: the length that a forked child inherits, the release function and the process. on_release() is slower.
_views: dict["_ViewReference", tuple[int, Callable[[], object], int]] = {}


class _ViewReference(weakref.ref[Any]):
    """Compares by identity, because two views may have the same address."""
    __slots__ = ()
    __hash__ = object.__hash__
    __eq__ = object.__eq__


def _release_view(reference: Any, is_finalizing: Callable[[], bool] = sys.is_finalizing) -> None:
    if not is_finalizing() and (entry := _views.pop(reference))[2] == os.getpid():
        entry[1]()


def view(address: Any, size: int, release: Callable[[], object], inherit: bool = True) -> memoryview:
    """A view of C memory. release is called once it and all views made from it are gone."""
    return view_of(ffi.cast("char *", address), size, release, inherit)


def view_of(pointer: Any, size: int, release: Callable[[], object], inherit: bool = True) -> memoryview:
    """As view(), but the views keep this pointer object, and release is called once that is gone."""
    _views[_ViewReference(pointer, _release_view)] = size if inherit else 0, release, os.getpid()
    return memoryview(ffi.buffer(pointer, size))


def read_only(memory: memoryview) -> memoryview:
    """A view that leads back to no writable object."""
    return memoryview(_ReadOnly(memory.obj))


def _inherit_views() -> None:
    for reference, (size, _, pid) in _views.copy().items():
        pointer = reference() if size and pid == os.getpid() else None
        if pointer is not None and not lib.py_inherit(pointer, size):
            raise MemoryError("cannot copy weft's views for the child process, which must not use them")


os.register_at_fork(before=_inherit_views)

at_exit: dict[object, Callable[[], object]] = {}
os.register_at_fork(after_in_child=at_exit.clear)


@atexit.register
def _close_all() -> None:
    def report(failure: threading.ExceptHookArgs, hook: Any = threading.excepthook) -> None:
        """A daemon thread that waits in a call has not failed when the exit closes its object."""
        if not (isinstance(failure.exc_value, ClosedError) and failure.thread and failure.thread.daemon):
            hook(failure)

    threading.excepthook = report
    while at_exit:
        try:
            at_exit.popitem()[1]()
        except Error as failure:  # the nodes must still deliver their messages
            with contextlib.suppress(OSError, ValueError):
                print(f"weft: {failure}", file=sys.stderr)


def close_at_exit(key: object, close: Callable[[], object]) -> None:
    # Children of multiprocessing leave by os._exit, which skips atexit.
    if not at_exit and "multiprocessing.util" in sys.modules and sys.modules["multiprocessing"].parent_process():
        sys.modules["multiprocessing.util"].Finalize(None, _close_all, exitpriority=-100)
    at_exit[key] = close


class Resource:
    """Something to close, which stays in its process."""

    def close(self) -> None:
        raise NotImplementedError

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *exception: object) -> None:
        try:
            self.close()
        except Error as loss:
            if not exception or exception[0] is None:
                raise
            print(f"weft: {loss}", file=sys.stderr)  # the program's handlers expect the exception that ends the block

    def __reduce__(self) -> str:
        raise TypeError(f"a weft.{type(self).__name__} cannot be copied or pickled; open one in each process")
