# SPDX-License-Identifier: Apache-2.0
"""Options and output that all commands share."""
import datetime
import json
import re

import pytest

from harness import eventually


def test_help_is_grouped_and_begins_with_the_first_steps(host):
    groups = host.run("weft", "--help").stdout.split("\n\n")[1:-1]
    assert groups[0].startswith("Getting started:\n  up ")
    assert all(2 < len(group.splitlines()) < 10 for group in groups)


def test_output_has_one_spelling_and_keeps_the_others(host, scratch):
    (scratch / "in.csv").write_text("2024-03-13,1\n2024-03-14,2\n")
    host.run("weft", "pki", "init", "ca")
    for command, old in ("analyze in.csv", "--svg"), ("pki issue a --ca ca", "--o"):
        for option in "--output", "-o", old:
            path = scratch / (command[0] + option)
            host.run("weft", *command.split(), option, path)
            assert path.exists()


def test_send_waits_until_its_timeout(host):
    assert host.run("weft", "send", "--timeout", "100ms", "absent", check=False).returncode == 1
    assert "NET:ADDRESS" in host.run("weft", "send", "--t", "junk", "absent", check=False).stderr


@pytest.mark.full
def test_scope_since_and_times(cluster):
    first, second = cluster.up(2, voters=1)

    def weft(*words, **options):
        return first.run("weft", *words, env={"TZ": "JST-9"}, **options)
    for host in first, second:
        record = {"fingerprint": host.name * 8, "service": "é\tb", "message": host.name}
        host.run("weft", "events", "emit", "weft.error", json.dumps(record))
        host.run("weft", "events", "emit", "mine")
        host.run("weft", "config", "set", host.name * 8, "1")
    eventually(lambda: "h2" * 8 in weft("errors").stdout)
    time = weft("events", "query", "weft.error", "--host", "h2").stdout.split()[0]
    in_tokyo = datetime.datetime.fromisoformat(time[:-1]) + datetime.timedelta(hours=9)

    def hosts(command, *options):
        return re.findall(r"(h\d){8}", weft(*command.split(), *options).stdout)
    for command in "errors", "events query weft.error":
        assert hosts(command, "--local") == ["h1"] and hosts(command, "--all-hosts") == ["h1", "h2"]
    for command in "errors", "events query weft.error", "config history":
        assert hosts(command, "--since", time) == hosts(command, "--since", f"{in_tokyo.isoformat()}+09:00") == ["h2"]
        assert hosts(command, "--since", "3600") == ["h1", "h2"]
    for command in "advise", "trace":
        weft(command, "--since", time)
    for wrong in time[:-1], "2030-02-30T00:00:00Z", "1710338700":
        assert weft("errors", "--since", wrong, check=False).returncode == 2
    for command in "stats", "top":
        assert "not both" in weft(command, "--local", "--all-hosts", check=False).stderr

    heading, _, row = weft("errors").stdout.splitlines()
    assert row.index(time[:19] + "Z") == heading.index("FIRST") and row.index("é\\x09b") == heading.index("SERVICE")
    assert row.index("h2 (") == heading.index("ERROR")
    clock = weft("events", "query", "mine").stdout[11:19] + "Z"
    eventually(lambda: clock in weft("top", "-n", 1, "-i", "10ms").stdout)


def test_follow_and_duration(cluster, scratch):
    host, = cluster.up(1, voters=1)
    (scratch / "blob").write_text("x")
    blob = host.run("weft", "cache", "put", "blob").stdout.strip()
    changes = {"config history --f 1": ("config set k new", "new"), "state get k": ("state set k new", "new"),
               "events query k --since 1h": ("events emit k new", "new"),
               "cache name k": (f"cache name k {blob}", blob)}
    for command, (change, text) in changes.items():
        follower = host.start("weft", *command.split(), "--follow")
        host.run("weft", *change.split())
        follower.expect(text)
        assert follower.popen.poll() is None
    follower = host.start("weft", "config", "history", "--since", "1h", "--follow")
    follower.expect("k = new")
    host.run("weft", "config", "set", "later", "1")
    follower.expect("later = 1")
    assert follower.stdout.count("k = new") == 1 and follower.stdout.count(" uid ") == 2
    host.run("sh", "-c",
             r"""weft state set raw "$(printf '\351')" && [ "$(weft state get raw)" = "$(printf '\351')" ]""")
    for option in "-f", "-w", "--watch":
        host.start("weft", "members", "--json", option).expect("snapshot")
    commands = *changes, "config ls", "registry ls", "members", "service logs k", "sub k", "top"
    followers = [host.start("weft", *command.split(), "-f", "--duration", "200ms") for command in commands]
    assert [follower.wait() for follower in followers] == [0] * len(commands)
    assert re.search(rf"{blob} +[1-9]\d* +\d+  k\n", host.run("weft", "cache", "ls", "--names").stdout)
    host.run("weft", "backup", "--output", "saved")
    host.run("weft", "restore", "--verify", "saved")
