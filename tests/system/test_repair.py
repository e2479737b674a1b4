# SPDX-License-Identifier: Apache-2.0
"""A host's identity, and `weft repair`. The tests take the steps that the messages give."""
import json
import re
import shutil
from pathlib import Path

import pytest

from cluster import Cluster, status, succeed
from harness import SOURCE, eventually
from repair_helpers import (BRIEF, advice, await_healthy, await_hindrance, damage, fake_clock, path_of, pin, readdress,
                            settings, weft, wipe)


def test_a_lost_or_damaged_log_is_replaced_from_the_same_cluster(cluster: Cluster) -> None:
    hosts = h1, h2, h3 = cluster.up(3)
    succeed(h1, "config", "set", "key", "kept")
    assert json.loads(weft(h1, "repair", "--json").stdout)["steps"] == []

    # The first host, as version 0.3.0 leaves it.
    cluster.stop(h1)
    wipe(h1)
    (path_of(h1, "tls_dir") / "cluster").unlink()
    cluster.start(h1, "--founders", 1)
    await_healthy(hosts)

    cluster.stop(h2)
    damage(h2)
    assert cluster.start(h2).wait() == 1
    command, data = advice(h2.member.stderr, "repair"), path_of(h2, "data_dir")
    before = sorted(data.iterdir())
    assert "would     set Raft's log aside" in weft(h2, *command, "--dry-run").stdout
    assert sorted(data.iterdir()) == before
    aside = Path(json.loads(weft(h2, *command, "--json").stdout)["set_aside"])
    assert {path.name for path in before if path.suffix == ".wal"} <= {path.name for path in aside.iterdir()}
    cluster.start(h2)
    await_healthy(hosts)

    wipe(h3)
    succeed(h1, "config", "set", "other", 1)
    weft(h3, *advice(await_hindrance(h3, "acknowledges no writes"), "repair"))
    h3.member.wait()
    cluster.start(h3)
    assert succeed(h3, "config", "get", "key") == "kept\n"


@pytest.mark.full
def test_the_only_log_is_kept_and_a_backup_brings_the_cluster_back(cluster: Cluster) -> None:
    hosts = h1, h2 = cluster.up(2, voters=1)
    succeed(h1, "config", "set", "key", "kept")
    succeed(h1, "backup", "backup")
    cluster.stop(h1)
    damage(h1)
    weft(h1, *advice(weft(h1, "repair", *BRIEF, status=5).stderr, "repair --discard"), *BRIEF)
    cluster.start(h1)
    await_hindrance(h1, "weft repair")
    assert "start weftd" not in weft(h1, "repair", "--discard-log", *BRIEF).stdout
    said = h1.run("weft", "restore", "backup", "--name", "h1", "--data-dir", path_of(h1, "data_dir")).stdout
    cluster.start(h1)
    h1.await_cluster()
    weft(h2, "repair", status=4)
    weft(h2, *advice(said, "repair"))
    cluster.start(h2)
    await_healthy(hosts)
    assert succeed(h2, "config", "get", "key") == "kept\n"


@pytest.mark.full
def test_a_mirror_joins_under_its_name_after_a_restore_with_a_new_ca(cluster: Cluster) -> None:
    hosts = h1, mirror = cluster.up(2, voters=1, mirrors=1)
    succeed(h1, "config", "get", "-n", "weft", "mirrors/h2")
    succeed(h1, "backup", "backup")
    data_dir = path_of(h1, "data_dir")
    for host in hosts:
        weft(host, "leave", "--force")
    data_dir.parent.mkdir(parents=True, exist_ok=True)
    h1.run("weft", "restore", "backup", "--name", "h1", "--data-dir", data_dir)
    cluster.token = None
    for host in hosts:
        cluster.start(host)
    await_healthy(hosts)


@pytest.mark.full
def test_survivors_follow_a_recovery_unless_they_have_newer_changes(cluster: Cluster) -> None:
    hosts = h1, h2, h3, behind = cluster.up(4)
    assert "second one" in weft(h1, "repair", "--recover", status=4).stderr
    cluster.stop(behind)
    succeed(h1, "config", "set", "key", "kept")
    cluster.stop(h1)
    succeed(h2, "config", "set", "key", "lost")
    for host in h2, h3:
        cluster.kill(host)
    wipe(h3)
    cluster.start(h1)
    await_hindrance(h1, "no leader")
    warning = weft(h1, *advice(weft(h1, "repair", *BRIEF, status=5).stderr, "repair --recover"), *BRIEF).stderr
    assert "LOST" in warning
    cluster.start(h1)
    h1.await_cluster()

    assert "recovered without" in weft(behind, "join", cluster.token, status=4).stderr
    assert "another cluster" in weft(behind, "leave", *BRIEF, status=5).stderr
    weft(behind, *advice(warning, "repair"))
    weft(h2, *advice(weft(h2, "repair", status=4).stderr, "repair"))
    cluster.start(h3)
    weft(h3, *advice(await_hindrance(h3, "another cluster"), "repair"))
    for host in h2, h3, behind:
        cluster.start(host)
    await_healthy(hosts)
    assert succeed(h2, "config", "get", "key") == "kept\n"


