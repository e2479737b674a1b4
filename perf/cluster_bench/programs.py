# SPDX-License-Identifier: Apache-2.0
"""Compiles the workloads against the build under test, which may be an older release that does not have them."""
from pathlib import Path

from groups import Group, address_of
from results.origin import cmake_setting

HERE = Path(__file__).resolve().parent


class Programs:
    """Each file is made on first use, so a row needs only its own systems installed."""

    def __init__(self, group: Group) -> None:
        self.group = group
        self.build = group.build

    def _compile(self, name: str, *arguments: object, compiler: str = "cc") -> Path:
        path = self.group.directory / name
        if not path.exists():
            self.group.run(compiler, "-O2", "-D_GNU_SOURCE", "-o", path, HERE / f"{name}.c", *arguments)
        return path

    def _with_weft(self, name: str, *sources: Path) -> Path:
        source = Path(cmake_setting(self.build, "CMAKE_HOME_DIRECTORY"))
        includes = [*source.glob("*/include"), source / "numa/base/include"]
        return self._compile(name, HERE / "work.c", *sources, *(f"-I{path}" for path in includes), f"-L{self.build}",
                             f"-Wl,-rpath,{self.build}", "-lweft-cache", "-lweft-control", "-lweft")

    def weft(self) -> Path:
        return self._with_weft("over_weft")

    def turns_weft(self) -> Path:
        return self._with_weft("turns_weft", HERE / "turns.c")

    def tls(self) -> Path:
        return self._compile("over_tls", HERE / "work.c", HERE / "tcp.c", "-lssl", "-lcrypto")

    def turns_tcp(self) -> Path:
        return self._compile("turns_tcp", HERE / "work.c", HERE / "tcp.c", HERE / "turns.c", "-lssl", "-lcrypto")

    def paced(self, system: str) -> Path:
        if system == "weft":
            return self._with_weft("paced_weft", HERE / "paced.c")
        more = ["-lgrpc", "-lgpr"] if system == "grpc" else [str(HERE / "tcp.c"), "-lssl", "-lcrypto"]
        return self._compile(f"paced_{system}", HERE / "work.c", HERE / "paced.c", *more)

    def nats(self) -> Path:
        return self._compile("over_nats", HERE / "work.c", "-lnats")

    def mpi(self) -> Path:
        return self._compile("over_mpi", HERE / "work.c", compiler="mpicc.openmpi")

    def copy_counter(self) -> Path:
        return self._compile("copies", "-shared", "-fPIC")

    def certificate(self) -> Path:
        """Self-signed for the first two hosts, with its key."""
        path = self.group.directory / "tls.pem"
        if not path.exists():
            path.write_text(self.group.run("openssl", "req", "-x509", "-newkey", "ed25519", "-nodes", "-keyout", "-",
                                           "-subj", "/CN=benchmark",
                                           "-addext", f"subjectAltName=IP:{address_of(0)},IP:{address_of(1)}"))
        return path
