# SPDX-License-Identifier: Apache-2.0
"""`weft status`, `top`, the metrics and `weft leave` agree on a cluster's health; and `weft upgrade`."""
import signal

import pytest

from cache_helpers import counter, limit
from cluster import Cluster, ask, status, succeed
from harness import Host, Process, eventually
from repair_helpers import BRIEF, advice, await_healthy, await_pins_reported, path_of, pin, weft
from replay_helpers import record


def start_leave(asker: Host, host: Host) -> Process:
    return asker.start("weft", "leave", host.name, "--dir", asker.name, "--timeout", "50s")


def test_the_last_copy_of_a_pin_survives_a_crash_and_keeps_its_host_from_leaving(cluster: Cluster) -> None:
    hosts = h1, h2 = cluster.up(2, "--cache-budget", "16M", "--cache-dir-budget", "16M", voters=1)
    model = "m" * (10 << 20)
    filler = h1.run("weft", "cache", "put", "-", "--pin", input="f" * len(model)).stdout.strip()
    succeed(h1, "cache", "pin", "--memory", "--wait", filler)
    h2.run("weft", "cache", "put", "-", "--name", "model", "--pin", "--wait", input=model)
    eventually(lambda: "needed    h2 has the last copy of 1" in succeed(h1, "status"))
    assert "the last copy" in weft(h1, "leave", "h2", status=4).stderr
    assert "has the last copy" in weft(h2, "leave", status=1).stderr
    assert "may have the last copy" in weft(h1, "leave", "h2", status=4).stderr
    assert "may have the last copy" in weft(h2, "leave", status=4).stderr

    cluster.start(h2)
    succeed(h1, "cache", "rm", filler)
    await_healthy(hosts)
    eventually(lambda: [need["host"] for need in status(h1)["needs"]] == ["h2"])
    weft(h2, "leave")
    cluster.kill(h1)
    cluster.start(h1)
    assert succeed(h1, "cache", "get", "model") == model


def test_an_unnamed_pin_of_a_dead_host_is_given_up_only_by_force(cluster: Cluster) -> None:
    h1, h2 = cluster.up(2, voters=1)
    blob = pin(h2, "model")
    assert "has the last copy" in weft(h1, "leave", "H2", status=4).stderr
    weft(h1, "leave", "h9", status=3)
    cluster.kill(h2)
    assert "are lost" in weft(h1, *advice(weft(h1, "leave", "h2", status=4).stderr, "leave h2")).stderr
    assert "move the files" in weft(h2, "leave", status=4).stderr
    (path_of(h2, "data_dir") / f"cache/{blob}.blob").rename(cluster.directory / "saved")
    weft(h2, "leave")
    assert succeed(h1, "cache", "put", "saved").strip() == blob


@pytest.mark.full
def test_a_dead_host_is_needed_for_an_inherited_pin_but_not_for_one_that_has_ended(cluster: Cluster) -> None:
    h1, h2, h3 = cluster.up(3, voters=1)
    blob = pin(h3, "model")
    succeed(h2, "cache", "get", blob)  # a host that has a copy inherits the pin
    weft(h3, "leave")
    cluster.kill(h2)
    assert "pinned there" in weft(h1, "leave", "h2", status=4).stderr
    cluster.start(h2)
    succeed(h2, "cache", "pin", "--undo", blob)
    await_pins_reported(h2, False)
    cluster.kill(h2)
    weft(h1, "leave", "h2")


@pytest.mark.full
@pytest.mark.parametrize("option", ["--cache-share=16MiB --cache-dir-budget=16MiB", "--cache=off"])
def test_a_pin_that_weftd_has_not_loaded_keeps_its_host_from_leaving(cluster: Cluster, option: str) -> None:
    h1, h2 = cluster.up(2, voters=1)
    content = "x" * (20 << 20)
    blob = pin(h2, content)
    cluster.restart(h2, *option.split(), how=signal.SIGKILL)
    for asker in h1, h2:
        assert "`weft leave h2 --force`" in weft(asker, "leave", "h2", "--timeout", "3s", status=5).stderr
    h2.options = h1.options
    cluster.restart(h2, how=signal.SIGKILL)
    weft(h2, "leave")
    assert succeed(h1, "cache", "get", blob) == content


