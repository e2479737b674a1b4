# SPDX-License-Identifier: Apache-2.0
"""The commands of the README and the deployment guide put traffic on the fast NIC, and workers on its NUMA node."""
import contextlib
import re
import shlex
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from harness import SOURCE, compile_c
from servers import Server, Switch, prepare

pytestmark = pytest.mark.full
MIB = 1 << 20
SLOW = "--timeout 4m"
MPI_ENV = "weft mpi-env --mpi=mpirun.openmpi --mpirun"


class Rack:
    def __init__(self, directory: Path, has_roce: bool, mtu: int = 1500, size: int = 3) -> None:
        prepare(directory)
        compile_c(SOURCE / "tests/system/programs/echo_load.c", directory / "usr/bin/echo_load")
        self.management, self.fast = Switch(), Switch()
        self.protocol = "roce" if has_roce else "other"
        self.hosts = [Server(directory, i, self.management, self.fast, mtu) for i in range(1, size + 1)]

    def on_each(self, step: Callable[[Server], None]) -> None:
        list(ThreadPoolExecutor().map(step, self.hosts))

    def close(self) -> None:
        for host in self.hosts:
            host.close()

    @contextlib.contextmanager
    def crossing(self, what: str, least_bytes: int) -> Iterator[None]:
        """The fast NICs carry at least so much, and more than all else: a link opens on the management network."""
        def counts() -> tuple[int, int]:
            return self.fast.counts[self.protocol], self.management.counts.total() + self.fast.counts.total()
        before = counts()
        yield
        fast, total = (now - then for now, then in zip(counts(), before))
        print(f"== {what}: {fast} of {total} bytes crossed the fast NIC as {self.protocol}")
        assert fast >= least_bytes and fast > total / 2, what


def follow_guide(rack: Rack) -> None:
    """All but the installation and the upgrade. The README's three commands are among them."""
    def commands(page: str) -> list[tuple[str, str]]:
        return re.findall(r"^    h(\d)# (.*?)(?: +#.*)?$", (SOURCE / page).read_text(), re.MULTILINE)
    guide, token = commands("docs/operate/deploy.md"), ""
    assert set(commands("README.md")) <= set(guide)
    for number, command in guide:
        if command.startswith("systemctl restart"):
            break
        is_enrollment = command.startswith(("weft init", "weft join"))
        printed = rack.hosts[int(number) - 1].run(command.replace("TOKEN", f"{token} {SLOW}"), not is_enrollment)
        if is_enrollment:
            assert f"10.0.0.{number}" in printed and f"10.1.0.{number}" in printed
            token = token or re.findall(r"weft join (\S+)", printed)[0]
    rack.hosts[0].run("weft status | grep 'healthy: 3 of 3'", repeats=True)


def fetch(rack: Rack) -> None:
    h1, h2, *_ = rack.hosts
    digest = h1.run("head -c 4M /dev/urandom | tee model.bin | md5sum")
    blob = h1.run(f"weft cache put model.bin --name model {SLOW}").split()[-1]
    h2.run(f"weft cache get {blob} -o fetched {SLOW}", repeats=True)
    assert h2.run("md5sum <fetched") == digest


def check_traffic(rack: Rack) -> None:
    h1, h2, *_ = rack.hosts
    h2.run("sudo -u weft-service echo_load serve echo >service 2>&1 &")
    with rack.crossing("requests", MIB):
        h1.run("sudo -u weft-service echo_load call echo | grep -m 1 'replies 60'")
    with rack.crossing("a topic", MIB):
        h2.run(f"weft sub 'news.>' {SLOW} >news 2>&1 &")
        h1.run(f"seq -f %01000g 3000 | weft pub news.today --wait 1 {SLOW}")
        h2.run("test $(grep -c 0000 news) = 3000", repeats=True)
    with rack.crossing("a fetch", 2 * MIB):
        fetch(rack)


def check_jobs(rack: Rack, shared_address: str) -> None:
    h1, h2, *_ = rack.hosts
    # mpi-env creates the job's key in a home directory, which the hosts of a real cluster share.
    key = re.findall(r"-x WEFT_KEY_FILE=(\S+)", h1.run(f"{MPI_ENV} | grep '^-x WEFT_KEY'"))[0]
    h2.run(f"mkdir -p {Path(key).parent}; umask 77; echo {h1.run(f'base64 -w0 {key}')} | base64 -d >{key}")
    with rack.crossing("weft perf", MIB):
        h2.run(f"weft perf bw --listen member: --key-file {key} >server 2>&1 &")
        h2.run("grep 'listens on' server", repeats=True)
        h1.run(f"weft perf bw --to member:{shared_address}:7000 --key-file {key}", repeats=True)
    with rack.crossing("an MPI job", MIB):
        printed = h1.run(f"mpirun.openmpi $({MPI_ENV}) --allow-run-as-root -H h1,h2 "
                         "NPopenmpi -i -n 2 -l 65536 -u 262144")
        assert "Integrity check passed" in printed and "failed" not in printed


