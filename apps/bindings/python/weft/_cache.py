# SPDX-License-Identifier: Apache-2.0
"""The shared binary cache."""
import _thread
import contextlib
import errno
import os
import sys
import threading
from collections.abc import Callable, Iterator
from typing import Any

from ._array import Array, NDArray, as_array
from ._base import (NEVER, NULL, Buffer, check, closed, deadline, decode, encode, error, ffi, forked, lib, on_release,
                    options, read_only, view)
from ._threaded import Threaded, awaitable, blocking
from ._views import has_pytorch

_SMALL_BLOB_BYTES = 1 << 20


def _start(task: Callable[[], object]) -> None:
    """Runs task on a new thread or, at exit, where that is refused or would never run, on this one."""
    if not sys.is_finalizing():
        with contextlib.suppress(RuntimeError):
            _thread.start_new_thread(task, ())
            return
    task()


class _Connection:
    """Stays open as long as a call, a writer or a view refers to it."""

    def __init__(self, timeout: float) -> None:
        out = ffi.new("struct weft_cache **")
        check(lib.weft_cache_open(NULL, deadline(timeout), out))
        self.cache = out[0]
        # Closing waits for a thread, which a finalizer should not do.
        on_release(self, _start, lambda: lib.weft_cache_close(out))

    def resolve(self, key: str, end: int) -> Any:
        blob_id, name = ffi.new("struct weft_blob_id *"), ffi.new("struct weft_cache_name *")
        if lib.weft_blob_id_parse(encode(key), blob_id) < 0:
            check(lib.weft_cache_name_get(self.cache, encode(key), end, name))
            blob_id[0] = name.id
        return blob_id


def _format(blob_id: Any) -> str:
    text = ffi.new("char[]", lib.WEFT_BLOB_ID_TEXT_BYTES)
    return decode(lib.weft_blob_id_format(blob_id, text))


def _encode_path(path: str | os.PathLike[str]) -> bytes:
    if b"\0" in (encoded := os.fsencode(path)):
        raise ValueError("embedded null byte")
    return encoded


def _blob_view(data: Any, size: int, fd: int, release: Callable[[], object], is_array: bool = False) -> memoryview:
    """What PyTorch may write to is mapped copy-on-write. Small blobs and sparse files have no descriptor."""
    shared = read_only(view(data, size, release, inherit=False))
    if not size or not (is_array or has_pytorch()) or fd < 0 and size > _SMALL_BLOB_BYTES:
        return shared
    if fd < 0:
        return read_only(memoryview(bytearray(shared)))
    if not (private := lib.py_map_copy_on_write(fd, size)):
        raise error(-lib.WEFT_ENOMEM, f"cannot map a blob of {size} bytes")
    return read_only(view(private, size, lambda: (lib.py_unmap(private, size), shared), inherit=False))


class _Client(Threaded):
    _pid: int

    def _dispatch(self, task: Callable[[], None]) -> None:
        if os.getpid() != self._pid:
            raise forked("cache")
        _start(task)


class _Reservation:
    def __init__(self, connection: _Connection, writer: Any) -> None:
        self.writer = writer
        self.views: set[object] = set()
        on_release(self, lambda _: lib.weft_blob_writer_abort(writer), connection)


class BlobWriter(_Client):
    """From Cache.reserve(): fill `data` in place, drop all views of it, and seal it."""

    def __init__(self, connection: _Connection, writer: Any, size: int) -> None:
        self._pid, self._size = os.getpid(), size
        self._lock = threading.RLock()
        self._reservation: _Reservation | None = _Reservation(connection, writer)

    @property
    def data(self) -> memoryview:
        """A writable view, which stays valid as long as it lives."""
        if os.getpid() != self._pid:
            raise forked("blob writer")
        with self._lock:
            if (reservation := self._reservation) is None:
                raise closed("blob writer")
            key, kept = object(), reservation
            kept.views.add(key)
        return view(lib.weft_blob_writer_data(kept.writer[0]), self._size, lambda: kept.views.discard(key))

    def __buffer__(self, flags: int) -> memoryview:
        return self.data

    def _seal(self, *, timeout: float | None = None) -> str:
        """Makes the memory an immutable blob and returns its id. Raises BufferError while a view of it lives."""
        end, out = deadline(timeout), ffi.new("struct weft_blob_id *")
        with self._lock:
            if (reservation := self._reservation) is None:
                raise closed("blob writer")
            if reservation.views:
                raise BufferError("delete all views of the blob writer before sealing it")
            self._reservation = None
        check(lib.weft_blob_writer_seal(reservation.writer, self._size, end, out))
        return _format(out)

    seal, seal_async = blocking(_seal), awaitable(_seal)

    def close(self) -> None:
        """Discards memory that was not sealed, once no view is left."""
        self._reservation = None


