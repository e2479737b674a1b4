# SPDX-License-Identifier: Apache-2.0
"""Default options fill a simulated link. Time is virtual, so the machine's speed and load make no difference."""
import json
import os
import random
import subprocess
from collections import namedtuple
from itertools import product

import pytest
from harness import BUILD

pytestmark = pytest.mark.ci
SEED = int(os.environ.get("WEFT_TEST_SEED") or "1", 0)
KIB, MIB, MIXED = 1 << 10, 1 << 20, 0
SIZES = [KIB, 1200, 4 * KIB, 16 * KIB, 66000, MIB, MIXED]
FEW_SIZES = [KIB, 4 * KIB, 256 * KIB]
# Small messages, one and two packets, the pool's classes, unscheduled bytes, a channel's and a message's window.
THRESHOLDS = [1128, 1368, 2 * KIB, 2736, 16 * KIB, 64 * KIB, MIB, 4 * MIB, 8 * MIB]
DEFAULTS = dict(workload="channel", pattern="in", peers=1, gbits=100, rtt_us=30, mtu=1500, size=SIZES, buffer_kib=4096,
                ecn_kib=0, loss_ppm=0)
LOSSY_SPAN_US = 24000
Case = namedtuple("Case", [*DEFAULTS, "share", "slowest"])


def cases(share, slowest=0, **axes):
    """Each combination must fill this share of the link, and give each flow at least `slowest` of the mean."""
    values = (value if isinstance(value, list) else [value] for value in (DEFAULTS | axes).values())
    return [Case(*combination, share, slowest) for combination in product(*values)]


GROUPS = [
    cases(0.9, rtt_us=[10, 100], size=[KIB, MIXED] + [size + more for size in THRESHOLDS for more in (0, 1)]),
    cases(0.9, peers=[2, 100], rtt_us=[10, 100]),
    cases(0.9, 0.7, peers=16, rtt_us=[10, 30, 100], size=SIZES[:-1]),
    cases(0.9, peers=[4, 16, 100], rtt_us=100, size=8 * MIB),
    cases(0.7, peers=16, size=[64, 256, 257]),
    cases(0.9, peers=[1, 16], rtt_us=100, mtu=9000, size=[KIB, 1129, 8868, 8869, 66000, MIB]),
    cases(0.9, peers=[1, 16], gbits=10, rtt_us=[10, 1000], size=FEW_SIZES),
    cases(0.75, peers=[1, 16, 100], gbits=400, rtt_us=[10, 100], size=[16 * KIB, 66000, MIB]),
    cases(0.75, peers=[1, 16], rtt_us=1000, size=[16 * KIB, 256 * KIB]),
    # One lane has at most 1,536 messages in flight.
    cases(0.2, size=64) + cases(0.1, rtt_us=1000, size=KIB),
    cases(0.85, 0.5, pattern="out", peers=100, rtt_us=[10, 100], size=FEW_SIZES + [66000]),
    cases(0.7, pattern="all", peers=7, rtt_us=[10, 100], size=FEW_SIZES),
    cases(0.7, peers=[2, 16, 100], rtt_us=[10, 100], size=FEW_SIZES, buffer_kib=256),
    cases(0.7, peers=[2, 16, 100], rtt_us=[10, 100], size=FEW_SIZES, ecn_kib=100),
    cases(0.85, peers=[1, 16], loss_ppm=100),
    cases(0.7, workload="placed", peers=[1, 16], rtt_us=100, size=FEW_SIZES + [66000]),
    cases(0.8, workload="replies", peers=[1, 16], rtt_us=[10, 100], size=FEW_SIZES + [MIB])
    + cases(0.8, workload="replies", pattern=["in", "out"], peers=100, size=[4 * KIB, 66000]),
    cases(0.9, workload="topic", peers=[1, 16], rtt_us=[10, 100], size=[KIB, 4096, 4097, 66000, 4 * MIB, MIXED]),
    cases(0.9, 0.5, workload="topic", pattern="out", peers=7, rtt_us=100, size=FEW_SIZES),
    # A publisher has at most 4,096 messages in flight, so short ones need a short round trip or several publishers.
    cases(0.85, workload="topic", rtt_us=10, size=64) + cases(0.85, workload="topic", peers=16, rtt_us=100, size=64)
    + cases(0.15, workload="topic", rtt_us=100, size=64),
    cases(0.9, workload="cache", rtt_us=[10, 100], size=MIB)
    + cases(0.9, workload="cache", pattern=["in", "out"], peers=16, rtt_us=100, size=MIB),
    cases(0.9, workload="mpi", peers=[1, 16], rtt_us=[10, 100], size=[KIB, 65535, 65536, 4 * MIB]),
    # A rendezvous takes two round trips, so 64 pending MPI sends of 66,000 B cannot fill this link.
    cases(0.75, workload="mpi", gbits=400, rtt_us=100, size=[16 * KIB, MIB])
    + cases(0.4, workload="mpi", gbits=400, rtt_us=100, size=66000)
    + cases(0.75, workload="topic", gbits=400, rtt_us=100, size=[16 * KIB, 66000, MIB])
    + cases(0.75, workload="cache", gbits=400, rtt_us=[10, 100], size=MIB),
]


