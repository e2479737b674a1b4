# SPDX-License-Identifier: Apache-2.0
"""A service and its callers through restarts and limits (docs/guide/requests.md)."""
import os
import signal
import time
from pathlib import Path

import pytest

from cluster import write_secret
from harness import SOURCE, compile_c, eventually
from threads import threads_named


def serve(host, program, *words, wrapper=(), env=None):
    server = host.start(*wrapper, program("requests"), "serve", *words, env=env)
    server.expect("ready")
    return server


def await_replies(caller, twenties=2):
    goal = caller.stdout.count("answered") + twenties
    eventually(lambda: caller.stdout.count("answered") >= goal, "more replies")


def assert_no_failure(caller):
    await_replies(caller)
    assert caller.stop() == 0 and "failed" not in caller.stdout
    print(caller.stdout.splitlines()[-1])


def test_no_call_fails_while_each_weftd_and_the_server_restart(cluster, program):
    hosts = cluster.up(3, "--grace", "1m", security="tls")
    server = serve(hosts[1], program)
    caller = hosts[0].start(program("requests"), "call", 200, 1, 300)
    for host in hosts:
        await_replies(caller)
        cluster.restart(host)
        cluster.await_voters()
    serve(hosts[2], program).expect("serving")
    assert server.stop() == 0
    assert_no_failure(caller)


@pytest.mark.ci
def test_no_call_fails_when_the_only_registration_expires(cluster, program):
    near, far, _ = cluster.up(3, "--grace", "4s", security="tls")
    server = serve(far, program)
    caller = near.start(program("requests"), "call", 100, 1, 0)
    await_replies(caller, 5)

    def is_registered():
        return "service" in near.run("weft", "registry", "ls", "--stale").stdout
    assert is_registered()
    far.member.kill()
    eventually(lambda: not is_registered(), "the registration's expiry")
    await_replies(caller, 20)  # longer than an instance is kept whose weftd is up
    assert "failed" not in caller.stdout
    server.kill()
    caller.expect("failed WEFT_ENOENT")


@pytest.mark.ci
def test_calls_stop_when_a_remote_server_closes_its_control_connection(cluster, program):
    near, far = cluster.up(2, "--grace", "1m", voters=1)
    server = serve(far, program, "leaving")
    caller = near.start(program("requests"), "call", 100, 1, 0)
    await_replies(caller)
    caller.expect("failed WEFT_ENOENT")
    assert server.stop() == 0


def test_a_shutdown_waits_for_empty_requests_but_not_for_probes(cluster, program):
    far, near = cluster.up(2, "--grace", "1m", voters=1)
    server = serve(far, program, "probed")
    caller = near.start(program("requests"), "call", 100, 1, 0)
    await_replies(caller)
    near.member.popen.send_signal(signal.SIGSTOP)  # so that the caller does not hear of the drain
    server.popen.terminate()
    await_replies(caller, 8)
    assert_no_failure(caller)
    assert server.wait() == 0


@pytest.mark.full
def test_a_shutdown_waits_for_a_silent_route_but_not_for_ever(cluster, program):
    host, = cluster.up(1, voters=1)
    old, caller = serve(host, program), host.start(program("requests"), "call", 100, 1, 0)
    await_replies(caller)
    new = serve(host, program)
    new.expect("serving")
    caller.popen.send_signal(signal.SIGSTOP)
    old.popen.terminate()
    time.sleep(3)  # longer than the silence that suffices for plain senders
    assert old.popen.poll() is None
    caller.popen.send_signal(signal.SIGCONT)
    assert old.wait() == 0 and "confirmed" not in old.stderr
    await_replies(caller)
    assert "failed" not in caller.stdout

    caller.popen.send_signal(signal.SIGSTOP)
    assert new.stop() == 0 and "not all callers have confirmed the drain" in new.stderr


@pytest.mark.parametrize("of_server, of_caller", [(["unique"], []), ([], ["strict"])])
def test_unique_names_and_strict_routes_need_weftd(cluster, program, of_server, of_caller):
    host, = cluster.up(1, voters=1)
    serve(host, program, *of_server)
    caller = host.start(program("requests"), "call", 200, 1, 0, *of_caller)
    await_replies(caller)
    cluster.stop(host)
    caller.expect("failed WEFT_ESTALE")


def test_no_call_fails_while_another_host_leaves(cluster, program):
    far, near, other = cluster.up(3, voters=1)
    serve(far, program)
    caller = near.start(program("requests"), "call", 200, 1, 0)
    await_replies(caller)
    cluster.stop(other)
    far.run("weft", "leave", other.name, "--force", "--dir", far.name)
    await_replies(caller, 10)
    assert_no_failure(caller)


@pytest.mark.parametrize("has_own_port", [False, True])
def test_requests_end_when_the_registry_and_the_host_report_an_exit(cluster, program, has_own_port):
    near, far = cluster.up(2, voters=1)
    certificates = next((cluster.directory / far.name).rglob("tls.crt")).parent
    env = {"WEFT_LISTEN": f"udp:{far.address}:7100", "WEFT_TLS_DIR": str(certificates)} if has_own_port else None
    server = serve(far, program, env=env)
    caller = near.start(program("requests"), "call", 1, 1, 50000)
    server.expect("serving")
    killed = time.monotonic()
    server.kill()
    caller.expect("failed WEFT_EPEERRESET")
    caller.expect("has exited")  # and has not timed out
    print(f"ended after {float(caller.stdout.split('EPEERRESET at')[1].split()[0]) - killed:.3f} s")


