# SPDX-License-Identifier: Apache-2.0
"""What a member does and says when its data directory is lost, or its quota is full."""
import json

import pytest

from harness import eventually


def status(host, *options):
    return json.loads(host.run("weft", "status", "--json", *options, check=False).stdout or "{}")


def takes(host, *arguments):
    return host.run("weft", "config", "set", *arguments, check=False).returncode == 0


def test_a_member_acknowledges_nothing_while_its_directory_is_mounted_over(host, scratch):
    data = scratch / "data"
    member = host.weftd("--founders", 1, "--data-dir", data)
    host.await_cluster()
    assert takes(host, "before", "1")
    assert status(host)["disk_error"] is None

    host.run("mount", "-t", "tmpfs", "none", data)
    member.expect(f"error storage files are lost: the data directory {data} was replaced or mounted over")
    assert not takes(host, "during", "1", "--timeout", "300ms")
    eventually(lambda: status(host)["state"] == "unavailable")
    assert "mounted over" in status(host)["disk_error"]
    assert "mounted over" in host.run("weft", "status", check=False).stdout

    host.run("umount", data)
    assert takes(host, "after", "1", "--timeout", "30s")
    eventually(lambda: status(host)["state"] == "healthy")


def test_the_others_go_on_when_the_leader_loses_its_directory(host):
    names = {"m1", "m2", "m3"}
    members = {name: host.weftd("--name", name, "--founders", 3, "--data-dir", name, "--discovery", "static m1 m2 m3")
               for name in names}
    eventually(lambda: status(host).get("failure_tolerance") == 1)
    lost = status(host)["leader"]
    host.run("rm", "-rf", lost)
    assert takes(host, "key", "1", "--timeout", "30s")

    def handed_over():
        now = status(host, "--member", lost)
        health = {member["name"]: member["health"] for member in now["members"]}
        return now["leader"] in names - {lost} and health[lost] == "disk failing" and now["state"] == "degraded"
    eventually(handed_over)
    assert "was removed" in status(host, "--member", lost)["disk_error"]
    assert takes(host, "key", "2", "--timeout", "30s")
    assert members[lost].stop() == 0


@pytest.mark.parametrize("remedy", [["delete", "first"], ["limits", "--quota", "1M"]], ids=["delete", "raise"])
def test_a_full_quota_shows_and_clears(host, remedy):
    member = host.weftd("--founders", 1)
    host.await_cluster()
    host.run("weft", "config", "limits", "--quota", "10000")
    assert not takes(host, "huge", "x" * 20000)
    assert takes(host, "first", "x" * 7000)
    assert not takes(host, "second", "x" * 4000, "--dry-run")
    assert (status(host)["quota_full"], status(host)["state"]) == (False, "healthy")

    assert not takes(host, "second", "x" * 4000)
    assert takes(host, "small", "1")
    full = status(host)
    assert (full["quota_full"], full["quota_bytes"], full["state"]) == (True, 10000, "degraded")
    assert 7000 < full["used_bytes"] < 8000
    assert "quota     full" in host.run("weft", "status").stdout
    member.expect("warn member the quota is full")

    host.run("weft", "config", *remedy)
    assert (status(host)["quota_full"], status(host)["state"]) == (False, "healthy")
    member.expect("info member the quota has room again")


