# SPDX-License-Identifier: Apache-2.0
"""A new recording names the hosts that have not confirmed it (docs/guide/replay.md)."""
import contextlib
import json
import os
import signal
import subprocess
import time

import pytest

from access_helpers import NOBODY, USER
from cluster import ask
from harness import eventually
from repair_helpers import weft
from replay_helpers import drain, join, record, reopen_upgrade, store
from topic_helpers import publish, subscribe

pytestmark = pytest.mark.full
CREATE = "weft", "topics", "recordings", "set", "orders", "t.>"
LIST = "weft", "topics", "recordings", "ls"
RECORD = "weft", "topics", "record", "t.>", "--dir", "log", "--name", "orders"
REPLAY = "weft", "sub", "--until-caught-up", "t.>"
LOSS = "may have missed messages"
PRIVATE_TMP = "unshare", "--mount", "sh", "-c", 'mount -t tmpfs none /var/tmp && exec "$@"', "sh"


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
    incomplete = first.run(*REPLAY)
    assert incomplete.stdout == "recorded\n"
    assert "has not confirmed" in incomplete.stderr and LOSS not in incomplete.stderr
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


def markers(host):
    return host.run("find", "/var/tmp", "-path", "*/weft-unrecorded-*/*", "-printf", "%f\n").stdout.split()


@pytest.mark.parametrize("outage", ["killed", "starting", "paused", "cut off"])
def test_readers_are_told_if_an_absent_host_has_published_on_their_topics(cluster, network, outage):
    first, second = cluster.up(2, voters=1)
    local = subscribe(second, ">")
    second.run("weft", "pub", "u.a", input="before\n")
    if outage in ("starting", "cut off"):
        network.block((first, second))
    if outage in ("killed", "starting"):
        cluster.kill(second)
    if outage == "starting":
        cluster.start(second)
    if outage == "paused":
        second.member.popen.send_signal(signal.SIGSTOP)
    other = first.start("weft", "topics", "record", "u.>", "--dir", "other", "--name", "other")
    primary = join(first)
    second.run("weft", "pub", "t.a", input="lost\n")
    local.expect("t.a lost\n")
    assert "0000080000000000" in markers(second), "all versions agree on the name"
    other.expect(" as recorder ")
    follower = subscribe(first, "t.>", "--from", "start")
    member = first.start("weft", "sub", "t.>", "--group", "g")
    cluster.kill(second)
    network.block()
    cluster.start(second)
    follower.expect(LOSS)
    member.expect(LOSS)
    eventually(lambda: first.run("weft", "config", "ls", "-n", "weft.recordings").stdout.count("/") == 2,
               "only the views remain")
    assert primary.stop() == 0
    join(first)
    assert first.run(*REPLAY).stderr.count(LOSS) == 1
    assert first.run("weft", "sub", "--until-caught-up", "u.>").stderr == ""


def test_what_was_published_in_an_earlier_outage_is_no_loss(cluster):
    first, second = cluster.up(2, voters=1)
    before = len(markers(second))
    subscribe(second, "t.a")
    cluster.stop(second)
    second.run("weft", "pub", "t.a", input="1\n")
    assert len(markers(second)) > before
    cluster.start(second)
    eventually(lambda: len(markers(second)) <= before)
    cluster.stop(second)
    join(first)
    cluster.start(second)
    eventually(lambda: not unconfirmed(first))
    assert drain(first) == ""


def test_a_weftd_that_resumes_does_not_confirm_its_old_list(cluster):
    first, second = cluster.up(2, voters=1)
    publisher = publish(second, "t.a")
    remote = subscribe(first, "u.a")
    store(second, "u.a", "1\n")
    remote.expect("u.a 1\n")
    second.member.popen.send_signal(signal.SIGSTOP)
    join(first)
    publisher.finish(1, 1)
    with contextlib.suppress(subprocess.TimeoutExpired):  # so that its question is waiting when weftd resumes
        publisher.popen.wait(1)
    second.member.popen.send_signal(signal.SIGCONT)
    assert publisher.wait() != 0 or first.run(*REPLAY).stdout == "1\n"


def test_weftd_leaves_the_marker_for_a_publisher_with_a_private_tmp(cluster, network):
    first, second = cluster.up(2, voters=1)
    subscribe(second, "t.a")
    network.block((first, second))
    join(first)
    second.run(*PRIVATE_TMP, "weft", "pub", "t.a", input="lost\n")
    network.block()
    eventually(lambda: LOSS in first.run(*REPLAY).stderr)


def test_the_packaged_weftd_saves_its_list_where_a_private_tmp_does_not_hide_it(cluster):
    first, second = cluster.up(2, "--grace", "1s", voters=1)
    second.run("sh", "-ec", "mount -t tmpfs none /var/cache; mkdir -m 1777 /var/cache/weft-topics")
    join(first)
    cluster.restart(second)
    eventually(lambda: second.run("find", "/var/cache", "-name", "weft-recordings-*").stdout)
    subscribe(second, ">")
    cluster.stop(second)
    assert second.run(*PRIVATE_TMP, "weft", "pub", "--timeout", "1s", "t.a", input="1\n", check=False).returncode != 0
    record(first, "--name", "other", pattern="u.>", directory="other")
    second.run(*PRIVATE_TMP, "weft", "pub", "u.a", input="lost\n")
    cluster.start(second)
    eventually(lambda: LOSS in first.run("weft", "sub", "--until-caught-up", "u.>").stderr)


