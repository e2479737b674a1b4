# SPDX-License-Identifier: Apache-2.0
"""The bindings' tests of each release pass with the bindings of this version."""
import shutil
from pathlib import Path

import pytest

from builds import released_source, releases_from, run
from harness import BUILD, SOURCE, Host, compile_cxx

pytestmark = pytest.mark.full
BEAM = {"ERL_FLAGS": "+sbwt none +sbwtdcpu none +sbwtdio none", "LC_ALL": "C.UTF-8"}
# A test of 0.3.0 expects kept views to stall a sender, which takes WEFT_PYTHON_IN_PLACE.
STALL_TEST = "test_a_stall_caused_by_kept_views_says_so"
# It expects the copy of a view whose sender has room.
SUPERSEDED_PYTHON = "test_an_idle_receiver_gives_old_buffers_back"
# Tests of 0.3.0 expect the refusal of a new atom or of a name, which this version accepts. It refuses a function.
SUPERSEDED_ELIXIR = {
    'assert_receive {:cluster_event_gap, "b"}': "assert_receive {:cluster_event, _}",
    'assert_raise ArgumentError, fn -> String.to_existing_atom("known_only_to_the_peer") end': "",
    '"no spaces", second)) == :invalid_argument': '"no spaces", second)) == :ok',
    r'"a\0b", second)) == :invalid_argument': r'"a\0b", second)) == :ok',
    ":not_an_atom_here": "&abs/1",
    ":an_atom_only_of_the_peer": "&abs/1",
}


@pytest.fixture(params=releases_from("da019cb8"))
def old_source(request: pytest.FixtureRequest) -> Path:
    return released_source(request.param)


def is_0_3(source: Path) -> bool:
    return source.parent.name == "da019cb8"


def test_python(old_source: Path) -> None:
    command = SOURCE / "tests/system/run", BUILD, old_source / "tests/bindings/python", "--tier", "default"
    if is_0_3(old_source):
        run(*command, "-k", f"not {STALL_TEST}")
        run(*command, "-k", STALL_TEST, env={"WEFT_PYTHON_IN_PLACE": "1"})
    else:
        run(*command, "-k", f"not {SUPERSEDED_PYTHON}")


def test_cxx(old_source: Path, host: Host, scratch: Path) -> None:
    host.start("weft", "cache", "serve")
    host.run(compile_cxx(old_source / "tests/bindings/cxx/cases.cpp", scratch / "cases", "-std=c++17"))


def test_erlang(old_source: Path, scratch: Path) -> None:
    run("env", "--chdir", scratch, SOURCE / "tests/support/own_network", old_source / "tests/bindings/erlang/run",
        "weft_tests", "weft_port_mapper_tests", "weft_dist_tests",
        env={**BEAM, "ERL_LIBS": str(BUILD / "apps/bindings/erlang"), "COMMAND": str(BUILD / "apps/weft/weft")})


def test_elixir(old_source: Path, scratch: Path) -> None:
    package, script = "apps/bindings/foundation", "tests/bindings/foundation"
    shutil.copytree(SOURCE / package, scratch / package, ignore=shutil.ignore_patterns("test", "_build"))
    for directory in f"{package}/test", script, "docs":
        shutil.copytree(old_source / directory, scratch / directory)
    tests = scratch / package / "test/cluster/cluster_test.exs"
    for old, new in SUPERSEDED_ELIXIR.items() if is_0_3(old_source) else ():
        tests.write_text(tests.read_text().replace(old, new))
    env = {**BEAM, "MIX_ENV": "test", "MIX_HOME": str(scratch / "mix")}
    run("env", "--chdir", scratch / package, "mix", "test", env=env)
    run(scratch / script / "cluster", BUILD, "--only", "cluster:quick", "test/cluster", env=env)
