# SPDX-License-Identifier: Apache-2.0
"""Builds the product in the ways that the presets do not. Release is the build that these tests run in."""
import shutil

import pytest

from builds import CACHE, HERE, build, check_installed, install, only_hwloc, run
from harness import SOURCE

pytestmark = pytest.mark.full
GENERATORS = {"": "Unix Makefiles", "Debug": "Ninja", "RelWithDebInfo": "Ninja", "MinSizeRel": "Ninja"}


def build_product(build_type, *options):
    return build(SOURCE, CACHE / f"type {build_type or 'none'}", f"-DCMAKE_BUILD_TYPE={build_type}",
                 "-DBUILD_TESTING=OFF", "-DWEFT_WERROR=ON", "-UCMAKE_INSTALL_*", "-DCMAKE_INSTALL_LIBDIR=lib",
                 *options, generator=GENERATORS[build_type])


@pytest.mark.parametrize("build_type", GENERATORS, ids=lambda name: name or "none")
def test_each_build_type_compiles_without_warnings_and_runs(build_type, host, scratch):
    prefix = install(build_product(build_type), scratch / "prefix")
    check_installed(host, prefix / "bin", prefix / "lib")


def check_find_package(libdir, scratch):
    build(SOURCE / "tests/consumer", scratch / "consumer", f"-Dweft_DIR={libdir}/cmake/weft",
          targets=["consumer_c", "control"])
    run(scratch / "consumer/consumer_c")


@pytest.mark.parametrize("libdir", ["lib64", "lib/x86_64-linux-gnu"])
def test_a_tree_with_another_library_directory_can_be_moved(libdir, host, scratch):
    directory = build_product("Debug", f"-DCMAKE_INSTALL_LIBDIR={libdir}")
    prefix = install(directory, scratch / "first").rename(scratch / "second place")
    check_installed(host, prefix / "bin", prefix / libdir)
    check_find_package(prefix / libdir, scratch)


def test_absolute_directories_work_after_staging(host, scratch):
    root = scratch / "the root"
    directory = build_product("Debug", f"-DCMAKE_INSTALL_PREFIX={root}/prefix", f"-DCMAKE_INSTALL_LIBDIR={root}/libs",
                              f"-DCMAKE_INSTALL_INCLUDEDIR={root}/headers")
    run("cmake", "--install", directory, env={"DESTDIR": str(scratch / "stage")})
    shutil.move(f"{scratch}/stage{root}", root)
    check_installed(host, root / "prefix/bin", root / "libs")
    check_find_package(root / "libs", scratch)


def test_a_parent_with_only_hwloc_links_runs_and_installs(host, scratch):
    directory = build(HERE / "subproject", CACHE / "parent", f"-DWEFT_SOURCE={SOURCE}", only_hwloc(CACHE))
    assert host.run(directory / "open_node").stdout == "opened\n"
    prefix = install(directory, scratch / "prefix")
    assert {path.name for path in prefix.rglob("libweft*.so")} == {"libweft.so", "libweft-job.so"}
    assert (prefix / "include/weft/weft.h").exists() and not (prefix / "include/weft/control.h").exists()
