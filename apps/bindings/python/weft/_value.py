# SPDX-License-Identifier: Apache-2.0
"""Converts between Python objects and the configuration's typed values."""
from collections.abc import Mapping, Sequence
from typing import Any, TypeAlias

from ._base import check, decode, encode, ffi, lib

Value: TypeAlias = "bool | int | float | str | bytes | Sequence[Value] | Mapping[str, Value]"


def to_c(value: Value, keep: list[Any]) -> Any:
    """A struct weft_value that is valid as long as `keep` lives."""
    def kept(memory: Any) -> Any:
        keep.append(memory)
        return memory

    if isinstance(value, bool):
        return lib.weft_value_boolean(value)
    if isinstance(value, int):
        return lib.weft_value_integer(value)
    if isinstance(value, float):
        return lib.weft_value_float(value)
    if isinstance(value, str):
        return lib.weft_value_string(kept(encode(value)))
    if isinstance(value, (bytes, bytearray, memoryview)):
        raw = kept(ffi.from_buffer(value))
        return lib.weft_value_bytes(raw, len(raw))
    out = ffi.new("struct weft_value **")
    if isinstance(value, Mapping):
        fields = [{"key": kept(encode(key)), "value": to_c(item, keep)} for key, item in value.items()]
        check(lib.weft_value_map(ffi.new("struct weft_field[]", fields), len(fields), out))
    elif isinstance(value, Sequence):
        items = [to_c(item, keep) for item in value]
        check(lib.weft_value_list(ffi.new("struct weft_value[]", items), len(items), out))
    else:
        raise TypeError(f"the configuration cannot store {type(value).__name__}")
    return kept(ffi.gc(out, lib.weft_value_free))[0][0]


def from_c(value: Any) -> Any:
    if value.type in (lib.WEFT_VALUE_LIST, lib.WEFT_VALUE_MAP):
        pointer = ffi.addressof(value)
        items = [from_c(lib.weft_value_at(pointer, index)) for index in range(lib.weft_value_count(pointer))]
        if value.type == lib.WEFT_VALUE_LIST:
            return items
        return {decode(lib.weft_value_key(pointer, index)): item for index, item in enumerate(items)}
    if value.type in (lib.WEFT_VALUE_STRING, lib.WEFT_VALUE_BYTES):
        raw = ffi.buffer(value.bytes, value.len_bytes)[:]
        return raw.decode() if value.type == lib.WEFT_VALUE_STRING else raw
    return getattr(value, {lib.WEFT_VALUE_INTEGER: "integer", lib.WEFT_VALUE_FLOAT: "real",
                           lib.WEFT_VALUE_BOOLEAN: "boolean"}[value.type])


def from_encoding(data: bytes) -> Any:
    """None for no bytes, which stand for a deleted value."""
    if not data:
        return None
    raw, out = ffi.from_buffer(data), ffi.new("struct weft_value *")
    check(lib.weft_value_decode(raw, len(raw), out))
    return from_c(out[0])