def test_commands_follow_edited_settings_and_a_new_address(cluster: Cluster) -> None:
    h1, h2 = cluster.up(2, voters=1)
    cluster.stop(h1)
    disk = (cluster.directory / "h1/data").rename(cluster.directory / "disk")
    assert "weft repair" in weft(h1, "init", status=4).stderr
    edited = settings(h1).read_text().replace("h1/data", "disk") + "# near 10.77.0.11\nzone: a\n"
    settings(h1).write_text(edited)
    (disk / "store/notes").touch()
    assert "already" in weft(h1, "init", *BRIEF).stdout and settings(h1).read_text() == edited
    readdress(h1, "10.77.0.101")
    weft(h1, *advice(weft(h1, "init", status=4).stderr, "repair"))
    assert settings(h1).read_text() == edited.replace("10.77.0.1:", "10.77.0.101:")
    cluster.start(h1)
    eventually(lambda: "10.77.0.101" in (path_of(h2, "tls_dir") / "cluster").read_text(), "current seeds")

    # h2 loses its credentials, and keeps what its operator has written.
    cluster.kill(h2)
    shutil.rmtree(cluster.directory / "h2/data")
    settings(h2).write_text(settings(h2).read_text() + "zone: b # rack\n")
    weft(h1, *advice(weft(h2, "repair", status=3).stderr, "leave"))
    weft(h2, "join", weft(h1, "token", "create").stdout.strip())
    assert "zone: b # rack\n" in settings(h2).read_text()
    cluster.start(h2)
    h2.await_cluster()
    weft(h1, "leave", "--force")
    assert [path.name for path in disk.rglob("*") if path.is_file()] == ["notes"]


@pytest.mark.full
def test_a_copy_and_a_removed_host_are_told_how_to_join(cluster: Cluster) -> None:
    h1, h2 = cluster.up(2, voters=1)
    copy = cluster.add()
    shutil.copytree(settings(h2).parent, settings(copy).parent)
    settings(copy).write_text(settings(h2).read_text().replace("/h2/", "/h3/"))
    assert "a copy of h2" in weft(copy, "repair", status=4).stdout
    weft(copy, "leave", status=4)
    weft(copy, *advice(weft(copy, "join", cluster.token, status=4).stderr, "leave"))
    cluster.start(copy)
    copy.await_cluster()

    cluster.kill(h2)
    weft(h1, "leave", "h2")
    cluster.start(h2)
    said = weft(h2, *advice(await_hindrance(h2, "is revoked: run"), "repair"), status=4).stdout
    weft(h2, *advice(said, "leave"))
    cluster.start(h2)
    h2.await_cluster()


@pytest.mark.full
def test_a_mirror_outlives_its_first_seed_and_joins_no_other_cluster(cluster: Cluster) -> None:
    h1, _, _, mirror = cluster.up(4, mirrors=1)
    saved = path_of(mirror, "tls_dir") / "cluster"
    cluster.stop(mirror)
    wipe(mirror)
    own = saved.read_text()
    settings(mirror).write_text(re.sub("discovery.*", "", settings(mirror).read_text()))
    shutil.copy(SOURCE / "tests/system/cluster-file-v1.json", saved)
    cluster.start(mirror)
    await_hindrance(mirror, "another cluster")
    cluster.kill(h1)
    saved.write_text(own)
    cluster.restart(mirror)
    assert status(mirror)["is_mirror"]


@pytest.mark.full
def test_a_member_that_was_set_up_by_hand_is_repaired_on_request(cluster: Cluster) -> None:
    _, h2 = hosts = cluster.up(2, voters=1, security="key")
    repair = "weft", "repair", "--data-dir", "h2-data"
    assert "stop weftd" in h2.run(*repair, "--discard-log", check=False).stderr
    cluster.stop(h2)
    (cluster.directory / "h2-data/identity").write_text("damaged")
    h2.run(*repair, *advice(h2.run(*repair, check=False).stderr, "repair --discard")[1:])
    cluster.start(h2)
    await_healthy(hosts)


