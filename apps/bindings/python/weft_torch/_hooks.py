# SPDX-License-Identifier: Apache-2.0
"""What the compiler, the profiler and tensor subclasses need from a process group that is written in Python."""
import functools
import sys
from collections.abc import Callable, Iterable
from typing import Any, TypeVar

from ._tensors import Tensor, torch

Function = TypeVar("Function", bound=Callable[..., Any])
Class = TypeVar("Class", bound=type)
_PLAIN = torch.Tensor.__torch_dispatch__
_is_profiling = torch.autograd._profiler_enabled


def uncompiled(function: Function) -> Any:
    """As torch.compiler.disable, which would take seconds to import the compiler, and slow down each call."""
    frames = torch._C._dynamo.eval_frame
    if not hasattr(frames, "set_code_exec_strategy"):
        return torch.compiler.disable(function)
    skip = frames._FrameAction.SKIP
    frames.set_code_exec_strategy(function.__code__, frames._FrameExecStrategy(skip, skip))
    setattr(function, "_torchdynamo_disable", True)
    return function


def uncompiled_methods(cls: Class) -> Class:
    for name, method in list(vars(cls).items()):
        if hasattr(method, "__code__"):
            setattr(cls, name, uncompiled(method))
    return cls


def _has_memory(tensor: Tensor) -> bool:
    try:
        return bool(tensor.untyped_storage().data_ptr() or not tensor.numel())
    except RuntimeError:
        return False


@functools.cache  # because a failing lookup is slow, and most calls have an argument that is no tensor
def _is_plain(kind: type) -> bool:
    return getattr(kind, "__torch_dispatch__", _PLAIN) is _PLAIN


def _are_plain(arguments: Iterable[Any]) -> bool:
    for argument in arguments:
        kind: type = type(argument)
        if not (_are_plain(argument) if kind is list else _is_plain(kind)):
            return False
    return True


def _unwrapped(argument: Any) -> Any:
    """Replaces the results of functional collectives, such as a tensor-parallel model's output, by plain tensors."""
    if type(argument) is list:
        return [_unwrapped(item) for item in argument]
    if _are_plain([argument]):
        return argument
    functional = sys.modules.get("torch.distributed._functional_collectives")
    if functional and isinstance(argument, functional.AsyncCollectiveTensor):
        return _unwrapped(argument.trigger_wait())
    if not _has_memory(argument):
        raise ValueError(f"a {type(argument).__name__} has no memory of its own: pass a plain tensor, or use the "
                         'backend "cpu:weft"')
    return argument


def _tensors_in(argument: Any) -> list[Tensor]:
    if isinstance(argument, (list, tuple)):
        return [tensor for item in argument for tensor in _tensors_in(item)]
    return [argument] if isinstance(argument, torch.Tensor) else []


def operation(name: str, inputs: int = 0) -> Callable[[Callable[..., Any]], Any]:
    """Decorates a group's method. The profiler shows it as weft:NAME, with the shapes of the argument `inputs`."""
    def decorate(method: Callable[..., Any]) -> Any:
        @functools.wraps(method)
        def call(group: Any, *arguments: Any, **options: Any) -> Any:
            plain = arguments if _are_plain(arguments) else [_unwrapped(argument) for argument in arguments]
            if not _is_profiling():
                return method(group, *plain, **options)
            event = torch.autograd._record_function_with_args_enter(f"weft:{name}",
                                                                    *_tensors_in(plain[inputs:inputs + 1]))
            try:
                return method(group, *plain, **options)
            finally:
                torch.autograd._record_function_with_args_exit(event)
        return call
    return decorate
