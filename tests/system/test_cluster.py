# SPDX-License-Identifier: Apache-2.0
"""The cluster fixture gives tests what users get."""
import re
import signal

from cluster import status, succeed
from harness import SOURCE, eventually


def test_a_cluster_has_the_shipped_settings_and_survives_its_leader(cluster):
    first, *_, mirror = cluster.up(4, mirrors=1)
    shipped = set(re.findall(r"^(\w+):", (SOURCE / "apps/weftd/weftd.yaml").read_text(), re.MULTILINE))
    command = first.member.command
    used = {word[2:].replace("-", "_") for word in command[command.index("weftd"):] if word.startswith("--")}
    assert used - {"name"} == shipped - {"cluster"}

    eventually(lambda: status(mirror)["is_mirror"])
    succeed(mirror, "config", "set", "x", 1)
    leader = cluster.leader()
    cluster.restart(leader, how=signal.SIGKILL)
    assert succeed(leader, "config", "get", "x") == "1\n"
