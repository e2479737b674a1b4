# SPDX-License-Identifier: Apache-2.0
"""Which topologies `weft overlay switch` refuses."""
import os
import re
import signal

from cluster import ask, states
from harness import eventually


def test_a_topology_that_cuts_off_live_members_is_refused(host):
    def refusal(topology):
        done = host.run("weft", "overlay", "switch", "--member", "c-1", topology, check=False)
        assert done.returncode == 3
        return done.stderr

    host.env["WEFT_CLUSTER"] = "c"
    up = host.start("weft", "up", "--members", 4, "--", "--probe-interval", "1s")
    up.expect("Ctrl-C")
    assert "from c-1 to c-3" in refusal("static:c-1+c-2,c-3+c-4")
    assert ask(host, "overlay", "status")["topology"] == "hyparview"
    eventually(lambda: ask(host, "overlay", "switch", "static:c-1+c-2,c-3+c-4,c-4+c-2,c-3+c-1").get("members") == 4)
    os.kill(int(re.search(r"c-4 +pid (\d+)", up.stdout)[1]), signal.SIGTERM)
    eventually(lambda: states(host, "--member", "c-1").get("c-4") in ("left", "dead"))
    assert "no live member" in refusal("client-server:c-4")
    assert "from c-1 to c-3" in refusal("static:c-1+c-2,c-3+c-4,c-4+c-2")
