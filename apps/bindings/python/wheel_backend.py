# SPDX-License-Identifier: Apache-2.0
"""The PEP 517 build backend: builds weft with CMake, and packs the binding and weft's libraries into one wheel."""
import base64
import hashlib
import os
import re
import shutil
import struct
import subprocess
import sys
import sysconfig
import tempfile
import zipfile
from pathlib import Path

SOURCE = Path(__file__).resolve().parents[3]
HELP = "weft could not be built; see the messages above. docs/bindings/python.md lists the packages that it needs."
FREE_THREADED = ("weft does not support free-threaded Python: its extension uses the stable ABI, which that build "
                 "lacks, and relies on the GIL. Use a standard build, such as conda-forge's python-gil.")
SHT_DYNAMIC, DT_NEEDED, DT_RPATH, DT_RUNPATH = 6, 1, 15, 29


def cmake(*arguments: str | Path) -> None:
    if not shutil.which("cmake"):
        sys.exit(f"CMake 4.4 is not installed.\n{HELP}")
    if subprocess.run(["cmake", *arguments]).returncode:
        sys.exit(HELP)


def dynamic_strings(elf: bytes, *tags: int) -> dict[int, bytes]:
    """The strings of a 64-bit ELF file's dynamic entries with these tags, by their offsets in the file."""
    table, entry_size, count = struct.unpack_from("=40xQ10xHH", elf)
    sections = [struct.unpack_from("=4xI16xQQI", elf, table + index * entry_size) for index in range(count)]
    offsets = [sections[link][1] + value for kind, start, size, link in sections if kind == SHT_DYNAMIC
               for tag, value in struct.iter_unpack("=qQ", elf[start:start + size]) if tag in tags]
    return {offset: elf[offset:elf.index(0, offset)] for offset in offsets}


def relocated(path: Path, build: Path) -> bytes:
    """The file's content. A shared object looks for weft's libraries beside itself, instead of in the build."""
    data = path.read_bytes()
    if not data.startswith(b"\x7fELF"):
        return data
    works = not any(name.startswith(b"libweft") for name in dynamic_strings(data, DT_NEEDED).values())
    for offset, old in dynamic_strings(data, DT_RPATH, DT_RUNPATH).items():
        others = [entry for entry in old.split(b":")
                  if entry.startswith(b"/") and not Path(os.fsdecode(entry)).resolve().is_relative_to(build)]
        if len(new := b":".join([b"$ORIGIN", *others])) <= len(old):
            data, works = data[:offset] + new + b"\0" + data[offset + len(new) + 1:], True
    if not works:
        sys.exit(f"{path} has no run path that a wheel can use: configure without CMAKE_SKIP_RPATH, or omit build-dir")
    return data


def build_files(build: Path) -> dict[str, bytes]:
    if not (build / "CMakeCache.txt").exists():
        cmake("-S", SOURCE, "-B", build, "-DCMAKE_BUILD_TYPE=Release", "-DBUILD_TESTING=OFF", "-DWEFT_WERROR=OFF",
              "-DCMAKE_BUILD_WITH_INSTALL_RPATH=ON", "-DCMAKE_INSTALL_RPATH=$ORIGIN", f"-DWEFT_PYTHON={sys.executable}")
    cmake("--build", build, "--target", "weft_python", "--parallel", str(len(os.sched_getaffinity(0))))
    libraries = [path for path in build.glob("libweft*.so") if not path.is_symlink()] + [*build.glob("libweft*.so.0")]
    package = [path for path in (build / "apps/bindings/python/weft").iterdir() if path.is_file()]
    backend = [path for path in (build / "apps/bindings/python/weft_torch").iterdir() if path.suffix in (".py", ".cpp")]
    return {**{f"weft/{path.name}": relocated(path, build) for path in sorted(package + libraries)},
            **{f"weft_torch/{path.name}": path.read_bytes() for path in sorted(backend)}}


def build_wheel(wheel_directory: str, config_settings: dict[str, str] | None = None,
                metadata_directory: str | None = None) -> str:
    """The setting build-dir names a CMake build directory to use and keep."""
    if sysconfig.get_config_var("Py_GIL_DISABLED"):
        sys.exit(FREE_THREADED)
    with tempfile.TemporaryDirectory() as scratch:
        files = build_files(Path((config_settings or {}).get("build-dir", scratch)).resolve())
    version = re.findall(r"project\(weft VERSION (\S+)", (SOURCE / "CMakeLists.txt").read_text())[0]
    tag = f"cp311-abi3-{re.sub('[-.]', '_', sysconfig.get_platform())}"
    info = f"weft-{version}.dist-info"
    files[f"{info}/LICENSE"] = (SOURCE / "LICENSE").read_bytes()
    files[f"{info}/METADATA"] = (f"Metadata-Version: 2.1\nName: weft\nVersion: {version}\nLicense: Apache-2.0\n"
                                 "Summary: Kernel-bypass messaging fabric\nRequires-Python: >=3.11\n"
                                 "Requires-Dist: cffi>=1.15\n").encode()
    files[f"{info}/WHEEL"] = f"Wheel-Version: 1.0\nGenerator: weft\nRoot-Is-Purelib: false\nTag: {tag}\n".encode()
    files[f"{info}/entry_points.txt"] = b"[torch.backends]\nweft = weft_torch:register\n"
    record = ""
    for path, data in files.items():
        digest = base64.urlsafe_b64encode(hashlib.sha256(data).digest()).decode().rstrip("=")
        record += f"{path},sha256={digest},{len(data)}\n"
    files[f"{info}/RECORD"] = f"{record}{info}/RECORD,,\n".encode()
    name = f"weft-{version}-{tag}.whl"
    with zipfile.ZipFile(Path(wheel_directory, name), "w", zipfile.ZIP_DEFLATED, compresslevel=1) as wheel:
        for path, data in files.items():
            wheel.writestr(path, data)
    return name


def build_sdist(sdist_directory: str, config_settings: dict[str, str] | None = None) -> str:
    raise NotImplementedError("weft has no source distribution: install it from a checkout or a git URL")
