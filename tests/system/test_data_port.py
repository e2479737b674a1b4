# SPDX-License-Identifier: Apache-2.0
"""Clusters and jobs on a data NIC that fails, changes, or is bypassed by the routes. RDMA is a model."""
import json
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from harness import Host, Network, Process, eventually
from job_helpers import outputs, start_step
from mpi_helpers import has_components, mpirun, scenes_fixture, settings  # noqa: F401
from server_helpers import MIB, RdmaDevice, add_servers, await_status, enroll, fetch, form_cluster, set_mtu

pytestmark = pytest.mark.ci
Program = Callable[..., Path]
Rack = Callable[[int], tuple[list[Host], list[RdmaDevice]]]
NO_TIMEOUT = {"WEFT_CONNECT_TIMEOUT": "10m"}  # beyond the tests' patience


@pytest.fixture(name="rack")
def rack_fixture(network: Network, program: Program) -> Iterator[Rack]:
    devices: list[RdmaDevice] = []

    def build(count: int) -> tuple[list[Host], list[RdmaDevice]]:
        hosts = add_servers(network, count, has_rdma=True)
        devices.extend(RdmaDevice(host, program("rdma_device", "-shared", "-fPIC")) for host in hosts)
        return hosts, devices
    yield build
    for device in devices:
        device.close()


@pytest.fixture(name="rank")
def rank_fixture(program: Program) -> Path:
    return program("job_rank", "-lweft-job")


def await_progress(process: Process) -> None:
    goal = process.stdout.count("\n") + 10
    eventually(lambda: process.stdout.count("\n") > goal or process.popen.poll() is not None, "progress")
    assert process.popen.poll() is None


def start_requests(hosts: list[Host], program: Program) -> Process:
    """The caller exits at any error or wrong reply."""
    hosts[1].start(program("echo_load"), "serve", "echo").expect("ready")
    return hosts[0].start(program("echo_load"), "call", "echo")


def finish(host: Host, ranks: list[Process]) -> None:
    (host.directory / "stop").touch()
    assert all(text.endswith("ok\n") for text in outputs(ranks))


@pytest.mark.parametrize("has_event", [True, pytest.param(False, marks=pytest.mark.full)])
def test_a_cluster_and_a_job_return_to_a_device_that_was_removed(rack: Rack, program: Program, rank: Path,
                                                                 has_event: bool) -> None:
    hosts, (_, device) = rack(2)
    form_cluster(hosts)
    caller, ranks = start_requests(hosts, program), start_step(hosts, rank, "circulate")
    ranks[0].expect("round 50")
    device.await_traffic()
    device.remove(has_event)
    await_progress(caller)
    await_progress(ranks[0])
    fetch(*hosts)
    await_status(hosts[0], "from 10.77.0.2 uses a slower network than RDMA: the RDMA device model0 was reset")
    device.add()

    def uses_rdma(node: str, metric: str) -> bool:
        lines = hosts[0].run("weft", "stats", "--prometheus", metric).stdout.splitlines()
        return any(f'node="{node}' in line and line.endswith(" 1") for line in lines)
    eventually(lambda: uses_rdma(f"{program('echo_load').name}-{caller.pid}", "weft_path_rdma"))
    await_progress(caller)
    caller.kill()
    device.await_traffic()  # which is now the job's
    finish(hosts[0], ranks)
    goal = device["received_bytes"] + 8 * MIB
    eventually(lambda: fetch(*hosts) or device["received_bytes"] > goal)


@pytest.mark.full
def test_programs_follow_the_mtu_and_the_address(rack: Rack, program: Program) -> None:
    hosts, (_, device) = rack(2)
    form_cluster(hosts)
    caller = start_requests(hosts, program)
    device.await_traffic()
    assert device["longest_bytes"] <= 1024
    for host in hosts:
        set_mtu(host, 9000)
    eventually(lambda: device["longest_bytes"] > 2048)
    opens = device["opens"] + device["contexts"]
    set_mtu(hosts[1], 1500)
    eventually(lambda: device["opens"] >= opens)
    device.await_traffic()
    hosts[1].run("ip", "address", "flush", "eth1")
    await_status(hosts[0], "model0 has lost its address")
    await_progress(caller)
    hosts[1].run("ip", "address", "add", "10.78.0.2/24", "dev", "eth1")
    device.await_traffic()
    eventually(lambda: "slower" not in hosts[0].run("weft", "status", check=False).stdout)