# With each driver's own timers and buffers; udp-stock has the socket buffers of an ordinary user on a stock kernel.
DRIVERS = ["dpdk", "ud", "member", "udp", "udp-stock"]
LOADED = DEFAULTS | dict(rtt_us=20, size=256 * KIB, spray_us=0, stall_us=0, span_us=8000)
# The settings, and the least and the most of some results.
SITUATIONS = {
    "requests-across-a-spine": (dict(workload="requests", pattern="spine", peers=31), dict(gbits=90), dict(p99=150)),
    "heavy-tailed-sizes": (dict(workload="heavy-tail", pattern="all", peers=7, gbits=25, rtt_us=10, span_us=12000), {},
                           dict(p99=40)),
    "incast-of-replies": (dict(workload="gather", peers=64, size=32 * KIB, buffer_kib=1024, span_us=30000), {},
                          dict(mean=252)),
    "shallow-buffers": (dict(peers=16, buffer_kib=256, span_us=12000), dict(gbits=90, slowest=0.5), {}),
    "urgent-beside-own-stream": (dict(workload="urgent", peers=2, size=64 * KIB, span_us=16000),
                                 dict(gbits=90, slowest=0.25), dict(p99=100)),
    "packet-spraying": (dict(spray_us=50), dict(gbits=70), {}),
    "late-wake-ups": (dict(peers=4, gbits=25, size=MIB, stall_us=2000, span_us=40000), dict(gbits=18),
                      dict(dropped=300)),
}
# A stock socket holds 260 KiB, which is all that its peers may send in a round trip.
STOCK_RATES = {"shallow-buffers": dict(gbits=70), "urgent-beside-own-stream": dict(gbits=70),
               "packet-spraying": dict(gbits=25)}


def simulate(*arguments):
    command = [BUILD / "tests/fabric/throughput/rack_probe", *map(str, arguments)]
    environment = os.environ | {"WEFT_MODULE_PATH": str(BUILD)}
    result = json.loads(subprocess.run(command, check=True, stdout=subprocess.PIPE, env=environment).stdout)
    print(*arguments, result)
    assert result["wrong"] == 0 and result["refused"] == 0, result
    return result


def check_situation(situation, driver):
    if driver == "ud" and not (BUILD / "libweft-ud.so").exists():
        pytest.skip("this build has no ud driver")
    settings, least, most = SITUATIONS[situation]
    values = list((LOADED | settings).values())
    result = simulate(*values[:len(DEFAULTS)], SEED, driver, *values[len(DEFAULTS):])
    if driver == "udp-stock":
        least = least | STOCK_RATES.get(situation, {})
    assert all(result[key] >= value for key, value in least.items()), result
    assert all(result[key] <= value and (result[key] > 0 or key == "dropped") for key, value in most.items()), result


def check(case):
    # The default span has about seven random losses, so the rate would depend on whether two of them coincide.
    span = ("dpdk", 0, 0, LOSSY_SPAN_US) if case.loss_ppm else ()
    result = simulate(*case[:len(DEFAULTS)], SEED, *span)
    assert result["gbits"] >= case.share * case.gbits and result["slowest"] >= case.slowest, result


def name(case):
    return "-".join(map(str, case[:len(DEFAULTS)]))


@pytest.mark.parametrize("case", map(random.Random(SEED).choice, GROUPS), ids=name)
def test_a_sample_fills_the_link(case):
    check(case)


@pytest.mark.full
@pytest.mark.parametrize("case", sum(GROUPS, []), ids=name)
def test_every_case_fills_the_link(case):
    check(case)


def test_two_hosts_with_the_same_hash_get_a_share_each():
    seed = 9014  # with which two senders collide at the receiver
    assert simulate("channel", "in", 16, 100, 100, 1500, 66000, 4096, 0, 0, seed)["slowest"] >= 0.8


def test_two_paths_with_one_share_of_the_slots_both_send(monkeypatch):
    monkeypatch.setenv("RACK_SHARED_SOURCES", "1")
    seed = 7002  # with which two pairs of hosts have the same hash
    assert simulate("channel", "out", 100, 100, 100, 1500, KIB, 4096, 0, 0, seed)["slowest"] >= 0.5


def test_senders_with_small_congestion_windows_leave_grants_to_others():
    seed = 2  # with which many senders begin their second message together
    assert simulate("channel", "in", 100, 400, 100, 1500, MIB, 4096, 0, 0, seed)["gbits"] >= 320


@pytest.mark.parametrize("situation", SITUATIONS)
def test_a_loaded_network_with_one_driver(situation):
    check_situation(situation, random.Random(f"{SEED} {situation}").choice(DRIVERS))


@pytest.mark.parametrize("rtt_us, warnings", [(50, 0), (100, 1)])
def test_a_receive_queue_that_limits_the_rate_is_logged_once(rtt_us, warnings, capfd):
    if not (BUILD / "libweft-ud.so").exists():
        pytest.skip("this build has no ud driver")
    result = simulate("channel", "in", 1, 100, rtt_us, 1500, MIB, 4096, 0, 0, SEED, "ud", 0, 0, 3000)
    assert (result["gbits"] < 90) == bool(warnings)
    assert capfd.readouterr().err.count("the receive queue limits the throughput") == warnings


@pytest.mark.full
@pytest.mark.parametrize("driver", DRIVERS)
@pytest.mark.parametrize("situation", SITUATIONS)
def test_a_loaded_network_with_every_driver(situation, driver):
    check_situation(situation, driver)
