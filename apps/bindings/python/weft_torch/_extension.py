# SPDX-License-Identifier: Apache-2.0
"""Compiles backend.cpp on first use: PyTorch's C++ interface changes with each release, and may be installed later."""
import fcntl
import functools
import hashlib
import importlib.machinery
import importlib.util
import os
import shlex
import stat
import subprocess
import sys
import sysconfig
import tempfile
from pathlib import Path
from typing import Any

from ._tensors import torch

_NAME = "weft_torch_backend"
_SOURCE = Path(__file__).with_name("backend.cpp")


def _command() -> list[str]:
    home = Path(torch.__file__).parent
    headers = [home / "include", home / "include/torch/csrc/api/include", Path(sysconfig.get_path("include")),
               *Path(sys.prefix).glob("conda-meta/../include")]  # conda has pybind11 and fmt apart
    # Older releases of pybind11 share their types only between modules that agree on these.
    pybind = [f'-DPYBIND11_{name}="{value}"' for name in ("COMPILER_TYPE", "STDLIB", "BUILD_ABI")
              if (value := getattr(torch._C, f"_PYBIND11_{name}", None)) is not None]
    return [*shlex.split(os.environ.get("CXX") or "c++"), "-std=c++20", "-shared", "-fPIC", "-w", "-s",
            "-fvisibility=hidden", f"-D_GLIBCXX_USE_CXX11_ABI={int(torch.compiled_with_cxx11_abi())}", *pybind,
            *(f"-I{path}" for path in headers), str(_SOURCE), f"-L{home}/lib", f"-L{sys.prefix}/lib",
            "-ltorch_python", "-ltorch_cpu", "-lc10"]


def _open_private(path: Path, flags: int) -> int:
    """Other users may be able to write to the cache directory."""
    fd = os.open(path, flags | os.O_NOFOLLOW | os.O_NONBLOCK, 0o600)
    status = os.fstat(fd)
    if not stat.S_ISREG(status.st_mode) or status.st_uid != os.geteuid() or status.st_mode & 0o022:
        os.close(fd)
        raise PermissionError(f"{path} must be a file that only this user can write: remove it, or set "
                              "TORCH_EXTENSIONS_DIR to a private directory")
    return fd


def _compile() -> bytes:
    with tempfile.TemporaryDirectory() as directory:
        output = Path(directory, f"{_NAME}.so")
        result = subprocess.run([*_command(), "-o", output], capture_output=True, text=True)
        if result.returncode:
            raise ImportError(f"{_SOURCE} does not compile:\n{result.stderr[:2000]}")
        return output.read_bytes()


def _build(path: Path) -> None:
    path.parent.mkdir(parents=True, exist_ok=True)
    with open(_open_private(path.with_suffix(".lock"), os.O_WRONLY | os.O_CREAT), "wb") as lock:
        try:
            fcntl.flock(lock, fcntl.LOCK_EX)
        except OSError:  # a file system without locks: then each rank compiles
            pass
        if path.exists():
            return
        print(f"weft: compiling {path}, which takes about a minute", file=sys.stderr)
        library = _compile()
        with tempfile.NamedTemporaryFile(dir=path.parent, prefix=path.stem, delete=False) as temporary:
            temporary.write(library)
        os.replace(temporary.name, path)


@functools.cache
def load() -> Any:
    """Returns the module, or the error that says why there is none."""
    key = f"{torch.__version__} {torch.__config__.show().split('CPU capability')[0]} {torch.__file__} {sys.version}"
    key += "".join(sorted(path.name for path in Path(sys.prefix).glob("conda-meta/pybind11*")))
    cache = os.environ.get("TORCH_EXTENSIONS_DIR") or os.path.expanduser("~/.cache/torch_extensions")
    try:
        digest = hashlib.sha256(key.encode() + _SOURCE.read_bytes()).hexdigest()[:16]
        path = Path(cache, f"{_NAME}-{os.geteuid()}-{digest}.so")
        if not path.exists():
            _build(path)
        # The descriptor names the very file that was checked. It stays open, because dlopen remembers the name.
        checked = f"/proc/self/fd/{_open_private(path, os.O_RDONLY)}"
        spec = importlib.util.spec_from_loader(_NAME, importlib.machinery.ExtensionFileLoader(_NAME, checked))
        assert spec and spec.loader
        spec.loader.exec_module(module := importlib.util.module_from_spec(spec))
        return module
    except (OSError, ImportError) as error:
        return error
