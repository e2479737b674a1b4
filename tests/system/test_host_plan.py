# SPDX-License-Identifier: Apache-2.0
"""The host's plan: which NIC carries the traffic, and who gets which core. tests/guest has RDMA and real NUMA nodes."""
import json
import os
import re
import time

import pytest

from cluster import ask
from harness import BUILD, SOURCE, Host, Network, Process, compile_c, eventually
from server_helpers import MIB, await_status, describe_nic, enroll, fetch
from threads import of_each_thread


def finding(host: Host, name: str) -> str:
    checks = json.loads(host.run("weft", "doctor", "--json", check=False).stdout)["checks"]
    return next(check["measured"] for check in checks if check["name"] == name)


def two_servers(network: Network, mtu: int, has_rdma: bool = False) -> tuple[Host, Host, str]:
    """eth0 has the default route, and eth1 is faster. Also returns the token."""
    first, second = hosts = network.host(), network.host()
    holder = second.start("sh", "-c", "echo ready; exec sleep 600")
    holder.expect("ready")
    first.run("ip", "link", "add", "eth1", "type", "veth", "peer", "name", "eth1", "netns", holder.pid)
    for number, host in enumerate(hosts, 1):
        host.run("sh", "-ec", f"""ip route add default via 10.77.0.254
            ip address add 10.78.0.{number}/24 dev eth1; ip link set eth1 mtu {mtu} up""")
        describe_nic(host, "eth0", 1000)
        describe_nic(host, "eth1", 100000, has_rdma=has_rdma)
    eventually(lambda: all("state UP" in host.run("ip", "link", "show", "eth1").stdout for host in hosts))
    printed = enroll(first, "init")
    assert "udp:10.77.0.1:7000 on eth0" in printed and "10.78.0.1 on eth1" in printed
    token = re.findall(r"weft join (\S+)", printed)[0]
    assert "10.78.0.2 on eth1" in enroll(second, "join", token)
    return first, second, token


def fast_bytes(host: Host) -> int:
    return json.loads(host.run("ip", "-s", "-json", "link", "show", "eth1").stdout)[0]["stats64"]["rx"]["bytes"]


@pytest.mark.parametrize("mtu", [9000, pytest.param(1052, marks=pytest.mark.full)])
def test_traffic_moves_to_the_fast_nic_and_survives_its_loss(network: Network, program, mtu: int) -> None:
    first, second, _ = two_servers(network, mtu)
    fetch(first, second)
    assert fast_bytes(second) > 8 * MIB
    second.start(program("echo_load"), "serve", "echo").expect("ready")
    caller = first.start(program("echo_load"), "call", "echo")  # it exits on any error

    def await_caller(is_fast: int) -> None:
        eventually(lambda: re.search(f'node="echo_load.* {is_fast}$', first.run(
            "weft", "stats", "--prometheus", "weft_path_data_nic").stdout, re.MULTILINE), f"is_fast {is_fast}")
        goal = len(caller.stdout.splitlines()) + 10
        eventually(lambda: len(caller.stdout.splitlines()) > goal, "more replies")

    await_caller(1)
    second.run("nft", "add table inet t; add chain inet t c { type filter hook input priority 0; }; "
               "add rule inet t c iifname eth1 quota over 4 mbytes drop")
    fetch(first, second)
    await_caller(0)
    await_status(second, "between 10.77.0.1 and 10.77.0.2 uses a slower network")
    # The status also shows the second host's report, whereas the doctor reads only its own host's.
    eventually(lambda: "no packets pass" in finding(first, "data-network"), "the doctor's finding")
    second.run("nft", "flush ruleset")
    await_caller(1)


def test_rdma_that_does_not_open_is_named_and_udp_takes_its_nic(network: Network) -> None:
    first, second, _ = two_servers(network, 1500, has_rdma=True)
    fetch(first, second)
    assert fast_bytes(second) > 8 * MIB
    await_status(first, "from 10.77.0.2 uses a slower network than RDMA")


def test_verbs_without_a_device_falls_back(network: Network, program) -> None:
    first, second, _ = two_servers(network, 1500)
    second.member.stop()
    second.member = second.start("weftd", "-c", f"{second.name}/weftd.yaml", "--data-driver", "verbs")
    second.await_cluster()
    fetch(first, second)
    second.start(program("echo_load"), "serve", "echo").expect("ready")
    first.start(program("echo_load"), "call", "echo").expect("replies 8")
    await_status(first, "from 10.77.0.2 uses a slower network than RDMA")