def start_ports(rack: Rack, program: Program) -> tuple[Host, RdmaDevice, Process]:
    (host,), (device,) = rack(1)
    process = host.start("setpriv", "--bounding-set=-ipc_lock", "prlimit", "--memlock=65536", program("ud_ports"))
    device.await_traffic()
    return host, device, process


def move_gid(device: RdmaDevice) -> None:
    """Traffic resumes only after the driver has checked the device."""
    device["gid_index"] += 1
    device.await_traffic()


def test_a_busy_worker_stops_no_other_while_the_device_works(rack: Rack, program: Program) -> None:
    host, device, process = start_ports(rack, program)
    set_mtu(host, 1600)  # RoCE's MTU stays
    move_gid(device)
    (host.directory / "busy").touch()
    set_mtu(host, 9000)
    move_gid(device)
    assert device["opens"] == 1
    device["max_region_bytes"] = 2 * MIB  # too little for full queues at this MTU
    (host.directory / "busy").unlink()
    eventually(lambda: device["opens"] == 2)
    device.await_traffic()
    assert "no queues" not in process.stdout


@pytest.mark.full
def test_a_worker_that_delays_a_reset_is_named(rack: Rack, program: Program) -> None:
    host, device, process = start_ports(rack, program)
    (host.directory / "busy").touch()
    device.await_traffic()
    device["resets"] += 1
    process.expect("state: the RDMA device model0 was reset or removed, and worker second is not polled")
    (host.directory / "busy").unlink()
    device.await_traffic()


def test_a_port_without_locked_memory_is_retried_alone(rack: Rack, program: Program) -> None:
    _, device, process = start_ports(rack, program)
    device["max_region_bytes"] = MIB
    device.remove()
    device.add()
    process.expect("state: the RDMA device model0 has no queues")
    device.await_traffic()
    device["max_region_bytes"] = 0
    eventually(lambda: process.stdout.endswith("state: healthy\n"))
    assert device["opens"] == 2


def test_a_peer_learns_of_a_reset_without_noticing_a_loss(rack: Rack, program: Program) -> None:
    (first, second), (device, _) = rack(2)
    first.start(program("ud_ports"), "10.78.0.1:7000", "10.78.0.2:7000")
    second.start(program("ud_ports"), "10.78.0.2:7000", "10.78.0.1:7000")
    device.await_traffic()
    device.remove()
    device.add()
    device.await_traffic()


def test_a_job_with_only_rdma_outlasts_a_reset(rack: Rack, rank: Path) -> None:
    hosts, devices = rack(2)
    ranks = start_step(hosts, rank, "circulate", env={"WEFT_JOB_NETWORK": "ud"})
    for device in devices:
        device.await_traffic()
        device.remove()
        device.add()
    devices[0].await_traffic()
    finish(hosts[0], ranks)


def test_a_job_starts_without_rdma_and_moves_when_that_works(rack: Rack, rank: Path) -> None:
    hosts, (_, device) = rack(2)
    device["drops_all"] = True
    assert outputs(start_step(hosts, rank, "marker", env=NO_TIMEOUT)) == ["ok\n"] * 2
    ranks = start_step(hosts, rank, "circulate", env=NO_TIMEOUT)
    await_progress(ranks[0])
    device["drops_all"] = False
    device.await_traffic()
    finish(hosts[0], ranks)


def test_ranks_that_compute_in_turn_move_to_rdma(rack: Rack, rank: Path) -> None:
    hosts, (_, device) = rack(2)
    ranks = start_step(hosts, rank, "circulate", "300")
    eventually(lambda: device["received_bytes"] > 60000, "three messages over RDMA")
    finish(hosts[0], ranks)


