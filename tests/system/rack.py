# SPDX-License-Identifier: Apache-2.0
"""A cluster of many hosts. The `rack` fixture is an empty one, and MEMBERS sets another size."""
import contextlib
import os
import time

from cluster import Cluster, all_alive, await_states, status
from harness import PATIENCE
from scale_helpers import await_ready

RACK_SIZE = int(os.environ.get("MEMBERS", 100))


class Rack(Cluster):
    def await_ready(self):
        """Asks only a few hosts for their view."""
        await_ready(self.hosts, PATIENCE)
        await_states([self.hosts[0], self.hosts[-1]], all_alive(self.hosts))
        self.await_voters()

    def with_role(self, *roles):
        names = {each["name"] for each in status(self.hosts[0])["members"] if each["role"] in roles}
        return [host for host in self.hosts if host.name in names]

    @contextlib.contextmanager
    def cut_off(self, hosts):
        """Their switch ports pass nothing, but keep their carrier."""
        def set_ports(setting):
            ports = "".join(f"link set {host.name} {setting}\n" for host in hosts)
            self.network.switch.run("ip", "-batch", "-", input=ports)
        set_ports("nomaster")
        yield
        set_ports("master br0")


def seconds_until_serving(hosts):
    """Until the last of them has had an answer from the leader."""
    began = time.monotonic()
    loop = "until weft config get --read linearizable absent --timeout 60s; [ $? = 3 ]; do sleep 0.2; done"
    for reader in [host.start("sh", "-c", loop) for host in hosts]:
        assert reader.popen.wait(3 * PATIENCE) == 0
    return time.monotonic() - began
