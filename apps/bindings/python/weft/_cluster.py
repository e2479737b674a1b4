# SPDX-License-Identifier: Apache-2.0
"""Configuration, registry and locks, through the weftd of this host."""
import contextlib
import functools
import threading
import time
from collections.abc import AsyncIterator, Callable, Iterable, Iterator, Mapping
from typing import Any, Generic, Literal, NamedTuple, Self, get_args

from ._base import AGAIN, NEVER, NULL, Error, check, deadline, decode, encode, error, ffi, lib, optional, options
from ._control import Connection
from ._loop import Events, Handle, Operation, T, awaitable, blocking, first, pop, take
from ._node import Node
from ._value import Value, from_c, from_encoding, to_c

REVOKE_WAIT_S = 1.0  # how long closing a lease waits for weftd


class Entry(NamedTuple):
    """A configuration value, with the revision of its last change. In a watch, None means deleted."""
    path: str
    value: Any
    revision: int


class Instance(NamedTuple):
    """A process that is registered under a name. peer is its node."""
    name: str
    peer: str
    addresses: str
    endpoint: str
    tags: str
    pid: int
    token: int


_Kind = Literal["added", "changed", "removed", "expired", "synced", "reset"]
_KINDS: dict[int, _Kind] = {getattr(lib, f"WEFT_REGISTRY_{kind.upper()}"): kind for kind in get_args(_Kind)}


class RegistryEvent(NamedTuple):
    """instance is None for "synced" and "reset". It is not available if gone, draining, unhealthy or overloaded."""
    kind: _Kind
    instance: Instance | None
    available: bool
    revision: int


def _instance(found: Any) -> Instance:
    return Instance(decode(found.name), decode(found.peer), decode(found.addresses), decode(found.endpoint),
                    decode(found.tags), found.pid, found.token)


def _callback(name: str) -> Any:
    return ffi.addressof(lib, f"py_on_{name}")


class _Child(Handle):
    """A lock, a lease or a watch: it gets events, and ends with its connection at the latest."""

    def __init__(self, cluster: "Cluster", kind: str, start: Callable[[Any, Any], Any],
                 on_close: Callable[[], object] = lambda: None) -> None:
        self._cluster = cluster
        self._loop = loop = cluster._loop
        self._pointer = pointer = ffi.new(f"struct weft_{kind} **")
        handler, self._queue = loop.listen()
        children, held, key = cluster._children, cluster._held, object()

        def close() -> None:
            children.discard(key)
            if pointer[0]:
                getattr(lib, f"weft_{kind}_close")(pointer)
            on_close()
            held.pop(key, None)
            loop.forget(handler)

        self._key, loop.closers[key] = key, close
        children.add(key)
        try:
            check(start(ffi.cast("void *", handler), pointer))
        except BaseException:
            loop.closers.pop(key)()
            raise

    def _next(self) -> Operation[tuple[int, int, str, bytes]]:
        while not self._queue:
            self._check_open()
            yield self._queue
        return take(self._queue)

    def _hold(self) -> None:
        """Keeps the connection and its node open until this is closed, even if nothing refers to them."""
        self._cluster._held[self._key] = self._cluster.node


class Lock(_Child):
    """A held lock, from Cluster.lock(). Closing it releases it."""
    token = 0  # the fencing token

    def check(self) -> None:
        """Raises unless the local weftd confirms that the lock is still held."""
        def run() -> None:
            self._check_open()
            check(lib.weft_lock_check(self._pointer[0]))
        self._loop.call(run)

    def __del__(self) -> None:
        """A lock that is held is never released by the garbage collector."""
        if not self.token:
            super().__del__()


class Lease(_Child):
    """From Cluster.lease(). It is renewed in the background until it is closed."""
    id = 0  # other processes can pass this number as `lease`

    def __init__(self, cluster: "Cluster", number: int) -> None:
        control, revoked = cluster._connection(), threading.Event()
        self._revoked, self._status, self._cause = revoked, 0, ""
        super().__init__(
            cluster, "config_keeper",
            lambda user, out: lib.weft_config_lease_keep(control, number, _callback("done"), user, out),
            lambda: revoked.is_set() or lib.weft_config_lease_revoke_async(control, number, NEVER, NULL, NULL))

    def check(self) -> None:
        """Raises WEFT_EEXPIRED if the lease has ended, and Timeout while it may have because renewals fail."""
        def run() -> None:
            self._loop.turn(0)
            self._check_open()
            while self._queue:
                event = pop(self._queue)
                self._status, self._cause = event.status, decode(event.text)
                lib.py_event_free(event)
            if self._status:
                raise error(self._status, self._cause)
        self._loop.call(run)

    def _revoke(self, *, timeout: float | None = None) -> Operation[None]:
        """Closes the lease and waits until its keys are deleted."""
        self._check_open()
        try:
            yield from self._cluster._call(lib.weft_config_lease_revoke_async, "commit", timeout, self.id)
            self._revoked.set()
        finally:
            self._loop.later(self._closer())

    revoke, revoke_async = blocking(_revoke), awaitable(_revoke)

    def close(self) -> None:
        """Revokes the lease. If weftd does not answer within a second, that goes on in the background."""
        with contextlib.suppress(Error):
            self.revoke(timeout=REVOKE_WAIT_S)
        super().close()

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *exception: object) -> None:
        with contextlib.suppress(Error):
            await self.revoke_async(timeout=REVOKE_WAIT_S)

    def __del__(self) -> None:
        """A lease that is held is never revoked by the garbage collector."""
        if not self.id:
            super().__del__()


