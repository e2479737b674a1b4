# SPDX-License-Identifier: Apache-2.0
"""`weft repair` and `weft leave` check their result, and leave the host as it was if they refuse."""
import contextlib
import json
import os
import re
import shutil
import signal
from collections.abc import Iterator
from pathlib import Path
from subprocess import CompletedProcess

import pytest

from cluster import Cluster, status, succeed
from harness import Host, Network, eventually
from repair_helpers import (BRIEF, advice, await_healthy, await_hindrance, damage, path_of, pin, readdress, settings,
                            weft)

# The files `enabled` and `active` are the unit's state. It starts if weftd can.
SYSTEMCTL = """#!/bin/sh
[ "$2" != enable ] || touch enabled
case $2 in
is-*) test -e "${2#is-}" ;;
disable) rm -f enabled ;;
stop) rm -f active ;;
*) weftd --config /etc/weft/weftd.yaml --preflight 2>/dev/null && touch active ;;
esac
"""


def under_systemd(host: Host, *command: str) -> CompletedProcess[str]:
    """Runs weft without --dir, with a private /etc and /var/lib, and a mock of systemctl."""
    etc = host.directory / "etc"
    (etc / "weft").mkdir(parents=True, exist_ok=True)
    shutil.copy(settings(host), etc / "weft")
    (etc / "passwd").write_text("weft:x:0:0::/:/bin/false\n")
    (etc / "systemctl").write_text(SYSTEMCTL)
    os.chmod(etc / "systemctl", 0o755)
    script = 'mount -t tmpfs none /var/lib && mount --bind etc /etc && PATH=/etc:$PATH exec weft "$@"'
    return host.run("unshare", "--mount", "sh", "-c", script, "-", *command, "--timeout", "40s", check=False)


def unit(host: Host) -> set[str]:
    return {state for state in ("enabled", "active") if (host.directory / state).exists()}


@contextlib.contextmanager
def blocked_udp(host: Host, match: str = "") -> Iterator[None]:
    chain = f"type filter hook input priority 0; {match} ip protocol udp drop;"
    host.run("nft", f"table ip block {{ chain c {{ {chain} }}; }}")
    yield
    host.run("nft", "delete table ip block")


def test_repair_fails_and_changes_nothing_while_weftd_cannot_start(cluster: Cluster) -> None:
    _, h2 = cluster.up(2, voters=1)
    blob = pin(h2, "weights")
    succeed(h2, "state", "set", "flag", 1)
    cluster.stop(h2)
    index, = path_of(h2, "data_dir").rglob("*.index")
    intact, before = index.read_bytes(), settings(h2).read_text()
    index.write_bytes(bytes(len(intact)))
    failed = under_systemd(h2, "repair")
    assert failed.returncode == 1 and index.name in failed.stderr and not unit(h2)
    damage(h2)
    readdress(h2, "10.77.0.102")
    assert index.name in weft(h2, "repair", status=1).stderr
    assert settings(h2).read_text() == before and not list(path_of(h2, "data_dir").glob("set-aside-*"))
    index.write_bytes(intact)
    files = {path: path.read_bytes() for path in (index, path_of(h2, "data_dir") / "replicated-data")}
    weft(h2, "repair")
    assert files == {path: path.read_bytes() for path in files}
    cluster.start(h2)
    assert succeed(h2, "cache", "get", "--local", blob) == "weights"


def test_repair_restores_the_address_if_it_cannot_save_the_seeds(cluster: Cluster) -> None:
    _, h2 = cluster.up(2, voters=1)
    cluster.stop(h2)
    before = settings(h2).read_text()
    readdress(h2, "10.77.0.102")
    script = 'mount --bind "$0" "$0" && exec weft repair --dir h2 --timeout 40s'  # a mount point cannot be replaced
    failed = h2.run("unshare", "--mount", "sh", "-c", script, path_of(h2, "tls_dir") / "servers", check=False)
    assert failed.returncode != 0 and "previous address" in failed.stderr and settings(h2).read_text() == before


def test_join_checks_the_cores_to_dedicate(cluster: Cluster, network: Network) -> None:
    cluster.up(1, voters=1)
    refused = network.host().run("weft", "join", cluster.token, "--dir", "new", "--dedicate-cores=16",
                                 env={"HWLOC_SYNTHETIC": "core:4 pu:1"}, check=False)
    assert refused.returncode != 0 and "too few CPUs" in refused.stderr


def test_a_refused_leave_starts_the_unit_again(cluster: Cluster) -> None:
    _, h2 = cluster.up(2, voters=1, host_options={"h1": ("--cache-budget", "4MiB", "--cache-dir", "")})
    pin(h2, "x" * (8 << 20))
    for state in "enabled", "active":
        (h2.directory / state).touch()
    refused = under_systemd(h2, "leave")
    assert refused.returncode != 0 and "started again" in refused.stderr and unit(h2) == {"enabled", "active"}