@pytest.mark.full
def test_a_job_warns_if_rdma_carries_only_handshakes(rack: Rack, rank: Path) -> None:
    hosts, (_, device) = rack(2)
    device["drops_data"] = True
    ranks = start_step(hosts, rank, "circulate", "20", env=NO_TIMEOUT)
    eventually(lambda: any("uses driver udp" in process.stderr for process in ranks), "a warning")
    device["drops_data"] = False
    device.await_traffic()
    finish(hosts[0], ranks)


@pytest.mark.full
def test_collectives_are_right_while_links_move(rack: Rack, rank: Path) -> None:
    hosts, (_, device) = rack(2)
    assert outputs(start_step(hosts * 2, rank, "everything")) == ["ok\n"] * 4
    assert device["received_bytes"] > 0


@pytest.mark.full
def test_mpi_windows_are_right_while_links_move(rack: Rack, scenes: Path) -> None:
    if not has_components():
        pytest.skip("the model cannot serve the verbs provider of libfabric")
    hosts, (device, _) = rack(2)  # both ranks inherit the first host's model
    steps = ["100000", "windows"] * 10
    done = hosts[0].run(*mpirun(hosts, scenes, *steps, "compute=2", *steps), env=settings(hosts[0]))
    assert done.stdout.count("done") == 2 and device["received_bytes"] > MIB


def test_a_rank_has_one_address_handle_for_a_host(rack: Rack, rank: Path) -> None:
    (first, second), (device, _) = rack(2)
    (first.directory / "go").touch()
    for process in start_step([first] + [second] * 6, rank, "silent", env={"WEFT_JOB_NETWORK": "ud"}):
        process.expect("silent")
    eventually(lambda: 0 < device["handles"] < 6)  # a stall makes a path renew its handle


def test_an_unresolved_host_holds_up_no_other(rack: Rack, rank: Path) -> None:
    (first, second, third), (device, _, _) = rack(3)
    device["unresolved_host"] = 3
    ranks = start_step([first, third, second], rank, "circulate", env=NO_TIMEOUT)
    eventually(lambda: device["resolving"])
    device.await_traffic()
    device["unresolved_host"] = 0
    finish(first, ranks)


def test_programs_and_jobs_inherit_the_settings_of_weftd(rack: Rack, program: Program, rank: Path) -> None:
    hosts, (_, device) = rack(2)
    hosts[0].env["WEFT_RDMA_TRAFFIC_CLASS"] = "106"
    form_cluster(hosts)
    del hosts[0].env["WEFT_RDMA_TRAFFIC_CLASS"]
    caller = start_requests(hosts, program)
    device.await_traffic()
    caller.kill()
    ranks = start_step(hosts, rank, "circulate")
    device.await_traffic()
    finish(hosts[0], ranks)
    eventually(lambda: device["marked_bytes"] == device["received_bytes"])
    finish(hosts[0], start_step(hosts, rank, "circulate",
                                env={"WEFT_JOB_NETWORK": "ud", "WEFT_RDMA_TRAFFIC_CLASS": "2"}))
    assert device["received_bytes"] - device["marked_bytes"] > 10000


def test_a_job_avoids_rdma_if_weftd_does(rack: Rack, rank: Path) -> None:
    hosts, (device, _) = rack(2)
    hosts[0].env["WEFT_DATA_DRIVER"] = "udp"
    enroll(hosts[0], "init")
    assert outputs(start_step(hosts, rank, "marker")) == ["ok\n"] * 2 and not device["opens"]


def add_servers_in_one_subnet(network: Network, rp_filter: int) -> list[Host]:
    hosts = add_servers(network, 2)
    for number, host in enumerate(hosts, 1):
        network.switch.run("ip", "link", "set", f"f{number}", "master", "br0")
        host.run("sh", "-ec", f"""ip address flush eth1; ip address add 10.77.0.10{number}/24 dev eth1
            cd /proc/sys/net/ipv4/conf; echo {rp_filter} | tee */rp_filter; echo 0 | tee */arp_ignore""")
    return hosts