def test_a_voter_outlives_the_only_host_that_the_rules_let_administer(cluster: Cluster) -> None:
    h1, h2, h3 = cluster.up(3)
    rules = {"rules": [{"certificates": ["h1"], "write": ["config:*"]}, {"certificates": ["*"], "write": ["config:a"]}]}
    h1.run("weft", "access", "apply", "-", "--timeout", "50s", input=json.dumps(rules))
    assert "may not write" in h2.run("weft", "raft", "remove", "h1", "--timeout", "50s", check=False).stderr
    cluster.kill(h1)
    eventually(lambda: any(each["silent_ns"] for each in status(h2)["members"]), "h1 is silent")
    weft(h2, "leave", "h1")
    succeed(h2, "access", "remove")
    succeed(h3, "config", "set", "key", 1)
    for action in "remove a dead host", "replace them":
        assert f"overrides the access rules to {action}" in h2.member.stderr + h3.member.stderr


def test_a_cluster_works_after_its_first_clock_is_set_back(cluster: Cluster) -> None:
    h1, h2 = cluster.create(2, voters=1, security="enrolled")
    init = "weft", "init", "--dir", "h1", "--json"
    assert "clock" in h1.run(*init, env=fake_clock("-30y"), check=False).stderr
    cluster.token = json.loads(h1.run(*init, env=fake_clock("+2d")).stdout)["token"]
    for host in h1, h2:
        cluster.start(host)
        host.await_cluster()


def test_a_dead_mirror_stays_in_the_roster_until_it_leaves(cluster: Cluster) -> None:
    h1, dead, leaving = cluster.up(3, voters=1, mirrors=2)
    succeed(h1, "config", "get", "-n", "weft", "mirrors/h2")
    weft(leaving, "leave")
    await_healthy([h1, dead])

    def versions():
        return [name for name in ("h1", "h2", "h3")
                if f"versions/{name}" in succeed(h1, "config", "ls", "-n", "weft.enrollment", "versions/")]
    eventually(lambda: versions() == ["h1", "h2"], "the roster has the versions")
    cluster.kill(dead)
    cluster.restart(h1)
    for _ in range(2):  # the second time as version 0.4.0 leaves it
        seen = status(h1)
        assert seen["state"] == "degraded" and [each["name"] for each in seen["mirrors"]] == ["h2"]
        assert "h2" in seen["upgrade"]["unanswered"] and seen["mirrors"][0]["version"] == seen["version"]
        h1.run("weft", "config", "delete", "-n", "weft", "mirrors/h2", check=False)
    assert "mirrors/" not in succeed(h1, "config", "ls", "-n", "weft")
    weft(h1, "leave", "h2")
    await_healthy([h1])
    eventually(lambda: versions() == ["h1"], "the roster forgets the version")


@pytest.mark.full
def test_a_role_survives_a_new_disk_and_the_return_of_the_old_one(cluster: Cluster) -> None:
    hosts = h1, _, voter, learner, client = cluster.up(5)
    succeed(h1, "raft", "add", "--role", "client", client.name)

    def roles() -> dict[str, str]:
        await_healthy(hosts)
        return {each["name"]: each["role"] for each in status(h1)["members"]}
    before, data = roles(), path_of(voter, "data_dir")
    for host in voter, client:
        cluster.kill(host)
        path_of(host, "data_dir").rename(cluster.directory / f"{host.name}-disk")
        cluster.start(host)
    assert roles() == before
    cluster.kill(voter)
    shutil.rmtree(data)
    (cluster.directory / "h3-disk").rename(data)
    assert "earlier disk" in weft(voter, "repair").stdout
    cluster.start(voter)
    assert roles() == before and "has received the CA's key" not in learner.member.stderr


def test_a_host_without_credentials_brings_its_blobs_back_to_its_own_cluster_only(cluster: Cluster) -> None:
    h1, h2 = cluster.up(2, voters=1)
    blob = pin(h2, "weights")
    cluster.kill(h2)
    shutil.rmtree(path_of(h2, "tls_dir"))
    weft(h1, "leave", "h2", "--force")
    token, cluster.token = cluster.token, None
    cluster.start(cluster.add())
    assert "another cluster" in weft(h2, "join", cluster.token, status=4).stderr
    weft(h2, "join", token)
    cluster.start(h2)
    await_healthy([h1, h2])
    assert succeed(h1, "cache", "get", blob) == "weights"
