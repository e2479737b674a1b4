# SPDX-License-Identifier: Apache-2.0
"""`weft repair` and `weft leave` check their result, and leave the host as it was if they refuse."""
import json
import os
import re
import shutil
from subprocess import CompletedProcess

import pytest

from cluster import Cluster, status, succeed
from harness import Host, eventually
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


def test_a_refused_leave_starts_the_unit_again(cluster: Cluster) -> None:
    _, h2 = cluster.up(2, voters=1, host_options={"h1": ("--cache-budget", "4MiB")})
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
def test_voters_that_return_after_a_recovery_stop_serving(cluster: Cluster) -> None:
    hosts = h1, h2, h3 = cluster.up(3)
    await_healthy(hosts)
    eventually(lambda: h3.address in (path_of(h1, "tls_dir") / "servers").read_text())
    for host in hosts:
        cluster.kill(host)
    weft(h3, "repair", "--recover", *BRIEF)
    h3.run("ip", "rule", "add", "ipproto", "udp", "blackhole")  # so that only `weft repair` can find out
    for host in hosts:
        cluster.start(host)
    succeed(h3, "config", "set", "key", "kept")
    succeed(h1, "config", "set", "key", "lost")
    assert "recovered without" in weft(h1, "repair", status=4).stdout
    h3.run("ip", "rule", "del", "ipproto", "udp", "blackhole")
    for host in h1, h2:
        await_hindrance(host, "left out of a recovery")
    assert status(h3)["state"] == "degraded"

    for host in hosts:
        cluster.kill(host)
    assert "--server" in weft(h2, "repair", status=4).stdout
    cluster.start(h1).expect("left out of a recovery")
    cluster.stop(h1)
    cluster.start(h3)
    h3.await_cluster()
    for host in h1, h2:
        weft(host, *advice(weft(host, "repair", status=4).stderr, "repair"))
        cluster.start(host)
    await_healthy(hosts)
    assert succeed(h1, "config", "get", "key") == "kept\n"


@pytest.mark.full
def test_a_recovery_by_hand_fences_the_old_voter_but_an_old_copy_fences_nobody(cluster: Cluster) -> None:
    h1, h2 = cluster.up(2, voters=1, security="key")
    for host in h1, h2:
        cluster.kill(host)
    data = cluster.directory / "h2-data"
    copy = shutil.copytree(data, cluster.directory / "copy")
    h2.run("weft", "raft", "recover", "--yes", data)
    cluster.start(h2)
    cluster.start(h1).expect("left out of a recovery")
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