def test_a_host_without_the_fast_nic_is_served_and_named(network: Network) -> None:
    first, _, token = two_servers(network, 1500)
    third = network.host()
    enroll(third, "join", token)
    fetch(first, third)
    await_status(third, "to 10.77.0.3 uses a slower network")


@pytest.mark.parametrize("options, text", [
    (("--data-address", "eth1"), "not the IP address"), (("--data-address", "0.0.0.0"), "not the IP address"),
    (("--data-address", "10.78.0.1"), "set direct_ports"),
    (("--data-driver", "verbs", "--listen", "member:"), "name the verbs address")])
def test_bad_settings_are_refused(host: Host, options: tuple[str, ...], text: str) -> None:
    done = host.run("weftd", "-t", "--security", "none", "--share", "udp:10.77.0.1:7000", *options, check=False)
    assert done.returncode == 2 and text in done.stderr


def at_uptime(seconds: int) -> str:
    offset = seconds - int(time.clock_gettime(time.CLOCK_BOOTTIME))
    return f"exec unshare --fork --kill-child --time --boottime {offset}"


def test_running_links_move_to_a_data_nic_that_comes_later(network: Network, program) -> None:
    first, second, _ = two_servers(network, 1500)
    second.member.stop()
    second.run("ip", "address", "flush", "eth1")
    second.member = second.start("sh", "-c", f"{at_uptime(3600)} weftd -c {second.name}/weftd.yaml 2>log")
    second.await_cluster()
    assert "waits for the data NIC" not in second.run("cat", "log").stdout
    second.start(program("echo_load"), "serve", "echo").expect("ready")
    first.start(program("echo_load"), "call", "echo")
    await_status(first, "from a program on 10.77.0.2 uses a slower network")
    second.run("ip", "address", "add", "10.78.0.2/24", "dev", "eth1")
    eventually(lambda: re.search('node="echo_load.* 1$', first.run(
        "weft", "stats", "--prometheus", "weft_path_data_nic").stdout, re.MULTILINE))
    eventually(lambda: fetch(first, second) or fast_bytes(second) > 8 * MIB)


def test_init_ignores_the_link_to_the_bmc(network: Network) -> None:
    host = network.host()
    host.run("sh", "-ec", """ip link add usb0 up type veth peer name bmc; ip link set bmc up
        ip address add 169.254.3.1/24 dev usb0""")
    eventually(lambda: "state UP" in host.run("ip", "link", "show", "usb0").stdout)
    describe_nic(host, "usb0", 425)
    describe_nic(host, "eth0", -1)
    assert "usb0" not in host.run("weft", "init", "--dir", "h1").stdout


@pytest.mark.full
def test_an_interface_with_many_addresses_is_examined_once(host: Host) -> None:
    """kube-proxy puts the address of each service on one interface."""
    def count_opens() -> int:
        return host.run("strace", "-e", "trace=openat", "weft", "info").stderr.count("/net/route")

    host.run("sh", "-ec", "ip link add kube-ipvs0 up type veth; ip address add 10.96.0.1/32 dev kube-ipvs0")
    before = count_opens()
    host.run("sh", "-ec", "seq -f 'address add 10.96.1.%g/32 dev kube-ipvs0' 100 | ip -batch -")
    assert 0 < count_opens() == before


@pytest.mark.full
def test_ipv6_flags_are_not_read_for_each_address(host: Host) -> None:
    host.run("sh", "-ec", """ip link add kube-ipvs0 up type veth
        seq -f 'address add fd96::%g/128 dev kube-ipvs0 nodad' 100 | ip -batch -""")
    assert host.run("strace", "-e", "trace=openat", "weft", "info").stderr.count("/net/if_inet6") < 100


def test_init_takes_the_address_on_lo_only_if_no_nic_has_one(network: Network) -> None:
    host = network.host()
    host.run("ip", "address", "add", "10.5.0.1/32", "dev", "lo")
    assert "udp:10.77.0.1:7000 on eth0" in host.run("weft", "init", "--dir", "balanced").stdout
    host.run("sh", "-ec", "ip address flush eth0; ip route add default dev eth0")
    assert "udp:10.5.0.1:7000 on lo" in host.run("weft", "init", "--dir", "routed").stdout


