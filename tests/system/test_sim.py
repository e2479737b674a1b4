# SPDX-License-Identifier: Apache-2.0
"""`weft sim`: its scenarios, replay by seed and drawing. All times here are simulated."""
import json
from xml.etree import ElementTree

import pytest

from seeds import SEED

SVG = "{http://www.w3.org/2000/svg}"


def sim(host, *arguments):
    return json.loads(host.run("weft", "sim", "--json", "--seed", SEED, *arguments, timeout=600).stdout)


def test_a_seed_replays_the_same_run(host):
    first, again, other = (sim(host, "churn", "-n", 20, "-d", "5s", "--seed", seed) for seed in (SEED, SEED, SEED + 1))
    assert first == again and first["restarts"] == 5
    assert other["trace"] != first["trace"]


def test_survivors_of_a_mass_failure_get_broadcasts_and_are_drawn(host, scratch):
    result = sim(host, "failure", "--svg", "out.svg")
    assert result["killed"] == 80 and result["false_deaths"] == 0
    assert 0 < result["broadcasts_resumed_seconds"] <= 10
    picture = ElementTree.parse(scratch / "out.svg")
    circles = list(picture.iter(SVG + "circle"))
    alive = {(circle.get("cx"), circle.get("cy")) for circle in circles if circle.get("fill") != "#ccc"}
    linked = {(line.get("x" + end), line.get("y" + end)) for line in picture.iter(SVG + "line") for end in "12"}
    assert len(circles) == 100 and len(alive) == 20 and linked == alive


def test_the_majority_keeps_talking_through_partitions(host):
    result = sim(host, "partition", "-n", 20)
    assert result["messages"] > 50000 and result["messages_delivered_percent"] >= 99.9
    assert result["slowest_heal_seconds"] <= 5


@pytest.mark.parametrize("topology", ["mesh", "client-server:h0,h1"])
def test_a_switch_loses_nothing(host, topology):
    result = sim(host, "switch", "-n", 32, "--to", topology)
    assert result["broadcasts"] > 4000 and result["broadcasts_delivered_percent"] == 100
    assert result["messages_delivered_percent"] == 100 and result["repeated_or_reordered"] == 0


def test_hosts_that_cannot_converge_end_the_run(host):
    done = host.run("weft", "sim", "failure", "-n", 5, "--probe-interval", "60s", check=False)
    assert done.returncode == 1 and "after a minute" in done.stderr


def test_text_output_has_units(host):
    assert " per second\n" in host.run("weft", "sim", "join", "-n", 5).stdout


@pytest.mark.parametrize("arguments, status, message", [
    ([], 2, "which scenario?"),
    (["crash"], 2, "unexpected 'crash'"),
    (["join", "-n", "20000"], 2, "--hosts"),
    (["join", "-t", "torus"], 2, "--topology"),
    (["join", "-n", "5000", "-t", "mesh"], 2, "at most 1024 hosts"),
    (["partition", "--percent", "50"], 2, "minority"),
    (["join", "--svg", "missing/out.svg"], 1, "cannot be written"),
    (["join", "-n", "5", "--svg", "/dev/full"], 1, "cannot be written"),
])
def test_bad_arguments_are_refused(host, arguments, status, message):
    done = host.run("weft", "sim", *arguments, check=False)
    assert done.returncode == status and message in done.stderr


@pytest.mark.full
def test_two_thousand_hosts_survive_a_mass_failure(host):
    result = sim(host, "failure", "-n", 2000)
    assert result["broadcasts_resumed_seconds"] <= 10 and result["false_deaths"] == 0
