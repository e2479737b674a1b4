# SPDX-License-Identifier: Apache-2.0
"""A host with `founders: 1` and an empty disk stops when it meets the cluster that it has lost."""
import shutil
import signal

import pytest

from harness import Host, Network, Process, eventually

FENCED = "it has founded a second cluster"


def start(host: Host, *options: object, seed: Host | None = None, has_disk: bool = True) -> Process:
    return host.weftd("--security", "none", "--listen", f"udp:{host.address}:7000", *options,
                      *(("--data-dir", f"{host.name}-data") if has_disk else ()),
                      *(("--discovery", f"static udp:{seed.address}:7000") if seed else ()))


def takes(host: Host, key: str, timeout: str = "30s") -> bool:
    return host.run("weft", "config", "set", key, 1, "--timeout", timeout, check=False).returncode == 0


def form(network: Network, has_disk: bool = True) -> tuple[Host, Host, Process, Process]:
    """Returns the founder, another member, and their weftds."""
    first, second = network.host(), network.host()
    founder = start(first, "--founders", 1, "--voters", 1, has_disk=has_disk)
    other = start(second, "--voters", 1, seed=first, has_disk=has_disk)
    assert takes(second, "old")
    return first, second, founder, other


def wipe(host: Host, founder: Process) -> None:
    founder.kill()
    shutil.rmtree(host.directory / f"{host.name}-data", ignore_errors=True)


def hand_over(first: Host, second: Host, founder: Process) -> None:
    """Leaves the second host as the only voter."""
    first.run("weft", "raft", "add", second.name, "--role", "voter", "--timeout", "30s")
    eventually(lambda: first.run("weft", "raft", "transfer", second.name, check=False).returncode == 0)
    second.run("weft", "raft", "add", first.name, "--role", "learner", "--timeout", "30s")
    assert takes(second, "handed")
    wipe(first, founder)


def test_it_stops_when_a_former_member_calls_and_can_keep_its_new_cluster(network: Network) -> None:
    first, _, founder, other = form(network)
    wipe(first, founder)
    founder = start(first, "--founders", 1)
    founder.expect(FENCED)
    assert not takes(first, "new", "300ms")

    other.kill()
    founder.kill()
    founder = start(first, "--founders", 1)
    founder.expect(FENCED)
    eventually(lambda: FENCED in first.run("weft", "status", check=False).stdout, "the advice")

    founder.kill()
    marker, = (first.directory / f"{first.name}-data").glob("forked-*")
    marker.unlink()
    start(first)
    assert takes(first, "new")


@pytest.mark.full
@pytest.mark.parametrize("was_joined", [False, True])
def test_after_a_restart_it_stops_for_a_former_member_unless_others_have_joined(network: Network,
                                                                                was_joined: bool) -> None:
    first, second, founder, other = form(network)
    other.kill()
    wipe(first, founder)
    founder = start(first, "--founders", 1, "--voters", 1)
    assert takes(first, "new")
    if was_joined:
        third = network.host()
        joined = start(third, "--voters", 1, seed=first)
        assert takes(third, "joined")
        joined.kill()
        first.run("weft", "raft", "remove", third.name, "--timeout", "30s")
    founder.kill()
    founder = start(first, "--founders", 1, "--voters", 1)
    start(second, "--voters", 1)
    founder.expect("belongs to another cluster" if was_joined else FENCED)
    assert not was_joined or takes(first, "after")


@pytest.mark.full
def test_it_stops_when_a_silent_seed_answers_and_then_joins_that_cluster(network: Network) -> None:
    first, second, founder, other = form(network)
    hand_over(first, second, founder)
    second.run("weft", "raft", "remove", first.name, "--timeout", "30s")
    other.kill()
    founder = start(first, "--founders", 1, seed=second)
    assert takes(first, "new")
    start(second, "--voters", 1)
    founder.expect(FENCED)

    founder.kill()
    first.run("weft", "repair", "--discard-log", "--data-dir", f"{first.name}-data")
    start(first, seed=second)
    assert first.run("weft", "config", "get", "old", "--timeout", "30s").stdout == "1\n"


@pytest.mark.full
@pytest.mark.parametrize("has_leader", [True, False])
def test_without_a_disk_it_stops_only_for_a_cluster_that_has_a_leader(network: Network, has_leader: bool) -> None:
    first, second, founder, _ = form(network, has_disk=False)
    if has_leader:
        hand_over(first, second, founder)
    founder.kill()
    founder = start(first, "--founders", 1, has_disk=False)
    founder.expect(FENCED if has_leader else f"refuses {second.name}, which belongs to another cluster")
    assert has_leader or takes(first, "new")


@pytest.mark.full
def test_a_former_member_does_not_stop_a_new_cluster_that_others_have_joined(network: Network) -> None:
    first, second, founder, other = form(network)
    other.kill()
    wipe(first, founder)
    founder = start(first, "--founders", 1, "--voters", 1)
    third = network.host()
    start(third, "--voters", 1, seed=first)
    assert takes(third, "before")
    start(second, "--voters", 1)
    founder.expect(f"refuses {second.name}, which belongs to another cluster")
    assert takes(third, "after")


@pytest.mark.full
def test_a_stranger_with_a_wrong_seed_does_not_stop_it(network: Network) -> None:
    _, second, voter, learner = form(network)
    voter.kill()
    learner.kill()
    third = network.host()
    founder = start(third, "--founders", 1)
    assert takes(third, "before")
    start(second, seed=third)  # it has no leader, so it asks its seed
    founder.expect(f"refuses {second.name}, which belongs to another cluster")
    assert takes(third, "after")


@pytest.mark.full
def test_an_established_cluster_is_not_stopped_by_a_seed_that_has_founded_another(network: Network) -> None:
    first, second = network.host(), network.host()
    founder = start(first, "--founders", 1, seed=second)
    assert takes(first, "before")
    founder.kill()
    other = start(second, "--founders", 1, seed=first)
    assert takes(second, "new")
    other.popen.send_signal(signal.SIGSTOP)  # or the founder's first greeting may fence it before it has answered
    founder = start(first, "--founders", 1, seed=second)
    founder.expect("is serving")
    other.popen.send_signal(signal.SIGCONT)
    other.expect(FENCED)
    founder.expect(f"refuses {second.name}, which belongs to another cluster")
    assert takes(first, "after")
