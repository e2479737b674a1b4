# SPDX-License-Identifier: Apache-2.0
"""Registers the torch.distributed backend "weft". See docs/guide/pytorch.md.

Every `import torch` runs this through an entry point, so weft's libraries are loaded only for a process group.
"""
import atexit
import importlib
import sys
import warnings
from datetime import timedelta


def _create_group(store: object, rank: int, size: int, timeout: timedelta) -> object:
    # Earlier releases drop a Python Work object while C++ still waits for it, and then hang.
    if (version := importlib.import_module("torch").__version__) < (2, 7):
        raise RuntimeError(f"the weft backend needs PyTorch 2.7 or later, not {version}")
    from ._group import ProcessGroupWeft
    # PyTorch does not tell a backend how the program has named it, so that comes from the caller's variables.
    caller = sys._getframe(1).f_locals
    if ":" not in (name := str(caller.get("backend"))):
        return ProcessGroupWeft(store, rank, size, timeout)
    from ._extension import load
    if isinstance(extension := load(), Exception):
        warnings.warn(f'the backend "{name}" acts as "weft", and takes only CPU tensors, because its extension is '
                      f"missing. That needs a C++ compiler and Python's headers: {extension}", stacklevel=2)
        return ProcessGroupWeft(store, rank, size, timeout)
    if (group := caller.get("pg")) and group.name() == "undefined":  # PyTorch sets a default only with NCCL
        group._set_default_backend(group.BackendType.CUSTOM)
    return extension.wrap(ProcessGroupWeft(store, rank, size, timeout), rank, size)


@atexit.register
def _close_groups() -> None:
    """Registered on import, so that it runs after the program's exit handlers, which may still use the groups."""
    if module := sys.modules.get(f"{__name__}._communicator"):
        module.close_all()


def register() -> None:
    dist = importlib.import_module("torch.distributed")
    if dist.is_available() and not hasattr(dist.Backend, "WEFT"):
        dist.Backend.register_backend("weft", _create_group, devices=["cpu"])


register()
