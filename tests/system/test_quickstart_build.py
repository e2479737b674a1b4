# SPDX-License-Identifier: Apache-2.0
"""The quickstart on a system without apt, and checks that depend on a tool's version."""
import os
import shutil
import subprocess
from pathlib import Path

import pytest

from harness import SOURCE


class System:
    """The source tree, and this machine's commands without its package manager."""

    def __init__(self, directory):
        self.bin, self.tree = directory / "bin", directory / "weft"
        self.bin.mkdir()
        commands = {command.name: command for command in Path("/usr/bin").iterdir()}
        commands |= {name: shutil.which(name) for name in ("cc", "gcc", "cmake")}
        for name, command in commands.items():
            if name not in ("apt-get", "dnf", "zypper", "pacman"):
                (self.bin / name).symlink_to(command)
        self.tree.mkdir()
        for entry in SOURCE.iterdir():
            if not entry.name.startswith("build"):
                (self.tree / entry.name).symlink_to(entry)

    def replace(self, command, script):
        (self.bin / command).unlink(missing_ok=True)
        (self.bin / command).write_text(f"#!/bin/sh\n{script}\n")
        (self.bin / command).chmod(0o755)

    def run(self, *command, **env):
        return subprocess.run(command, cwd=self.tree, env={"PATH": str(self.bin), "HOME": os.devnull, **env},
                              stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)


@pytest.fixture
def system(tmp_path):
    return System(tmp_path)


@pytest.mark.parametrize("manager, package", [("dnf", "jansson-devel"), ("zypper", "libjansson-devel"),
                                              ("pacman", "jansson")])
def test_one_line_installs_what_is_missing(system, manager, package):
    for command in manager, "rpm":
        system.replace(command, 'case "$*" in *jansson*) exit 1 ;; esac')
    done = system.run(".ci/install-packages", "build")
    line, = (line.split() for line in done.stdout.splitlines() if "sudo" in line)
    assert done.returncode == 1 and line[1] == manager and line[-1] == package and "gcc" not in line


def test_an_old_cmake_is_named_with_a_way_out(system):
    system.replace("cmake", "echo cmake version 4.3.9")
    done = system.run("apps/quickstart")
    assert done.returncode == 1 and "without CMake 4.4" in done.stdout and "without GCC" not in done.stdout
    assert "install-toolchain" in done.stdout and "environment.yml" in done.stdout


def test_an_old_compiler_is_named_with_a_way_out(system):
    system.replace("cc", 'exec gcc -U__GNUC__ -D__GNUC__=15 "$@"')
    done = system.run("apps/quickstart")
    assert done.returncode == 1 and "without GCC 16" in done.stdout and "install-toolchain" in done.stdout
    done = system.run("cmake", "--preset", "release")
    assert done.returncode == 1 and "weft needs GCC 16" in done.stdout


@pytest.mark.full
def test_with_only_hwloc_and_make_the_library_is_built(system):
    (system.bin / "ninja").unlink()
    system.replace("pkg-config", 'case "$*" in *hwloc* | --version) exec /usr/bin/pkg-config "$@" ;; esac; exit 1')
    done = system.run("apps/quickstart", CMAKE_ARGS="-DCMAKE_C_FLAGS_RELEASE= -DWEFT_LTO=OFF")
    assert done.returncode == 0 and "messaging library only" in done.stdout, done.stdout
    build = system.tree / "build/release-make"
    assert (build / "libweft.so").exists()
    assert "-Werror" not in (build / "compile_commands.json").read_text()


@pytest.mark.parametrize("version, status", [("14.0.6", 1), ("19.1.7", 77), ("140.0.0", 77)])
def test_a_lint_runs_only_with_the_expected_version(system, version, status):
    system.replace("clang-format", f"echo clang-format version {version}")
    assert system.run("tests/lint/expected-version", "clang-format", "false").returncode == status