class _Tree:
    """Stays open as long as a CachedDirectory or a view refers to it."""

    def __init__(self, connection: _Connection, out: Any, lazy: bool) -> None:
        self.directory = out[0]
        # A fetch excludes other calls.
        self.lock: contextlib.AbstractContextManager[Any] = contextlib.nullcontext()
        if lazy:
            self.lock = threading.RLock()
        on_release(self, lambda _: lib.weft_cache_directory_close(out), connection)


class CachedDirectory:
    """From Cache.directory(). Iterating gives the relative paths of its files, directories and links."""

    def __init__(self, tree: _Tree) -> None:
        self._tree: _Tree | None = tree

    def _open(self) -> _Tree:
        if (tree := self._tree) is None:
            raise closed("cached directory")
        return tree

    def __len__(self) -> int:
        tree = self._open()
        return int(lib.weft_cache_directory_count(tree.directory))

    def __iter__(self) -> Iterator[str]:
        tree, entry = self._open(), ffi.new("struct weft_cache_entry *")
        for index in range(lib.weft_cache_directory_count(tree.directory)):
            with tree.lock:
                check(lib.weft_cache_directory_entry(tree.directory, index, entry, ffi.sizeof(entry[0])))
            yield os.fsdecode(ffi.string(entry.path))

    def get(self, path: str | os.PathLike[str], *, timeout: float | None = None) -> memoryview:
        """A read-only view of a file, which stays valid as long as it lives. Follows links inside the tree."""
        tree, entry = self._open(), ffi.new("struct weft_cache_entry *")
        with tree.lock:
            check(lib.weft_cache_directory_fetch(tree.directory, _encode_path(path), NULL, deadline(timeout)))
            check(lib.weft_cache_directory_find(tree.directory, _encode_path(path), entry, ffi.sizeof(entry[0])))
        if entry.data == NULL:
            raise IsADirectoryError(errno.EISDIR, os.strerror(errno.EISDIR), os.fspath(path))

        def release(_: _Tree = tree) -> None:
            """Keeps the tree open until it is called."""
        return _blob_view(entry.data, entry.size_bytes, entry.fd, release)

    def close(self) -> None:
        """Releases the directory once no view is left."""
        self._tree = None

    def __enter__(self) -> "CachedDirectory":
        return self

    def __exit__(self, *exception: object) -> None:
        self.close()


