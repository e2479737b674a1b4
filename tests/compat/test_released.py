# SPDX-License-Identifier: Apache-2.0
"""Runs the released version together with this one.

It is built from the git history. To use one that is installed already, set WEFT_RELEASED_PREFIX.
"""
import json
import os
import random
import subprocess
from dataclasses import dataclass
from pathlib import Path

import pytest

from builds import CACHE, build, install, lib_dir, run
from harness import BUILD, SOURCE, compile_c, eventually

pytestmark = pytest.mark.full
COMMIT = "f32ea8db"
PAIRS = [("old", "new"), ("new", "old"), ("old on new libraries", "old")]


@dataclass
class Version:
    """The words that start each program."""
    weft: tuple
    weftd: tuple
    service: tuple
    caller: tuple


@pytest.fixture(scope="module")
def old_source():
    source = CACHE / COMMIT / "source"
    if not source.exists():
        git = "git", "-c", f"safe.directory={SOURCE}", "-C", SOURCE
        if subprocess.run([*git, "cat-file", "-e", COMMIT]).returncode != 0:
            pytest.skip(f"commit {COMMIT} is not here: use a git clone with its full history")
        draft = source.with_suffix(".draft")
        draft.mkdir(parents=True, exist_ok=True)
        run(*git, "archive", "--output", source.with_suffix(".tar"), COMMIT)
        run("tar", "--extract", "--file", source.with_suffix(".tar"), "--directory", draft)
        draft.rename(source)
    return source


@pytest.fixture(scope="module")
def old_prefix(old_source):
    if "WEFT_RELEASED_PREFIX" in os.environ:
        return Path(os.environ["WEFT_RELEASED_PREFIX"])
    directory = build(old_source, CACHE / COMMIT / "build", "-DBUILD_TESTING=OFF", "-DWEFT_WERROR=OFF",
                      "-DCMAKE_C_FLAGS=-O0 -DNDEBUG")
    return install(directory, CACHE / COMMIT / "prefix")


@pytest.fixture(scope="module")
def compile_old(old_prefix, tmp_path_factory):
    """Builds a program against the released headers and libraries."""
    def compile_program(compiler, name, *sources):
        output, libdir = tmp_path_factory.mktemp("old") / name, lib_dir(old_prefix)
        run(compiler, f"-I{old_prefix}/include", *sources, "-o", output, f"-L{libdir}",
            f"-Wl,--enable-new-dtags,-rpath,{libdir}", "-lweft-control", "-lweft")
        return output
    return compile_program


@pytest.fixture(scope="module")
def versions(old_source, old_prefix, compile_old, tmp_path_factory):
    old = [old_prefix / "bin/weft", old_prefix / "bin/weftd"]
    new = [BUILD / "apps/weft/weft", BUILD / "apps/weftd/weftd"]
    for name in "service", "caller":
        old.append(compile_old("cc", name, old_source / f"apps/examples/{name}.c"))
        new.append(compile_c(SOURCE / f"apps/examples/{name}.c", tmp_path_factory.mktemp("new") / name))
    on_new = "env", f"LD_LIBRARY_PATH={BUILD}"
    for program in old:
        assert f"=> {BUILD}/libweft.so.0 " in run(*on_new, "ldd", program)
        assert f"=> {BUILD}/libweft.so.0 " not in run("ldd", program)
    return {"old": Version(*[(program,) for program in old]),
            "new": Version(*[(program,) for program in new]),
            "old on new libraries": Version(*[(*on_new, program) for program in old])}


def test_an_old_program_that_calls_every_function_runs_on_the_new_library(old_source, compile_old, host):
    program = compile_old("c++", "every_function", *old_source.glob("tests/consumer/cxx/*.cpp"))
    host.run(program, env={"LD_LIBRARY_PATH": str(BUILD)})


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


class Cluster:
    """Three members with data directories, each of either version."""

    def __init__(self, network, versions):
        self.versions = versions
        self.hosts = [network.host() for _ in range(3)]
        self.members = {}
        self.written = {}

    def start(self, host, version):
        seeds = " ".join(f"udp:{other.address}:7000" for other in self.hosts)
        self.members[host] = host.start(
            *self.versions[version].weftd, "--name", host.name, "--data-dir", host.name, "--founders", "3",
            "--share", f"udp:{host.address}:7000", "--security", "none", "--discovery", f"static {seeds}",
            "--worker-idle", "block", "--grace", "10m")

    def succeed(self, host, *command, version="new"):
        """Repeats a command until it succeeds, since an election may interrupt it, and returns its output."""
        def attempt():
            done = host.run(*self.versions[version].weft, *command, check=False)
            return done.returncode == 0 and done
        return eventually(attempt, f"{version} {command} on {host.name}").stdout

    def status(self, host):
        return json.loads(self.succeed(host, "status", "--json"))

    def await_health(self):
        for host in self.hosts:
            eventually(lambda: self.status(host)["failure_tolerance"] == 1, f"three voters, as {host.name} sees it")

    def write(self, host, version, len_bytes=10):
        key = f"key{len(self.written)}"
        self.written[key] = key.ljust(len_bytes, "x")
        (host.directory / "value").write_text(self.written[key])
        self.succeed(host, "config", "set", "--string", "--file", "value", key, version=version)

    def check(self):
        """Under each leader, commands of both versions write through each member; then all members have all values."""
        self.await_health()
        for leader in self.hosts:
            self.succeed(leader, "raft", "transfer", leader.name)
            for host in self.hosts:
                self.write(host, "old")
                self.write(host, "new")
            self.write(leader, "new", 500_000)
        for host in self.hosts:
            for version in "old", "new":
                lines = self.succeed(host, "config", "ls", "--json", version=version).splitlines()
                values = {entry["path"]: entry["value"] for entry in map(json.loads, lines)}
                assert sorted(key for key in values if values[key] == self.written[key]) == sorted(self.written)


