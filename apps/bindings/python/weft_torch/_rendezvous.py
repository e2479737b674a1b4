# SPDX-License-Identifier: Apache-2.0
"""Opens a process group's job, whose ranks exchange their records through a torch.distributed store.

Each rank also offers the jobs that it has open. If all offer the same one, they open a group of that job instead, which
shares its node. Offers go into the unused half of the first record, where ranks with an older weft send zeros.
"""
import logging
import os
import struct
import threading
import time
from collections.abc import Callable
from datetime import timedelta
from typing import Any

from weft._base import check, deadline, ffi, lib, options

from ._work import backend_error

_NONCE_BYTES = 16
_POLL_MAX_S = 0.1
_ATTEMPT_KEY = "weft/attempt"
_NO_RANK = 2**32 - 1
_OFFER = struct.Struct("!8sII")  # the job's name, the rank's number in it, and the last group ID that the rank has used
_OFFERS_MAX = 15
_OFFERS = slice(256, 256 + _OFFERS_MAX * _OFFER.size)


def _settings() -> dict[str, str]:
    return {name: value for name, value in os.environ.items() if name.startswith("WEFT_")}


class _Root:
    """A job that has a node."""

    def __init__(self, job: Any, name: bytes, rank: int) -> None:
        self.job, self.name, self.rank, self.last_id = job, name, rank, 0
        self.settings = _settings()
        self.lock = threading.RLock()  # held while it is on offer, when a signal handler may still close it

    def reserve(self) -> bool:
        """A new group gets a new node if the program has changed weft's variables, or if links may be broken."""
        if not self.lock.acquire(blocking=False):
            return False
        if self.settings == _settings() and self in _roots and lib.weft_job_failed_rank(self.job) == _NO_RANK:
            return True
        self.lock.release()
        return False

    def close(self) -> None:
        with self.lock:
            _roots.remove(self)
            _close(self.job)


_roots: list[_Root] = []
os.register_at_fork(after_in_child=_roots.clear)


def _close(job: Any) -> None:
    """It does not raise, because programs destroy a failed group in order to recover."""
    if lib.weft_job_close(ffi.new("struct weft_job **", job)) < 0:
        logging.getLogger(__package__).warning("%s; other ranks may lack this rank's last data", backend_error())


