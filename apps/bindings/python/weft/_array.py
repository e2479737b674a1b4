# SPDX-License-Identifier: Apache-2.0
"""Arrays with their shape and type. docs/bindings/python.md describes the header."""
import functools
import importlib
import math
import re
import struct
from typing import Any

from ._base import Buffer, error, lib

NDArray = Any  # numpy is optional
MAGIC = b"WEFTARR1"
_FIXED = struct.Struct("<8sII16s")  # the magic, the offset of the data, the number of dimensions, the type
_ALIGNMENT = 64
_DIMENSIONS_MAX = 32
# numpy accepts a multiple of 0 in a unit of time, and then divides by it.
_TYPE = re.compile(rb"(bfloat16|[<>|]([biufcSU][1-9][0-9]{0,7}|[mM]8(\[([1-9][0-9]*)?[a-zA-Z]{1,2}\])?))\0*")
_BFLOAT16 = [("bfloat16", "<u2")]  # numpy has no such type
_DL_CPU, _DL_UINT = 1, 1
_DL_FOREIGN = {(4, 16): _BFLOAT16, (6, 8): "?"}  # by code and bits; numpy before 1.25 lacks the second too
_DL_DTYPE_OFFSET = 20  # in struct DLTensor


@functools.cache
def _numpy() -> Any:
    return importlib.import_module("numpy")


class _Capsule:
    """A DLPack tensor, relabelled as unsigned integers if numpy cannot import its type."""

    def __init__(self, source: Any) -> None:
        ctypes = importlib.import_module("ctypes")
        get_pointer = ctypes.PYFUNCTYPE(ctypes.c_void_p, ctypes.py_object, ctypes.c_char_p)(
            ("PyCapsule_GetPointer", ctypes.pythonapi))
        self._capsule = source.__dlpack__()
        dtype = (ctypes.c_uint8 * 2).from_address(get_pointer(self._capsule, b"dltensor") + _DL_DTYPE_OFFSET)
        self.dtype = _DL_FOREIGN.get((dtype[0], dtype[1]))
        if self.dtype:
            dtype[0] = _DL_UINT

    def __dlpack__(self, **options: object) -> Any:
        return self._capsule

    def __dlpack_device__(self) -> tuple[int, int]:
        return _DL_CPU, 0


def _to_numpy(source: Any) -> NDArray:
    numpy = _numpy()
    if isinstance(source, numpy.ma.MaskedArray):
        raise TypeError("a masked array would lose its mask: send its data and its mask")
    if hasattr(source, "__array_interface__"):
        return numpy.asarray(source)
    if not hasattr(source, "__dlpack__"):
        raise TypeError(f"{type(source).__name__} has neither __dlpack__ nor __array_interface__")
    if hasattr(source, "resolve_neg"):  # PyTorch negates some views lazily, and exports them with the wrong sign
        source = source.resolve_neg()
    capsule = _Capsule(source)
    values = numpy.from_dlpack(capsule)
    return values.view(capsule.dtype) if capsule.dtype else values


class Array:
    """Wraps a numpy array or a CPU tensor, so that it is sent or stored with its shape and type."""

    def __init__(self, source: Any) -> None:
        self._values = values = _to_numpy(source)
        dtype = values.dtype
        name = b"bfloat16" if dtype.name == "bfloat16" or dtype.descr == _BFLOAT16 else dtype.str.encode()
        if not _TYPE.fullmatch(name) or len(name) >= 16 or values.ndim > _DIMENSIONS_MAX:
            raise TypeError(f"an array of {dtype} with {values.ndim} dimensions cannot be sent")
        offset = math.ceil((_FIXED.size + 8 * values.ndim) / _ALIGNMENT) * _ALIGNMENT
        header = _FIXED.pack(MAGIC, offset, values.ndim, name) + struct.pack(f"<{values.ndim}Q", *values.shape)
        self._header = header.ljust(offset, b"\0")
        self.nbytes: int = offset + values.nbytes

    def write(self, memory: Buffer) -> None:
        """Writes the header and the elements to nbytes of memory."""
        values, offset = self._values, len(self._header)
        memory[:offset] = self._header
        if values.size:
            type(values)(values.shape, values.dtype, memory, offset)[...] = values


def flatten(data: Buffer | Array) -> Buffer:
    if not isinstance(data, Array):
        return data
    memory = memoryview(_numpy().empty(data.nbytes, "u1"))
    data.write(memory)
    return memory


@functools.lru_cache(maxsize=64)
def _parse_type(name: bytes) -> Any:
    if not (match := _TYPE.fullmatch(name)):
        raise ValueError("its header is unknown")
    return _numpy().dtype(_BFLOAT16 if match[1] == b"bfloat16" else match[1].decode())


def as_array(data: Buffer) -> NDArray:
    """A read-only numpy view of the array in a message or blob. Raises WEFT_EPROTO if it holds none."""
    numpy, memory = _numpy(), memoryview(data).cast("B")
    try:
        # The sender may still be able to write to this memory, so each field is read once.
        magic, offset, count, name = _FIXED.unpack_from(memory)
        if magic != MAGIC or count > _DIMENSIONS_MAX:
            raise ValueError("its header is unknown")
        shape, dtype = struct.unpack_from(f"<{count}Q", memory, _FIXED.size), _parse_type(name)
        if offset % _ALIGNMENT or offset < _FIXED.size + 8 * count or (
                offset + math.prod(shape) * dtype.itemsize != len(memory)):
            raise ValueError("its length does not match its header")
        return numpy.frombuffer(memory[offset:].toreadonly(), dtype).reshape(shape)
    except (struct.error, TypeError, ValueError, OverflowError) as cause:
        raise error(-lib.WEFT_EPROTO, f"the data is not a weft.Array: {cause}") from None