def check_placement(host: Server) -> None:
    """weftd's data worker and that of the README's example have cores on node 1, and their memory lies there."""
    source = (SOURCE / "README.md").read_text().split("```c\n")[1].split("```")[0]
    host.run(f"printf %s {shlex.quote(source)} >program.c; cc program.c $(pkg-config --cflags --libs weft)")
    host.run("systemd-run --unit hello --uid weft-service /root/a.out")
    host.run("grep -x Cpus_allowed_list:.[1-3] /proc/$(pidof a.out)/task/*/status", repeats=True)
    claims = re.findall(r"cpu (\d)  (?:data )?worker of (weftd|a.out) \(pid (\d+)\)",
                        host.run("weft info | grep -E '^(claimed|nic)'"))
    assert len({cpu for cpu, _, _ in claims}) == len({name for _, name, _ in claims}) == 2
    for cpu, _, pid in claims:
        assert cpu != "0" and f"\t{cpu}\n" in host.run(f"grep -h Cpus_allowed_list /proc/{pid}/task/*/status | sort -u")
        bound = [line for line in host.run(f"grep memfd /proc/{pid}/numa_maps").splitlines() if ":1 file=" in line]
        assert any(" N1=" in line for line in bound) and not any(" N0=" in line for line in bound)
    host.run("systemctl stop hello")


def add_soft_roce(host: Server) -> None:
    host.await_boot()
    host.run("modprobe -a crc32_generic rdma_rxe rdma_ucm && rdma link add rxe0 type rxe netdev eth1")


def set_up_dpdk(host: Server) -> None:
    host.await_boot()
    # From the node without huge pages, where DPDK must not start.
    assert "10.2.0.0/16@10.1.0.254" in host.run("taskset -c 0 weft nic setup eth1")
    host.reboot()
    host.run("systemctl is-active 'weft-nic-*' && ip route | grep default && ! dmesg | grep 'ordering cycle'")


def test_soft_roce(tmp_path: Path) -> None:
    with contextlib.closing(Rack(tmp_path, has_roce=True, mtu=4200)) as rack:
        rack.on_each(add_soft_roce)
        follow_guide(rack)
        check_placement(rack.hosts[1])
        check_traffic(rack)
        check_jobs(rack, "10.0.0.2")
        h1 = rack.hosts[0]
        assert int(h1.run("cat /sys/class/infiniband/rxe0/ports/1/hw_counters/sent_pkts")) > 5 * MIB / 4096
        h1.run("! weft status | grep slower", repeats=True)

        rack.fast.drops_roce, rack.protocol = True, "other"
        with rack.crossing("a fetch while RoCE is blocked", 2 * MIB):
            fetch(rack)
        h1.run("weft status | grep 'slower network than RDMA: no packets pass'", repeats=True)


def replace_device_under_traffic(rack: Rack) -> None:
    """The caller exits at any error or wrong reply, and the subscriber must get every number once and in order."""
    h1, h2 = rack.hosts

    def await_requests(is_rdma: int) -> None:
        h1.run(f"weft stats --prometheus weft_path_rdma | grep 'node=.echo_load.* {is_rdma}$'", repeats=True)
        count = int(h1.run("grep -c replies calls"))
        h1.run(f"test $(grep -c replies calls) -gt {count + 1}", repeats=True)

    h2.run("weft sub numbers >numbers 2>sub.log &")
    h1.run("(i=0; until test -e stop; do echo number-$((++i)); sleep 0.2; done | tee numbers | "
           f"weft pub numbers --wait 1 {SLOW} && touch published) >pub.log 2>&1 &")
    h1.run("echo_load call echo >calls 2>&1 &")
    h2.run("grep -c number- numbers", repeats=True)
    h1.run("grep -c replies calls", repeats=True)
    await_requests(1)
    h2.run("rdma link delete rxe0")  # which waits until every process has closed it
    await_requests(0)
    h1.run(f"weft status {SLOW} | grep 'rxe0 was reset or removed'", repeats=True)
    h2.run("rdma link add rxe0 type rxe netdev eth1")
    await_requests(1)
    h1.run("kill $(pidof echo_load) && touch stop")
    digest = h1.run("test -e published && md5sum <numbers", repeats=True).split()[0]
    h2.run(f"grep -o 'number-[0-9]*' numbers | md5sum | grep {digest}", repeats=True)
    h1.run("! weft status | grep slower", repeats=True)


def test_dedicated_workers_at_mtu_1500_outlast_their_device(tmp_path: Path) -> None:
    """Only the host whose device is replaced has dedicated cores, because emulating them takes a whole real one."""
    with contextlib.closing(Rack(tmp_path, has_roce=True, size=2)) as rack:
        h1, h2 = rack.hosts
        rack.on_each(add_soft_roce)
        token = re.findall(r"weft join (\S+)", h1.run(f"weft init {SLOW}"))[0]
        assert "CpuSpecList=" in h2.run(f"weft join --dedicate-cores=2 {token} {SLOW}")
        assert len(re.findall("cpu [1-3]  data worker", h2.run("weft info | grep ^claimed"))) == 2
        h2.run("test $(cat /proc/$(pidof weftd)/task/*/status | grep -c ^State:.R) -ge 2", repeats=True)
        h2.run("grep -x 1500 /sys/class/net/eth1/mtu")
        check_traffic(rack)
        replace_device_under_traffic(rack)
        with rack.crossing("a fetch over the new device", 2 * MIB):
            fetch(rack)
        check_jobs(rack, "10.0.0.2")


def test_dpdk_after_a_reboot(tmp_path: Path) -> None:
    with contextlib.closing(Rack(tmp_path, has_roce=False)) as rack:
        rack.on_each(set_up_dpdk)
        follow_guide(rack)
        check_placement(rack.hosts[1])
        check_traffic(rack)
        check_jobs(rack, "10.1.0.2")
