# SPDX-License-Identifier: Apache-2.0
"""Configures, builds and installs weft, and checks an installed tree."""
import os
import shlex
import subprocess
import tempfile
from pathlib import Path

import pytest

from harness import BUILD, SOURCE

HERE = Path(__file__).resolve().parent
CACHE = BUILD / "compat"  # builds are kept, so that the next run compiles only what has changed
RELEASES = "f32ea8db", "af97b3da", "ecf31787", "da019cb8", "6cf9dbfc"


def releases_from(commit: str) -> tuple[str, ...]:
    return RELEASES[RELEASES.index(commit):]


def run(*command, env=None, check=True):
    """Returns both output streams. Unlike Host.run it has no time limit."""
    done = subprocess.run([str(word) for word in command], env={**os.environ, **(env or {})}, text=True,
                          stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT)
    assert (done.returncode == 0) == check, f"{command} exited with {done.returncode}:\n{done.stdout[-6000:]}"
    return done.stdout


def released_source(commit: str) -> Path:
    source = CACHE / commit / "source"
    if not source.exists():
        git = "git", "-c", f"safe.directory={SOURCE}", "-C", SOURCE
        if subprocess.run([*git, "cat-file", "-e", commit]).returncode != 0:
            pytest.skip(f"commit {commit} is not here: use a git clone with its full history")
        source.parent.mkdir(parents=True, exist_ok=True)
        with tempfile.TemporaryDirectory(dir=source.parent) as draft:
            run(*git, "archive", "--prefix", "source/", "--output", f"{draft}/tar", commit)
            run("tar", "--extract", "--file", f"{draft}/tar", "--directory", draft)
            if not source.exists():  # another test file may have been faster
                Path(draft, "source").rename(source)
    return source


def build(source, directory, *options, generator="Ninja", targets=("all",)):
    jobs = os.environ.get("CMAKE_BUILD_PARALLEL_LEVEL", len(os.sched_getaffinity(0)))
    run("cmake", "-S", source, "-B", directory, "-G", generator, *options)
    run("cmake", "--build", directory, "--parallel", jobs, "--target", *targets)
    return directory


def install(directory, prefix, env=None):
    run("cmake", "--install", directory, "--prefix", prefix, env=env)
    return prefix


def lib_dir(prefix):
    return next(prefix.rglob("libweft.so")).parent


def only_hwloc(directory):
    """Returns the CMake option for a pkg-config that knows no other package."""
    script = directory / "pkg-config-only-hwloc"
    directory.mkdir(parents=True, exist_ok=True)
    script.write_text('#!/bin/sh\ncase "$*" in *hwloc* | --version) exec pkg-config "$@" ;; esac\nexit 1\n')
    script.chmod(0o755)
    return f"-DPKG_CONFIG_EXECUTABLE={script}"


def check_installed(host, bindir, libdir):
    """The commands find their libraries, pkg-config leads to headers and libraries, and modules are found."""
    for command in "weft", "weftd":
        assert host.run(bindir / command, "--version").stdout.startswith(f"{command} ")
        loaded = [line.split(" => ")[1].rpartition(" (")[0]
                  for line in run("ldd", bindir / command).splitlines() if line.startswith("\tlibweft")]
        assert {Path(path).resolve().parent for path in loaded} == {libdir.resolve()}
    flags = run("pkg-config", "--cflags", "--libs", "weft-control", "weft-discovery",
                env={"PKG_CONFIG_PATH": str(libdir / "pkgconfig")})
    program = host.directory / "open_node"
    run("cc", SOURCE / "tests/compat/subproject/open_node.c", "-o", program, *shlex.split(flags))
    modules = ["verbs"] if (libdir / "libweft-verbs.so").exists() else []
    assert host.run(program, *modules, env={"LD_LIBRARY_PATH": str(libdir)}).stdout == "opened\n"
