# SPDX-License-Identifier: Apache-2.0
"""Follows the repair steps in the messages of weft and weftd that test_repair.py does not reach."""
import shutil
from typing import Callable

import pytest

from cluster import Cluster, status, succeed
from harness import eventually
from repair_helpers import (BRIEF, advice, await_healthy, await_hindrance, fake_clock, path_of, readdress, settings,
                            weft, wipe)

pytestmark = pytest.mark.full
STYLES = {
    "windows": lambda text: "\ufeff" + text.replace("\n", "\r\n"),
    "markers": lambda text: f"---\n{text}...\n",
    "indented": lambda text: text.replace("\n", "\n  "),
    "quoted": lambda text: text.partition("\n")[2].replace("name:", '"name" :').replace("zone:", "'zone':"),
}


def test_all_voters_get_new_addresses_at_once(cluster: Cluster) -> None:
    hosts = h1, h2, h3 = cluster.up(3)
    succeed(h1, "config", "set", "key", "kept")
    await_healthy(hosts)
    for number, host in enumerate(hosts, 101):
        cluster.kill(host)
        readdress(host, f"10.77.0.{number}")
    assert cluster.start(h1).wait() != 0
    weft(h1, *advice(h1.member.stderr, "repair"))
    cluster.start(h1)
    await_hindrance(h1, "no leader")
    assert "--server" in weft(h1, "repair", *BRIEF, status=5).stderr
    for host in h2, h3:
        weft(host, "repair", "--server", f"{h1.address}:7000")
        cluster.start(host)
    await_healthy(hosts)
    assert succeed(h3, "config", "get", "key") == "kept\n"


def test_linked_settings_get_a_new_address_by_hand(cluster: Cluster) -> None:
    host, = cluster.up(1)
    cluster.stop(host)
    target = settings(host).rename(cluster.directory / "managed.yaml")
    settings(host).symlink_to(target)
    readdress(host, "10.77.0.101")
    assert "change 10.77.0.1 to 10.77.0.101" in weft(host, "repair", status=1).stderr
    target.write_text(target.read_text().replace("10.77.0.1", "10.77.0.101"))
    cluster.start(host)
    await_healthy([host])


@pytest.mark.parametrize("style", STYLES.values(), ids=STYLES)
def test_a_host_with_a_new_disk_joins_with_its_edited_settings(cluster: Cluster, style: Callable[[str], str]) -> None:
    hosts = h1, h2 = cluster.up(2, voters=1)
    cluster.kill(h2)
    shutil.rmtree(cluster.directory / "h2/data")
    text = settings(h2).read_text().replace("share:", "zone: b # rack\nshare:")
    weft(h1, *advice(weft(h2, "join", cluster.token, status=4).stderr, "leave"))
    settings(h2).write_text(text, encoding="utf-16")
    assert "UTF-16 to UTF-8" in weft(h2, "join", cluster.token, status=1).stderr
    settings(h2).write_text("{" + ",\n".join(line for line in text.splitlines() if "#" not in line) + "}")
    assert "no braces" in weft(h2, "join", cluster.token, status=1).stderr
    settings(h2).write_text(style(text))
    weft(h2, "join", cluster.token)
    assert "b # rack" in settings(h2).read_text()
    cluster.start(h2)
    await_healthy(hosts)


@pytest.mark.parametrize("name", ["tls.key", "tls.crt"])
def test_a_host_with_damaged_credentials_joins_again(cluster: Cluster, name: str) -> None:
    hosts = h1, h2 = cluster.up(2, voters=1)
    cluster.kill(h2)
    (path_of(h2, "tls_dir") / name).write_text("")
    said = weft(h2, *advice(weft(h2, "repair", status=3).stderr, "leave")).stdout
    weft(h1, *advice(said, "leave"))
    cluster.start(h2)
    await_healthy(hosts)


def test_lost_seeds_and_settings_are_replaced(cluster: Cluster) -> None:
    hosts = _, h2 = cluster.up(2, voters=1)
    cluster.stop(h2)
    files = [path_of(h2, "tls_dir") / name for name in ("servers", "cluster")]
    for path in files:
        path.write_text("")
    assert "start weftd" in weft(h2, "repair", status=1).stderr
    cluster.start(h2)
    eventually(lambda: all(path.read_text() for path in files))
    weft(h2, "repair")

    settings(h2).unlink()
    weft(h2, *advice(weft(h2, "join", cluster.token, status=3).stderr, "leave"))
    cluster.start(h2)
    await_healthy(hosts)

    cluster.kill(h2)
    shutil.rmtree(path_of(h2, "tls_dir"))
    weft(h2, "leave", "--force")
    assert not settings(h2).exists()


