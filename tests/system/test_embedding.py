# SPDX-License-Identifier: Apache-2.0
"""weft inside other processes: plug-ins, thread-local storage, seccomp, resource limits, valgrind, a stalled log."""
import errno
import functools
import os
import re
import subprocess
import time
from pathlib import Path

import pytest

from harness import eventually

pytestmark = pytest.mark.ci
MIB = 1 << 20
UDP_SERVER = ["env", "WEFT_LISTEN=udp:127.0.0.1:7000"]
UDP_CLIENT = ["env", "WEFT_LISTEN=udp:127.0.0.1:7001", "WEFT_PEERS=server=udp:127.0.0.1:7000"]
WEFTD = ["weftd", "--name", "m", "--founders", "1", "--data-dir", "data"]
# hwloc's plugins, where they are installed, load libraries that never free their memory.
VALGRIND = ["env", "HWLOC_PLUGINS_PATH=/nonexistent", "valgrind", "-q", "--leak-check=full", "--show-leak-kinds=all",
            "--errors-for-leak-kinds=all", "--error-exitcode=9"]
OPTIONAL_CALLS = ("epoll_pwait2 membarrier pidfd_open futex_waitv set_robust_list getrandom close_range mbind "
                  "get_mempolicy set_mempolicy sched_setaffinity sched_getaffinity io_uring_setup shmget").split()


@functools.cache
def syscall_numbers():
    macros = subprocess.check_output(["cc", "-dM", "-E", "-include", "sys/syscall.h", "-"], input="", text=True)
    return dict(re.findall(r"__NR_(\w+) (\d+)", macros))


@pytest.fixture
def app(program):
    return program("embedded")


@pytest.fixture
def refuse(program):
    """refuse(error, calls) is a prefix for a command."""
    return lambda error, calls: [program("refuse"), error, ",".join(syscall_numbers()[call] for call in calls)]


def udp_client(host):
    """A runtime directory of its own keeps the client from finding the server in shared memory."""
    return [*UDP_CLIENT, f"WEFT_RUNTIME_DIR={host.directory}/client"]


def serve(host, *command):
    server = host.start(*command, "serve")
    server.expect("serving")
    return server


def start_member(host, *prefix, **options):
    member = host.start(*prefix, *WEFTD, **options)
    host.await_cluster()
    return member


def descriptors(process):
    return len(os.listdir(f"/proc/{process.pid}/fd"))


def is_asleep(process):
    """Whether it uses no CPU time for a moment, and none of its threads is waiting for a core."""
    def look():
        rows = [path.read_text().split() for path in Path(f"/proc/{process.pid}/task").glob("*/stat")]
        return [(row[2], row[13], row[14]) for row in rows]  # state, user time, system time
    try:
        before = look()
        time.sleep(0.05)
        after = look()
    except OSError:  # a thread has ended
        return False
    return before == after and all(state != "R" for state, _, _ in after)


def test_a_successful_call_leaves_no_error_message(host, app):
    server = serve(host, app)
    assert server.stop() == 0
    assert 'last error: ""' in server.stdout


def test_a_successful_wait_leaves_no_error_message_of_its_attempts(host, app):
    client = host.start(app, "await")
    start_member(host)
    client.expect("connected")
    host.start("weft", "registry", "register", "late", "--", "sleep", "infinity")
    assert client.wait() == 0
    assert 'last error: ""' in client.stdout


@pytest.mark.parametrize("mode", ["ask", "control"])
def test_a_plugin_can_be_unloaded_after_close(host, program, app, mode):
    serve(host, app) if mode == "ask" else start_member(host)
    plugin = program("embedded", "-shared", "-fPIC", "-Wl,--no-as-needed")
    said = host.run(program("unload"), 3, plugin, mode).stdout
    assert "descriptors gained: 0\n" in said
    assert re.findall("mapped: (.*)", said) == ["libweft.so.0", "libweft-control.so.0", "libweft-discovery.so.0"]


def test_thread_local_storage_larger_than_any_stack(host, program, app):
    large = program("embedded", f"-DTLS_BYTES={9 * MIB}")
    server = serve(host, large)
    host.run(large, "ask")
    host.run(large, "blocking")
    usual = descriptors(server)
    for _ in range(6):
        host.run(app, "ask")
    eventually(lambda: descriptors(server) <= usual)
    assert "no thread" not in server.stderr


def test_threads_have_room_under_a_small_stack_limit(host, app):
    serve(host, "prlimit", "--stack=131072", app)
    host.run("prlimit", "--stack=131072", app, "ask")


@pytest.mark.parametrize("error", [errno.EPERM, pytest.param(errno.ENOSYS, marks=pytest.mark.full)])
def test_optional_system_calls_have_fallbacks(host, app, refuse, error):
    filtered = refuse(error, OPTIONAL_CALLS)
    server = serve(host, *UDP_SERVER, *filtered, app)
    member = start_member(host, *filtered)
    host.run(*filtered, app, "ask", 2 * MIB)
    host.run(*udp_client(host), *filtered, app, "ask", 2 * MIB)
    host.run(*filtered, app, "control")
    for process in server, member:
        eventually(lambda: is_asleep(process))
    for call in "epoll_pwait2", "membarrier", "futex_waitv", "getrandom", "no System V shared memory":
        server.expect(call)
    assert server.stderr.count("epoll_pwait2") == 1
    member.expect("no io_uring")
    member.expect("cannot bind to CPU")


@pytest.mark.parametrize("call", ["memfd_create", "fallocate", "madvise", "clone3", "sendmmsg", "recvmmsg"])
def test_a_refused_system_call_without_fallback_is_named(host, app, refuse, call):
    done = host.run(*UDP_SERVER, *refuse(errno.EPERM, [call]), app, "serve", check=False)
    assert done.returncode == 1
    assert re.search(f"WEFT_EPERM: .*{call}.*seccomp", done.stderr)


