# SPDX-License-Identifier: Apache-2.0
"""Runs each release together with this version.

They are built from the git history. To use one that is installed already, set WEFT_RELEASED_PREFIX_<commit>.
"""
import json
import os
import random
import re
import signal
import subprocess
from dataclasses import dataclass
from pathlib import Path

import pytest

from access_helpers import NOBODY, USER
from builds import CACHE, RELEASES, build, install, lib_dir, released_source, releases_from, run
from cache_helpers import cache
from cache_users import Users
from cluster import all_alive, await_states, states, status, succeed
from cluster_files import record_command
from harness import BUILD, SOURCE, compile_c, eventually
from perf_helpers import PATIENT
from random_operator import SEED, Operator
from repair_helpers import weft as administer
from replay_helpers import drain, join as join_recording, reopen_upgrade
from topic_helpers import account, numbers, subscribe
from topic_programs import OPEN_OTHER, OPEN_PUBLISHER, PUBLISH, flushes, program as topic_program
from traffic import Traffic

pytestmark = pytest.mark.full
FIRST, *LATER = RELEASES
# The first release has no security, mirrors, overlay or tracing.
ONLY_FIRST = pytest.mark.parametrize("commit", [FIRST], indirect=True)
ONLY_LATER = pytest.mark.parametrize("commit", LATER, indirect=True)
LAST_IN_CI = pytest.param(LATER[-1], marks=pytest.mark.ci)
LATER_AND_LAST_IN_CI = pytest.mark.parametrize("commit", [*LATER[:-1], LAST_IN_CI], indirect=True)
FROM_0_2 = pytest.mark.parametrize("commit", LATER[1:], indirect=True)
FROM_0_2_AND_LAST_IN_CI = pytest.mark.parametrize("commit", [*LATER[1:-1], LAST_IN_CI], indirect=True)
FROM_0_3_AND_LAST_IN_CI = pytest.mark.parametrize("commit", [*LATER[2:-1], LAST_IN_CI], indirect=True)
# 0.2.0 has no cluster rules, and its cache knows no holes or hard links.
ONLY_0_2 = pytest.mark.parametrize("commit", ["ecf31787"], indirect=True)
# 0.3.0 has named recordings without a replicated log, and does not report its pins.
ONLY_0_3 = pytest.mark.parametrize("commit", ["da019cb8"], indirect=True)
PAIRS = [("old", "new"), ("new", "old"), ("old on new libraries", "old")]


@dataclass
class Version:
    """The words that start each program."""
    weft: tuple
    weftd: tuple
    service: tuple
    caller: tuple


@pytest.fixture(scope="module", params=RELEASES)
def commit(request):
    return request.param


@pytest.fixture(scope="module")
def old_source(commit):
    return released_source(commit)


@pytest.fixture(scope="module")
def old_prefix(commit, old_source):
    if installed := os.environ.get(f"WEFT_RELEASED_PREFIX_{commit}"):
        return Path(installed)
    directory = build(old_source, CACHE / commit / "build", "-DBUILD_TESTING=OFF", "-DWEFT_WERROR=OFF",
                      # These options restore the defaults of the toolchain that built the releases.
                      "-DCMAKE_C_COMPILER=gcc", "-DCMAKE_C_FLAGS=-O0 -DNDEBUG -fzero-init-padding-bits=unions",
                      "-DCMAKE_EXE_LINKER_FLAGS=-Wl,--enable-new-dtags")
    return install(directory, CACHE / commit / "prefix")


@pytest.fixture(scope="module")
def compile_old(old_prefix, tmp_path_factory):
    """Builds a program against the released headers and libraries."""
    def compile_program(compiler, name, *sources):
        output, libdir = tmp_path_factory.mktemp("old") / name, lib_dir(old_prefix)
        run(compiler, f"-I{old_prefix}/include", *sources, "-o", output,
            f"-Wl,--enable-new-dtags,-rpath,{libdir}", "-Wl,--no-as-needed", *libdir.glob("libweft*.so.0"))
        return output
    return compile_program


@pytest.fixture(scope="module")
def versions(commit, old_source, old_prefix, compile_old, tmp_path_factory):
    old = [old_prefix / "bin/weft", old_prefix / "bin/weftd"]
    new = [BUILD / "apps/weft/weft", BUILD / "apps/weftd/weftd"]
    for name in "service", "caller":
        old.append(compile_old("cc", name, old_source / f"apps/examples/{name}.c"))
        new.append(compile_c(SOURCE / f"apps/examples/{name}.c", tmp_path_factory.mktemp("new") / name))
    on_new = "env", f"LD_LIBRARY_PATH={BUILD}"
    # From 0.4.0 on, the commands use private symbols, and so keep the libraries of their own release.
    portable = old[2:] if commit in releases_from("6cf9dbfc") else old
    for program in portable:
        assert f"=> {BUILD}/libweft.so.0 " in run(*on_new, "ldd", program)
        assert f"=> {BUILD}/libweft.so.0 " not in run("ldd", program)
    return {"old": Version(*[(program,) for program in old]),
            "new": Version(*[(program,) for program in new]),
            "old on new libraries": Version(*[(*on_new, each) if each in portable else (each,) for each in old])}


def test_an_old_program_that_calls_every_function_runs_on_the_new_library(old_source, compile_old, host):
    program = compile_old("c++", "every_function", *old_source.glob("tests/consumer/cxx/*.cpp"))
    host.run(program, env={"LD_LIBRARY_PATH": str(BUILD)})


@FROM_0_3_AND_LAST_IN_CI
def test_old_and_new_ranks_agree_on_the_algorithms_of_collectives(compile_old, host):
    program = compile_old("cc", "large_allreduce", SOURCE / "tests/compat/large_allreduce.c")
    for old in range(3):
        script = f"[ $PMI_RANK = {old} ] || export LD_LIBRARY_PATH={BUILD}; exec {program}"
        assert host.run("weft", "run", "--no-label", "-n", 3, "sh", "-c", script).stdout == "600000\n" * 3


def stream(sender, send, receiver, recv):
    data = random.Random(1).randbytes(5_000_000)
    sent, received = sender.directory / "sent", sender.directory / "received"
    sent.write_bytes(data)
    with sent.open("rb") as source, received.open("wb") as sink:
        receiving = receiver.start(*recv, "inbox", stdout=sink)
        sender.run(*send, "--wait", "inbox", stdin=source)
    assert receiving.wait() == 0
    assert received.read_bytes() == data