def test_clients_and_routes_use_all_workers(cluster, program, scratch):
    near, far = cluster.up(2, voters=1)
    server = far.start(compile_c(SOURCE / "apps/examples/sharded.c", scratch / "sharded"))

    def counts(host, mode):
        return [int(count) for count in host.run(program("shard_client"), mode).stdout.split()]
    clients = [counts(host, "one") for host in (near, far) * 4]
    assert all(sorted(client) == [0, 0, 0, 20] for client in clients)
    assert [sum(worker) for worker in zip(*clients)] == [40] * 4
    for host in near, far:
        assert counts(host, "all") == [5] * 4
        assert counts(host, "key") == [20] * 4
    assert server.stop() == 0


@pytest.mark.full
def test_no_keyed_request_is_refused_while_the_server_is_replaced(cluster, program, scratch):
    near, far = cluster.up(2, voters=1)
    sharded = compile_c(SOURCE / "apps/examples/sharded.c", scratch / "sharded")
    server, client = far.start(sharded), near.start(program("shard_client"), "forever", "key")
    for _ in range(6):
        goal = len(client.stdout) + 100
        eventually(lambda: len(client.stdout) > goal or client.popen.poll() is not None)
        old, server = server, far.start(sharded)
        eventually(lambda: far.run("weft", "registry", "ls").stdout.count("counters") == 2)
        assert old.stop() == 0
    assert client.popen.poll() is None and set(client.stdout.split()) == {"20"}


def test_a_route_takes_local_bursts(cluster, program):
    host, = cluster.up(1, voters=1)
    serve(host, program)
    caller = host.start(program("requests"), "call", 10, 100, 0)
    await_replies(caller, 20)
    assert_no_failure(caller)


def test_both_sides_are_told_the_limit_on_clients(cluster, program):
    near, far = cluster.up(2, voters=1)
    server = serve(far, program, env={"WEFT_LINKS_MAX": "3"})
    callers = [near.start(program("requests"), "call", 10, 1, 50000) for _ in range(4)]
    server.expect("links_max 3")
    eventually(lambda: any("WEFT_LINKS_MAX" in caller.stderr for caller in callers), "a caller's warning")


@pytest.mark.full
def test_a_default_server_takes_2000_clients_of_one_host_and_names_the_limit_beyond(network, program, scratch):
    near, far = network.host(), network.host()
    write_secret(scratch / "key", far.run("weft", "pki", "key").stdout)
    address = f"udp:{far.address}:7100"

    def start(host, listen, *words):
        # The clients' 2,000 threads share the server's CPUs, and can starve it for longer than the default timeout.
        timeout = os.environ.get("WEFT_TEST_PEER_TIMEOUT", "1m")
        return host.start("nice", "-n", 19 if host is near else 0, program("many_clients"), *words,
                          env={"WEFT_LISTEN": listen, "WEFT_KEY_FILE": "key", "WEFT_PEER_TIMEOUT": timeout})

    def resident_kib():
        return int(Path(f"/proc/{server.pid}/status").read_text().split("VmRSS:")[1].split()[0])
    server, callers = start(far, address), []
    server.expect("ready")
    before = resident_kib()
    for _ in range(10):
        callers += [start(near, f"udp:{near.address}:0", address) for _ in range(4)]
        for caller in callers:
            caller.expect("ready")
    print(f"{before} KiB without clients, and {(resident_kib() - before) / 2000:.0f} KiB for each")
    start(near, f"udp:{near.address}:0", address).expect("WEFT_LINKS_MAX")
    server.expect("links_max 4096")
    for caller in callers:
        caller.popen.terminate()
    assert [caller.wait() for caller in callers] == [0] * 40


@pytest.mark.ci
def test_a_program_that_sleeps_often_runs_no_membarrier_for_it(cluster, program, scratch):
    near, far = cluster.up(2, voters=1)
    strace = "strace", "--seccomp-bpf", "-fe", "trace=membarrier", "-o"
    serve(far, program, wrapper=(*strace, "server.calls"))
    await_replies(near.start(*strace, "caller.calls", program("requests"), "call", 1000, 1, 0), 100)
    for name in "server.calls", "caller.calls":
        count = (scratch / name).read_text().count("CMD_GLOBAL_EXPEDITED")
        print(name, count)
        assert 1 <= count <= 3


@pytest.mark.skipif(len(os.sched_getaffinity(0)) < 2, reason="needs two CPUs")
def test_the_runner_leaves_the_core_of_a_pinned_program_unless_it_is_placed(cluster, program):
    host, = cluster.up(1, voters=1)
    cpu = max(os.sched_getaffinity(0))

    def runner_cpus(env):
        server = serve(host, program, wrapper=("taskset", "-c", cpu), env=env)
        return os.sched_getaffinity(threads_named(server.popen.pid, "weft-runner")[0])
    assert cpu not in runner_cpus({})
    assert runner_cpus({"WEFT_RUNNER_CORES": str(cpu)}) == {cpu}


@pytest.mark.parametrize("variable", ["WEFT_RUNNER_CORES", "WEFT_LINKS_MAX"])
def test_a_wrong_setting_is_named(host, program, variable):
    done = host.run(program("requests"), "serve", env={variable: "many"}, check=False)
    assert done.returncode == 1 and variable in done.stderr


def test_a_node_that_is_in_use_closes_and_names_the_cause(cluster, program):
    host, = cluster.up(1, voters=1)
    serve(host, program)
    for what, advice in ("timer", "weft_timer_cancel"), ("route", ""), ("control", "close its routes"):
        done = host.run(program("requests"), "leak", what, check=False)  # LeakSanitizer would fail it
        assert done.stdout == "closed\n" and advice in done.stderr
