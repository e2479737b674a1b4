# SPDX-License-Identifier: Apache-2.0
"""What the readers of named recordings can rely on (docs/guide/replay.md)."""
import pytest

from replay_helpers import drain, join, record, store
from topic_helpers import numbers, subscribe

pytestmark = pytest.mark.ci


def test_a_follower_hears_that_its_recording_ends_and_reads_the_new_log(cluster):
    host, = cluster.up(1)
    recorder = join(host)
    store(host, "t.a", "1\n")
    reader = subscribe(host, "t.a", "--from", "last", "--cursor", "cursor", "--count", 3)
    reader.expect("caught up")
    assert recorder.stop() == 0
    host.run("weft", "topics", "recordings", "end", "orders")
    reader.expect("the recording has ended")
    join(host, directory="new")
    store(host, "t.a", numbers(4, 2))
    assert reader.wait() == 0 and reader.stdout.replace("t.a ", "") == numbers(3)
    assert reader.stderr.count("has ended") == reader.stderr.count("has a new log") == 1
    assert drain(host, "--cursor", "cursor") == "4\n"


@pytest.mark.parametrize("is_down", [False, pytest.param(True, marks=pytest.mark.full)])
def test_a_replay_reads_the_oldest_recording_or_says_what_it_may_lack(cluster, is_down):
    far, near = cluster.up(2, voters=1)
    oldest = join(far)
    store(far, "t.a", "1\n")
    record(near, "--name", "audit", pattern=">")
    store(far, "t.a", "2\n")
    assert [drain(near) for _ in range(5)] == [numbers(2)] * 5
    assert drain(near, "--recording", "audit") == "2\n"
    wide = near.run("weft", "sub", "--until-caught-up", "*.a")
    assert wide.stdout == "2\n" and "orders may have earlier messages" in wide.stderr
    assert near.run("weft", "sub", "--until-caught-up", "u.*").stderr == ""
    if is_down:
        oldest.kill()
        partial = near.run("weft", "sub", "--until-caught-up", "t.a")
        assert partial.stdout == "2\n" and "may have missed" in partial.stderr