@pytest.mark.parametrize("sending, receiving", PAIRS)
def test_a_stream_over_shared_memory(sending, receiving, versions, host):
    stream(host, [*versions[sending].weft, "send"], host, [*versions[receiving].weft, "recv"])


@pytest.mark.parametrize("sending, receiving", PAIRS)
def test_a_stream_over_udp(sending, receiving, versions, network):
    sender, receiver = network.host(), network.host()
    address = f"udp:{receiver.address}:7000"
    stream(sender, [*versions[sending].weft, "send", "--security", "none", "--to", address],
           receiver, [*versions[receiving].weft, "recv", "--security", "none", "--listen", address])


@pytest.mark.parametrize("sharing, using", PAIRS)
def test_a_stream_through_shared_networks(sharing, using, versions, network):
    sender, receiver = network.host(), network.host()
    for host in sender, receiver:
        host.env["WEFT_SECURITY"] = "none"
        host.start(*versions[sharing].weft, "share", f"udp:{host.address}:7000").expect("is shared")
    stream(sender, [*versions[using].weft, "send", "--to", f"member:{receiver.address}:7000"],
           receiver, [*versions[using].weft, "recv", "--listen", "member:"])


@pytest.mark.parametrize("member", ["old", "new", "old on new libraries"])
@pytest.mark.parametrize("serving, calling", PAIRS)
def test_a_service_is_called_by_name(member, serving, calling, versions, host):
    host.start(*versions[member].weftd, "--name", "one", "--founders", "1")
    host.await_cluster()
    host.start(*versions[serving].service, "greeter")
    host.start(*versions[calling].caller, "greeter").expect("answered")


@pytest.mark.parametrize("transport", ["shm", "udp"])
@pytest.mark.parametrize("serving, calling", PAIRS)
def test_requests_with_deadlines_and_cancellations_cross_versions(serving, calling, transport, compile_old, network,
                                                                  scratch):
    old = compile_old("cc", "requests", SOURCE / "tests/compat/requests.c")
    programs = {"old": (old,), "new": (compile_c(SOURCE / "tests/compat/requests.c", scratch / "requests"),),
                "old on new libraries": ("env", f"LD_LIBRARY_PATH={BUILD}", old)}
    server = client = network.host()
    listen = peers = {}
    if transport == "udp":
        client, address = network.host(), f"udp:{server.address}:7000"
        listen = {"WEFT_SECURITY": "none", "WEFT_LISTEN": address}
        peers = {"WEFT_SECURITY": "none", "WEFT_PEERS": f"server={address}"}
    server.start(*programs[serving], "server", env=listen)
    client.run(*programs[calling], "client", env=peers)


@pytest.fixture
def hosts(cluster, commit):
    """Three founders, not yet started."""
    return cluster.create(3, "--grace", "10m", security="none" if commit == FIRST else "key")


def start_all(cluster, version):
    for host in cluster.founders:
        cluster.start(host, weftd=version.weftd)
    cluster.await_voters()


class Values:
    """Configuration that commands of both versions write and read."""

    def __init__(self, cluster, versions):
        self.cluster, self.versions = cluster, versions
        self.written = {}

    def write(self, host, version, len_bytes=10):
        key = f"key{len(self.written)}"
        self.written[key] = key.ljust(len_bytes, "x")
        (host.directory / "value").write_text(self.written[key])
        succeed(host, "config", "set", "--string", "--file", "value", key, weft=self.versions[version].weft)

    def check(self):
        """Under each leader, commands of both versions write through each member; then all members have all values."""
        hosts = self.cluster.founders
        self.cluster.await_voters()
        for leader in hosts:
            succeed(leader, "raft", "transfer", leader.name)
            for host in hosts:
                self.write(host, "old")
                self.write(host, "new")
            self.write(leader, "new", 500_000)
        for host in hosts:
            for version in "old", "new":
                lines = succeed(host, "config", "ls", "--json", weft=self.versions[version].weft).splitlines()
                values = {entry["path"]: entry["value"] for entry in map(json.loads, lines)}
                assert sorted(key for key in values if values[key] == self.written[key]) == sorted(self.written)


def test_a_rolling_upgrade_keeps_values_and_registrations(versions, cluster, hosts):
    first, values = hosts[0], Values(cluster, versions)
    start_all(cluster, versions["old"])
    values.check()
    group = status(first)["group"]
    holder = first.start(*versions["old"].weft, "registry", "register", "held", "--", "sleep", "infinity")
    token = json.loads(succeed(first, "registry", "wait", "--json", "held"))["token"]

    for host in hosts:
        cluster.restart(host, weftd=versions["new"].weftd)
        values.check()
        assert status(host)["group"] == group
        assert json.loads(succeed(host, "registry", "wait", "--json", "held"))["token"] == token
    assert holder.popen.poll() is None


@LATER_AND_LAST_IN_CI
@pytest.mark.parametrize("security, programs", [("key", ["old"] * 4),
                                                ("tls", ["new", "old on new libraries", "new", "old"])],
                         ids=["old programs", "mixed programs"])
def test_a_rolling_upgrade_under_topic_cache_and_lock_traffic(security, programs, versions, cluster):
    *voters, mirror = hosts = cluster.up(4, "--grace", "10m", mirrors=1, security=security, weftd=versions["old"].weftd)
    traffic = Traffic({host: versions[version].weft for host, version in zip(hosts, programs)})
    traffic.await_progress()
    for host in voters[0], mirror, *voters[1:]:
        cluster.restart(host, weftd=versions["new"].weftd)
        cluster.await_ready()
        for leader in voters[0], voters[-1]:  # an upgraded leader, and the last released one
            succeed(leader, "raft", "transfer", leader.name)
            traffic.await_progress()
    traffic.stop_and_check()