def test_a_refused_accept_does_not_spin(host, app, refuse):
    server = serve(host, *refuse(errno.EPERM, ["accept4"]), app)
    host.start(app, "ask")
    server.expect("accept4")
    eventually(lambda: is_asleep(server))


@pytest.mark.parametrize("limit, option, env", [
    ("--nofile=7", "-n", {}),
    (f"--fsize={MIB}", "-f", {}),
    (f"--data={2 * MIB}", "-d", {}),
    ("--nproc=1", "-u", {"UNPRIVILEGED": "1"}),
    (f"--memlock={MIB}", "-l", {"UNPRIVILEGED": "1", "LOCK_MEMORY": "1"}),
])
@pytest.mark.parametrize("mode", ["serve", "control"])
def test_a_limit_that_prevents_opening_is_named(host, app, mode, limit, option, env):
    done = host.run("prlimit", limit, app, mode, env=env, check=False)
    assert done.returncode == 1
    assert f"raise ulimit {option}" in done.stderr and "WEFT_EAGAIN" not in done.stderr


@pytest.mark.parametrize("limit, option", [
    (f"--as={1024 * MIB}", "-v"), (f"--fsize={8 * MIB}", "-f"), ("--nofile=12", "-n"), ("--stack=65536", "-s")])
def test_a_limit_that_prevents_a_member_is_named(host, limit, option):
    done = host.run("prlimit", limit, *WEFTD, check=False)
    assert done.returncode == 1
    assert f"raise ulimit {option}" in done.stderr


@pytest.mark.parametrize("limit, option, loan_bytes", [
    (f"--fsize={4 * MIB}", "-f", 8 * MIB),
    ("--nofile=12", "-n", MIB),
    pytest.param(f"--as={256 * MIB}", "-v", 300 * MIB, marks=pytest.mark.full),
    pytest.param(f"--data={16 * MIB}", "-d", MIB, marks=pytest.mark.full),
])
def test_a_limit_that_prevents_growing_is_no_endless_eagain(host, app, limit, option, loan_bytes):
    done = host.run("prlimit", limit, app, "hoard", loan_bytes, check=False)
    assert done.returncode == 1
    assert re.search(f"WEFT_ENOMEM: no memory for a message.*raise ulimit {option}", done.stderr)


@pytest.mark.full
def test_a_client_without_descriptors_for_the_handshake_is_told(host, app):
    serve(host, app)
    for limit in range(10, 30):
        done = host.run("prlimit", f"--nofile={limit}", app, "ask", check=False)
        if done.returncode == 0:
            return
        assert f"may have {limit} descriptors" in done.stderr
    pytest.fail("30 descriptors are not enough")


@pytest.mark.full
def test_a_sender_that_waits_for_its_peer_names_the_limit_at_its_deadline(host, app):
    serve(host, app)
    done = host.run("prlimit", "--nofile=11", app, "ask", env={"WAIT_FOR_PEER": "1"}, check=False)
    assert re.search("WEFT_ETIMEDOUT: .*the peer's process or in this one.*raise ulimit -n", done.stderr)


@pytest.mark.full
def test_the_sender_is_told_when_a_limit_keeps_the_receiver_from_taking_a_message(host, app):
    server = serve(host, *UDP_SERVER, "prlimit", f"--fsize={10 * MIB}", app)
    done = host.run(*udp_client(host), app, "ask", 20 * MIB, check=False)
    assert "WEFT_ECLOSED: no reply" in done.stderr
    server.expect("raise ulimit -f")
    host.run(*udp_client(host), app, "ask", MIB)


def test_descriptors_are_closed_when_no_more_threads_can_be_started(host, app):
    env = {"UNPRIVILEGED": "1"}
    server = host.start(app, "serve", env=env)
    server.expect("serving")
    usual = descriptors(server)
    owner = Path(f"/proc/{server.pid}/status").read_text().split("Uid:")[1].split()[0]
    host.run("setpriv", f"--reuid={owner}", "prlimit", f"--pid={server.pid}", "--nproc=1")
    for _ in range(3):
        host.run(app, "ask", env=env)
    server.expect("raise ulimit -u")
    eventually(lambda: descriptors(server) <= usual + 1)  # the first peer costs an eventfd for good


def test_a_member_works_while_nobody_reads_its_log(host, app):
    reader, writer = os.pipe()
    os.set_blocking(writer, False)
    with pytest.raises(BlockingIOError):
        while True:
            os.write(writer, b"\n" * 4096)
    os.set_blocking(writer, True)
    member = start_member(host, stderr=writer)
    os.close(writer)
    host.run(app, "control")
    member.popen.terminate()
    with open(reader) as log:
        assert re.search("is serving\n(.*\n)*.*is drained\n", log.read().lstrip())
    assert member.wait() == 0


@pytest.mark.full
@pytest.mark.parametrize("transport", ["shm", "udp"])
def test_messaging_is_clean_under_valgrind(host, app, transport):
    at_server, at_client = (UDP_SERVER, udp_client(host)) if transport == "udp" else ([], [])
    server = serve(host, *at_server, *VALGRIND, app)
    client = host.run(*at_client, *VALGRIND, app, "ask", 3 * MIB)
    assert server.stop() == 0
    assert not re.search("^(==|--)[0-9]+", server.stderr + client.stderr, re.MULTILINE)


@pytest.mark.full
def test_a_control_client_is_clean_under_valgrind(host, app):
    start_member(host)
    assert not re.search("^(==|--)[0-9]+", host.run(*VALGRIND, app, "control").stderr, re.MULTILINE)
