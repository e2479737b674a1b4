# SPDX-License-Identifier: Apache-2.0
"""A full quota does not block what would free it."""
from cluster import ask, status, succeed
from harness import eventually


def test_workers_and_locks_run_above_the_quota_but_new_data_is_refused(cluster):
    voter, mirror = cluster.up(2, voters=1, mirrors=1)
    voter.run("weft", "work", "submit", "jobs", "--lines", input=("x" * 30000 + "\n") * 50)
    succeed(voter, "config", "limits", "--quota", "64K")
    for refused in ("work", "submit", "jobs", "--lines"), ("config", "set", "key", 1):
        assert "quota" in mirror.run("weft", *refused, input="task\n", check=False).stderr
    mirror.run("weft", "lock", "cleanup", "--", "true")
    mirror.start("weft", "work", "serve", "jobs", "--slots", 4, "--", "sh", "-c", "! mkdir failed-once")
    eventually(lambda: status(voter)["used_bytes"] < 10000, "an empty queue")
    succeed(mirror, "config", "set", "key", 1)
    cluster.restart(voter)  # it replays the commands that used the reserve
    eventually(lambda: ask(voter, "status").get("revision") == status(mirror)["revision"])
    assert status(voter)["used_bytes"] < 10000