def test_creation_fails_if_it_cannot_store_the_unconfirmed_hosts(cluster):
    first, second, third = cluster.up(3, "--election-timeout", "2s")
    cluster.stop(third)
    creator = first.start(*CREATE)
    eventually(lambda: "orders" in second.run("weft", "config", "ls", "-n", "weft.recordings").stdout)
    cluster.kill(second)
    if creator.wait() == 0:  # it has stored them before the kill
        cluster.start(second)
        eventually(lambda: third.name in first.run("weft", "config", "get", "-n", "weft.recordings", "orders/pending",
                                                   check=False).stdout)


def has_primary(host):
    return any(recording["primary"] for recording in ask(host, *LIST[1:]).get("recordings", []))


def pending_key(host):
    """The unconfirmed hosts in this host's copy of the store: "true" until a creator has stored them."""
    return host.run("weft", "config", "get", "--read", "stale", "-n", "weft.recordings", "orders/pending").stdout


def test_a_recorder_is_not_ready_while_the_store_cannot_commit_the_unconfirmed_hosts(cluster):
    first, second, third = cluster.up(3, "--election-timeout", "2s")
    cluster.stop(third)
    recorder = first.start(*RECORD)
    eventually(lambda: has_primary(first))
    cluster.kill(second)
    recorder.expect(" the recording orders")
    time.sleep(2)  # for its commit to time out
    assert " as recorder " not in recorder.stdout or third.name in pending_key(first)
    cluster.start(second)
    recorder.expect(" as recorder ")
    assert third.name in pending_key(first)


def test_a_restarted_recorder_completes_the_creation_that_its_death_has_interrupted(cluster):
    first, second = cluster.up(2, voters=1)
    subscribe(second, "t.a")
    cluster.stop(second)
    recorder = first.start(*RECORD)
    eventually(lambda: has_primary(first))
    recorder.kill()
    first.start(*RECORD).expect(" as recorder ")
    assert second.name in pending_key(first)
    second.run("weft", "pub", "t.a", input="lost\n")
    cluster.start(second)
    eventually(lambda: LOSS in first.run(*REPLAY).stderr)


def grant_recordings(scratch, access):
    (scratch / "rules").write_text(f'rules: [{{users: [{USER}], write: ["topic:t.>"]}}, '
                                   f'{{users: [{USER}], {access}: [config:weft.recordings]}}]')


def test_a_recorder_becomes_ready_with_the_documented_grants_and_a_full_quota(cluster, scratch):
    grant_recordings(scratch, "write")
    first, second = cluster.up(2, "--rules", scratch / "rules", "--allowed-uids", USER, voters=1)
    cluster.stop(second)
    first.run("weft", "config", "limits", "--quota", 1)
    first.start(*NOBODY, *RECORD[1:]).expect(" as recorder ")
    assert second.name in pending_key(first)


def test_a_recorder_says_why_the_store_refuses_its_creation(cluster, scratch):
    grant_recordings(scratch, "write")
    first, second = cluster.up(2, "--rules", scratch / "rules", "--allowed-uids", USER, "--election-timeout", "2s",
                               voters=1)
    cluster.stop(second)
    recorder = first.start(*NOBODY, *RECORD[1:])
    eventually(lambda: has_primary(first))
    grant_recordings(scratch, "read")
    os.kill(first.member.pid, signal.SIGHUP)
    refusal = "is not ready until the store has the confirmations of the recording orders: "
    recorder.expect(refusal)
    assert "weft.recordings" in recorder.stderr.split(refusal)[1] and " as recorder " not in recorder.stdout
    grant_recordings(scratch, "write")
    os.kill(first.member.pid, signal.SIGHUP)
    recorder.expect(" as recorder ")
    assert second.name in pending_key(first) and recorder.stderr.count(refusal) == 1


def test_a_founder_saves_its_list_before_it_admits_its_first_peer(cluster):
    founder, = cluster.up(1, "--grace", "1s")
    cluster.add().run("weft", "join", cluster.token, "--dir", "h2", "--timeout", "50s")
    cluster.kill(founder)
    assert founder.run("weft", "pub", "t.a", input="1\n", check=False).returncode != 0


def test_a_first_join_succeeds_while_the_founder_cannot_save_its_list(cluster, scratch, program):
    stall = scratch / "stall"
    env = {"LD_PRELOAD": str(program("stall_list_save", "-shared", "-fPIC")), "STALL_FILE": str(stall),
           "ASAN_OPTIONS": os.environ.get("ASAN_OPTIONS", "") + ":verify_asan_link_order=0"}
    founder, = cluster.up(1, "--grace", "1s", env=env)
    stall.touch()
    second = cluster.add()
    cluster.start(second, weftd=("true",))  # only `weft join` runs
    founder.member.expect("the save stalls")
    stall.unlink()
    cluster.start(second, weftd=("weftd",))
    cluster.await_ready()
    cluster.kill(founder)
    assert founder.run("weft", "pub", "t.a", input="1\n", check=False).returncode != 0