@pytest.mark.full
def test_a_host_does_not_move_to_a_nic_that_reaches_no_voter(cluster: Cluster) -> None:
    hosts = _, h2 = cluster.up(2, voters=1)
    before = settings(h2).read_text()
    h2.run("ip", "-batch", "-", input="link add mgmt type veth peer name far\nlink set far up\nlink set mgmt up\n"
           "address add 192.168.9.2/24 dev mgmt\nroute replace default dev mgmt\n")
    assert "but not at 192.168.9.2" in weft(h2, "repair", "--nic", "mgmt", status=5).stderr
    await_healthy(hosts)
    cluster.stop(h2)
    h2.run("ip", "address", "flush", "dev", "eth0")
    forced = advice(weft(h2, "repair", status=5).stderr, "repair")
    assert "to 192.168.9.2" in weft(h2, *forced, "--dry-run").stdout and settings(h2).read_text() == before


@pytest.mark.full
def test_a_host_does_not_move_to_an_address_whose_udp_is_blocked(cluster: Cluster) -> None:
    hosts = h1, h2 = cluster.up(2, voters=1)
    cluster.stop(h2)
    before = settings(h2).read_text()
    readdress(h2, "10.77.0.102")
    with blocked_udp(h1):
        assert "on the way there" in weft(h2, "repair", status=5).stderr
    with blocked_udp(h2, "udp sport != 7000"):  # like a stateful firewall, it lets the replies in
        assert "on the way to this host" in weft(h2, "repair", status=5).stderr
    assert settings(h2).read_text() == before
    weft(h2, "repair")
    cluster.start(h2)
    await_healthy(hosts)


@pytest.mark.full
def test_udp_is_checked_with_a_voter_that_has_no_leader(cluster: Cluster) -> None:
    hosts = h1, h2, h3 = cluster.up(3)
    await_healthy(hosts)
    eventually(lambda: all(each.address in (path_of(h3, "tls_dir") / name).read_text()
                           for each in hosts for name in ("servers", "cluster")))
    for host in h2, h3:
        cluster.kill(host)
    readdress(h3, "10.77.0.103")
    with blocked_udp(h1):
        assert "on the way there" in weft(h3, "repair", *BRIEF, status=5).stderr
        named = "repair", "--server", f"{h1.address}:7000", "--dry-run", *BRIEF
        assert "on the way there" in weft(h3, *named, status=5).stderr
        saved = path_of(h3, "tls_dir") / "cluster"
        text = saved.read_text()
        saved.write_text(text.replace(f":{h1.address}:", ":10.77.0.201:"))  # as if h1 used kernel bypass
        assert "to 10.77.0.103" in weft(h3, *named).stdout
        saved.write_text(text)
    weft(h3, "repair", *BRIEF)


def kill_and_sort_by_log(cluster: Cluster, data_dirs: dict[Host, Path]) -> list[Host]:
    """The host with the newest log comes last."""
    def position(host: Host) -> tuple[int, int]:
        log = json.loads(host.run("weft", "raft", "inspect", "--json", data_dirs[host]).stdout)
        return log["last_term"], log["last_index"]
    for host in data_dirs:
        host.member.popen.send_signal(signal.SIGSTOP)  # so that no election begins
    for host in data_dirs:
        cluster.kill(host)
    return sorted(data_dirs, key=position)


def refuses_writes(host: Host) -> bool:
    return host.run("weft", "config", "set", "key", "split", "--timeout", "2s", check=False).returncode != 0


def undo_fencing(cluster: Cluster, hosts: list[Host], pattern: str) -> None:
    for host in hosts:
        cluster.kill(host)
        for marker in path_of(host, "data_dir").glob(pattern):
            marker.unlink()
    for host in hosts:
        cluster.start(host)


@pytest.mark.full
def test_a_mistaken_recovery_stops_the_majority_and_can_be_undone(cluster: Cluster) -> None:
    hosts = h1, h2, h3 = cluster.up(3)
    await_healthy(hosts)
    eventually(lambda: h3.address in (path_of(h1, "tls_dir") / "servers").read_text())
    cluster.kill(h3)
    succeed(h1, "config", "set", "key", "kept")
    h3.run("weft", "raft", "recover", "--yes", path_of(h3, "data_dir"))
    cluster.start(h3)
    succeed(h3, "config", "set", "key", "lost")
    for host in h1, h2:
        await_hindrance(host, "left out of a recovery")
        assert refuses_writes(host)
    assert "to keep this host's history" in weft(h1, "repair", status=4).stderr

    cluster.stop(h3)
    undo_fencing(cluster, [h1, h2], "superseded-*")
    succeed(h1, "config", "set", "other", 1)
    weft(h3, "repair", "--discard-log", "--server", path_of(h1, "enrollment"))
    cluster.start(h3)
    await_healthy(hosts)
    assert succeed(h3, "config", "get", "key") == "kept\n"