@FROM_0_2_AND_LAST_IN_CI
def test_a_rolling_upgrade_keeps_recordings_pins_and_replicated_data(versions, cluster, scratch):
    old, new = versions["old"], versions["new"]
    hosts = cluster.create(3, "--grace", "10m")
    for host in hosts:
        cluster.start(host, "--cache-dir", f"{host.name}-cache", weftd=old.weftd)
    cluster.await_ready()
    first, _, last = hosts
    (scratch / "tree").mkdir()
    (scratch / "tree/file").write_bytes(random.Random(1).randbytes(2_000_000))
    succeed(first, "cache", "put", "tree", "--name", "tree", "--pin", weft=old.weft)
    succeed(first, "cache", "pin", "tree", "--copies", "all", weft=old.weft)
    record = "topics", "record", "orders", "--dir", "orders"
    recorder = last.start(*old.weft, *record)

    for step, host in enumerate(hosts):
        cluster.restart(host, weftd=new.weftd)
        cluster.await_ready()
        if step == 1:
            assert recorder.stop() == 0
            recorder = last.start(*new.weft, *record)
        for turn, (weft, user) in enumerate([(old.weft, first), (new.weft, last)], 2 * step):
            batch = numbers(10 * turn + 10, 10 * turn + 1)
            user.run(*weft, "pub", "--wait", 1, "orders", input=batch)
            other = new.weft if weft is old.weft else old.weft
            assert user.run(*other, "sub", "--from", "start", "--cursor", f"cursor{turn % 2}", "--count",
                            20 if turn else 10, "orders").stdout.endswith(batch)
            user.run(*weft, "state", "incr", "turns", "--timeout", "60s")
            user.run(*weft, "cache", "get", "tree", "-o", f"copy{turn}", "--timeout", "60s")
            user.run("diff", "--recursive", "tree", f"copy{turn}")
    for host in hosts:
        eventually(lambda: succeed(host, "state", "get", "turns") == "6\n", "the counter converges")
    assert first.run("weft", "sub", "--from", "start", "--count", 60, "orders").stdout == numbers(60)


@pytest.mark.parametrize("commit", ["6cf9dbfc"], indirect=True)
def test_a_log_a_cursor_and_a_group_survive_a_rollback(versions, cluster):
    host, = cluster.up(1)
    new = versions["new"]
    for step, version in enumerate([new, versions["old"], new]):
        cluster.restart(host, weftd=version.weftd)
        recorder = host.start(*version.weft, "topics", "record", "t.>", "--dir", "log", "--name", "orders")
        recorder.expect(" as recorder ")
        if version is new:
            host.run("weft", "pub", "--producer", "p", "t.a", input=numbers(3))
        for reader in (*version.weft, "sub", "--cursor", "cursor"), ("weft", "sub", "--group", "g"):
            read = host.run(*reader, "--count", 1, "t.>")
            assert (read.stdout, read.stderr) == (f"{step + 1}\n", "")
        assert drain(host) == numbers(3)
        assert recorder.stop() == 0


@pytest.mark.parametrize("commit", ["6cf9dbfc"], indirect=True)
@pytest.mark.parametrize("session, successor", [("new", "old"), ("old", "new")])
def test_a_publisher_outlasts_an_outage_of_weftd_and_leaves_no_will(session, successor, versions, cluster):
    first, second = cluster.up(2, "--grace", "10m", voters=1)
    earlier = set(Path("/var/tmp").glob("weft-will-*"))
    local, remote = subscribe(first, "t"), subscribe(second, "t", "--json")
    publisher = first.start(*versions[session].weft, "pub", "--wait", 2, "t", stdin=subprocess.PIPE)
    os.write(publisher.popen.stdin.fileno(), b"1\n")
    remote.expect('"1"')
    cluster.stop(first)
    publisher.expect("weftd has gone")
    os.write(publisher.popen.stdin.fileno(), b"2\n")
    local.expect("t 2")
    cluster.start(first, weftd=versions[successor].weftd)
    remote.expect('"2"')
    eventually(lambda: set(Path("/var/tmp").glob("weft-will-*")) <= earlier, "the will's removal")
    publisher.popen.stdin.close()
    assert publisher.wait() == 0 and "missed" not in remote.stdout


@pytest.mark.parametrize("commit", ["6cf9dbfc"], indirect=True)
@pytest.mark.parametrize("order", [(0, 1), (1, 0)])
def test_an_upgrade_is_not_taken_for_the_end_of_a_required_subscriber(order, versions, cluster):
    first, second = hosts = cluster.create(2, "--grace", "10m", voters=1)
    for host in hosts:
        cluster.start(host, weftd=versions["old"].weftd)
    cluster.await_ready()
    for version in "old", "new":
        second.start(*versions[version].weft, "topics", "record", "t", "--dir", version).expect(" as recorder ")
    subscriber = subscribe(second, "t")
    publisher = first.start("weft", "pub", "--wait", 3, "t", stdin=subprocess.PIPE)
    for number, host in enumerate([None, *(hosts[index] for index in order), second, first]):
        if host:
            cluster.stop(host)
        os.write(publisher.popen.stdin.fileno(), b"%d\n" % number)
        if host:
            cluster.start(host, weftd=versions["new"].weftd)
        subscriber.expect(f"t {number}")
    publisher.popen.stdin.close()
    assert publisher.wait() == 0


@pytest.mark.parametrize("commit", releases_from("da019cb8"), indirect=True)
@pytest.mark.parametrize("is_lost", [False, True])
def test_a_new_subscriber_does_not_stand_in_for_a_released_one(is_lost, versions, cluster):
    first, second, third, fourth = cluster.up(4, "--grace", "10s", voters=1)
    old = third.start(*versions["old"].weft, "sub", "--verbose", "t")
    old.expect("subscribed to")
    subscribe(fourth, "unrelated")
    publisher = topic_program(second, OPEN_PUBLISHER, "publisher.wait_for_subscribers(1)", PUBLISH)
    assert flushes(publisher)
    cluster.kill(second)
    cluster.kill(third if is_lost else fourth)
    topic_program(first, OPEN_OTHER)
    publisher.run("publisher.publish(b'second')")
    cluster.start(second)
    assert flushes(publisher) != is_lost
    if not is_lost:
        old.expect("t second")


@pytest.mark.parametrize("commit", ["6cf9dbfc"], indirect=True)
def test_a_released_weftd_that_has_missed_a_recording_is_a_possible_loss(versions, cluster):
    first, second = cluster.up(2, voters=1)
    cluster.stop(second)
    join_recording(first)
    cluster.start(second, weftd=versions["old"].weftd)
    eventually(lambda: "may have missed" in first.run("weft", "sub", "--until-caught-up", "t.>").stderr)


