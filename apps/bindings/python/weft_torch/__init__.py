# SPDX-License-Identifier: Apache-2.0
"""Registers the torch.distributed backend "weft". See docs/guide/pytorch.md.

Every `import torch` runs this through an entry point, so weft's libraries are loaded only for a process group.
"""
import importlib
from datetime import timedelta


def _create_group(store: object, rank: int, size: int, timeout: timedelta) -> object:
    # Earlier releases drop a Python Work object while C++ still waits for it, and then hang.
    if (version := importlib.import_module("torch").__version__) < (2, 7):
        raise RuntimeError(f"the weft backend needs PyTorch 2.7 or later, not {version}")
    from ._group import ProcessGroupWeft
    return ProcessGroupWeft(store, rank, size, timeout)


def register() -> None:
    dist = importlib.import_module("torch.distributed")
    if dist.is_available() and not hasattr(dist.Backend, "WEFT"):
        dist.Backend.register_backend("weft", _create_group, devices=["cpu"])


register()