def test_info_shows_the_nic_that_is_set_up_for_dpdk(host: Host) -> None:
    record = {"pci": "0000:b1:00.0", "address": "10.1.0.1:7000", "speed_mbps": 100000, "mtu": 9000}
    printed = host.run("unshare", "-m", "sh", "-ec", f"""mount -t tmpfs none /etc; mkdir -p /etc/weft/nics
        echo '{json.dumps(record)}' >/etc/weft/nics/0000:b1:00.0.json; weft info""").stdout
    assert re.search("0000:b1:00.0 10.1.0.1  default for data traffic  mtu 9000  100 Gb/s.* DPDK", printed)


def test_an_absent_data_address_is_expected_on_the_idle_rdma_nic(network: Network) -> None:
    host = network.host()
    host.run("ip", "link", "add", "ib0", "type", "veth")
    describe_nic(host, "ib0", -1, "8-15", has_rdma=True)
    host.run("weft", "init", "--dir", "h1")
    plan = json.loads(host.run("weftd", "-c", "h1/weftd.yaml", "-n", "--json", "--data-address", "10.78.0.1",
                               env={"HWLOC_SYNTHETIC": "package:2 numa:1 core:8 pu:1"}).stdout)
    assert plan["data_networks"] == "ud:10.78.0.1,udp:10.78.0.1" and plan["workers"][0]["cpu"] >= 8


def test_weftd_waits_for_the_data_nic_at_boot(network: Network) -> None:
    host = network.host()
    host.run("weft", "init", "--dir", "h1")
    host.start("sh", "-c", f"{at_uptime(10)} weftd -c h1/weftd.yaml --data-address 10.78.0.1 2>log")
    eventually(lambda: host.run("grep", "waits for the data NIC", "log", check=False).returncode == 0)
    host.run("ip", "address", "add", "10.78.0.1/24", "dev", "eth0")
    eventually(lambda: "10.78.0.1:" in host.run("ss", "-uan").stdout)


def test_init_avoids_container_bridges_and_deprecated_addresses(network: Network) -> None:
    host = network.host()
    host.run("sh", "-ec", """ip address flush eth0; echo 0 >/proc/sys/net/ipv6/conf/eth0/disable_ipv6
        ip address add fd00::2/64 dev eth0 nodad; ip address add fd00::1/64 dev eth0 nodad preferred_lft 0
        ip link add docker0 up type bridge; ip address add 172.17.0.1/16 dev docker0""")
    assert "udp:[fd00::2]:7000 on eth0" in host.run("weft", "init", "--dir", "h1").stdout


@pytest.mark.parametrize("server, near, speed_mbps, count, idle", [
    ("package:2 numa:1 core:64 pu:2", range(128, 256), 100000, 5, "spin"),
    ("package:2 numa:1 core:64 pu:2", range(128, 256), 400000, 16, "spin"),
    ("package:2 numa:1 core:64 pu:2", range(128, 256), 10000, 1, "spin"),
    ("package:2 numa:4 core:24 pu:2", range(240, 288), 200000, 6, "spin"),
    ("package:2 [numa] [numa] core:56 pu:2", range(112, 224), 200000, 10, "spin"),
    ("package:2 numa:1 core:2 pu:1", range(2, 4), 100000, 1, "adaptive")])
def test_data_workers_follow_the_nic(network: Network, server: str, near: range, speed_mbps: int, count: int,
                                     idle: str) -> None:
    if not (BUILD / "libweft-ud.so").exists():
        idle = "adaptive"
    host = network.host()
    describe_nic(host, "eth0", speed_mbps, f"{near[0]}-{near[-1]}", has_rdma=True)
    host.run("weft", "init", "--dir", "h1")
    plan = json.loads(host.run("weftd", "-c", "h1/weftd.yaml", "-n", "--json", env={"HWLOC_SYNTHETIC": server}).stdout)
    assert [(worker["cpu"] in near, worker["idle"]) for worker in plan["workers"]] == [(True, "adaptive")] * count
    assert plan["data_networks"] == "ud:10.77.0.1" and not plan["degraded"]
    plan = json.loads(host.run("weftd", "-c", "h1/weftd.yaml", "-n", "--json", "--worker-cores",
                               f"{near[0]}-{near[-1]}", env={"HWLOC_SYNTHETIC": server}).stdout)
    assert [worker["idle"] for worker in plan["workers"]] == [idle] * count