@pytest.mark.parametrize("commit", ["6cf9dbfc"], indirect=True)
def test_released_recorders_and_replays_take_the_large_blocks_of_a_new_primary(versions, cluster):
    def record(version, directory):
        recorder = host.start(*version.weft, "topics", "record", "t.>", "--dir", directory, "--name", "orders")
        recorder.expect(" as recorder ")
        return recorder

    def has_all(version):
        done = host.run(*version.weft, "sub", "--until-caught-up", "t.>")
        return (done.stdout, done.stderr) == (text, "")

    host, = cluster.up(1)
    old, new = versions["old"], versions["new"]
    text = "".join(numbers(100) + letter * (7 << 19) + "\n" for letter in "abc")  # as long as a full batch
    primary, backup = record(new, "first"), record(old, "second")
    host.run("weft", "pub", "t.a", input=text)
    assert has_all(old) and primary.stop() == 0
    assert has_all(new) and backup.stop() == 0
    record(old, "first")
    record(new, "second")
    assert has_all(old)


@ONLY_0_3
def test_a_released_recording_changes_over_and_serves_released_programs(versions, cluster):
    old, new, name = versions["old"], versions["new"], "n" * 64
    first, second = hosts = cluster.up(2, voters=1)
    reopen_upgrade(hosts)

    def record(host, version):
        process = host.start(*version.weft, "topics", "record", "t", "--dir", f"{host.name}-log", "--name", name,
                             "--copies", 2)
        process.expect(" as recorder ")
        return process

    def resume(host, *options):
        done = host.run(*old.weft, "sub", "--until-caught-up", "--cursor", f"{host.name}-cursor", *options, "t")
        assert done.stderr == ""
        return done.stdout

    recorders = {host: record(host, old) for host in hosts}
    first.run(*old.weft, "pub", "t", input=numbers(20))
    for host in hosts:
        assert resume(host, "--count", 10, "--recorder", recorders[host].stdout.split()[-1]) == numbers(10)
    first.run("weft", "upgrade", "finish")
    for host in hosts:
        assert recorders[host].stop() == 0
        recorders[host] = record(host, new)
    eventually(lambda: "in-sync" in succeed(first, "topics", "recordings", "ls"))
    first.run(*old.weft, "pub", "t", input=numbers(30, 21))
    assert resume(first) == resume(second) == numbers(30, 11)
    first.run(*old.weft, "topics", "recordings", "set", name, "t", "--copies", 1)
    recorders[first].kill()
    second.run(*old.weft, "pub", "t", input=numbers(40, 31))
    assert resume(first) == resume(second) == numbers(40, 31)
    recorders[second].kill()
    first.start(*old.weft, "topics", "record", "t", "--dir", "late", "--name", name).expect(" as recorder ")
    assert first.run(*old.weft, "pub", "--timeout", "2s", "t", input="41\n", check=False).returncode == 5


@FROM_0_2
@pytest.mark.parametrize("how", [signal.SIGKILL, signal.SIGSTOP], ids=["killed", "stopped"])
def test_released_publishers_lose_nothing_during_an_election(versions, cluster, how):
    hosts = cluster.up(3, voters=1)
    primary, backup = map(join_recording, hosts[:2])
    script = 'topic=$1; shift; (seq 10; until [ -e go ]; do sleep 0.1; done; seq 11 20000) | "$@" pub "$topic"'

    def start_all(prefix):
        return {f"{prefix}.{host.name}": host.start("sh", "-c", script, "-", f"{prefix}.{host.name}",
                                                    *versions["old"].weft) for host in hosts}
    publishers = start_all("t.early")
    eventually(lambda: drain(hosts[0]).count("\n") == 30)
    backup.popen.send_signal(signal.SIGSTOP)
    primary.popen.send_signal(how)
    (cluster.directory / "go").touch()
    publishers |= start_all("t.late")
    assert hosts[2].run("weft", "pub", "--timeout", "2s", "t.x", input="x\n", check=False).returncode == 5
    backup.popen.send_signal(signal.SIGCONT)
    for topic, publisher in publishers.items():
        assert publisher.wait() == 0
        done = hosts[1].run("weft", "sub", "--until-caught-up", topic)
        assert bool(done.stdout == numbers(20000)) and done.stderr == ""


@FROM_0_3_AND_LAST_IN_CI
def test_a_cluster_from_weft_init_admits_hosts_and_records_during_a_rolling_upgrade(versions, network):
    old, new = versions["old"], versions["new"]
    hosts = [network.host()]
    token = json.loads(hosts[0].run(*old.weft, "init", "--dir", "h1", "--json").stdout)["token"]

    def start(host, version):
        host.member = host.start(*version.weftd, "--config", f"{host.name}/weftd.yaml", "--grace", "10m")
        host.await_cluster()
        await_states(hosts, all_alive(hosts))

    def join(version):
        hosts.append(network.host())
        hosts[-1].run(*version.weft, "join", token, "--dir", hosts[-1].name, "--timeout", "50s")
        start(hosts[-1], version)

    def record(host, version):
        return host.start(*version.weft, *record_command(host)[1:])

    start(hosts[0], old)
    for version in old, old, new:
        join(version)
    eventually(lambda: status(hosts[0])["failure_tolerance"] == 1, "three voters")
    recorders = {host: record(host, old) for host in hosts[:3]}
    for recorder in recorders.values():
        recorder.expect("as recorder")
    count = 0
    for host, recorder in recorders.items():
        assert recorder.stop() == 0 and host.member.stop() == 0
        start(host, new)
        record(host, new).expect("as recorder")
        for writer, reader in (old, new), (new, old):
            count += 10
            host.run(*writer.weft, "pub", "--wait", 3, "orders", input=numbers(count, count - 9))
            assert host.run(*reader.weft, "sub", "--from", "start", "--count", count, "orders").stdout == numbers(count)
    join(old)