def test_a_rolling_upgrade_keeps_values_and_registrations(versions, network):
    cluster = Cluster(network, versions)
    first = cluster.hosts[0]
    for host in cluster.hosts:
        cluster.start(host, "old")
    cluster.check()
    group = cluster.status(first)["group"]
    holder = first.start(*versions["old"].weft, "registry", "register", "held", "--", "sleep", "infinity")
    token = json.loads(cluster.succeed(first, "registry", "wait", "--json", "held"))["token"]

    for host in cluster.hosts:
        assert cluster.members[host].stop() == 0
        cluster.start(host, "new")
        cluster.check()
        assert cluster.status(host)["group"] == group
        assert json.loads(cluster.succeed(host, "registry", "wait", "--json", "held"))["token"] == token
    assert holder.popen.poll() is None


@pytest.mark.parametrize("founding, joining", [("old", "new"), ("new", "old")])
def test_a_member_joins_by_a_snapshot_of_the_other_version(founding, joining, versions, network):
    cluster = Cluster(network, versions)
    *others, last = cluster.hosts
    for host in cluster.hosts:
        cluster.start(host, founding)
    cluster.await_health()
    assert cluster.members[last].stop() == 0
    for _ in range(3):
        cluster.write(others[0], founding, 500_000)
    for host in others:
        cluster.succeed(host, "config", "get", "key2")
        cluster.succeed(host, "raft", "snapshot")
    for host in others:  # a running member keeps recent entries in memory, and would send those
        assert cluster.members[host].stop() == 0
        cluster.start(host, founding)
    cluster.start(last, joining)
    eventually(lambda: json.loads(cluster.succeed(last, "raft", "status", "--json"))["snapshot_index"] > 0,
               "a snapshot arrives")
    cluster.check()


def start_mirror(cluster, host, version="new"):
    role = ("--role", "mirror") if version == "new" else ()
    seeds = " ".join(f"udp:{other.address}:7000" for other in cluster.hosts)
    return host.start(*cluster.versions[version].weftd, "--name", host.name, "--listen", f"udp:{host.address}:7000",
                      "--security", "none", "--discovery", f"static {seeds}", *role)


def test_a_mirror_is_a_client_until_all_voters_are_upgraded(versions, network):
    cluster = Cluster(network, versions)
    for host in cluster.hosts:
        cluster.start(host, "old")
    cluster.await_health()
    mirror = network.host()
    start_mirror(cluster, mirror).expect("serves as a client until all voters support mirrors")
    for host in cluster.hosts:
        assert not cluster.status(mirror)["is_mirror"]
        assert cluster.members[host].stop() == 0
        cluster.start(host, "new")
        cluster.await_health()
        cluster.write(mirror, "old")
    eventually(lambda: cluster.status(mirror)["is_mirror"], "it becomes a mirror")
    cluster.write(mirror, "old")
    cluster.succeed(mirror, "status", version="old")
    cluster.check()


def test_a_cluster_with_mirrors_takes_released_members_and_can_be_downgraded(versions, network):
    cluster = Cluster(network, versions)
    for host in cluster.hosts:
        cluster.start(host, "new")
    cluster.await_health()
    mirror, released = network.host(), network.host()
    start_mirror(cluster, mirror)
    eventually(lambda: cluster.status(mirror)["is_mirror"], "it becomes a mirror")
    start_mirror(cluster, released, "old")
    cluster.write(released, "old")
    cluster.write(mirror, "new")
    for host in cluster.hosts:
        assert cluster.members[host].stop() == 0
        cluster.start(host, "old")
        cluster.await_health()
    eventually(lambda: not cluster.status(mirror)["is_mirror"], "it joins Raft's list")
    cluster.write(mirror, "new")
    cluster.check()


def test_a_released_member_stays_outside_the_overlay_until_it_is_upgraded(versions, network):
    def states():
        table = json.loads(cluster.succeed(new, "members", "--json"))["members"]
        return {member["name"]: member["state"] for member in table}

    cluster = Cluster(network, versions)
    old, new, _ = cluster.hosts
    for host in cluster.hosts:
        cluster.start(host, "old" if host is old else "new")
    eventually(lambda: states() == {"h1": "no-overlay", "h2": "alive", "h3": "alive"})
    assert "2 members switched" in cluster.succeed(new, "overlay", "switch", "mesh")
    assert "runs no overlay" in old.run("weft", "members", check=False).stderr
    assert "mesh" not in cluster.members[old].stderr

    assert cluster.members[old].stop() == 0
    cluster.start(old, "new")
    eventually(lambda: states() == {"h1": "alive", "h2": "alive", "h3": "alive"})
    eventually(lambda: json.loads(cluster.succeed(old, "overlay", "status", "--json"))["topology"] == "mesh")


def test_requests_with_trace_context_and_structured_errors_cross_versions(versions, host):
    host.weftd("--founders", "1")
    host.await_cluster()
    tiers = BUILD / "apps/examples/tiers"
    host.start(*versions["old"].service, "old")
    for ratio in "1", "1e-9":
        host.run(tiers, "order", "old", "apple", env={"WEFT_TRACE_SAMPLE": ratio})
    host.start(tiers, "serve", "new", env={"WEFT_TRACE_SAMPLE": "1"})
    assert host.run(*versions["old"].caller, "new", 2).stdout == "failed: no such thing\n" * 2
