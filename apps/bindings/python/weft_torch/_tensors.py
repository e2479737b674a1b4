# SPDX-License-Identifier: Apache-2.0
"""Checks tensors, and turns them into arguments of the C library."""
import importlib
from collections.abc import Sequence
from typing import Any

from weft._base import ffi, lib

# The type checks of this package do not need PyTorch.
torch: Any = importlib.import_module("torch")
dist: Any = importlib.import_module("torch.distributed")
Tensor = Any

_INTEGERS = {torch.int8: lib.WEFT_JOB_INT8, torch.uint8: lib.WEFT_JOB_UINT8, torch.int32: lib.WEFT_JOB_INT32,
             torch.int64: lib.WEFT_JOB_INT64}
_FLOATS = {torch.float16: lib.WEFT_JOB_FLOAT16, torch.bfloat16: lib.WEFT_JOB_BFLOAT16,
           torch.float32: lib.WEFT_JOB_FLOAT, torch.float64: lib.WEFT_JOB_DOUBLE}
_COMPLEX = {torch.complex64: lib.WEFT_JOB_FLOAT, torch.complex128: lib.WEFT_JOB_DOUBLE}
_ARITHMETIC = {"SUM": lib.WEFT_JOB_SUM, "PRODUCT": lib.WEFT_JOB_PRODUCT, "MIN": lib.WEFT_JOB_MIN,
               "MAX": lib.WEFT_JOB_MAX}
_BITWISE = {"BAND": lib.WEFT_JOB_BAND, "BOR": lib.WEFT_JOB_BOR, "BXOR": lib.WEFT_JOB_BXOR}
_SUMS = {"SUM": lib.WEFT_JOB_SUM, "AVG": lib.WEFT_JOB_SUM}
_SUPPORTED = [(_INTEGERS, _ARITHMETIC | _BITWISE), (_FLOATS, _ARITHMETIC | _SUMS), (_COMPLEX, _SUMS),
              ({torch.bool: lib.WEFT_JOB_UINT8}, _ARITHMETIC | _BITWISE | {"SUM": lib.WEFT_JOB_BOR})]


class Reduction:
    """How the C library reduces one dtype with one ReduceOp."""

    def __init__(self, dtype: Any, name: str, c_type: int, c_op: int) -> None:
        self.type, self.op, self.averages = c_type, c_op, name == "AVG"
        self.parts = 2 if dtype.is_complex else 1  # C elements for each element


_REDUCTIONS = {(dtype, int(getattr(dist.ReduceOp, name))): Reduction(dtype, name, c_type, c_op)
               for types, ops in _SUPPORTED for dtype, c_type in types.items() for name, c_op in ops.items()}


def reduction_of(tensor: Tensor, opts: Any) -> Reduction:
    """opts is a collective's options, a ReduceOp, or None for a sum."""
    op = dist.ReduceOp.SUM if opts is None else getattr(opts, "reduceOp", opts)
    op = getattr(op, "op", op)
    if found := _REDUCTIONS.get((tensor.dtype, int(op))):
        return found
    raise ValueError(f"the weft backend cannot reduce {tensor.dtype} with ReduceOp.{op.name}")


def check_dense(tensor: Tensor) -> Tensor:
    if not tensor.is_cpu:
        raise ValueError(f"the weft backend takes only CPU tensors, but this one is on {tensor.device}")
    if tensor.layout is not torch.strided or tensor.is_quantized or tensor.is_nested:
        raise ValueError("the weft backend takes no sparse, quantized or nested tensor in this call")
    return tensor


def single(items: Any) -> Any:
    """PyTorch passes most arguments as lists of one."""
    if not isinstance(items, (list, tuple)):
        return items
    if len(items) != 1:
        raise ValueError(f"the weft backend takes one tensor for each rank, not {len(items)}")
    return items[0]


def check_blocks(blocks: Sequence[Tensor], count: int, dtype: Any, numel: int | None = None) -> None:
    if len(blocks) != count:
        raise ValueError(f"expected a list of {count} tensors, not of {len(blocks)}")
    for block in blocks:
        if check_dense(block).dtype != dtype:
            raise ValueError(f"expected a tensor of {dtype}, not of {block.dtype}")
        if numel not in (None, block.numel()):
            raise ValueError(f"expected a tensor of {numel} elements, not of {block.numel()}")


def packed(tensor: Tensor) -> Tensor:
    """The tensor if its memory holds its values in order, and otherwise a copy that does."""
    if tensor.is_contiguous() and not tensor.is_conj() and not tensor.is_neg():
        return tensor
    return tensor.detach().clone(memory_format=torch.contiguous_format)


def packed_apart(outputs: Sequence[Tensor], inputs: Sequence[Tensor]) -> list[Tensor]:
    """Packed memory for outputs, which overlaps no input."""
    used = {tensor.untyped_storage().data_ptr() for tensor in inputs}
    return [output.new_empty(output.shape) if output.untyped_storage().data_ptr() in used else packed(output)
            for output in outputs]


def unpack(source: Tensor, tensor: Tensor, divisor: int = 1) -> None:
    """Stores a result. Inference mode allows that for parameters and for inference tensors, on any thread."""
    if source is not tensor or divisor != 1:
        with torch.inference_mode():
            tensor.copy_((source if divisor == 1 else source.div_(divisor)).view(tensor.shape))


def concatenated(blocks: Sequence[Tensor]) -> Tensor:
    result = blocks[0].new_empty(sum(block.numel() for block in blocks))
    return torch.cat([block.detach().reshape(-1) for block in blocks], out=result)  # autocast skips calls with `out`


def pointer(tensor: Tensor) -> Any:
    return ffi.cast("void *", tensor.data_ptr())


def iovecs(blocks: Sequence[Tensor]) -> Any:
    return ffi.new("struct iovec[]", [(pointer(block), block.nbytes) for block in blocks])
