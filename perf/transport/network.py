# SPDX-License-Identifier: Apache-2.0
"""Measures the unencrypted transport on pinned cores, beside what sockets and DPDK's devices do by themselves."""
import json
import re
from collections.abc import Callable
from pathlib import Path
from typing import Any

from groups import CORES, MIB, Group, address_of, expect, wait_until
from runner import WEFT, Run

PARTS = "udp/latency", "udp/throughput", "memif/latency", "af_packet/latency", "af_xdp/latency", "memif/rate"
CORE_LIST = f"{CORES[0]},{CORES[1]}"


def devices(group: Group, network: str) -> list[str]:
    """The client's and the server's. Both ends of a DPDK network are on host 0."""
    if network == "memif":
        return [group.memif_device(end) for end in (0, 1)]
    # af_packet names its socket's group by process ID XOR interface index, so the indexes are far apart.
    group.ip(0, "link add dpdk0 index 1000 up type veth peer name dpdk1 index 21000", "link set dpdk1 up")
    return [f"net_{network}0,iface=dpdk{end}" for end in (0, 1)]


def weft(group: Group, network: str, seconds: float, *test: object) -> Any:
    command = ["weft", "perf", *test, "--security", "none", "--cores", CORE_LIST]
    address, client, server = f"udp:{address_of(1)}:7000", {}, {}
    if network != "udp":
        command.append("--spin")
        address, ends = group.member_address(1, "dpdk"), devices(group, network)
        client = {"WEFT_DPDK_DEVICE": ends[0], "WEFT_LISTEN": group.member_address(0, "dpdk")}
        server = {"WEFT_DPDK_DEVICE": ends[1], "WEFT_RUNTIME_DIR": str(group.directory)}
    expect([group.start(*command, "--listen", address, host=int(network == "udp"), env=server)], "listens on")
    return json.loads(group.run(*command, "--json", "--duration", seconds, "--to", address, host=0, env=client))


def socket_pair(group: Group, server: str, client: str) -> str:
    group.start("taskset", "-c", CORES[1], *server.split(), host=1)
    wait_until(lambda: group.run("ss", "-Hltun", host=1), f"{server} listens", 30)
    return group.run("taskset", "-c", CORES[0], *client.split(), host=0)


def sockperf_ns(group: Group) -> float:
    options = f"-i {address_of(1)} --nonblocked"
    output = socket_pair(group, f"sockperf server {options}", f"sockperf ping-pong {options} -m 64 -t 1 --full-rtt")
    return float(re.findall(r"percentile 50.000 = +(\S+)", output)[0]) * 1e3


def iperf3_bytes(group: Group) -> float:
    output = socket_pair(group, "iperf3 --server", f"iperf3 --client {address_of(1)} --time 1 --json")
    return float(json.loads(output)["end"]["sum_received"]["bits_per_second"]) / 8


def ethdev_ns(group: Group, network: str, seconds: float) -> float:
    output = group.run(group.build / "perf/peers/ethdev", "-t", "lat", "-s", 64, "-d", seconds, "-c", CORE_LIST,
                       "-v", ";".join(reversed(devices(group, network))), host=0)
    return float(json.loads(output)["round_trip_ns"]["p50"])


def testpmd_packets(group: Group) -> float:
    """The packets that arrive in the better of two seconds, the first of which is incomplete."""
    def rates() -> list[float]:
        ends[0].has_printed("\0")  # fails if it has ended
        return [float(rate) for rate in re.findall(r"Rx-pps: +([1-9]\d*) ", ends[0].output())]

    has_pages = int(Path("/sys/kernel/mm/hugepages/hugepages-2048kB/free_hugepages").read_text()) >= 128
    ends = []
    for end, mode in (1, "rxonly"), (0, "txonly"):
        ends.append(group.start("stdbuf", "-oL", "dpdk-testpmd", "--lcores", f"0@{CORES[end]},1@{CORES[end]}",
                                *(["--in-memory"] if has_pages else ["--no-huge", "--no-shconf"]), "-m", 128,
                                "--no-pci", "--no-telemetry", "--vdev", group.memif_device(end), "--", "--no-mlockall",
                                "--total-num-mbufs=8192", "--stats-period", 1, "--no-lsc-interrupt", "--txpkts=64",
                                f"--forward-mode={mode}", host=0))
        expect(ends, "Rx-pps")
    wait_until(lambda: len(rates()) >= 2, "dpdk-testpmd receives packets", 30)
    return max(rates())


def compare(run: Run, label: str, unit: str, systems: dict[str, Callable[[Group], Any]], **fields: Any) -> None:
    samples, distances = {}, {}
    for name, system in systems.items():
        def on_new_hosts() -> Any:
            with Group(run.build) as group:
                group.add_hosts(2)
                group.ip(1, "link del eth0")  # replaced by a veth pair without the bridge
                group.ip(0, "link del eth0", f"link add eth0 type veth peer name eth0 netns {group.namespaces[1]}")
                for host in 0, 1:
                    group.ip(host, f"addr add {address_of(host)}/24 dev eth0", "link set eth0 up")
                return system(group) / (1e3 if unit == "µs" else 1e6)

        with Group(run.build) as probes:
            samples[name], distances[name] = probes.at_distance(on_new_hosts)
    run.add("network", label, unit, samples, distances=distances, **fields)


def measure_part(run: Run, network: str, test: str) -> None:
    seconds = 0.1 if run.is_smoke else 0.4
    if test == "throughput":
        compare(run, "1 MiB throughput, udp", "MB/s", {
            WEFT: lambda group: weft(group, network, 1, "bw", "--size", MIB)["bytes_per_second"],
            "iperf3 over TCP": iperf3_bytes}, at_least=0.8)
    elif test == "rate":
        compare(run, "64 B message rate, memif", "million/s", {
            WEFT: lambda group: weft(group, network, seconds, "rate", "--size", 64, "--window", 256)["per_second"],
            "dpdk-testpmd": testpmd_packets}, at_least=1, is_baseline=True)
    else:
        compare(run, f"64 B round trip, {network}", "µs", {
            WEFT: lambda group: weft(group, network, seconds, "lat", "--size", 64)["round_trip_ns"]["p50"],
            "sockperf" if network == "udp" else "bare ping-pong":
            lambda group: sockperf_ns(group) if network == "udp" else ethdev_ns(group, network, seconds)
        }, at_most={"udp": 1.15, "memif": 1.3}.get(network, 1.2), is_baseline=True)


def measure(run: Run) -> None:
    run.repeat(lambda part: measure_part(run, *part.split("/")))
