# SPDX-License-Identifier: Apache-2.0
"""weft as a subproject, and installed in unusual places. Nothing of weft is compiled here; see test_build_types.py."""
import json
from pathlib import Path

import pytest

from builds import HERE, check_installed, install, lib_dir, only_hwloc, run
from harness import BUILD, SOURCE

pytestmark = pytest.mark.ci


def configure_parent(directory, *options):
    """Returns CMake's output, and the top-level folders of weft from which something would be compiled."""
    output = run("cmake", "-S", HERE / "subproject", "-B", directory, "-G", "Ninja", f"-DWEFT_SOURCE={SOURCE}",
                 "-DCMAKE_BUILD_TYPE=Release", "-DCMAKE_EXPORT_COMPILE_COMMANDS=ON", *options)
    commands = json.loads((directory / "compile_commands.json").read_text())
    assert not [entry for entry in commands if "-Werror" in entry["command"]]
    assert "Total Tests: 0" in run("ctest", "--test-dir", directory, "-N")
    files = [Path(entry["file"]) for entry in commands]
    return output, {file.relative_to(SOURCE).parts[0] for file in files
                    if not file.is_relative_to(directory) and not file.is_relative_to(HERE)}


def test_a_parent_with_tests_of_its_own_gets_none_of_ours(tmp_path):
    _, folders = configure_parent(tmp_path, "-DBUILD_TESTING=ON")
    assert folders == {"numa", "drivers", "fabric", "core_services", "apps"}


def test_a_parent_with_only_hwloc_gets_the_messaging_library(tmp_path):
    output, folders = configure_parent(tmp_path, only_hwloc(tmp_path))
    assert folders == {"numa", "drivers", "fabric"}
    assert "messaging library only" in output and "liburing-dev" in output
    assert "BUILD_TESTING" not in (tmp_path / "CMakeCache.txt").read_text()


def test_missing_packages_are_named_with_the_option_that_avoids_them(tmp_path):
    configure = "cmake", "-S", SOURCE, "-B", tmp_path, "-G", "Ninja", only_hwloc(tmp_path)
    output = run(*configure, check=False)
    assert "libyaml-dev" in output and "-DWEFT_CONTROL_PLANE=OFF" in output
    run(*configure, "-DWEFT_CONTROL_PLANE=OFF")


def test_an_installed_tree_can_be_moved(host, scratch):
    prefix = install(BUILD, scratch / "first").rename(scratch / "second place")
    check_installed(host, prefix / "bin", lib_dir(prefix))


@pytest.mark.parametrize("prefix, program, protect_home", [
    ("/opt/weft", "/opt/weft/bin/weftd", "yes"),
    ("/root/100% weft", '"/root/100%% weft/bin/weftd"', "read-only"),
])
def test_the_unit_starts_the_installed_daemon(prefix, program, protect_home, tmp_path):
    install(BUILD, prefix, env={"DESTDIR": str(tmp_path)})
    unit = Path(f"{tmp_path}{prefix}/lib/systemd/system/weftd.service").read_text().splitlines()
    assert f"ExecStart={program} --config /etc/weft/weftd.yaml" in unit
    assert f"ExecReload={program} --config /etc/weft/weftd.yaml --check-config" in unit
    assert f"ProtectHome={protect_home}" in unit