class Cache(_Client):
    """Connects to the cache of this host. A key is a blob's id, as 64 hexadecimal digits, or a name."""

    def __init__(self, *, timeout: float = 5) -> None:
        self._pid = os.getpid()
        self._connection: _Connection | None = _Connection(timeout)

    def close(self) -> None:
        """Disconnects once no view is left."""
        self._connection = None

    def _open(self) -> _Connection:
        if (connection := self._connection) is None:
            raise closed("cache")
        return connection

    def _put(self, data: Buffer | Array, *, shared: bool = False, pin: bool = False,
             timeout: float | None = None) -> str:
        """Stores a copy and returns its id. Other users can read it if it is shared."""
        if isinstance(data, Array):
            writer = self._reserve(data.nbytes, shared=shared, pin=pin, timeout=timeout)
            data.write(writer.data)
            return writer._seal(timeout=timeout)
        connection, raw, out = self._open(), ffi.from_buffer(data), ffi.new("struct weft_blob_id *")
        opts = options("cache_put", shared=shared, pin=pin)
        check(lib.weft_cache_put(connection.cache, raw, len(raw), opts, deadline(timeout), out))
        return _format(out)

    def _reserve(self, size: int, *, shared: bool = False, pin: bool = False,
                 timeout: float | None = None) -> BlobWriter:
        """Allocates a blob to fill in place."""
        connection, out = self._open(), ffi.new("struct weft_blob_writer **")
        opts = options("cache_put", shared=shared, pin=pin)
        check(lib.weft_cache_reserve(connection.cache, size, opts, deadline(timeout), out))
        return BlobWriter(connection, out, size)

    def _get(self, key: str, *, timeout: float | None = None) -> memoryview:
        """Maps a blob read-only, after fetching it if only other hosts have it."""
        return self._map(key, timeout)

    def _map(self, key: str, timeout: float | None, is_array: bool = False) -> memoryview:
        connection, end, out = self._open(), deadline(timeout), ffi.new("struct weft_blob **")
        check(lib.weft_cache_get(connection.cache, connection.resolve(key, end), NULL, end, out))
        blob = out[0]

        def release(_: _Connection = connection) -> None:
            lib.weft_blob_release(blob)
        return _blob_view(blob.data, blob.size_bytes, lib.weft_blob_fd(blob), release, is_array)

    def _get_array(self, key: str, *, timeout: float | None = None) -> NDArray:
        """Like get(), for a weft.Array. Returns a read-only numpy view of it."""
        return as_array(self._map(key, timeout, is_array=True))

    def _put_directory(self, path: str | os.PathLike[str], *, shared: bool = False, pin: bool = False,
                       timeout: float | None = None) -> str:
        """Stores a tree with its modes and symbolic links, and returns its id."""
        connection, out = self._open(), ffi.new("struct weft_blob_id *")
        opts = options("cache_put", shared=shared, pin=pin)
        check(lib.weft_cache_put_directory(connection.cache, _encode_path(path), opts, deadline(timeout), out))
        return _format(out)

    def _directory(self, key: str, *, lazy: bool = False, timeout: float | None = None) -> CachedDirectory:
        """Maps a directory, after fetching the files that only other hosts have. If lazy, get() fetches each."""
        connection, end, out = self._open(), deadline(timeout), ffi.new("struct weft_cache_directory **")
        call = lib.weft_cache_directory_open_lazy if lazy else lib.weft_cache_directory_open
        check(call(connection.cache, connection.resolve(key, end), NULL, end, out))
        return CachedDirectory(_Tree(connection, out, lazy))

    def _get_file(self, key: str, path: str | os.PathLike[str], *, timeout: float | None = None) -> memoryview:
        """Maps one file of a directory read-only, without fetching the others."""
        with self._directory(key, lazy=True, timeout=timeout) as directory:
            return directory.get(path, timeout=timeout)

    def _set_name(self, name: str, key: str | None, *, timeout: float | None = None) -> None:
        """Points a name to a blob, or deletes the name if key is None."""
        connection, end = self._open(), deadline(timeout)
        blob_id, any_version = NULL if key is None else connection.resolve(key, end), NEVER
        check(lib.weft_cache_name_set(connection.cache, encode(name), blob_id, any_version, end, NULL))

    def _pin(self, key: str, pinned: bool = True, *, in_memory: bool = False, timeout: float | None = None) -> None:
        """Protects a blob from eviction, or ends that. in_memory keeps it in memory even if it is saved on disk."""
        connection, end = self._open(), deadline(timeout)
        if pinned and in_memory:
            check(lib.weft_cache_pin_in_memory(connection.cache, connection.resolve(key, end), end))
        else:
            check(lib.weft_cache_pin(connection.cache, connection.resolve(key, end), pinned, end))

    def _remove(self, key: str, *, timeout: float | None = None) -> None:
        """Removes a blob from this host. Views of it stay valid."""
        connection, end = self._open(), deadline(timeout)
        check(lib.weft_cache_remove(connection.cache, connection.resolve(key, end), end))

    put, put_async = blocking(_put), awaitable(_put)
    reserve, reserve_async = blocking(_reserve), awaitable(_reserve)
    get, get_async = blocking(_get), awaitable(_get)
    get_file, get_file_async = blocking(_get_file), awaitable(_get_file)
    get_array, get_array_async = blocking(_get_array), awaitable(_get_array)
    put_directory, put_directory_async = blocking(_put_directory), awaitable(_put_directory)
    directory, directory_async = blocking(_directory), awaitable(_directory)
    set_name, set_name_async = blocking(_set_name), awaitable(_set_name)
    pin, pin_async = blocking(_pin), awaitable(_pin)
    remove, remove_async = blocking(_remove), awaitable(_remove)