class _Watch(_Child, Generic[T]):
    def _receive(self) -> Operation[T]:
        raise NotImplementedError

    def receive(self, *, timeout: float | None = None) -> T:
        """Waits for the next change."""
        return self._loop.run(self._receive(), timeout)

    async def receive_async(self, *, timeout: float | None = None) -> T:
        """The asyncio form of receive()."""
        if time.monotonic() > self._slice_end:
            await self._run_other_tasks()
        return await self._loop.run_async(self._receive(), timeout)

    def __iter__(self) -> Iterator[T]:
        while True:
            yield self.receive()

    async def __aiter__(self) -> AsyncIterator[T]:
        while True:
            yield await self.receive_async()


class Watch(_Watch[Entry]):
    """From Cluster.watch(). Once it has ended, as with WEFT_ECOMPACTED, every receive raises that error."""

    def _receive(self) -> Operation[Entry]:
        while not self._queue:
            self._check_open()
            yield self._queue
        if (event := first(self._queue)).status < 0:
            raise error(event.status, decode(event.text))
        _, revision, path, data = take(self._queue)
        return Entry(path, from_encoding(data), revision)


class RegistryWatch(_Watch[RegistryEvent]):
    """From Cluster.watch_registry()."""

    def _receive(self) -> Operation[RegistryEvent]:
        while not self._queue:
            self._check_open()
            self._cluster._control.check_cluster("Cluster")
            yield None
        number, revision, _, data = take(self._queue)
        kind = _KINDS[number]
        if not data:
            return RegistryEvent(kind, None, False, revision)
        found = ffi.from_buffer("struct weft_instance *", data)
        return RegistryEvent(kind, _instance(found), kind in ("added", "changed") and not found.conditions, revision)