def test_weftd_cuts_off_no_program_under_strict_reverse_path_filtering(network: Network, rank: Path) -> None:
    hosts = add_servers_in_one_subnet(network, rp_filter=1)
    form_cluster(hosts)
    await_status(hosts[0], "from 10.77.0.102 uses a slower network than the data NIC: the kernel routes it over eth0")
    assert not any(host.run("ip", "-4", "neighbour", "show", "dev", "eth1").stdout for host in hosts)
    assert outputs(start_step(hosts, rank, "marker")) == ["ok\n"] * 2


def test_data_leaves_by_the_fast_one_of_two_ports_in_a_subnet(network: Network, rank: Path) -> None:
    hosts = add_servers_in_one_subnet(network, rp_filter=0)
    form_cluster(hosts)
    eventually(lambda: fetch(*hosts) or json.loads(
        hosts[0].run("ip", "-s", "-json", "link", "show", "eth1").stdout)[0]["stats64"]["tx"]["bytes"] > 8 * MIB)
    await_status(hosts[0], "to 10.77.0.102 may arrive on the slower eth0")
    start_step(hosts, rank, "marker")[0].expect("traffic from 10.77.0.101 leaves by the slower eth0")


def test_status_names_a_route_that_avoids_the_data_nic(network: Network) -> None:
    hosts = add_servers(network, 2)
    hosts[0].run("ip", "route", "add", "10.78.0.2", "via", "10.77.0.2")
    hosts[1].run("ip", "route", "add", "10.78.0.1", "via", "10.77.0.1")
    form_cluster(hosts)
    await_status(hosts[0], "from 10.78.0.2 uses a slower network than the data NIC: the kernel routes it over eth0")


def test_a_job_avoids_an_address_that_is_still_tentative(network: Network, rank: Path) -> None:
    hosts = add_servers(network, 2)
    for number, host in enumerate(hosts, 1):
        host.run("sh", "-ec", f"""ip address flush eth1; echo 1000 >/proc/sys/net/ipv6/conf/eth1/dad_transmits
            ip address add fd78::{number}/64 dev eth1""")
    assert outputs(start_step(hosts, rank, "marker")) == ["ok\n"] * 2


def test_a_floating_address_is_not_taken_for_data(network: Network) -> None:
    (host,) = add_servers(network, 1)
    host.run("sh", "-ec", """ip address flush eth1; ip address add 10.78.0.200/32 dev eth1
        ip address add 10.78.0.1/24 dev eth1""")
    host.run("weft", "init", "--dir", "h1")
    settings_text = (host.directory / "h1/weftd.yaml").read_text()
    assert "10.78.0.1" in settings_text and "10.78.0.200" not in settings_text


def test_a_job_that_cannot_list_interfaces_names_the_cause(network: Network, rank: Path) -> None:
    hosts = add_servers(network, 2)
    without_sockets = "strace", "-o", "/dev/null", "-e", "inject=socket:error=EAFNOSUPPORT"
    for process in start_step(hosts, *without_sockets, rank, "marker"):
        assert process.wait() != 0 and "allow AF_NETLINK" in process.stdout + process.stderr


def test_a_container_finds_rdma_late_in_the_gid_table(rack: Rack, rank: Path) -> None:
    hosts, (device, _) = rack(2)
    hosts[0].run("sh", "-ec", """mount -t tmpfs none /sys/class; cd /sys/class
        gids=infiniband/model0/ports/1/gid_attrs/ndevs; mkdir -p net/eth1 $gids
        echo 3 >net/eth1/ifindex; echo 9 >net/eth1/iflink; echo eth1 >$gids/15""")
    assert outputs(start_step(hosts, rank, "marker")) == ["ok\n"] * 2 and device["opens"]