def test_a_host_that_has_lost_its_markers_reports_a_possible_loss(cluster):
    first, second = cluster.up(2, voters=1)
    subscribe(second, "t.a")
    cluster.stop(second)
    join(first)
    second.run("weft", "pub", "t.a", input="lost\n")
    second.run("sh", "-c", 'for marker in /var/tmp/weft-unrecorded-*/0000080000000000; do rm -r "${marker%/*}"; done')
    cluster.start(second)
    eventually(lambda: LOSS in first.run(*REPLAY).stderr)


def test_creation_outlasts_a_long_lease(cluster, network):
    first, second = cluster.up(2, "--election-timeout", "5s", voters=1)
    subscribe(second, "t.a")
    network.block((first, second))
    first.run(*CREATE)
    second.run("weft", "pub", "t.a", input="lost\n")
    network.block()
    join(first)
    eventually(lambda: LOSS in first.run(*REPLAY).stderr)


def test_a_timeout_that_ends_the_wait_for_a_host_is_a_possible_loss(cluster):
    first, second = cluster.up(2, voters=1)
    cluster.stop(second)
    eventually(lambda: first.run(*CREATE, "--timeout", "3s", check=False).returncode == 0)
    cluster.start(second)
    join(first)
    eventually(lambda: LOSS in first.run(*REPLAY).stderr)


def test_a_legacy_recording_reports_the_loss_too(cluster):
    first, second = hosts = cluster.up(2, voters=1)
    reopen_upgrade(hosts)
    subscribe(second, "t.a")
    cluster.stop(second)
    join(first)
    second.run("weft", "pub", "t.a", input="lost\n")
    cluster.start(second)
    eventually(lambda: LOSS in first.run(*REPLAY).stderr)


def test_a_recording_that_is_created_again_reports_the_loss_too(cluster):
    first, second = cluster.up(2, voters=1)
    recorder = join(first)
    first.run("weft", "topics", "recordings", "end", "orders")
    subscribe(second, "t.a")
    eventually(lambda: second.run("weft", "pub", "--timeout", "1s", "t.a", input="0\n", check=False).returncode == 0)
    cluster.stop(second)
    first.run(*CREATE)
    second.run("weft", "pub", "t.a", input="lost\n")
    cluster.start(second)
    recorder.expect("may lack what a host published")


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
    assert LOSS not in first.run(*REPLAY).stderr
    weft(first, "leave", "--force", second.name)
    eventually(lambda: not unconfirmed(first))
    eventually(lambda: LOSS in first.run(*REPLAY).stderr, "nobody can tell what the removed host has published")


def test_a_host_without_an_overlay_does_not_hold_up_creation(cluster):
    first, second = cluster.up(2, voters=1)
    cluster.restart(second, "--overlay", "off", "--enrollment=")
    second.await_cluster()
    assert "runs no overlay" in second.run(*CREATE).stderr
    is_unconfirmed = "not confirmed by h2" in join(first).stderr
    store(first, "t.a", "1\n")
    done = first.run(*REPLAY)  # what that host publishes is never recorded
    # The host is unconfirmed until a probe finds that it has no overlay. After the creation, that counts as a loss.
    # So does any answer in a new host's first seconds, because it cannot tell whether it has lost markers.
    warnings = done.stderr.splitlines()
    assert done.stdout == "1\n" and (warnings or not is_unconfirmed)
    assert all(LOSS in line or "a host has not confirmed the recording of t.>" in line for line in warnings)


def test_a_recorder_that_cannot_ask_the_hosts_keeps_their_markers_valid(cluster):
    _, second = cluster.up(2, voters=1)
    cluster.restart(second, "--overlay", "off", "--enrollment=")
    assert "runs no overlay" in join(second).stderr
    assert pending_key(second) == "false\n"


@pytest.mark.parametrize("outage", ["stopped", "cut off"])
def test_a_loss_is_reported_also_if_the_creator_could_not_ask_the_hosts(cluster, network, outage):
    first, second, third = cluster.up(3, voters=1)
    subscribe(third, "t.a")
    cluster.restart(second, "--overlay", "off", "--enrollment=")
    second.await_cluster()
    if outage == "stopped":
        cluster.stop(third)
    else:
        network.block((first, third), (second, third))
    assert "runs no overlay" in second.run(*CREATE).stderr
    third.run("weft", "pub", "t.a", input="lost\n")
    assert "0000080000000000" in markers(third), "creation outlasts the host's lease"
    network.block()
    if outage == "stopped":
        cluster.start(third)
    third.await_cluster()
    join(first)
    eventually(lambda: LOSS in first.run(*REPLAY).stderr)