@pytest.mark.full
@pytest.mark.parametrize("by_voter, statuses", [(True, [0, 4]), (False, [0, 0])])
def test_hosts_that_leave_at_once_do_not_count_on_each_other(cluster: Cluster, by_voter: bool, statuses: list) -> None:
    voter, *leaving = cluster.up(3, voters=1)
    blob, = {pin(host, "model") for host in leaving}
    askers = [voter, voter] if by_voter else leaving
    voter.member.popen.send_signal(signal.SIGSTOP)  # so that the requests arrive together
    commands = list(map(start_leave, askers, leaving))
    eventually(lambda: voter.run("ss", "-Htn", "sport = :7000").stdout.count("ESTAB") >= 2)
    voter.member.popen.send_signal(signal.SIGCONT)
    assert sorted(command.wait() for command in commands) == statuses
    assert succeed(voter, "cache", "get", blob) == "model"


@pytest.mark.full
def test_two_of_three_voters_leave_at_once(cluster: Cluster) -> None:
    *leaving, last = cluster.up(3)
    blob, = {pin(host, "model") for host in leaving}
    commands = list(map(start_leave, leaving, leaving))
    assert [command.wait() for command in commands] == [0, 0]
    await_healthy([last])
    assert succeed(last, "cache", "get", blob) == "model"


@pytest.mark.full
def test_a_host_that_has_left_is_not_expected_to_take_copies(cluster: Cluster) -> None:
    h1, _, h3 = cluster.up(3, voters=1)
    weft(h3, "leave")
    for name in "abcdef":  # the name decides which hosts come first
        h1.run("weft", "cache", "put", "-", "--name", name, "--copies", 2, "--wait", input=name)


@pytest.mark.full
def test_only_one_of_the_last_two_recorders_leaves(cluster: Cluster) -> None:
    voter, *leaving = cluster.up(3, voters=1)
    for host in leaving:
        record(host, "--name", "orders", directory=f"{host.name}-log")
    voter.run("weft", "pub", "--timeout", "50s", "t.new", input="kept\n")
    eventually(lambda: (seen := status(voter))["state"] == "healthy" and not seen["needs"])
    commands = list(map(start_leave, leaving, leaving))
    assert sorted(command.wait() for command in commands) == [0, 4]


@pytest.mark.full
def test_a_voter_without_a_cache_knows_the_last_copy_and_cannot_take_it(cluster: Cluster) -> None:
    h1, h2 = cluster.up(2, voters=1, host_options={"h1": ["--cache=off"]})
    blob = pin(h2, "model")
    assert "has the last copy" in weft(h1, "leave", "h2", status=4).stderr
    assert "has the last copy" in weft(h2, "leave", status=1).stderr
    cluster.start(h2)
    await_healthy([h1, h2])
    weft(h1, "leave")
    assert succeed(h2, "cache", "get", blob) == "model"


@pytest.mark.full
@pytest.mark.parametrize("event", ["pin", "removal", "interruption"])
def test_a_hand_over_that_is_out_of_date_is_repeated(cluster: Cluster, event: str) -> None:
    h1, h2, h3 = cluster.up(3, voters=1, host_options={"h3": ["--cache=off"]})
    blobs = [pin(h2, "x" * (30 << 20))]
    limit(h2, "8mbit")
    command = start_leave(h2, h2)
    eventually(lambda: counter(h1, "reserved_bytes"))
    if event == "pin":
        blobs.append(pin(h2, "late"))
    elif event == "removal":
        weft(h1, "leave", "h3", "--force")
    else:
        command.kill()
        assert "repeat `weft leave h2`" in weft(h1, "leave", "h3", *BRIEF, status=4).stderr
    h2.run("tc", "qdisc", "del", "dev", "eth0", "root")
    assert command.wait() != 0 and h2.member.wait() == 0
    assert "start weftd" in (command.stderr or weft(h2, "leave", "h2", status=4).stderr)
    cluster.start(h2)
    h2.await_cluster()
    weft(h2, "leave")
    assert all(ask(h1, "cache", "stat", blob)["pinned"] for blob in blobs)