def test_a_revoked_host_joins_again(cluster: Cluster) -> None:
    hosts = h1, h2 = cluster.up(2, voters=1)
    cluster.pki("revoke", path_of(h2, "tls_dir") / "tls.crt", "--ca", path_of(h1, "tls_dir"))
    said = weft(h2, *advice(await_hindrance(h2, "is revoked: run"), "repair"), status=4).stdout
    weft(h1, *advice(said, "leave"))
    weft(h2, *advice(weft(h2, "repair", status=4).stdout, "leave"))
    cluster.start(h2)
    await_healthy(hosts)


def test_a_host_that_a_recovered_cluster_has_removed_is_not_told_to_recover(cluster: Cluster) -> None:
    hosts = h1, h2, h3 = cluster.up(3, voters=1)
    for host in h3, h2, h1:
        cluster.kill(host)
    wipe(h3)
    said = h1.run("weft", "raft", "recover", "--yes", path_of(h1, "data_dir")).stdout
    cluster.start(h1)
    h1.await_cluster()
    weft(h2, *advice(said, "repair"))
    weft(h1, "leave", "h3")
    refused = weft(h3, "repair", status=4)
    assert "does not know this host" in refused.stdout and "--recover" not in refused.stderr
    weft(h3, *advice(refused.stdout, "leave"))
    for host in h2, h3:
        cluster.start(host)
    cluster.await_ready()
    assert len({status(host)["group"] for host in hosts}) == 1


def test_a_copy_that_runs_joins_under_its_own_name(cluster: Cluster) -> None:
    _, h2 = cluster.up(2, voters=1)
    copy = cluster.add()
    shutil.copytree(settings(h2).parent, settings(copy).parent)
    settings(copy).write_text(settings(h2).read_text().replace("/h2/", "/h3/").replace(h2.address, copy.address))
    cluster.start(copy)
    said = weft(copy, *advice(await_hindrance(copy, "copy"), "repair"), status=4).stdout
    weft(copy, *advice(said, "leave"))
    cluster.start(copy)
    cluster.await_ready()


@pytest.mark.parametrize("kept", ["old", "new"])
def test_a_member_with_changes_that_its_leader_lacks_drops_or_keeps_them(cluster: Cluster, kept: str) -> None:
    h1, h2 = cluster.up(2, voters=1)
    data = path_of(h1, "data_dir")
    succeed(h2, "config", "set", "key", "old")
    cluster.stop(h1)
    copy = shutil.copytree(data, cluster.directory / "copy")
    cluster.start(h1)
    for value in *range(5), "new":
        succeed(h2, "config", "set", "key", value)
    succeed(h2, "raft", "snapshot")
    for host in h2, h1:
        cluster.stop(host)
    shutil.rmtree(data)
    copy.rename(data)
    cluster.start(h1)
    h1.await_cluster()
    cluster.restart(h1)  # for a later term than h2 has seen
    cluster.start(h2).expect("has committed changes that its leader")
    h2.member.wait()
    if kept == "new":
        cluster.stop(h1)
        h2.run("weft", *advice(h2.member.stderr, "raft recover"), "--yes", path_of(h2, "data_dir"))
    else:
        weft(h2, *advice(h2.member.stderr, "repair"))
    cluster.start(h2)
    assert succeed(h2, "config", "get", "key") == f"{kept}\n"


def test_a_host_moves_to_another_cluster(cluster: Cluster) -> None:
    _, h2 = cluster.up(2, voters=1)
    other, cluster.token = cluster.add(), None
    cluster.start(other)
    weft(h2, *advice(weft(h2, "join", cluster.token, status=4).stderr, "leave"))
    weft(h2, "join", cluster.token)
    cluster.start(h2)
    await_healthy([other, h2])


def test_a_cluster_whose_ca_is_not_valid_yet_is_founded_again(cluster: Cluster) -> None:
    hosts = h1, h2 = cluster.create(2, voters=1, security="enrolled")
    cluster.start(h1)
    h1.await_cluster()
    tls = path_of(h1, "tls_dir")
    h1.run("openssl", "x509", "-in", tls / "ca.crt", "-signkey", tls / "ca.key", "-days", 1, "-out", "future.crt",
           env=fake_clock("+2d"))
    shutil.copy(cluster.directory / "future.crt", tls / "ca.crt")
    cluster.restart(h1)
    said = weft(h2, "join", weft(h1, "token", "create").stdout.strip(), status=1).stderr
    weft(h1, *advice(said, "leave"))
    cluster.token = None
    for host in hosts:
        cluster.start(host)
    await_healthy(hosts)


def test_a_member_that_raft_has_removed_joins_with_a_new_log(cluster: Cluster) -> None:
    hosts = h1, h2 = cluster.up(2, voters=1)
    succeed(h1, "raft", "remove", "h2")
    await_hindrance(h2, "removed")
    weft(h2, *advice(weft(h2, "repair", *BRIEF, status=1).stderr, "repair"), *BRIEF)
    cluster.start(h2)
    await_healthy(hosts)