@pytest.mark.full
def test_voters_that_return_after_a_recovery_stay_offline(cluster: Cluster) -> None:
    hosts = cluster.up(3)
    await_healthy(hosts)
    eventually(lambda: all(each.address in (path_of(host, "tls_dir") / "servers").read_text()
                           for host in hosts for each in hosts))
    first, second, recovered = kill_and_sort_by_log(cluster, {host: path_of(host, "data_dir") for host in hosts})
    weft(recovered, "repair", "--recover", *BRIEF)
    cluster.start(recovered)
    succeed(recovered, "config", "set", "key", "kept")
    for host in first, second:
        cluster.start(host)
        await_hindrance(host, "left out of a recovery")
    assert status(recovered)["state"] == "degraded"

    for host in hosts:
        cluster.kill(host)
    assert "--server" in weft(second, "repair", status=4).stdout
    cluster.start(first).expect("left out of a recovery")
    cluster.stop(first)
    cluster.start(recovered)
    recovered.await_cluster()
    for host in first, second:
        weft(host, "repair")
        cluster.start(host)
    await_healthy(hosts)
    assert succeed(first, "config", "get", "key") == "kept\n"


@pytest.mark.full
def test_a_recovery_with_a_full_quota_keeps_assigned_roles(cluster: Cluster) -> None:
    hosts = recovered, lost, also_lost, *clients = cluster.up(5)
    for host in clients:
        succeed(recovered, "raft", "add", "--role", "client", host.name)
    eventually(lambda: succeed(recovered, "config", "ls", "-n", "weft.enrollment", "roles/").count("roles/") == 2)
    succeed(recovered, "config", "set", "filler", "x" * 70000)
    succeed(recovered, "config", "limits", "--quota", "64K")
    for host in hosts:
        cluster.kill(host)
    weft(recovered, "repair", "--recover", *BRIEF)
    cluster.start(recovered)
    recovered.await_cluster()
    for host in clients:
        weft(host, "repair", "--discard-log")
        cluster.start(host)
    for host in lost, also_lost:
        weft(recovered, "leave", host.name, "--force")
    eventually(lambda: [each["health"] for each in status(recovered)["members"]] == ["well"] * 3)
    assert sorted(each["role"] for each in status(recovered)["members"]) == ["client", "client", "voter"]
    assert not any((path_of(host, "tls_dir") / "ca.key").exists() for host in clients)


def recover_and_remove_the_others(cluster: Cluster) -> list[Host]:
    """Only the last host runs afterwards."""
    hosts = first, second, recovered = cluster.up(3)
    await_healthy(hosts)
    eventually(lambda: all(each.address in (path_of(host, "tls_dir") / "servers").read_text()
                           for host in hosts for each in hosts))
    succeed(first, "config", "set", "key", "old")
    for host in hosts:
        cluster.kill(host)
    weft(recovered, "repair", "--recover", *BRIEF)
    cluster.start(recovered)
    succeed(recovered, "config", "set", "key", "new")
    for host in first, second:
        weft(recovered, "leave", host.name, "--force")
    return hosts


@pytest.mark.full
def test_removed_voters_stop_when_they_reach_the_recovered_cluster_and_that_can_be_undone(cluster: Cluster) -> None:
    hosts = first, second, recovered = recover_and_remove_the_others(cluster)
    with blocked_udp(recovered):
        for host in first, second:
            cluster.start(host)
        succeed(first, "config", "set", "other", 1)
        assert json.loads(weft(first, "repair", "--json", status=4).stdout)["fault"] == "removed"
    for host in first, second:
        await_hindrance(host, "is revoked")
        assert refuses_writes(host)
    assert "weft leave --force" in weft(first, "repair", status=4).stdout
    assert succeed(recovered, "config", "get", "key") == "new\n"

    for host in hosts:
        cluster.kill(host)
    group = json.loads((path_of(first, "tls_dir") / "cluster").read_text())["group"]
    assert (path_of(first, "data_dir") / f"revoked-{group}").read_bytes() == b""  # the name is the stored format
    assert "delete revoked-*" in weft(second, "repair", status=4).stdout
    for host in first, second:
        cluster.start(host).expect("is revoked")
    assert refuses_writes(first)

    weft(recovered, "leave", "--force")
    undo_fencing(cluster, [first, second], "revoked-*")
    assert succeed(first, "config", "get", "key") == "old\n"
    weft(first, "leave", recovered.name, "--force")
    cluster.start(recovered)
    await_healthy(hosts)
    assert succeed(recovered, "config", "get", "other") == "1\n"


