# SPDX-License-Identifier: Apache-2.0
"""Guards with real processes: a rate limit shared by two hosts, and a route whose instance hangs."""
import signal
import time

import pytest

from harness import BUILD, eventually

EXAMPLES = BUILD / "apps/examples"


def expect_shares(processes, shares):
    eventually(lambda: [int((p.stdout.split() or [-1])[-1]) for p in processes] == shares, f"the shares {shares}")


def test_a_shared_limit_follows_demand_and_deaths(cluster, program):
    first, second = cluster.up(2, voters=1)
    a = first.start(program("limit_user"), "api", 600, "busy")
    expect_shares([a], [600])
    b = second.start(program("limit_user"), "api", 600, "busy")
    expect_shares([a, b], [300, 300])
    second.start(program("limit_user"), "api", 600, "idle")
    expect_shares([a, b], [290, 290])
    a.kill()
    expect_shares([b], [570])


@pytest.mark.full
def test_a_host_that_is_cut_off_gives_up_its_share(cluster, network, program):
    first, second = cluster.up(2, voters=1)
    users = [host.start(program("limit_user"), "api", 600, "busy") for host in (first, second)]
    expect_shares(users, [300, 300])
    network.switch.run("ip", "link", "set", second.name, "nomaster")
    expect_shares(users, [600, 0])
    network.switch.run("ip", "link", "set", second.name, "master", "br0")
    expect_shares(users, [300, 300])


def test_a_hung_instance_is_ejected_and_restored(host):
    def has_event(kind):
        return name in host.run("weft", "events", "query", kind, check=False).stdout

    def hang():
        """On a starved machine the member's probe may notice first; then this is repeated."""
        answers = caller.stdout.count(name)
        eventually(lambda: caller.stdout.count(name) > answers)
        flaky.popen.send_signal(signal.SIGSTOP)
        end = time.monotonic() + 5
        eventually(lambda: has_event("guard.ejected") or time.monotonic() > end)
        flaky.popen.send_signal(signal.SIGCONT)
        return has_event("guard.ejected")

    host.weftd("--founders", 1)
    host.await_cluster()
    steady, flaky = (host.start(EXAMPLES / "service", "greeter") for _ in range(2))
    name = f"service-{flaky.pid}"
    start = time.monotonic()
    caller = host.start(EXAMPLES / "guarded", "greeter", 100)
    caller.expect(f"service-{steady.pid} answered")
    eventually(hang)
    eventually(lambda: has_event("guard.restored"))

    lines = [line for line in host.run("weft", "stats", "--prometheus").stdout.splitlines() if '"greeter"' in line]
    for metric in "weft_guard_ejections_total", "weft_guard_retries_total", "weft_guard_refused_calls_total":
        assert sum(float(line.split()[-1]) for line in lines if line.startswith(metric))
    calls = len(caller.stdout.splitlines())
    assert calls <= 100 * (time.monotonic() - start) + 4
    caller.kill()
    assert host.run(EXAMPLES / "guarded", "greeter", 100, 10).stdout.count("\n") == 10
