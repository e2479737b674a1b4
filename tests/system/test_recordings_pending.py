# SPDX-License-Identifier: Apache-2.0
"""Creating a named recording succeeds only once all hosts know of it (docs/guide/replay.md)."""
import signal

import pytest

from repair_helpers import weft
from replay_helpers import begin_recording, drain, join, store
from topic_helpers import publish, subscribe

pytestmark = pytest.mark.full


@pytest.mark.parametrize("outage", ["killed", "stopped", "paused", "cut off"])
def test_a_recording_is_pending_until_a_host_with_a_subscriber_knows_it(cluster, network, outage):
    first, second = cluster.up(2, voters=1)
    local = subscribe(second, "t.a")
    publisher = publish(second, "t.a", "--timeout", "3s")
    publisher.send(1, 1)
    local.expect("t.a 1\n")
    {"killed": lambda: cluster.kill(second), "stopped": lambda: cluster.stop(second),
     "paused": lambda: second.member.popen.send_signal(signal.SIGSTOP),
     "cut off": lambda: network.block((first, second))}[outage]()
    create = "weft", "topics", "recordings", "set", "orders", "t.>"
    for _ in range(2):
        refused = first.run(*create, "--timeout", "3s", check=False)
        assert refused.returncode == 5 and "is pending" in refused.stderr
    recorder = begin_recording(first)
    recorder.expect(f"is pending, because {second.name} may not know")
    store(first, "t.b", "recorded\n")
    assert drain(first) == "recorded\n" and recorder.stdout == ""
    assert recorder.stop() == 0 and recorder.stdout == ""
    network.block()
    if outage == "paused":
        second.member.popen.send_signal(signal.SIGCONT)
    elif outage != "cut off":
        cluster.start(second)
    first.run(*create, "--timeout", "30s")
    network.block((first, second))
    publisher.finish(2, 2)
    assert publisher.wait() != 0
    assert second.run("weft", "pub", "--timeout", "1s", "t.a", input="3\n", check=False).returncode != 0
    first.run(*create)
    join(first, directory="log")


def test_a_pending_recording_is_complete_once_the_absent_host_has_left(cluster):
    first, second = cluster.up(2, voters=1)
    cluster.stop(second)
    recorder = begin_recording(first)
    recorder.expect(f"is pending, because {second.name} may not know")
    assert recorder.stdout == ""
    weft(first, "leave", "--force", second.name)
    recorder.expect(" as recorder ")


def test_a_host_without_an_overlay_does_not_keep_a_recording_pending(cluster):
    first, second = cluster.up(2, voters=1)
    cluster.restart(second, "--overlay", "off", "--enrollment=")
    second.await_cluster()
    refused = second.run("weft", "topics", "recordings", "set", "orders", "t.>", check=False)
    assert refused.returncode != 0 and "runs no overlay" in refused.stderr
    join(first)