@pytest.mark.full
def test_a_fragmented_store_refuses_what_would_make_it_grow(host):
    def put(sizes, *options, member="m1"):
        text = "".join(f"{key}: {'x' * size}\n" for key, size in sizes.items())
        return host.run("weft", "config", "import", "-", "--batch", "--timeout", "60s", "--member", member, *options,
                        input=text, check=False)

    def get(key, member):
        return host.run("weft", "config", "get", key, "--member", member, "--timeout", "60s", check=False)

    def start(name):
        return host.weftd("--name", name, "--founders", 3, "--data-dir", name, "--discovery", "static m1 m2 m3")

    members = {name: start(name) for name in ("m1", "m2", "m3")}
    eventually(lambda: status(host).get("failure_tolerance") == 1)
    host.run("weft", "config", "limits", "--keep", "1K")
    scattered = {f"k{number:02}-small": 100 for number in range(40)}
    assert put({**scattered, **{f"k{number:02}-large": 400000 for number in range(40)}}).returncode == 0
    assert put(scattered, "--prune", "--force").returncode == 0
    for number in range(3):  # the history releases the deleted values during later commands
        assert takes(host, "turn", number)
    assert put({"huge": 900000}).returncode == 0
    host.run("weft", "config", "limits", "--quota", "4M")

    refused = put({"second": 900000})
    assert refused.returncode != 0 and "is fragmented" in refused.stderr
    assert [get("second", name).returncode for name in members] == [3, 3, 3]
    assert put({"fits": 300000}).returncode == 0
    host.run("weft", "raft", "snapshot", "--member", "m1", "--timeout", "60s")
    assert members["m1"].stop() == 0
    start("m1")
    eventually(lambda: get("fits", "m1").returncode == 0)

    # The other members are still fragmented, but they apply what m1 has accepted.
    assert "is fragmented" in put({"second": 900000}, member="m2").stderr
    assert put({"second": 900000}).returncode == 0
    assert [get("second", name).stdout.count("x") for name in members] == [900000] * 3


@pytest.mark.ci
def test_a_member_serves_while_it_cannot_store_a_snapshot_and_stores_it_later(host, scratch):
    options = "--founders", 1, "--data-dir", "data"
    member = host.weftd(*options)
    host.await_cluster()
    obstacles = [scratch / f"data/{number:012}.draft" for number in range(200)]  # the names of new snapshots
    for obstacle in obstacles:
        obstacle.mkdir()
    assert host.run("weft", "raft", "snapshot", "--timeout", "3s", check=False).returncode != 0
    member.expect("cannot store its snapshot")
    eventually(lambda: "cannot store a snapshot" in host.run("weft", "top", "-n", 1, "--json", check=False).stdout)
    assert takes(host, "key", "kept", "--timeout", "30s")

    for obstacle in obstacles:
        obstacle.rmdir()
    member.expect("a snapshot of entry")
    member.kill()
    host.weftd(*options)
    host.await_cluster()
    assert host.run("weft", "config", "get", "key").stdout == "kept\n"


@pytest.mark.ci
def test_a_directory_is_refused_under_other_names_and_stays_usable(host):
    options = "--founders", 1, "--data-dir", "data"
    member = host.weftd(*options)
    host.await_cluster()
    assert takes(host, "key", "kept", "--timeout", "30s") and member.stop() == 0
    for option in "--name", "--cluster":
        other = host.weftd(*options, option, "other")
        assert other.wait() != 0 and f"is the directory of member {host.name} of cluster weft" in other.stderr
    host.weftd(*options)
    host.await_cluster()
    assert host.run("weft", "config", "get", "key").stdout == "kept\n"


@pytest.mark.ci
def test_a_member_without_a_directory_gets_no_vote_and_no_leadership(host):
    host.weftd("--name", "m1", "--founders", 1, "--data-dir", "data")
    host.weftd("--name", "m2", "--discovery", "static m1").expect("is ready")
    for command, cause in ((("add", "m2", "--role", "voter"), "m2 has no data directory"),
                           (("transfer", "m2"), "m2 has no vote"), (("transfer", "m3"), "no member is named m3")):
        done = host.run("weft", "raft", *command, "--timeout", "30s", check=False)
        assert done.returncode != 0 and cause in done.stderr, done.stderr
    assert status(host)["leader"] == "m1"


@pytest.mark.parametrize("seeds", [(), ("--discovery", "static absent")], ids=["no seed", "silent seed"])
def test_a_lone_founder_with_an_empty_disk_warns_of_silent_seeds(host, seeds):
    member = host.weftd("--founders", 1, "--data-dir", "data", *seeds)
    member.expect("is serving")
    assert ("founded a cluster although seeds have not answered" in member.stderr) == bool(seeds)
