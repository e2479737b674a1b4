# SPDX-License-Identifier: Apache-2.0
"""No long-running command waits in silence for its cluster (docs/operate/cluster.md)."""
import subprocess
from pathlib import Path

import pytest

from cluster import ask
from harness import eventually

COMMANDS = ["config watch", "registry watch name", "registry wait absent", "registry register name -- sleep 600",
            "state watch key", "members --watch", "events tail", "service logs s --follow", "work serve jobs -- true",
            "work submit other --lines", "work submit idle --fast x", "top", "barrier stage --count 2",
            *["lock job --doubt 5m -- sleep 600", "elect boss --doubt 5m -- sleep 600"] * 2]


def test_commands_report_an_outage_resume_and_exit_when_the_cluster_is_replaced(host):
    def weftd(directory):
        return host.weftd("--founders", 1, "--grace", "10m", "--data-dir", directory)

    def start(line):
        own, dashes, command = line.partition(" -- ")
        return host.start("weft", *f"{own} --timeout 5m{dashes}{command}".split(), stdin=subprocess.PIPE)

    member = weftd("old")
    host.await_cluster()
    commands = [start(line) for line in COMMANDS]
    subscriber = host.start("weft", "sub", "news", "--verbose")
    subscriber.expect("subscribed")
    for command in commands:
        eventually(lambda: "view" in Path(f"/proc/{command.pid}/maps").read_text(), "a connection")
    eventually(lambda: host.run("weft", "registry", "ls").stdout.count("default/") == 6, "all registrations")
    member.kill()
    subscriber.expect("weftd has gone")
    for command in commands:
        command.expect("waiting for the cluster")
    member = weftd("old")
    for command in commands:
        command.expect("available again")
    member.kill()
    weftd("new")
    for command in commands:
        assert command.wait() in (1, 4, 5)
        assert any(word in command.stderr.splitlines()[-1] for word in ("replaced", "founded anew", "was lost"))
    host.run("weft", "pub", "news", "--wait", 1, "--timeout", "1m", input="resumed\n")
    subscriber.expect("resumed")


def test_a_cache_watch_reports_an_outage(cluster, scratch):
    host, = cluster.up(1, voters=1)
    (scratch / "blob").write_text("content")
    blob = host.run("weft", "cache", "put", "blob", "--name", "model", "--timeout", "60s").stdout.strip()
    watch = host.start("weft", "cache", "watch", "model")
    watch.expect(blob)
    cluster.kill(host)
    watch.expect("waiting for the cache")


@pytest.mark.full
def test_a_submission_outlasts_the_end_of_its_session(cluster, network):
    leader, remote = cluster.up(2, voters=1)
    submitter = remote.start("weft", "work", "submit", "jobs", "--lines", stdin=subprocess.PIPE, bufsize=0)
    submitter.popen.stdin.write(b"before\n")
    eventually(lambda: submitter.stdout)
    remote.start("weft", "registry", "register", "witness", "--timeout", "60s", "--", "sleep", 600)
    eventually(lambda: "witness" in leader.run("weft", "registry", "ls").stdout)
    network.block((leader, remote))
    submitter.popen.stdin.write(b"during\n")
    eventually(lambda: "witness" not in leader.run("weft", "registry", "ls", check=False).stdout, "expired sessions")
    network.block()
    eventually(lambda: ask(leader, "work", "status", "jobs").get("waiting") == 2)
    submitter.popen.stdin.close()
    assert submitter.wait() == 0
