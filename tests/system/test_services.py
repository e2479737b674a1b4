# SPDX-License-Identifier: Apache-2.0
"""Services across hosts: the shared network, nodes with equal names, and other users."""
import json
import os
import signal

import pytest

from harness import eventually

CONTAINER = ("unshare", "--pid", "--fork", "--kill-child")  # the program is PID 1
NOBODY = ("setpriv", "--reuid=65534", "--regid=65534", "--clear-groups", "--inh-caps=+dac_override",
          "--ambient-caps=+dac_override")


def instances(host):
    return json.loads(host.run("weft", "registry", "ls", "--json").stdout)


@pytest.fixture
def service(program):
    return program("service")


def test_every_kind_of_node_uses_the_shared_network_without_settings(cluster, service):
    near, = cluster.up(1, voters=1)
    far = cluster.join("--role", "client", "--share", "lan=udp:0.0.0.0:7000", "--advertise", "udp:10.77.0.2:7000")
    styles = "polled", "workers", "control"
    for style in styles:
        far.start(service, "serve", style, style)
    for style in styles:
        caller = near.start(service, "call", 1 << 20, style)
        for answer in styles:
            caller.expect(f"{answer} got {1 << 20}")
        caller.kill()


def test_a_caller_that_cannot_use_the_network_is_told_why(cluster, service):
    first, second = cluster.up(2, voters=1)
    unshared = cluster.join("--role", "client", mode="listen", data_dir=False)
    first.start(service, "serve", "one", "polled")
    callers = [
        (second.start(service, "call", 1, "polled", "-", "none"), "WEFT_LISTEN) set, to none"),
        (second.start(service, "call", 1, "control", env={"WEFT_LISTEN": "none"}), "WEFT_LISTEN) set, to none"),
        (unshared.start(service, "call", 1, "polled"), 'member "h3" shares no network'),
    ]
    for caller, cause in callers:
        eventually(lambda: cause in caller.stdout and cause in caller.stderr, f"the error and the log say {cause}")
        assert "one got" not in caller.stdout

    cluster.restart(unshared, mode="share")
    callers[2][0].expect("one got 1")


def test_nodes_with_equal_names_are_told_apart(cluster, service):
    near, far = cluster.up(2, voters=1)
    caller = near.start(*CONTAINER, service, "call", 1, "polled")
    caller.expect("has no instance")  # it has the name PROGRAM-1 now
    for host, answer in (near, "a"), (far, "b"), (far, "c"):
        host.start(*CONTAINER, service, "serve", answer, "polled")
    near.start(service, "serve", "d", "polled", "same")
    restarted = far.start(service, "serve", "e", "polled", "same")
    for answer in "abcde":
        caller.expect(f"{answer} got 1")
    assert sum(instance["peer"] == f"{service.name}-1" for instance in instances(near)) == 1

    restarted.stop(signal.SIGKILL)
    far.start(service, "serve", "f", "polled", "same")
    caller.expect("f got 1")

    far.start(service, "serve", "g", "polled", "lonely", "none")
    near.start(service, "serve", "h", "polled", "lonely")
    caller.expect("h got 1")
    caller.expect('peer lonely cause it is not found on this host, and listens on no network: its member "h2"')


def test_registered_commands_with_equal_names_use_the_shared_network(cluster, service, scratch):
    near, far = cluster.up(2, voters=1)
    for host in near, far:  # a registered command needs credentials of its own
        host.env["WEFT_KEY_FILE"] = f"{host.name}.key"
    register = "weft", "registry", "register", "who", "--peer", "same", "--", "sh", "-c"
    # The local node starts last: until then its name must not lead to the remote one.
    near.start(*register, f"echo started; until [ -e go ]; do sleep .02; done; exec {service} answer near polled same"
               ).expect("started")
    far.start(*register, f"exec {service} answer far polled same")
    caller = near.start(service, "call", 1, "polled")
    caller.expect("far got 1")
    (scratch / "go").touch()
    caller.expect("near got 1")


def test_allowed_uids_applies_to_programs_and_commands(host, service):
    if host.run(*NOBODY, "true", check=False).returncode:
        pytest.skip("only root can be a second user")
    allowed = {"WEFT_ALLOWED_UIDS": "7, 65534"}
    assert "WEFT_ALLOWED_UIDS" not in host.run("weft", "status", env=allowed, check=False).stderr
    host.start(*NOBODY, "weftd", "--founders", 1, "--allowed-uids", os.getuid(), "--share", "udp:127.0.0.1:7000")
    host.env.update(allowed)
    host.await_cluster()
    host.start(service, "serve", "one", "polled", "mine")
    host.start(service, "call", 1, "control").expect("one got 1")
    host.start("weft", "info", "--live").expect("mine")


@pytest.mark.parametrize("change", ["port", pytest.param("advertise", marks=pytest.mark.full)])
def test_a_service_follows_its_member_to_another_address(cluster, service, change):
    def start_far(port):
        wildcard = "--share", f"udp:0.0.0.0:{port}", "--advertise", f"udp:{far.address}:{port}"
        cluster.start(far, *(wildcard if change == "advertise" else ()), port=port)

    near, = cluster.up(1, "--grace", "1m", voters=1)
    far = cluster.add("--role", "client")
    start_far(7000)
    far.await_cluster()
    far.start(service, "serve", "far", "polled")
    near.start(service, "call", 1, "polled").expect("far got 1")
    cluster.stop(far)
    start_far(7001)
    eventually(lambda: f"{far.address}:7001" in json.dumps(instances(near)), "the new address is registered")
    near.start(service, "call", 1, "polled").expect("far got 1")


def test_a_service_says_that_its_network_was_renamed(host, service):
    member = host.weftd("--founders", 1, "--data-dir", "data", "--share", "old=udp:127.0.0.1:7000")
    host.await_cluster()
    server = host.start(service, "serve", "one", "polled")
    server.expect("registered")
    member.stop()
    host.weftd("--founders", 1, "--data-dir", "data", "--share", "new=udp:127.0.0.1:7000")
    server.expect(f'it uses the shared network "old", and member {host.name} now offers new')


def test_a_caller_without_descriptors_for_the_network_names_the_limit(host, service):
    host.weftd("--founders", 1, "--share", "udp:127.0.0.1:7000")
    host.await_cluster()
    host.start(service, "serve", "one", "polled").expect("registered")
    callers = [host.start("prlimit", f"--nofile={limit}", service, "call", 1, "polled") for limit in range(18, 27)]

    def warnings():
        return [line for each in callers for line in each.stderr.splitlines() if "cannot use the shared" in line]

    eventually(lambda: len(warnings()) >= 4, "four callers reach the member but not its network")
    for line in warnings():
        assert "ulimit -n" in line