@pytest.mark.parametrize("commit", [LAST_IN_CI], indirect=True)
def test_an_upgraded_cluster_goes_back_with_all_its_data(versions, network):
    old, new = versions["old"], versions["new"]
    first, second = hosts = [network.host(), network.host()]
    recorders = {}

    def start(host, version):
        host.member = host.start(*version.weftd, "--config", f"{host.name}/weftd.yaml", "--grace", "10m")
        host.await_cluster()
        recorders[host] = host.start(*version.weft, *record_command(host)[1:])
        recorders[host].expect("as recorder")

    token = json.loads(first.run(*old.weft, "init", "--dir", "h1", "--json").stdout)["token"]
    start(first, old)
    second.run(*old.weft, "join", token, "--dir", "h2", "--timeout", "50s")
    start(second, old)
    for step, (host, version) in enumerate([(second, new), (first, new), (first, old), (second, old)], 1):
        assert recorders[host].stop() == 0 and host.member.stop() == 0
        start(host, version)
        await_states(hosts, all_alive(hosts))
        weft, patient = version.weft, ("--timeout", "50s")
        succeed(host, "config", "set", f"key{step}", step, weft=weft)
        host.run(*weft, "state", "incr", "steps", *patient)
        host.run(*weft, "pub", "--wait", 2, "orders", input=f"{step}\n")
        host.run(*weft, "cache", "put", "-", "--name", f"blob{step}", "--copies", 2, "--wait", *patient,
                 input=f"{step}\n")
        read = host.run(*weft, "sub", "--from", "start", "--cursor", "cursor", "--count", 1, "orders")
        assert read.stdout == f"{step}\n"
    for service, prefix in ("config", "key"), ("cache", "blob"):
        assert "".join(succeed(first, service, "get", f"{prefix}{n}", weft=old.weft) for n in range(1, 5)) == numbers(4)
    assert first.run(*old.weft, "sub", "--from", "start", "--count", 4, "orders").stdout == numbers(4)
    eventually(lambda: succeed(first, "state", "get", "steps", weft=old.weft) == "4\n", "the counter converges")


@ONLY_0_3
def test_a_random_operator_upgrades_and_repairs_a_released_cluster(versions, cluster):
    old = versions["old"]
    operator = Operator(cluster, SEED, old.weft, old.weftd)
    for weftd in ("weftd",), old.weftd:  # all hosts can go back until the upgrade is finished
        for host in operator.hosts:
            cluster.restart(host, weftd=weftd)
        operator.check()
    assert "upgrade the voters" in administer(operator.hosts[0], "leave", status=4).stderr
    operator.run(["wipe", "readdress", "upgrade"])
    operator.run(["lose_majority", "leave", "reimage"])


@ONLY_0_3
def test_an_old_host_leaves_with_its_pins_once_it_is_upgraded(versions, cluster):
    voter, host = cluster.create(2, voters=1, security="enrolled")
    cluster.start(voter)
    cluster.start(host, "--cache-dir", "h2/data/store/cache", weftd=versions["old"].weftd)
    cluster.await_ready()
    blob = host.run("weft", "cache", "put", "-", "--pin", "--wait", input="model").stdout.strip()
    for asker in voter, host:
        assert "upgrade it" in administer(asker, "leave", "h2", status=4).stderr
    cluster.restart(host, how=signal.SIGKILL, weftd=("weftd",))
    administer(host, "leave")
    assert succeed(voter, "cache", "get", blob) == "model"


@ONLY_0_2
def test_released_programs_read_a_tree_with_a_sparse_file(versions, cluster, scratch):
    old = versions["old"]
    first, second = cluster.create(2, "--grace", "10m", voters=1)
    cluster.start(first)
    cluster.start(second, weftd=old.weftd)
    cluster.await_ready()
    (scratch / "tree").mkdir()
    with open(scratch / "tree/image", "wb") as image:
        os.pwrite(image.fileno(), b"data", 8 << 20)

    def put(*options, weft=("weft",)):
        return first.run(*weft, "cache", "put", "tree", *options)

    def check(blob, version):
        second.run(*versions[version].weft, "cache", "run", blob.strip(), "--", "cmp", "{}/image", "tree/image")
    mixed = put()
    assert "full size" in mixed.stderr and mixed.stdout == put(weft=old.weft).stdout
    check(mixed.stdout, "old")
    cluster.restart(second, weftd=versions["new"].weftd)
    cluster.await_ready()
    assert put("--expand").stdout == put(weft=versions["old on new libraries"].weft).stdout == mixed.stdout
    eventually(lambda: put().stdout != mixed.stdout)
    check(put().stdout, "old on new libraries")
    with_holes = put().stdout.strip()
    cluster.restart(second, weftd=old.weftd)
    cluster.await_ready()
    check(with_holes, "new")
    refused = second.run(*old.weft, "cache", "get", with_holes, "-o", "copy", check=False)
    assert refused.returncode == 1 and "put the directory again" in refused.stderr and not (scratch / "copy").exists()


@ONLY_0_2
def test_released_programs_read_a_tree_with_hard_links_and_keep_its_id(versions, cluster, scratch):
    old = versions["old"]
    first, second = cluster.create(2, "--grace", "10m", voters=1)
    cluster.start(first)
    cluster.start(second, weftd=old.weftd)
    cluster.await_ready()
    (scratch / "tree").mkdir()
    for name, size in ("small", 5000), ("large", 2 << 20), ("other", 3 << 20):
        (scratch / "tree" / name).write_bytes(os.urandom(size))
    for number, keeps_id in enumerate([True, False]):
        for name in "small", "large":
            os.link(scratch / "tree" / name, scratch / f"tree/{name}{number}")
        blob = succeed(first, "cache", "put", "tree").strip()
        second.run(*old.weft, "cache", "get", blob, "-o", f"copy{number}", "--timeout", "60s")
        second.run("diff", "--recursive", "tree", f"copy{number}")
        released = succeed(second, "cache", "put", "tree", weft=old.weft)
        assert (blob == released.strip()) == keeps_id
        assert succeed(first, "cache", "put", "tree", "--expand") == released
        assert succeed(first, "cache", "put", "tree", weft=versions["old on new libraries"].weft) == released


@ONLY_LATER
def test_the_documented_steps_keep_plain_pins_through_an_upgrade(versions, cluster):
    steps, = re.findall(r"^```sh\n(.*?)^```$", (SOURCE / "docs/operate/upgrade.md").read_text(), re.S | re.M)
    before, after = re.split(r"#.*\n", steps)
    old, hosts = versions["old"], cluster.create(2, "--grace", "10m", voters=1)
    for host in hosts:
        cluster.start(host, weftd=old.weftd)
    cluster.await_ready()
    blobs = [host.run(*old.weft, "cache", "put", "--pin", input=host.name).stdout.strip() for host in hosts]
    for host, other in hosts, hosts[::-1]:
        host.run("sh", "-ec", f'PATH={old.weft[0].parent}:$PATH; {before.replace("OTHER", other.name)}')
        cluster.restart(host, weftd=versions["new"].weftd)
        cluster.await_ready()
        host.run("sh", "-ec", after)
    for host, blob in zip(hosts, blobs):
        assert json.loads(succeed(host, "cache", "stat", blob, "--json"))["pinned"]
        assert succeed(host, "cache", "get", "--local", blob) == host.name