class _Exchange:
    """Rank 0 collects the records, and publishes them as one value.

    A store can outlive a failed attempt. So keys contain a nonce of rank 0, and each rank looks for its own nonce in
    the result.
    """

    def __init__(self, store: Any, rank: int, size: int, timeout: timedelta, roots: list[_Root]) -> None:
        self._store, self._rank, self._size, self._roots = store, rank, size, roots
        self._deadline = time.monotonic() + timeout.total_seconds()
        self._nonce = os.urandom(_NONCE_BYTES)
        self._round = 0
        self.keys: set[str] = set()
        self.error: BaseException | None = None
        self.name = b""  # of the new job
        self.group: tuple[_Root, int, list[int]] | None = None  # its root, ID and ranks, if there is a common job

    def _set(self, key: str, value: bytes) -> None:
        if key not in self.keys:
            self.keys.add(key)
            self._store.set(key, value)

    def _pause(self, since: float, missing: str) -> None:
        if (now := time.monotonic()) > self._deadline:
            raise TimeoutError(f"rank {self._rank} timed out waiting for {missing} to join the process group")
        time.sleep(min(0.001 + (now - since) / 4, _POLL_MAX_S))

    def _collect(self, entry: bytes) -> bytes:
        since, entries, key = time.monotonic(), [entry], f"weft/{self._nonce.hex()}/{self._round}"
        self._store.set(_ATTEMPT_KEY, self._nonce)
        for rank in range(1, self._size):
            while not self._store.check([f"{key}/{rank}"]):
                self._pause(since, f"rank {rank}")
            entries.append(self._store.get(f"{key}/{rank}"))
        self._set(key, result := b"".join(entries))
        return result

    def _contribute(self, entry: bytes) -> bytes:
        since = time.monotonic()
        while True:
            if self._store.check([_ATTEMPT_KEY]):
                key = f"weft/{self._store.get(_ATTEMPT_KEY).hex()}/{self._round}"
                self._set(f"{key}/{self._rank}", entry)
                if self._store.check([key]) and self._nonce in (result := bytes(self._store.get(key))):
                    return result
            self._pause(since, "the other ranks")

    def _with_offers(self, record: bytes) -> bytes:
        assert len(record) > _OFFERS.stop and not any(record[_OFFERS.start - 1:])
        offers = b"".join(_OFFER.pack(root.name, root.rank, root.last_id) for root in self._roots[:_OFFERS_MAX])
        return record[:_OFFERS.start] + offers + record[_OFFERS.start + len(offers):]

    def _choose_root(self, entries: list[bytes]) -> None:
        self.name = entries[0][-8:]  # from rank 0's nonce
        offers = [{name: numbers for name, *numbers in _OFFER.iter_unpack(entry[_OFFERS]) if any(name)}
                  for entry in entries]
        for name in offers[0]:
            if all(name in offer for offer in offers):
                ranks, last_ids = zip(*(offer[name] for offer in offers))
                if len(set(ranks)) == self._size:
                    self.group = next(root for root in self._roots if root.name == name), max(last_ids) + 1, [*ranks]
                    return

    def __call__(self, record: Any, length: int, records: Any, user: Any) -> int:
        try:
            entry = ffi.buffer(record, length)[:]
            entry = (entry if self._round else self._with_offers(entry)) + self._nonce
            result = self._contribute(entry) if self._rank else self._collect(entry)
            if len(result) != self._size * len(entry):
                raise ValueError("the ranks disagree about the size of the process group")
            entries = [result[at:at + len(entry)] for at in range(0, len(result), len(entry))]
            if not self._round:
                self._choose_root(entries)
            if self.group:
                return int(-lib.WEFT_ECLOSED)  # weft_job_open ends before it opens a node
            ffi.buffer(records, self._size * length)[:] = b"".join(entry[:length] for entry in entries)
            self._round += 1
            return 0
        except BaseException as error:  # it cannot pass through C
            self.error = error
            return int(-lib.WEFT_ECLOSED)


def nanoseconds(timeout: timedelta) -> int:
    return min(max(int(timeout.total_seconds() * 1e9), 1), 2**63)


def open_job(store: Any, rank: int, size: int, timeout: timedelta) -> tuple[Any, Callable[[], None]]:
    """Returns a struct weft_job *, and the function that closes it."""
    offered = [root for root in list(_roots) if root.reserve()]
    try:
        exchange, job = _Exchange(store, rank, size, timeout, offered), ffi.new("struct weft_job **")
        callback = ffi.callback("int(*)(void *, size_t, void *, void *)", exchange)
        status = lib.weft_job_open(options("job", exchange=callback, rank=rank, rank_count=size, threaded=True,
                                           skip_final_barrier=True, timeout_ns=nanoseconds(timeout)), job)
        if exchange.error:
            raise exchange.error
        if exchange.group:
            root, root.last_id, ranks = exchange.group
            deadline_ns = deadline(timeout.total_seconds())
            if root not in _roots:
                raise backend_error("a signal handler has destroyed a process group during new_group")
            status = lib.weft_job_open_group(root.job, root.last_id, ranks, size, deadline_ns, job)
        check(status)
    finally:
        for root in offered:
            root.lock.release()
    # Rank 0's values contain the job's key. Deleting them would make a concurrent get wait.
    for key in exchange.keys if rank == 0 else ():
        store.set(key, b"joined")
    if exchange.group:
        return job[0], lambda: _close(job[0])
    _roots.append(root := _Root(job[0], exchange.name, rank))
    return job[0], root.close
