# SPDX-License-Identifier: Apache-2.0
"""Fixtures for every pytest file; tests/pytest.ini loads them."""
import functools
import tempfile
from pathlib import Path

import pytest

from cluster import Cluster
from harness import SOURCE, Host, LargeNetwork, Network, compile_c
from rack import RACK_SIZE, Rack
from virtual_time import IS_VIRTUAL

BY_HAND = (SOURCE / "tests/system/formed-by-hand.txt").read_text().splitlines()


@pytest.fixture
def scratch():
    """The working directory of all hosts. Unlike tmp_path it is short enough for sockets, and open to other users."""
    with tempfile.TemporaryDirectory(prefix="weft-") as directory:
        Path(directory).chmod(0o777)
        yield Path(directory)


@pytest.fixture
def host(scratch):
    """One host that has only a loopback interface."""
    made = Host("h0", scratch)
    yield made
    made.close()


@pytest.fixture
def network(scratch):
    """Each call of network.host() adds a host."""
    made = Network(scratch)
    yield made
    made.close()


@pytest.fixture
def cluster(network, request):
    """cluster.up(3) starts weftd on three hosts; see cluster.py."""
    return Cluster(network, enrolls={request.path.name, request.node.originalname}.isdisjoint(BY_HAND))


@pytest.fixture
def rack(scratch):
    """Like cluster, for up to RACK_SIZE hosts and a few that join later; see rack.py."""
    made = LargeNetwork(scratch, RACK_SIZE + 10)
    yield Rack(made)
    made.close()


@pytest.fixture(scope="session")
def program():
    """program("NAME", *flags) builds tests/system/programs/NAME.c once, and returns the path of the result."""
    with tempfile.TemporaryDirectory(prefix="weft-programs-") as directory:
        Path(directory).chmod(0o755)

        @functools.cache
        def build(name, *flags):
            output = Path(directory, f"{name}{build.cache_info().currsize}")
            return compile_c(SOURCE / f"tests/system/programs/{name}.c", output, *flags)
        yield build


def pytest_addoption(parser):
    parser.addoption("--tier", choices=["default", "ci", "full", "virtual"], help="run only the tests of this tier")


def tier_of(item):
    """A mark on a test or its parameters overrides that of its file. Of two on the same level, full counts."""
    for node in reversed(item.listchain()):
        for tier in "virtual", "full", "ci":
            if any(mark.name == tier for mark in node.own_markers):
                return tier
    return "default"


def pytest_collection_modifyitems(config, items):
    def is_chosen(item):
        tier = tier_of(item)
        return config.getoption("tier") in (None, tier) and (IS_VIRTUAL or tier != "virtual")
    config.hook.pytest_deselected(items=[item for item in items if not is_chosen(item)])
    items[:] = filter(is_chosen, items)


def pytest_sessionfinish(session, exitstatus):
    """Tells ctest of skipped tests, which count as failures in CI."""
    if exitstatus == 0 and session.config.pluginmanager.get_plugin("terminalreporter").stats.get("skipped"):
        session.exitstatus = 77