@ONLY_LATER
@pytest.mark.parametrize("daemons, programs", [(("new", "old"), ("new", "old")), (("old", "new"), ("new", "old")),
                                               (("new", "new"), ("old", "old"))])
def test_topics_flow_between_versions_and_across_a_restart(daemons, programs, versions, cluster):
    first, second = hosts = cluster.create(2, "--grace", "10m", voters=1)
    for host, version in zip(hosts, daemons):
        cluster.start(host, weftd=versions[version].weftd)
    cluster.await_ready()
    subscribers = [host.start(*versions[version].weft, "sub", "--json", "--count", 10001, "t")
                   for host in hosts for version in programs]
    publisher = first.start(*versions[programs[0]].weft, "pub", "--wait", 4, "t", stdin=subprocess.PIPE)
    publisher.popen.stdin.write(b"1\n")
    publisher.popen.stdin.flush()
    for subscriber in subscribers:
        subscriber.expect('"1"')
    if daemons[0] == "new":  # a released weftd keeps no subscriptions for another
        cluster.kill(second)
    publisher.popen.stdin.write(numbers(10001, 2).encode())
    publisher.popen.stdin.close()
    if daemons[0] == "new":
        subscribers[0].expect('"4096"')
        cluster.start(second)
    assert publisher.wait() == 0
    for subscriber in subscribers:
        assert subscriber.wait() == 0 and list(account(subscriber).values()) == [(10001, 0)]


@ONLY_LATER
def test_sync_fails_until_the_last_host_is_upgraded(versions, cluster):
    first, second = cluster.create(2, "--grace", "3s", voters=1)
    cluster.start(first)
    cluster.start(second, weftd=versions["old"].weftd)
    cluster.await_ready()
    done = first.run("weft", "sub", "--sync", "--count", 0, "t", check=False)
    assert done.returncode == 1 and f"weftd on {second.name} has not confirmed" in done.stderr
    cluster.restart(second, weftd=versions["new"].weftd)
    cluster.await_ready()
    first.run("weft", "sub", "--sync", "--count", 0, "t")


SUBSCRIBE_AND_PUBLISH = """
import weft
with weft.Node() as node, node.publisher("t") as publisher:
    publisher.wait_for_subscribers(4)
    for number in range(1, 201):
        with node.subscribe(f"inbox.{number}"):
            publisher.publish(b"%d" % number)
"""


@ONLY_LATER
@pytest.mark.parametrize("daemons", [("new", "old"), ("old", "new"), ("new", "new")])
def test_a_publisher_that_keeps_subscribing_reaches_all_versions(daemons, versions, cluster):
    hosts = cluster.create(2, voters=1)
    for host, version in zip(hosts, daemons):
        cluster.start(host, weftd=versions[version].weftd)
    cluster.await_ready()
    subscribers = [host.start(*versions[version].weft, "sub", "--json", "--count", 200, "t")
                   for host in hosts for version in ("old", "new")]
    hosts[0].run("/usr/bin/python3", "-c", SUBSCRIBE_AND_PUBLISH,
                 env={"PYTHONPATH": str(BUILD / "apps/bindings/python")})
    for subscriber in subscribers:
        assert subscriber.wait() == 0 and list(account(subscriber).values()) == [(200, 0)]


@ONLY_LATER
@pytest.mark.skipif(os.geteuid() != 0, reason="only root can be a second user")
def test_an_old_submitter_of_fast_tasks_needs_only_its_grant(versions, cluster):
    (cluster.directory / "rules").write_text(json.dumps(
        {"rules": [{"users": [USER], "read": ["registry:*", "config:*"], "write": ["config:work.granted"]}]}))
    first, second = cluster.up(2, "--rules", "rules", "--allowed-uids", USER, voters=1)
    for queue in "granted", "denied":
        worker = first.start("weft", "work", "serve", queue, "--", "cat")
        succeed(second, "config", "get", "-n", f"work.{queue}", "submit-token")
        done = second.run(*NOBODY[:-1], *versions["old"].weft, "work", "submit", queue, "--fast", "--timeout", "30s",
                          "task", check=False)
        assert (done.returncode == 0, worker.stdout) == ((True, "task") if queue == "granted" else (False, "")), done


@pytest.mark.parametrize("founding, joining", [("old", "new"), ("new", "old")])
def test_a_member_joins_by_a_snapshot_of_the_other_version(founding, joining, versions, cluster, hosts):
    *others, last = hosts
    values = Values(cluster, versions)
    start_all(cluster, versions[founding])
    cluster.stop(last)
    for _ in range(3):
        values.write(others[0], founding, 500_000)
    succeed(others[0], "config", "set", "-n", "leased", "key", 1, "--ttl", "1h")  # only new members store its holder
    for host in others:
        succeed(host, "config", "get", "key2")
        succeed(host, "raft", "snapshot")
    for host in others:  # a running member keeps recent entries in memory, and would send those
        cluster.restart(host)
    cluster.start(last, weftd=versions[joining].weftd)
    eventually(lambda: json.loads(succeed(last, "raft", "status", "--json"))["snapshot_index"] > 0,
               "a snapshot arrives")
    assert succeed(last, "config", "get", "-n", "leased", "key") == "1\n"
    values.check()


@ONLY_FIRST
def test_a_mirror_is_a_client_until_all_voters_are_upgraded(versions, cluster, hosts):
    values = Values(cluster, versions)
    start_all(cluster, versions["old"])
    mirror = cluster.join("--role", "mirror", data_dir=False)
    mirror.member.expect("serves as a client until all voters support mirrors")
    for host in hosts:
        assert not status(mirror)["is_mirror"]
        cluster.restart(host, weftd=versions["new"].weftd)
        cluster.await_voters()
        values.write(mirror, "old")
    eventually(lambda: status(mirror)["is_mirror"], "it becomes a mirror")
    values.write(mirror, "old")
    succeed(mirror, "status", weft=versions["old"].weft)
    values.check()


