# SPDX-License-Identifier: Apache-2.0
"""What an operator needs for an upgrade: versions, and whether a restart or a rollback is safe; and finding weftd."""
import json
import signal

import pytest

from cluster import ask, status, succeed
from harness import eventually


def test_versions_and_the_safety_of_a_restart_and_a_rollback_are_shown(cluster):
    hosts = first, _, third, mirror = cluster.up(4, mirrors=1)
    version = first.run("weftd", "--version").stdout.split()[1]
    expected = {host.name: version for host in hosts}

    def by_name(members, field):
        return {member["name"]: member.get(field) for member in members}

    def listed(field):
        now = status(first)
        return by_name(now["members"] + now["mirrors"], field)
    eventually(lambda: listed("version") == expected, "the versions in the status")
    assert by_name(ask(mirror, "members")["members"], "version") == expected
    eventually(lambda: by_name(ask(first, "top", "-n", 1)["members"], "version") == expected, "the overview")
    assert version in succeed(first, "members")
    assert f'version="{version}"' in succeed(first, "stats", "--prometheus", "weft_daemon_info")

    eventually(lambda: "any one host can be restarted now" in succeed(first, "status"), "a safe restart")
    eventually(lambda: status(first)["can_roll_back"], "a safe rollback")

    assert "rollback" not in succeed(first, "status")
    succeed(first, "config", "set", "-n", "weft", "upgrade/format", 3)  # as during an upgrade
    cluster.kill(third)
    eventually(lambda: "may not be safe: no answer from h3\n" in succeed(first, "status"), "an unknown host")
    assert status(first)["can_roll_back"] is None
    first.run("weft", "state", "set", "flag", 1)
    eventually(lambda: "rollback  to 0.2.0 is not safe: h1: data_dir" in succeed(first, "status"), "a newer format")
    eventually(lambda: listed("can_restart") == {"h1": False, "h2": False, "h3": True, "h4": True}, "an unsafe restart")
    assert not status(first)["can_restart"]
    eventually(lambda: "could leave 1 of 3 voters" in succeed(first, "status"), "the reason")


def test_a_rollback_is_not_safe_if_another_host_or_a_recording_needs_this_version(cluster):
    first, second = cluster.up(2, voters=1)

    def expect(obstacle):
        eventually(lambda: status(first)["rollback_obstacles"] == [obstacle], obstacle)
        assert status(first)["can_roll_back"] is False
    cluster.restart(second, "--cache-dir", "cache")
    eventually(lambda: status(first)["can_roll_back"], "a safe rollback")
    cluster.restart(second, "--cache-dir-budget", "1GiB")
    expect("h2: the setting cache_dir_budget is newer")
    first.run("weft", "cache", "put", "-", "--name", "model", "--copies", 2, "--wait", input="data")
    eventually(lambda: "h2: cache_dir has an index in a newer format" in status(first)["rollback_obstacles"])
    first.start("weft", "topics", "record", "orders", "--dir", "log", "--name", "orders")
    eventually(lambda: "the cluster has named recordings" in status(first)["rollback_obstacles"])


def test_a_rollback_is_not_safe_after_any_recorder_or_a_sparse_file(cluster):
    host, _ = cluster.up(2, voters=1)
    (cluster.directory / "tree").mkdir()
    with open(cluster.directory / "tree/image", "wb") as image:
        image.write(b"data")
        image.truncate(64 << 20)
    host.run("weft", "cache", "put", "tree", "--expand")
    eventually(lambda: status(host)["can_roll_back"], "a safe rollback")
    eventually(lambda: "full size" not in host.run("weft", "cache", "put", "tree").stderr, "a sparse file")
    recorder = host.start("weft", "topics", "record", "orders", "--dir", "log")
    eventually(lambda: len(status(host)["rollback_obstacles"] or ()) == 2, "both obstacles")
    recorder.stop()
    cluster.restart(host)
    succeed(host, "config", "set", "-n", "weft", "upgrade/format", 3)  # as during an upgrade
    eventually(lambda: "a recorder" in succeed(host, "status") and "sparse files" in succeed(host, "status"))
    for marker in cluster.directory.glob("h1-data/had-*"):
        marker.unlink()
    eventually(lambda: status(host)["can_roll_back"], "a safe rollback")


@pytest.mark.ci
def test_a_rollback_marker_is_synced_to_disk(cluster):
    host, = cluster.up(1, voters=1)
    tracer = host.start("strace", "--follow-forks", "--decode-fds=path", "--trace=fsync", "--output", "trace",
                        "--attach", host.member.pid)
    tracer.expect("attached")
    host.start("weft", "topics", "record", "orders", "--dir", "log")
    eventually(lambda: "h1-data>" in (cluster.directory / "trace").read_text().partition("/had-recorder>")[2],
               "the file and then its directory are synced")
    tracer.stop(signal.SIGINT)


def test_commands_find_a_runtime_directory_in_run_and_name_any_other(host):
    host.run("mount", "-t", "tmpfs", "-o", "mode=755", "run", "/run")
    for directory in "/run/fabric", "/run/deeper/weft":
        host.run("mkdir", "-p", "-m", "700", directory)
        weftd = host.weftd("--founders", 1, "--runtime-dir", directory)
        eventually(lambda: host.run("weft", "status", env={"WEFT_RUNTIME_DIR": directory}, check=False).returncode == 0)
        advice = f"set WEFT_RUNTIME_DIR={directory}"
        if directory == "/run/fabric":
            assert json.loads(host.run("weft", "status", "--json").stdout)["phase"] == "serving"
            succeed(host, "cache", "ls")
        for command in ("status", "--timeout", "200ms"), ("cache", "ls"), ("pub", "news"):
            env = {"WEFT_RUNTIME_DIR": ""} if directory == "/run/fabric" else {}
            assert advice in host.run("weft", *command, env=env, input="", check=False).stderr, command
        assert weftd.stop() == 0