class Cluster(Handle):
    """Connects to the weftd of this host. Registered names lead to `node`; by default it opens one of its own."""

    def __init__(self, node: Node | None = None, *, timeout: float = 5) -> None:
        self.node = Node() if node is None else node
        self._loop = loop = self.node._loop
        self._control = control = Connection(loop)
        children: set[object] = set()
        held: dict[object, Node | None] = {}  # for each lock, lease and registered name, the node that it keeps open
        self._children, self._held, self._owns_node = children, held, node is None

        def close() -> None:
            while children:
                loop.closers.pop(children.pop())()
            control.close()
            held.clear()

        def connect() -> None:
            try:
                loop.connecting = True
                check(lib.weft_control_open(control.opts, deadline(timeout), control.pointer))
            finally:
                loop.connecting = False
            self._own(close)
        loop.call(connect)

    def __del__(self) -> None:
        """The garbage collector ends no lock, lease or registration."""
        if self._key is None or self._key not in self._loop.closers:
            return
        loop, held, close = self._loop, self._held, self._closer()

        def collect() -> None:
            if not held:
                close()
            elif any(held.values()) and not loop.closing:
                loop._print("a Cluster that nothing refers to keeps its locks, leases and names; close it to end them")

        loop.later(collect)  # after any release that is still deferred

    def _connection(self) -> Any:
        self._check_open()
        return self._control.pointer[0]

    def _events(self, start: Callable[[Any], Any], finish: Callable[[Events], Operation[T]]) -> Operation[T]:
        handler, queue = self._loop.listen()
        try:
            while (status := start(ffi.cast("void *", handler))) == AGAIN:
                yield None
            check(status)
            result: T = yield from finish(queue)
            return result
        finally:
            self._loop.later(functools.partial(self._loop.forget, handler))

    def _call(self, function: Any, callback: str, timeout: float | None, *arguments: Any) -> Operation[int]:
        """Makes an ..._async call, and returns the number in its event."""
        def finish(queue: Events) -> Operation[int]:
            while not queue:
                yield queue
            return take(queue)[1]

        end = deadline(timeout)
        number: int = yield from self._events(
            lambda user: function(self._connection(), *arguments, end, _callback(callback), user), finish)
        return number

    def _sync(self, *, timeout: float | None = None) -> Operation[None]:
        """Waits until local reads see all that was committed anywhere before this call."""
        yield from self._call(lib.weft_control_sync_async, "done", timeout)

    def get(self, namespace: str, path: str) -> Entry:
        """Reads a value from local memory, without waiting. Raises NotFoundError if there is none."""
        def read() -> Entry:
            out = ffi.new("struct weft_config_entry **")
            check(lib.weft_config_fetch(self._connection(), encode(namespace), encode(path), lib.WEFT_CONFIG_LOCAL,
                                        NEVER, out))
            with ffi.gc(out[0], lib.free) as entry:
                return Entry(path, from_c(entry.value), entry.revision)
        return self._loop.call(read)

    def _commit(self, namespace: str, *, if_revision: Mapping[str, int] = {}, if_value: Mapping[str, Value] = {},
                delete_prefix: str | None = None, delete: Iterable[str] = (), set: Mapping[str, Value] = {},
                lease: Lease | int | None = None, timeout: float | None = None) -> Operation[int]:
        """A transaction: deletes and then sets paths atomically, and returns the revision.

        Raises WEFT_ECONFLICT and changes nothing unless the paths have the given revisions (0: absent) and values.
        The paths that it sets are deleted when the lease ends.
        """
        if isinstance(delete, str) or not all(isinstance(paths, Mapping) for paths in (if_revision, if_value, set)):
            raise TypeError("if_revision, if_value and set take a dict, and delete takes a list of paths")
        if isinstance(lease, Lease):
            lease._check_open()
            lease = lease.id
        keep: list[Any] = []

        def text(value: str) -> Any:
            keep.append(encode(value))
            return keep[-1]

        compares = [{"test": lib.WEFT_CONFIG_IF_REVISION, "path": text(path), "revision": revision}
                    for path, revision in if_revision.items()]
        compares += [{"test": lib.WEFT_CONFIG_IF_VALUE, "path": text(path), "value": to_c(value, keep)}
                     for path, value in if_value.items()]
        ops = [] if delete_prefix is None else [{"action": lib.WEFT_CONFIG_DELETE_PREFIX, "path": text(delete_prefix)}]
        ops += [{"action": lib.WEFT_CONFIG_DELETE, "path": text(path)} for path in delete]
        ops += [{"action": lib.WEFT_CONFIG_SET, "path": text(path), "value": to_c(value, keep),
                 "lease": 0 if lease is None else lease} for path, value in set.items()]
        fields = {"ns": text(namespace), "compares": ffi.new("struct weft_config_compare[]", compares),
                  "compare_count": len(compares), "ops": ffi.new("struct weft_config_op[]", ops), "op_count": len(ops)}
        txn = ffi.new("struct weft_config_txn *", fields)
        revision: int = yield from self._call(lib.weft_config_commit_async, "commit", timeout, txn)
        return revision

    def _set(self, namespace: str, path: str, value: Value, *, if_revision: int | None = None,
             lease: Lease | int | None = None, timeout: float | None = None) -> Operation[int]:
        """Sets a value and returns the revision. With if_revision (0: absent) it is a compare-and-swap."""
        return self._commit(namespace, if_revision={} if if_revision is None else {path: if_revision},
                            set={path: value}, lease=lease, timeout=timeout)

    def _delete(self, namespace: str, path: str, *, if_revision: int | None = None,
                timeout: float | None = None) -> Operation[int]:
        """Deletes a value, if there is one, and returns the revision."""
        return self._commit(namespace, if_revision={} if if_revision is None else {path: if_revision}, delete=[path],
                            timeout=timeout)

    def _lease(self, ttl: float, *, timeout: float | None = None) -> Operation[Lease]:
        """Gets a lease and keeps renewing it. It ends when it is closed, or ttl seconds after its last renewal."""
        if not ttl > 0:
            raise ValueError("ttl is a positive number of seconds")
        number = yield from self._call(lib.weft_config_lease_grant_async, "granted", timeout, int(ttl * 1e9))
        lease = Lease(self, number)
        try:
            yield from lease._next()  # the first renewal
        except BaseException:
            self._loop.later(lease._closer())
            raise
        lease.id = number
        lease._hold()
        return lease

    def _entries(self, namespace: str, prefix: str = "", *, timeout: float | None = None) -> Operation[list[Entry]]:
        """All values whose path begins with prefix, at one revision."""
        def finish(queue: Events) -> Operation[list[Entry]]:
            found: list[Entry] = []
            while True:
                while not queue:
                    yield queue
                is_end, revision, path, data = take(queue)
                if is_end:
                    return found
                found.append(Entry(path, from_encoding(data), revision))

        texts, end = {"ns": encode(namespace), "prefix": encode(prefix)}, deadline(timeout)
        span = ffi.new("struct weft_config_range *", texts)
        entries: list[Entry] = yield from self._events(lambda user: lib.weft_config_list_async(
            self._connection(), span, end, _callback("entry"), _callback("list_end"), user), finish)
        return entries

    def watch(self, namespace: str, prefix: str = "", *, from_revision: int = 0) -> Watch:
        """Follows the changes under a prefix: from now, or from a revision."""
        return self._loop.call(Watch, self, "config_watch", lambda user, out: lib.weft_config_watch(
            self._connection(), encode(namespace), encode(prefix), from_revision, _callback("change"), user, out))

    def _register(self, name: str, *, unique: bool = False, endpoint: str | None = None, tags: str | None = None,
                  timeout: float | None = None) -> Operation[int]:
        """Registers the node under a name until it unregisters or closes, and returns the token."""
        texts = {"endpoint": optional(endpoint), "tags": optional(tags)}
        opts = options("register", unique=unique, **texts)
        token: int = yield from self._call(lib.weft_registry_register_async, "registered", timeout, encode(name), opts)
        self._held[name] = self.node if self._owns_node else None  # a name ends with the program's own node
        return token

    def _unregister(self, name: str, *, timeout: float | None = None) -> Operation[None]:
        """Ends a registration."""
        yield from self._call(lib.weft_registry_unregister_async, "registered", timeout, encode(name))
        self._held.pop(name, None)

    def _lookup(self, name: str, *, wait: bool = False, timeout: float | None = None) -> Operation[Instance]:
        """The oldest available instance of a name. Raises NotFoundError, or waits for one."""
        out = ffi.new("struct weft_instance *")
        while (status := lib.weft_registry_lookup(self._connection(), encode(name), NULL, out)) == AGAIN or (
                wait and status == -lib.WEFT_ENOENT):
            yield None
        check(status)
        return _instance(out)

    def instances(self, name: str) -> list[Instance]:
        """The available instances of a name, oldest first, from local memory."""
        def read() -> list[Instance]:
            tokens, count = ffi.new("uint64_t[]", lib.WEFT_INSTANCES_MAX), ffi.new("unsigned int *")
            control, text, out = self._connection(), encode(name), ffi.new("struct weft_instance *")
            check(lib.weft_registry_tokens(control, text, NULL, tokens, count))
            found = []
            for token in tokens[0:count[0]]:
                if (status := lib.weft_registry_get(control, text, token, out)) != -lib.WEFT_ENOENT:
                    check(status)
                    found.append(_instance(out))
            return found
        return self._loop.call(read)

    def watch_registry(self, scope: str | None = None) -> RegistryWatch:
        """Reports the instances of a name, of "NAMESPACE/" or of all names as "added", then "synced", then changes."""
        return self._loop.call(RegistryWatch, self, "registry_watch", lambda user, out: lib.weft_registry_watch(
            self._connection(), optional(scope), _callback("registry"), user, out))

    def _lock(self, name: str, *, permits: int = 1, wait: bool = True, timeout: float | None = None) -> Operation[Lock]:
        """Acquires a cluster-wide lock, or one permit of a semaphore. After an error the request is withdrawn."""
        def start(user: Any, out: Any) -> int:
            opts = options("lock", permits=permits, no_wait=not wait, user=user)
            return int(lib.weft_lock_acquire_async(self._connection(), encode(name), opts, NEVER, _callback("lock"),
                                                   out))

        lock = Lock(self, "lock", start)
        try:
            lock.token = (yield from lock._next())[1]
        except BaseException:
            self._loop.later(lock._closer())
            raise
        lock._hold()
        return lock

    sync, sync_async = blocking(_sync), awaitable(_sync)
    set, set_async = blocking(_set), awaitable(_set)
    delete, delete_async = blocking(_delete), awaitable(_delete)
    commit, commit_async = blocking(_commit), awaitable(_commit)
    lease, lease_async = blocking(_lease), awaitable(_lease)
    entries, entries_async = blocking(_entries), awaitable(_entries)
    register, register_async = blocking(_register), awaitable(_register)
    unregister, unregister_async = blocking(_unregister), awaitable(_unregister)
    lookup, lookup_async = blocking(_lookup), awaitable(_lookup)
    lock, lock_async = blocking(_lock), awaitable(_lock)