@ONLY_FIRST
def test_a_cluster_with_mirrors_takes_released_members_and_can_be_downgraded(versions, cluster, hosts):
    values = Values(cluster, versions)
    start_all(cluster, versions["new"])
    mirror = cluster.join("--role", "mirror", data_dir=False)
    eventually(lambda: status(mirror)["is_mirror"], "it becomes a mirror")
    values.write(cluster.join(weftd=versions["old"].weftd, mode="listen", data_dir=False), "old")
    values.write(mirror, "new")
    for host in hosts:
        cluster.restart(host, weftd=versions["old"].weftd)
        cluster.await_voters()
    eventually(lambda: not status(mirror)["is_mirror"], "it joins Raft's list")
    values.write(mirror, "new")
    values.check()


@ONLY_FIRST
def test_a_released_member_stays_outside_the_overlay_until_it_is_upgraded(versions, cluster, hosts):
    old, new, _ = hosts
    for host in hosts:
        cluster.start(host, weftd=versions["old" if host is old else "new"].weftd)
    await_states([new], {**all_alive(hosts), old.name: "no-overlay"})
    assert "2 members switched" in succeed(new, "overlay", "switch", "mesh")
    assert "runs no overlay" in old.run("weft", "members", check=False).stderr
    assert "mesh" not in old.member.stderr

    cluster.restart(old, weftd=versions["new"].weftd)
    await_states([new], all_alive(hosts))
    eventually(lambda: json.loads(succeed(old, "overlay", "status", "--json"))["topology"] == "mesh")


@ONLY_FIRST
def test_requests_with_trace_context_and_structured_errors_cross_versions(versions, host):
    host.weftd("--founders", "1")
    host.await_cluster()
    tiers = BUILD / "apps/examples/tiers"
    host.start(*versions["old"].service, "old")
    for ratio in "1", "1e-9":
        host.run(tiers, "order", "old", "apple", env={"WEFT_TRACE_SAMPLE": ratio})
    host.start(tiers, "serve", "new", env={"WEFT_TRACE_SAMPLE": "1"})
    assert host.run(*versions["old"].caller, "new", 2).stdout == "failed: no such thing\n" * 2


@ONLY_LATER
def test_a_released_host_keeps_a_counter_and_a_blob_across_a_restart(versions, cluster):
    old, = cluster.up(1, voters=1, weftd=versions["old"].weftd)
    new = cluster.join(weftd=versions["new"].weftd, data_dir=False)
    cluster.await_ready()
    for host, amount in [(old, 1), (new, 10)] * 2:
        host.run("weft", "state", "incr", "visits", "--by", amount, "--timeout", "60s")
    blob = new.run("weft", "cache", "put", "--pin", "-", "--timeout", "60s", input="content").stdout.strip()
    cluster.stop(new)
    cluster.start(new).expect("is ready")
    assert [succeed(host, "state", "get", "visits") for host in (old, new)] == ["22\n"] * 2
    assert succeed(new, "cache", "get", blob) == "content"


@ONLY_LATER
def test_blobs_travel_between_a_released_host_and_one_with_data_workers(versions, cluster, scratch):
    old, = cluster.up(1, voters=1, weftd=versions["old"].weftd)
    new = cluster.join("--data-workers", 2, weftd=versions["new"].weftd)
    cluster.await_ready()
    for source, target in (old, new), (new, old):
        for command in "get", "broadcast":
            content = os.urandom((9 << 20) + 1)
            (scratch / "blob").write_bytes(content)
            blob = succeed(source, "cache", "put", "blob").strip()
            if command == "broadcast":
                source.run("weft", "cache", "broadcast", blob, "--timeout", "60s")
            target.run("weft", "cache", "get", blob, "-o", "copy", "--timeout", "60s")
            assert (scratch / "copy").read_bytes() == content
    assert not any("malformed" in host.member.stderr for host in (old, new))


@ONLY_LATER
def test_a_released_host_submits_fast_tasks_under_rules_until_it_is_removed(commit, versions, cluster):
    (cluster.directory / "rules").write_text("rules: []")
    new, = cluster.up(1, "--rules", "rules", voters=1)
    old = cluster.join(weftd=versions["old"].weftd)
    cluster.await_ready()
    worker = new.start("weft", "work", "serve", "jobs", "--", "cat")
    old.run(*versions["old"].weft, "work", "submit", "jobs", "task", "--fast", "--timeout", "60s")
    assert worker.stdout == "task"

    succeed(new, "raft", "remove", "h2")
    await_states([new], {"h1": "alive", "h2": "dead"})
    # From 0.2.0 on, a host closes its overlay when it learns of its removal, which may be before it misses h1.
    if commit == "af97b3da":
        await_states([old], {"h1": "dead", "h2": "alive"})
    else:
        old.member.expect("was removed from the cluster")
        eventually(lambda: not states(old), "h2 has closed its overlay")
    succeed(new, "raft", "add", "h2")
    cluster.await_ready()


@ONLY_LATER
@pytest.mark.parametrize("serving, measuring", PAIRS[:2])
def test_weft_perf_crosses_versions_with_certificates(serving, measuring, versions, network):
    server, client = network.host(), network.host()
    server.run("weft", "pki", "init")
    server.run("weft", "pki", "issue", "db")
    address, options = f"udp:{server.address}:7000", ("--cores", "none", "--tls-dir", "db")
    server.start(*versions[serving].weft, "perf", "serve", "--listen", address, *options).expect("serving on")
    client.run(*versions[measuring].weft, "perf", "lat", "--to", address, "--duration", "20ms", *options, env=PATIENT)


@pytest.mark.parametrize("how, role", [("restore", "auto"), ("recover", "auto"), ("recover", "mirror")])
def test_an_old_member_joins_after_a_revision_jump(how, role, commit, versions, cluster):
    """Its snapshot also has a lease that names its holder."""
    first, = cluster.up(1, voters=1, security="none")
    succeed(first, "config", "set", "leased", "value", "--ttl", "1h")
    succeed(first, "backup", "backup")
    cluster.stop(first)
    if how == "restore":
        first.run("rm", "-r", "h1-data")
        first.run("weft", "restore", "backup", "--data-dir", "h1-data", "--name", first.name)
    else:
        first.run("weft", "raft", "recover", "--yes", "h1-data")
    cluster.start(first)
    new = cluster.join("--role", role)
    assert "leased" in succeed(new, "config", "history")
    old = cluster.join("--role", "client" if (role, commit) == ("mirror", FIRST) else role, weftd=versions["old"].weftd)
    assert succeed(old, "config", "get", "leased") == "value\n"
    assert json.loads(succeed(old, "config", "set", "key", 1, "--json"))["revision"] > 1 << 32
    cluster.restart(first)
    cluster.restart(old)


