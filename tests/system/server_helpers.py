# SPDX-License-Identifier: Apache-2.0
"""Hosts with a slow and a fast NIC, and a model of an RDMA device on the fast one."""
import mmap
import os
import re
from pathlib import Path

from harness import Host, Network, eventually

MIB = 1 << 20


def describe_nic(host: Host, name: str, speed_mbps: int, cpus: str = "0-4095", has_rdma: bool = False) -> None:
    host.run("sh", "-ec", f"""mountpoint -q /sys/class/net || mount -t tmpfs none /sys/class/net
        mkdir -p /sys/class/net/{name}/device{"/infiniband" * has_rdma}; cd /sys/class/net/{name}
        echo {speed_mbps} >speed; echo {cpus} >device/local_cpulist; echo 1 >device/numa_node""")


def enroll(host: Host, *command: str) -> str:
    printed = host.run("weft", *command, "--dir", host.name).stdout
    host.member = host.start("weftd", "--config", f"{host.name}/weftd.yaml")
    host.await_cluster()
    return printed


def fetch(source: Host, target: Host) -> None:
    (source.directory / "blob").write_bytes(os.urandom(16 * MIB))
    blob = source.run("weft", "cache", "put", "blob").stdout.split()[0]
    target.run("weft", "cache", "get", blob, "-o", "fetched")
    assert (target.directory / "fetched").read_bytes() == (source.directory / "blob").read_bytes()


def await_status(host: Host, text: str) -> None:
    eventually(lambda: text in host.run("weft", "status", check=False).stdout, text)


def add_servers(network: Network, count: int, has_rdma: bool = False) -> list[Host]:
    """eth0 has the default route. eth1 is faster, and has 10.78.0.N on the bridge br1, whose port is fN."""
    hosts = [network.host() for _ in range(count)]
    network.switch.run("ip", "link", "add", "br1", "up", "type", "bridge")
    for number, host in enumerate(hosts, 1):
        network.switch.run("ip", "link", "add", f"f{number}", "up", "mtu", 9000, "master", "br1", "type", "veth",
                           "peer", "name", "eth1", "netns", host.pid)
        describe_nic(host, "eth0", 1000)
        describe_nic(host, "eth1", 100000, has_rdma=has_rdma)
        host.run("sh", "-ec", f"ip route add default via 10.77.0.254; ip address add 10.78.0.{number}/24 dev eth1")
        set_mtu(host, 1500)
    eventually(lambda: all("state UP" in host.run("ip", "link", "show", "eth1").stdout for host in hosts))
    return hosts


def set_mtu(host: Host, mtu: int) -> None:
    host.run("sh", "-ec", f"ip link set eth1 mtu {mtu} up; cd /sys/class/net/eth1; echo {mtu} >new; mv new mtu")


def form_cluster(hosts: list[Host]) -> None:
    token = re.findall(r"weft join (\S+)", enroll(hosts[0], "init"))[0]
    for host in hosts[1:]:
        enroll(host, "join", token)


class RdmaDevice:
    """Controls programs/rdma_device.c for the processes that a host starts from now on. Its items are the FIELDS."""
    FIELDS = ("resets", "drops_all", "unresolved_host", "drops_data", "gid_index", "max_region_bytes", "opens",
              "contexts", "handles", "resolving", "received_bytes", "marked_bytes", "longest_bytes")

    def __init__(self, host: Host, library: Path) -> None:
        path = host.directory / f"{host.name}-rdma"
        with path.open("w+b") as file:
            file.truncate(mmap.PAGESIZE)
            self._values = memoryview(mmap.mmap(file.fileno(), 0)).cast("l")
        self._events = path.with_suffix(".events")
        host.env.update(LD_PRELOAD=str(library), RDMA_DEVICE=str(path))
        self.add()

    def __getitem__(self, field: str) -> int:
        return self._values[self.FIELDS.index(field)]

    def __setitem__(self, field: str, value: int) -> None:
        self._values[self.FIELDS.index(field)] = value

    def add(self) -> None:
        os.mkfifo(self._events)
        self._writer = self._events.open("r+b", buffering=0)

    def remove(self, has_event: bool = True) -> None:
        """Waits until every process has closed the device. Soft-RoCE has no event for that."""
        self._events.unlink()
        if has_event:
            self["resets"] += 1
            self.close()
        eventually(lambda: self["contexts"] == 0, "the device is released")
        self.close()

    def close(self) -> None:
        self._writer.close()

    def await_traffic(self) -> None:
        goal = self["received_bytes"] + MIB
        eventually(lambda: self["received_bytes"] > goal, "traffic over RDMA")