@pytest.mark.full
def test_a_stopped_host_hands_its_replicated_data_over_again(cluster: Cluster) -> None:
    h1, h2 = cluster.up(2, voters=1)
    succeed(h2, "state", "set", "zone", "east")
    cluster.stop(h2)
    cluster.kill(h1)
    (path_of(h1, "data_dir") / "replicated-data").unlink()
    cluster.start(h1)
    assert "start weftd" in weft(h2, "leave", status=4).stderr
    cluster.start(h2)
    await_healthy([h1, h2])
    weft(h2, "leave")
    assert "east" in succeed(h1, "state", "get", "zone")


@pytest.mark.full
def test_a_first_pin_is_confirmed_once_the_voters_know_of_it(cluster: Cluster) -> None:
    h1, h2 = cluster.up(2, voters=1)
    h2.run("nft", "add table ip t; add chain ip t c { type filter hook output priority 0; }; "
           "add rule ip t c tcp dport 7000 numgen inc mod 1000 0 drop")  # delays the report by a retransmission
    pin(h2, "model")
    cluster.kill(h2)
    assert "pinned there" in weft(h1, "leave", "h2", status=4).stderr


@pytest.mark.full
def test_a_recorder_on_another_host_lets_a_host_leave(cluster: Cluster) -> None:
    hosts = h1, h2 = cluster.up(2, voters=1)
    first = record(h2, "--name", "orders", directory="h2-log")
    h1.run("weft", "pub", "--timeout", "50s", "t.new", input="kept\n")
    assert "start a recorder on another host" in weft(h2, "leave", status=4).stderr
    record(h1, "--name", "orders", directory="h1-log")
    await_healthy(hosts)
    weft(h2, "leave")
    first.kill()
    succeed(h1, "topics", "recordings", "forget", "orders", first.stdout.split()[-1])
    await_healthy([h1])
    assert succeed(h1, "sub", "--from", "start", "--count", 1, "t.new") == "kept\n"


@pytest.mark.full
def test_a_recording_without_enough_recorders_degrades_the_cluster(cluster: Cluster) -> None:
    hosts = h1, h2 = cluster.up(2, "--http", 9470, voters=1)
    recorders = [record(host, "--name", "orders", "--copies", 2, directory=f"{host.name}-log") for host in hosts]
    await_healthy(hosts)
    forced = advice(weft(h2, "leave", status=4).stderr, "leave")
    recorders[1].kill()
    eventually(lambda: "recording orders has fewer working recorders" in succeed(h1, "status"))
    assert status(h1)["state"] == ask(h1, "top", "-n", 1)["state"] == "degraded"
    eventually(lambda: "recording orders has fewer" in succeed(h2, "top", "-n", 1))
    eventually(lambda: succeed(h1, "stats", "--prometheus", "weft_cluster_degraded").endswith(" 1\n"))
    cluster.kill(h2)
    assert "are lost" in weft(h1, *forced).stderr
    succeed(h1, "topics", "recordings", "end", "orders")
    await_healthy([h1])


@pytest.mark.full
def test_a_removed_host_and_a_certificate_that_renews_itself_are_no_problems(cluster: Cluster) -> None:
    h1, h2 = cluster.up(2, "--certificate-lifetime", "5m", voters=1)
    cluster.kill(h2)
    eventually(lambda: "h2 is dead" in succeed(h1, "top", "-n", 1))
    weft(h1, "leave", "h2")
    eventually(lambda: not {"member", "certificate"} & {each["kind"] for each in ask(h1, "top", "-n", 1)["problems"]})


def test_an_upgrade_is_finished_only_when_all_hosts_answer(cluster: Cluster) -> None:
    h1, h2 = cluster.up(2, voters=1)
    assert status(h2)["upgrade"]["finished"]
    succeed(h1, "config", "set", "-n", "weft", "upgrade/format", 3)
    finish = advice(succeed(h1, "status"), "upgrade")
    cluster.stop(h2)
    assert "no answer from h2" in h1.run("weft", *finish, check=False).stderr
    assert not status(h1)["upgrade"]["finished"]
    cluster.start(h2)
    succeed(h1, *finish)
    assert "is finished" in succeed(h2, "upgrade", "status")