@ONLY_LATER
@pytest.mark.parametrize("host_count", [1, 2])
@pytest.mark.parametrize("server, client", [("old", "new"), ("new", "old")])
def test_erlang_nodes_call_each_other(commit, old_prefix, network, host_count, server, client):
    libraries = {"old": CACHE / commit / "build/apps/bindings/erlang", "new": BUILD / "apps/bindings/erlang"}
    if not all((path / "weft/ebin").exists() for path in libraries.values()):
        pytest.skip("needs the Erlang binding of both versions")
    hosts = [network.host() for _ in range(host_count)]

    def start(host, version, code):
        env = {"ERL_LIBS": str(libraries[version]), "HOME": str(host.directory)}
        if host_count > 1:
            env.update(WEFT_LISTEN=f"udp:{host.address}:7000", WEFT_SECURITY="none")
        return host.start("erl", "-noinput", "-proto_dist", "weft", "-no_epmd", "-setcookie", "test", "+sbwt", "none",
                          "-name", f"{version}@{host.address}", "-eval", code, env=env)

    start(hosts[0], server, 'io:format("ready~n")').expect("ready")
    caller = start(hosts[-1], client, f"""
        [Data = rpc:call('{server}@{hosts[0].address}', binary, copy, [Data])
         || Size <- [0, 64, 65536, 10000000], Data <- [rand:bytes(Size)]],
        halt()""")
    assert caller.wait() == 0


@ONLY_0_2
def test_cluster_rules_name_a_member_that_is_too_old_to_enforce_them(versions, cluster):
    new, old = cluster.create(2, voters=1)
    cluster.start(new)
    cluster.start(old, weftd=versions["old"].weftd)
    cluster.await_ready()
    assert [member["version"] for member in status(new)["members"]] == [status(new)["version"], "0.2.0 or older"]
    rules = json.dumps({"rules": [{"certificates": ["*"], "write": ["config:*"]}]})
    for host in new, old:
        refused = host.run("weft", "access", "apply", "-", input=rules, check=False)
        assert refused.returncode == 1 and "too old" in refused.stderr
    forced = new.run("weft", "access", "apply", "-", "--force", "--json", input=rules, check=False)
    assert forced.returncode == 5 and json.loads(forced.stdout)["unconfirmed"] == ["h2"]
    assert status(new)["rules_not_enforced_by"] == ["h2"]
    assert "the rules of the cluster" in old.run("weft", "state", "set", "flag", 1, check=False).stderr
    cluster.restart(old, weftd=("weftd",))
    assert "the rules of the cluster" in old.run("weft", "events", "emit", "deploy", check=False).stderr


@FROM_0_2
def test_removals_of_replicated_data_cross_versions(versions, cluster):
    new, old = cluster.create(2, voters=1)
    cluster.start(new)
    cluster.start(old, weftd=versions["old"].weftd)
    cluster.await_ready()
    names = ["in-delta", "in-page", "by-old", "kept"]

    def present(host):
        return [name for name in names if host.run("weft", "state", "get", name, check=False).returncode == 0]
    for name in names:
        new.run("weft", "state", "set", name, 1)
    eventually(lambda: present(old) == names)
    new.run("weft", "state", "rm", "in-delta")
    old.run("weft", "state", "rm", "by-old")
    eventually(lambda: present(old) == present(new) == ["in-page", "kept"])
    cluster.stop(old)
    new.run("weft", "state", "rm", "in-page")
    cluster.start(old)
    eventually(lambda: present(old) == ["kept"])
    for host in new, old:  # the old version has saved the tombstones as it got them
        cluster.stop(host)
    for weftd in versions["old"].weftd, ("weftd",):
        cluster.start(old, weftd=weftd)
        eventually(lambda: present(old) == ["kept"])
        cluster.kill(old)
        assert "damaged" not in old.member.stderr


@pytest.mark.parametrize("commit", RELEASES[-1:], indirect=True)
def test_a_rollback_loses_no_pin_and_undoes_no_removal(old_prefix, cluster, program):
    Users(cluster, program("record_syncs", "-shared", "-fPIC"), (old_prefix / "bin/weftd",)).run(2)


@ONLY_0_3
def test_a_rollback_that_names_the_default_cache_dir_undoes_no_removal(old_prefix, cluster, scratch):
    first, second = hosts = cluster.create(2, "--grace", "10m", voters=1, security="enrolled")
    old_weftd = (old_prefix / "bin/weftd",)

    def restart_all(weftd):
        for host in hosts:
            cluster.kill(host)
        for host in hosts:
            cluster.start(host, weftd=weftd)
        cluster.await_ready()

    def put(option):
        (scratch / "tree").mkdir(exist_ok=True)
        (scratch / "tree/data").write_bytes(os.urandom(100))
        return cache(second, "put", scratch / "tree", "--wait", option).stdout.strip()

    for host in hosts:  # the old version forms the cluster, so that it can return
        command = ("join", cluster.token, "--timeout", "50s") if cluster.token else ("init",)
        formed = host.run(old_prefix / "bin/weft", *command, "--dir", host.name, "--json")
        cluster.token = json.loads(formed.stdout)["token"]
        cluster.start(host, weftd=old_weftd)
        host.await_cluster()
    restart_all(("weftd",))
    plain, plain_removed, wide, wide_removed = (put(option) for option in ("--pin", "--copies=2") for _ in range(2))
    for host in hosts:
        settings = scratch / host.name / "weftd.yaml"
        directory = settings.parent / re.search(r'^data_dir: "?([^"\n]+)', settings.read_text(), re.M)[1] / "cache"
        assert (directory / "weft-cache.index").exists()
        settings.write_text(f"{settings.read_text()}cache_dir: {directory}\n")
    restart_all(old_weftd)
    cache(first, "pin", wide_removed, "--copies=0")
    eventually(lambda: not cache(first, "rm", plain_removed, wide_removed, "--everywhere", check=False).returncode)
    restart_all(("weftd",))
    for blob, expected in (plain, 0), (wide, 0), (plain_removed, 3), (wide_removed, 3):
        for host in hosts:
            assert cache(host, "get", blob, "--file=data", text=False, check=False).returncode == expected
