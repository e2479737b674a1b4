# SPDX-License-Identifier: Apache-2.0
"""Reuses second mappings of message buffers, because a new one takes page faults and senders reuse their buffers."""
from typing import Any

from ._base import lib

Alias = tuple[Any, int, int]  # the address, the length, and weft's count of unmapped segments when it was mapped
_SPARES_MAX = 1024


class Aliases:
    """The unused aliases of one node. A finalizer may call put() at any time; other calls need the loop's lock."""

    def __init__(self) -> None:
        self.spares: dict[Any, Alias] = {}  # by the address of the buffer

    def take(self, data: Any, size: int) -> Alias | None:
        unmap_count = lib.weft_memory_unmap_count()
        if alias := self.spares.pop(data, None):
            # After an unmapping, another sender's memory may have the same address.
            if alias[1] >= size and alias[2] == unmap_count:
                return alias
            unmap(alias)
        address = lib.py_map_alias(data, size)
        return (address, size, unmap_count) if address else None

    def put(self, data: Any, alias: Alias) -> None:
        if len(self.spares) >= _SPARES_MAX or self.spares.setdefault(data, alias) is not alias:
            unmap(alias)

    def trim(self, keep_valid: bool) -> None:
        """An alias would keep the memory of a sender that has exited."""
        unmap_count = lib.weft_memory_unmap_count() if keep_valid else -1
        for data in [data for data, alias in self.spares.copy().items() if alias[2] != unmap_count]:
            unmap(self.spares.pop(data))


def unmap(alias: Alias) -> None:
    lib.py_unmap(alias[0], alias[1])
