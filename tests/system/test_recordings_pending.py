# SPDX-License-Identifier: Apache-2.0
"""A new recording names the hosts that have not confirmed it (docs/guide/replay.md)."""
import json
import signal

import pytest

from harness import eventually
from repair_helpers import weft
from replay_helpers import drain, join, store
from topic_helpers import publish, subscribe

pytestmark = pytest.mark.full
CREATE = "weft", "topics", "recordings", "set", "orders", "t.>"
LIST = "weft", "topics", "recordings", "ls"


def unconfirmed(host):
    recording, = json.loads(host.run(*LIST, "--json").stdout)["recordings"]
    return recording["unconfirmed_hosts"]


@pytest.mark.parametrize("outage", ["killed", "stopped", "paused", "cut off"])
def test_creation_succeeds_with_a_warning_while_a_host_is_absent(cluster, network, outage):
    first, second = cluster.up(2, voters=1)
    local = subscribe(second, "t.a")
    publisher = publish(second, "t.a")
    publisher.send(1, 1)
    local.expect("t.a 1\n")
    {"killed": lambda: cluster.kill(second), "stopped": lambda: cluster.stop(second),
     "paused": lambda: second.member.popen.send_signal(signal.SIGSTOP),
     "cut off": lambda: network.block((first, second))}[outage]()
    warning = f"is not confirmed by {second.name}: what those hosts publish is not recorded until they are back"
    for _ in range(2):
        assert warning in first.run(*CREATE).stderr
    assert warning in join(first).stderr
    assert unconfirmed(first) == [second.name] and warning in first.run(*LIST).stderr
    store(first, "t.b", "recorded\n")
    assert drain(first) == "recorded\n"
    publisher.send(2, 2)
    local.expect("t.a 2\n")
    network.block()
    if outage == "paused":
        second.member.popen.send_signal(signal.SIGCONT)
    elif outage != "cut off":
        cluster.start(second)
    eventually(lambda: not unconfirmed(first))
    publisher.finish(3, 3)
    assert publisher.wait() == 0
    assert drain(first).endswith("2\n3\n")
    network.block((first, second))
    assert second.run("weft", "pub", "--timeout", "1s", "t.a", input="4\n", check=False).returncode != 0
    assert first.run(*CREATE).stderr == first.run(*LIST).stderr == ""


def test_a_host_is_named_until_it_confirms_or_leaves(cluster):
    first, second, third = cluster.up(3, voters=1)
    cluster.stop(second)
    cluster.stop(third)
    join(first)
    eventually(lambda: sorted(unconfirmed(first)) == sorted([second.name, third.name]))
    cluster.start(third)
    eventually(lambda: unconfirmed(first) == [second.name])
    cluster.stop(third)
    assert f"is not confirmed by {second.name}:" in first.run(*CREATE).stderr
    weft(first, "leave", "--force", second.name)
    eventually(lambda: not unconfirmed(first))


def test_a_host_without_an_overlay_does_not_hold_up_creation(cluster):
    first, second = cluster.up(2, voters=1)
    cluster.restart(second, "--overlay", "off", "--enrollment=")
    second.await_cluster()
    assert "runs no overlay" in second.run(*CREATE).stderr
    join(first)
    store(first, "t.a", "1\n")
    assert drain(first) == "1\n"
