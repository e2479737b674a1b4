# SPDX-License-Identifier: Apache-2.0
"""The binary interface against the stored description of each release, and the checker against known changes."""
import pytest

import abi
from builds import HERE, install, lib_dir, run
from harness import BUILD

pytestmark = pytest.mark.ci
HEADER = """
#define WEFT_NAME_MAX 64
enum weft_mode { WEFT_SLOW, WEFT_FAST };
typedef void weft_done_fn(int status);
struct weft_opts { unsigned long size; char flag; long limit; weft_done_fn *done; int last; };
struct weft_stats { long sent; int lost; };
int weft_open(const struct weft_opts *opts, int count) BODY
int weft_close(void) BODY
"""

ALLOWED = {
    "added function": ("int weft_close", "int weft_flush(void) BODY int weft_close"),
    "added enumerator": ("WEFT_FAST }", "WEFT_FAST, WEFT_FASTER }"),
    "appended field": ("int last;", "int last; long added;"),
    "added struct": ("struct weft_stats", "struct weft_new { int a; }; struct weft_stats"),
}

REFUSED = {
    "removed function": ("int weft_close(void) BODY", "", "symbol weft_close was removed"),
    "function not exported": ("int weft_close", "static int weft_close", "symbol weft_close was removed"),
    "changed parameter": ("int count", "long count", "symbol weft_open changed"),
    "changed result": ("int weft_close", "long weft_close", "symbol weft_close changed"),
    "changed callback": ("int status", "int status, void *user", "field weft_opts.done changed"),
    "inserted field": ("long limit;", "long added; long limit;", "field weft_opts.limit changed from 16"),
    "retyped field": ("long limit;", "double limit;", "field weft_opts.limit changed"),
    "removed field": ("char flag;", "", "field weft_opts.flag was removed"),
    "field in a hole": ("char flag;", "char flag; char added;", "field weft_opts.added was added at offset 9"),
    "field in tail padding": ("int last;", "int last; int added; long more;",
                              "field weft_opts.added was added at offset 36, within the old size of 40"),
    "grown struct without size": ("int lost;", "int lost; long added;", "struct weft_stats changed from 16 to 24"),
    "padding used without size": ("int lost;", "int lost; int added;", "field weft_stats.added was added"),
    "renumbered enumerator": ("WEFT_SLOW,", "WEFT_SLOW, WEFT_MEDIUM,", "constant WEFT_FAST changed from 1 to 2"),
    "changed constant": ("MAX 64", "MAX (2 * 64)", "constant WEFT_NAME_MAX changed from 64 to 128"),
}


def describe(header, directory, soname="libweft.so.0"):
    (directory / "weft").mkdir()
    (directory / "weft/weft.h").write_text(header.replace("BODY", ";"))
    (directory / "weft.c").write_text(header.replace("BODY", "{ return 0; }"))
    run("gcc", "-shared", "-fPIC", "-nostdlib", f"-Wl,-soname,{soname}", "-o", directory / soname, directory / "weft.c")
    return abi.describe(directory, [directory / soname])


@pytest.fixture(scope="module")
def before(tmp_path_factory):
    return describe(HEADER, tmp_path_factory.mktemp("before"))


def test_the_libraries_keep_the_released_interface(tmp_path):
    prefix = install(BUILD, tmp_path)
    current = abi.describe_installed(prefix / "include", lib_dir(prefix))
    descriptions = sorted(HERE.glob("abi-*.txt"))
    assert descriptions
    for description in descriptions:
        found = abi.incompatibilities(abi.load(description), current)
        assert not found, "\n".join([f"incompatible with {description.name}, see docs/reference/compatibility.md:",
                                     *found])


@pytest.mark.parametrize("change", ALLOWED)
def test_the_checker_allows(change, before, tmp_path):
    after = describe(HEADER.replace(*ALLOWED[change]), tmp_path)
    assert after != before
    assert abi.incompatibilities(before, after) == []


@pytest.mark.parametrize("change", REFUSED)
def test_the_checker_refuses(change, before, tmp_path):
    old, new, message = REFUSED[change]
    assert message in "\n".join(abi.incompatibilities(before, describe(HEADER.replace(old, new), tmp_path)))


def test_the_checker_refuses_another_soname(before, tmp_path):
    found = abi.incompatibilities(before, describe(HEADER, tmp_path, "libweft.so.1"))
    assert [line.split(" changed ")[0] for line in found] == ["symbol weft_close", "symbol weft_open"]
