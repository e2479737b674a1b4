# SPDX-License-Identifier: Apache-2.0
"""Measures topics beside a plain channel and NATS with TLS, on hosts with the shipped settings."""
import json
import statistics
import time
from collections.abc import Sequence

from cluster_bench.programs import Programs
from groups import Group, Process, address_of, expect
from runner import WEFT, Run

HOSTS = range(4)
LATENCY_GAP_US = 500
SESSIONS = 8


def nats_env(group: Group, host: int) -> dict[str, str]:
    """A subscriber uses its own host's server, if there is one."""
    return {"NATS_URL": f"tls://{address_of(host)}:4222"} if (group.directory / f"nats{host}.conf").exists() else {}


def start_nats(group: Group, hosts: Sequence[int]) -> None:
    """A server on each of these hosts, with TLS to clients and to each other."""
    certificate, servers = str(Programs(group).certificate()), []
    tls = {"cert_file": certificate, "key_file": certificate}
    routes = [f"nats://{address_of(host)}:6222" for host in hosts]
    for host in hosts:
        settings: dict[str, object] = {"listen": f"{address_of(host)}:4222", "max_pending": 1 << 30, "tls": tls}
        if len(hosts) > 1:
            settings["write_deadline"] = "60s"
            settings["cluster"] = {"name": "benchmark", "listen": f"{address_of(host)}:6222", "routes": routes,
                                   "tls": tls | {"ca_file": certificate, "insecure": True}}
        (path := group.directory / f"nats{host}.conf").write_text(json.dumps(settings, indent=1))
        servers.append(group.start("nats-server", "-c", path, host=host))
    expect(servers, "Server is ready")
    group.env["NATS_URL"] = f"tls://{address_of(0)}:4222"


def transfer(run: Run, group: Group, system: str, hosts: Sequence[int], count: int, gap_us: int = 0,
             size: int = 64) -> float:
    """From the first host to the others, in million messages per second or, with a gap, in microseconds."""
    count //= 100 if run.is_smoke else 1
    command = run.build / "perf/topic-driver", system, size, count, gap_us
    subscribers = [group.start(*command, host=host, env=nats_env(group, host)) for host in hosts[1:]]
    expect(subscribers, "ready")
    time.sleep(0.5 * (system == "nats"))  # so that other servers know of the subscriptions
    publisher = group.start(*command, len(subscribers), host=hosts[0])
    expect(subscribers, "latency")
    for process in publisher, *subscribers:
        if system == "channel":
            process.kill()
        else:
            process.wait()
    if gap_us:
        return statistics.mean(subscriber.figure("latency") for subscriber in subscribers) / 1e3
    return count * 1e3 / (max(subscriber.figure("end") for subscriber in subscribers) - publisher.figure("start"))


def remote(run: Run, group: Group) -> None:
    group.add_members(len(HOSTS))
    start_nats(group, [0])
    systems = {"NATS": "nats", WEFT: "topic"}.items()
    run.add("topics", "64 B topic rate to 3 hosts", "million/s",
            {name: transfer(run, group, system, HOSTS, 1_000_000) for name, system in systems}, at_least=5)
    run.add("topics", "64 B one-way latency to 3 hosts", "µs",
            {name: transfer(run, group, system, HOSTS, 2000, LATENCY_GAP_US) for name, system in systems}, at_most=0.5)


def local(run: Run, group: Group) -> None:
    group.add_members(1)
    channel, topic, blocking = (transfer(run, group, system, [0, 0], 5_000_000)
                                for system in ("channel", "topic", "blocking"))
    run.add("topics", "64 B rate on one host", "million/s", {WEFT: topic, "a weft channel": channel},
            is_baseline=True, at_least=1.5)
    run.add("topics", "the same, with a blocking session", "million/s", {WEFT: blocking})


def memory(run: Run, group: Group) -> None:
    """Of topics with one message each, in the kind of process that needs most. One round is enough."""
    def start(role: str, host: int) -> list[Process]:
        return [group.start(run.build / "perf/topic-driver", role, f"quiet{i}", each, host=host)
                for i in range(SESSIONS)]

    def used_mib() -> list[float]:
        return [sum(map(Process.memory_mib, kind)) for kind in (publishers, subscribers, members[:1], members[1:2])]

    if run.round:
        return
    each, members = 100 if run.is_smoke else 100_000 // SESSIONS, group.add_members(len(HOSTS))
    publishers, subscribers = start("publish", 0), start("wildcard", 1)
    expect(publishers + subscribers, "ready")
    before = used_mib()
    for subscriber in subscribers:
        subscriber.write("\n")
    time.sleep(2)  # so that the publishers know of them
    for subscriber, publisher in zip(subscribers, publishers):
        publisher.write("\n")
        expect([subscriber, publisher], "done")
    time.sleep(1)
    most_mib = max(after - first for after, first in zip(used_mib(), before))
    run.add("topics", "memory per quiet topic", "KiB", {WEFT: most_mib * 1024 / (SESSIONS * each)}, at_most=2)


PARTS = {"remote": remote, "local": local, "memory": memory}


def measure(run: Run) -> None:
    run.repeat_in_groups(PARTS)