def test_init_dedicates_cores_near_the_nic(network: Network) -> None:
    host = network.host()
    env = {"HWLOC_SYNTHETIC": "package:2 numa:1 core:4 pu:2(indexes=0,8,1,9,2,10,3,11,4,12,5,13,6,14,7,15)"}
    describe_nic(host, "eth0", 100000, "4-7,12-15")
    host.run("sh", "-ec", "touch full; mount --bind full /dev/full")  # hides the claims of other tests
    refused = host.run("weft", "init", "--dir", "h1", "--dedicate-cores=16", env=env, check=False)
    assert "too few CPUs" in refused.stderr and not (host.directory / "h1").exists()
    printed = host.run("weft", "init", "--dir", "h1", "--dedicate-cores=4", env=env).stdout
    assert "polls on CPU 4-7 " in printed and "CpuSpecList=8-15," in printed
    plan = json.loads(host.run("weftd", "-c", "h1/weftd.yaml", "-n", "--json", env=env).stdout)
    assert sorted((worker["cpu"], worker["idle"]) for worker in plan["workers"]) == [(i, "spin") for i in range(4, 8)]


@pytest.fixture(name="alone")
def alone_fixture(host: Host) -> Host:
    """Claims are locks on /dev/full. With /dev/zero in its place, those of other tests do not show."""
    host.run("mount", "--bind", "/dev/zero", "/dev/full")
    if ask(host, "info")["claims"] is None or len(os.sched_getaffinity(0)) < 2:
        pytest.skip("needs the host's /dev, and two CPUs")
    source = host.directory / "hello.c"
    source.write_text((SOURCE / "README.md").read_text().split("```c\n")[1].split("```")[0])
    compile_c(source, host.directory / "hello")
    return host


def start_program(host: Host, name: str) -> Process:
    """The README's example, on two cores."""
    cpus = ",".join(core["cpus"].replace("-", ",").split(",")[0] for core in ask(host, "info")["core_list"][:2])
    process = host.start("taskset", "-c", cpus, "./hello", env={"WEFT_RUNTIME_DIR": str(host.directory / name)})
    eventually(lambda: host.run(BUILD / "apps/examples/hello", "ready", check=False,
                                env={"WEFT_RUNTIME_DIR": str(host.directory / name)}).returncode == 0)
    return process


def pinned_cpus(process: Process) -> set[int]:
    masks = of_each_thread(process.pid, os.sched_getaffinity).values()
    return {min(mask) for mask in masks if len(mask) == 1}


def test_each_program_claims_a_core_until_it_dies(alone: Host) -> None:
    first, second, third = (start_program(alone, name) for name in "abc")
    cpu_of = {claim["pid"]: claim["cpu"] for claim in ask(alone, "info")["claims"]}
    assert set(cpu_of) == {first.pid, second.pid} and len(set(cpu_of.values())) == 2
    assert cpu_of[second.pid] in pinned_cpus(second) and not pinned_cpus(third)
    first.kill()
    fourth = start_program(alone, "d")
    assert f"cpu {cpu_of[first.pid]}  worker of hello (pid {fourth.pid})" in alone.run("weft", "info").stdout

    alone.weftd("--founders", 1, "--share", "udp:127.0.0.1:7000", "--worker-cores", cpu_of[second.pid])
    alone.await_cluster()
    assert finding(alone, "worker-placement").count("shares its core") == 2


def test_programs_keep_off_the_cores_of_weftd(alone: Host) -> None:
    member = alone.weftd("--founders", 1, "--share", "udp:127.0.0.1:7000")
    alone.await_cluster()
    start_program(alone, "a")
    claims = ask(alone, "info")["claims"]
    assert {claim["role"] for claim in claims if claim["pid"] == member.pid} >= {"control", "data worker"}
    assert len({claim["cpu"] for claim in claims}) == len(claims)


def test_an_isolated_core_is_dedicated_and_doctor_names_it(alone: Host) -> None:
    isolated, other = sorted(os.sched_getaffinity(0))[:2]
    alone.run("sh", "-ec", f"echo {isolated} >isolated; mount --bind isolated /sys/devices/system/cpu/isolated")
    printed = alone.run("taskset", "-c", other, "weft", "init", "--dir", "h1", "--dedicate-cores=1", "--json").stdout
    assert json.loads(printed)["polling_cpus"] == str(isolated)
    alone.member = alone.start("taskset", "-c", other, "weftd", "-c", "h1/weftd.yaml")
    alone.await_cluster()
    assert isolated in pinned_cpus(alone.member)
    assert f"weftd polls on CPU {isolated} " in finding(alone, "worker-placement")


def test_a_container_that_cannot_see_claims_pins_nothing(alone: Host) -> None:
    alone.run("sh", "-ec", "touch full; mount --bind full /dev/full")
    assert not pinned_cpus(start_program(alone, "a"))
