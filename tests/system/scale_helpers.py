# SPDX-License-Identifier: Apache-2.0
"""Counts what the members of a cluster do. They must run with COUNT_HANDSHAKES."""
import os
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from harness import eventually

COUNT_HANDSHAKES = "--log", "debug"
STALL_S = 0.1  # about twice this makes members probe a silent one indirectly, over new links


def start_on_one_cpu(cluster, host):
    """Each host gets one CPU. If all saw the whole machine, all would pin their control threads to its first CPU."""
    cpus = sorted(os.sched_getaffinity(0))
    cluster.start(host, weftd=("taskset", "-c", cpus[cluster.hosts.index(host) % len(cpus)], "weftd"))


def handshakes(hosts):
    """The TLS handshakes that the hosts' members have begun. Each counts once."""
    return sum(host.member.stderr.count("begins a handshake") for host in hosts)


def await_no_handshakes(hosts, quiet_s, timeout=120):
    """Waits until there has been none for so long, and returns their number."""
    def stays():
        before = handshakes(hosts)
        time.sleep(quiet_s)
        return handshakes(hosts) == before
    eventually(stays, f"{quiet_s} s without a handshake", timeout)
    count = handshakes(hosts)
    assert count >= len(hosts) - 1, "the logs lack the handshakes that formed the cluster"
    return count


def longest_stall_s(action):
    """Runs the action, and returns the longest time for which a CPU did not run a waking thread meanwhile."""
    done = threading.Event()

    def watch(cpu):
        os.sched_setaffinity(0, {cpu})
        longest, last = 0, time.monotonic()
        while not done.is_set():
            time.sleep(0.01)
            now = time.monotonic()
            longest, last = max(longest, now - last), now
        return longest
    cpus = sorted(os.sched_getaffinity(0))
    with ThreadPoolExecutor(len(cpus)) as pool:
        stalls = pool.map(watch, cpus)
        try:
            action()
        finally:
            done.set()
        return max(stalls)


def handshakes_caused(hosts, action):
    """Counts them until they end. A count that a stall of the machine may have caused is taken again, twice at most."""
    for attempts_left in 2, 1, 0:
        before = handshakes(hosts)
        stall_s = longest_stall_s(lambda: (action(), await_no_handshakes(hosts, 2)))
        count = handshakes(hosts) - before
        print(f"{count} handshakes; the machine stalled for up to {stall_s:.3f} s")
        if not count or stall_s < STALL_S or not attempts_left:
            return count
        await_no_handshakes(hosts, 20)  # the new links close, so that they hide nothing


def await_ready(hosts, timeout):
    """Reads their logs, because a command for each would cost more than the members do."""
    waiting = list(hosts)

    def are_ready():
        time.sleep(0.2)
        while waiting and "is ready" in waiting[-1].member.stderr:
            waiting.pop()
        return not waiting
    eventually(are_ready, "all members are ready", timeout)


def cpu_s(host):
    """Reads the process's CPU clock, whose id is as clock_getcpuclockid(3) makes it."""
    return time.clock_gettime(~host.member.pid << 3 | 2)


def packets(host):
    """Sent on eth0."""
    line, = (line for line in Path(f"/proc/{host.pid}/net/dev").read_text().splitlines() if "eth0:" in line)
    return int(line.split(":")[1].split()[9])


def memory_bytes(host):
    """Its proportional set size."""
    return int(Path(f"/proc/{host.member.pid}/smaps_rollup").read_text().split("Pss:")[1].split()[0]) << 10