@pytest.mark.full
def test_revoked_voters_that_were_set_up_by_hand_stop_until_they_have_new_certificates(cluster: Cluster) -> None:
    hosts = first, second, recovered = cluster.up(3, security="tls")
    await_healthy(hosts)
    for host in hosts:
        cluster.kill(host)
    recovered.run("weft", "raft", "recover", "--yes", "h3-data")
    for host in first, second:
        cluster.pki("revoke", f"{host.name}/tls.crt", "--ca", "ca")
    shutil.copy(cluster.directory / "ca/ca.crl", cluster.directory / "h3")
    cluster.start(recovered).expect("is serving")
    for host in first, second:
        cluster.start(host).expect("is revoked")
    assert refuses_writes(first)
    cluster.stop(recovered)
    for host in first, second:
        cluster.kill(host)
        cluster.start(host).expect("is revoked")
    assert refuses_writes(first)
    for host in first, second:
        cluster.pki("issue", host.name, "--member", "--ca", "ca", "--out", host.name)
    succeed(first, "config", "set", "key", 1)
    assert not list(cluster.directory.glob("h[12]-data/revoked-*"))  # or a return to earlier files would stop them


@pytest.mark.full
def test_a_voter_that_has_given_up_enrollment_serves_again_with_a_new_certificate(cluster: Cluster) -> None:
    host, = cluster.up(1)
    tls, ca = path_of(host, "tls_dir"), cluster.directory / "offline"
    cluster.stop(host)
    settings(host).write_text(re.sub("^enrollment: .*\n", "", settings(host).read_text(), flags=re.MULTILINE))
    shutil.copytree(tls, ca)
    (tls / "ca.key").unlink()
    cluster.start(host)
    succeed(host, "config", "delete", "-n", "weft.enrollment", f"servers/{host.name}")

    cluster.pki("revoke", tls / "tls.crt", "--ca", ca)
    shutil.copy(ca / "ca.crl", tls)
    await_hindrance(host, "its certificate is revoked")
    assert refuses_writes(host)
    cluster.pki("issue", host.name, "--member", "--ca", ca, "--out", tls)
    succeed(host, "config", "set", "key", 1)
    cluster.stop(host)
    cluster.start(host)
    succeed(host, "config", "set", "key", 2)


@pytest.mark.full
def test_a_recovery_by_hand_fences_an_old_voter(cluster: Cluster) -> None:
    hosts = cluster.up(3, security="key")
    await_healthy(hosts)
    data_dirs = {host: cluster.directory / f"{host.name}-data" for host in hosts}
    old, _, recovered = kill_and_sort_by_log(cluster, data_dirs)
    recovered.run("weft", "raft", "recover", "--yes", data_dirs[recovered])
    cluster.start(recovered)
    cluster.start(old).expect("left out of a recovery")


@pytest.mark.full
def test_a_recovered_learner_fences_the_only_voter_and_its_old_copy_fences_nobody(cluster: Cluster) -> None:
    h1, h2 = cluster.up(2, voters=1, security="key")
    for host in h1, h2:
        cluster.kill(host)
    data = cluster.directory / "h2-data"
    copy = shutil.copytree(data, cluster.directory / "copy")
    h2.run("weft", "raft", "recover", "--yes", data)
    cluster.start(h2)
    cluster.start(h1).expect("left out of a recovery")
    assert refuses_writes(h1)
    cluster.kill(h1)
    cluster.founders = [h2]
    h3 = cluster.join("--role", "voter")
    succeed(h3, "raft", "add", "--role", "learner", "h2")
    cluster.kill(h2)
    shutil.rmtree(data)
    copy.rename(data)
    cluster.start(h2)
    eventually(lambda: json.loads(h2.run("weft", "status", "--json", check=False).stdout or "{}").get("refused", 0) > 9)
    succeed(h3, "config", "set", "key", 1)


def test_only_lines_for_the_journal_have_priorities(cluster: Cluster) -> None:
    host = cluster.add()
    script = 'exec 3>&2; JOURNAL_STREAM=$(stat -Lc %d:%i /dev/fd/$0) exec weftd --founders 1 "$@"'
    assert host.run("sh", "-c", script, 3, "--role", "x", check=False).stderr.startswith("<3>weftd: ")
    assert host.run("sh", "-c", script, 0, "--role", "x", check=False).stderr.startswith("weftd: ")
    member = host.start("sh", "-c", script, 3)
    member.expect("is serving")
    assert set(re.findall(r"^(.*)\d{4}-\S+Z (\w+)", member.stderr, re.MULTILINE)) == {("<4>", "warn"), ("<6>", "info")}
