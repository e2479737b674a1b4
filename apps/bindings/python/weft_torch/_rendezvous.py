# SPDX-License-Identifier: Apache-2.0
"""Opens a job whose ranks exchange their records through a torch.distributed store."""
import os
import time
from datetime import timedelta
from typing import Any

from weft._base import check, ffi, lib, options

_NONCE_BYTES = 16
_POLL_MAX_S = 0.1
_ATTEMPT_KEY = "weft/attempt"


class _Exchange:
    """Rank 0 collects the records, and publishes them as one value.

    A store can outlive a failed attempt. So keys contain a nonce of rank 0, and each rank looks for its own nonce in
    the result.
    """

    def __init__(self, store: Any, rank: int, size: int, timeout: timedelta) -> None:
        self._store, self._rank, self._size = store, rank, size
        self._deadline = time.monotonic() + timeout.total_seconds()
        self._nonce = os.urandom(_NONCE_BYTES)
        self._round = 0
        self.keys: set[str] = set()
        self.error: BaseException | None = None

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

    def __call__(self, record: Any, length: int, records: Any, user: Any) -> int:
        try:
            entry = ffi.buffer(record, length)[:] + self._nonce
            result = self._contribute(entry) if self._rank else self._collect(entry)
            if len(result) != self._size * len(entry):
                raise ValueError("the ranks disagree about the size of the process group")
            ffi.buffer(records, self._size * length)[:] = b"".join(
                result[at:at + length] for at in range(0, len(result), len(entry)))
            self._round += 1
            return 0
        except BaseException as error:  # it cannot pass through C
            self.error = error
            return int(-lib.WEFT_ECLOSED)


def nanoseconds(timeout: timedelta) -> int:
    return min(max(int(timeout.total_seconds() * 1e9), 1), 2**63)


def open_job(store: Any, rank: int, size: int, timeout: timedelta) -> Any:
    """Returns a struct weft_job *."""
    exchange, job = _Exchange(store, rank, size, timeout), ffi.new("struct weft_job **")
    callback = ffi.callback("int(*)(void *, size_t, void *, void *)", exchange)
    status = lib.weft_job_open(options("job", exchange=callback, rank=rank, rank_count=size, threaded=True,
                                       skip_final_barrier=True, timeout_ns=nanoseconds(timeout)), job)
    if exchange.error:
        raise exchange.error
    check(status)
    # Rank 0's values contain the job's key. Deleting them would make a concurrent get wait.
    for key in exchange.keys if rank == 0 else ():
        store.set(key, b"joined")
    lib.weft_job_set_timeout(job[0], nanoseconds(timeout))
    return job[0]
