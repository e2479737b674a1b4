# SPDX-License-Identifier: Apache-2.0
"""The PEP 517 build backend: builds weft with CMake, and packs the binding and weft's libraries into one wheel."""
import base64
import hashlib
import os
import re
import shutil
import subprocess
import sys
import sysconfig
import tempfile
import zipfile
from pathlib import Path

SOURCE = Path(__file__).resolve().parents[3]
HELP = "weft could not be built; see the messages above. docs/bindings/python.md lists the packages that it needs."


def cmake(*arguments: str | Path) -> None:
    if not shutil.which("cmake"):
        sys.exit(f"cmake is not installed.\n{HELP}")
    if subprocess.run(["cmake", *arguments]).returncode:
        sys.exit(HELP)


def build_files(build: Path) -> dict[str, bytes]:
    if not (build / "CMakeCache.txt").exists():
        cmake("-S", SOURCE, "-B", build, "-DCMAKE_BUILD_TYPE=Release", "-DBUILD_TESTING=OFF", "-DWEFT_WERROR=OFF",
              "-DCMAKE_BUILD_WITH_INSTALL_RPATH=ON", "-DCMAKE_INSTALL_RPATH=$ORIGIN", f"-DWEFT_PYTHON={sys.executable}")
    cmake("--build", build, "--target", "weft_python", "--parallel", str(len(os.sched_getaffinity(0))))
    libraries = [path for path in build.glob("libweft*.so") if not path.is_symlink()] + [*build.glob("libweft*.so.0")]
    package = [path for path in (build / "apps/bindings/python/weft").iterdir() if path.is_file()]
    backend = (build / "apps/bindings/python/weft_torch").glob("*.py")
    return {**{f"weft/{path.name}": path.read_bytes() for path in sorted(package + libraries)},
            **{f"weft_torch/{path.name}": path.read_bytes() for path in sorted(backend)}}


def build_wheel(wheel_directory: str, config_settings: dict[str, str] | None = None,
                metadata_directory: str | None = None) -> str:
    """The setting build-dir names a CMake build directory to use and keep."""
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
