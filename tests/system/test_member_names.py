# SPDX-License-Identifier: Apache-2.0
"""A program's node may have the name of another host's member."""
import signal

import pytest

from harness import eventually


@pytest.mark.parametrize("is_stopped", [False, pytest.param(True, marks=pytest.mark.full)])
def test_a_member_reaches_the_member_and_not_a_local_program_with_its_name(cluster, program, is_stopped):
    near, far = cluster.up(2, voters=1)
    service = far.start(program("service"), "serve", "far", "polled", near.name)
    near.start(program("service"), "call", 1, "polled").expect("far got 1")  # so it has passed its probe
    if is_stopped:
        service.popen.send_signal(signal.SIGSTOP)
    cluster.restart(far)
    far.run("weft", "config", "set", "x", "1")
    service.popen.send_signal(signal.SIGCONT)
    near.start(program("service"), "call", 1, "polled").expect("far got 1")


def test_a_program_with_the_name_of_a_member_registers_every_time(cluster, program):
    near, far = cluster.up(2, voters=1)
    for _ in range(8):  # random ids decide which of two connections under one name is refused
        service = far.start(program("service"), "serve", "far", "polled", near.name)
        service.expect("registered")
        service.stop()


def test_a_service_reaches_its_member_and_not_a_remote_caller_with_its_name(cluster, program):
    near, far = cluster.up(2, voters=1)
    far.start(program("service"), "serve", "far", "polled")
    near.start(program("service"), "call", 1, "polled", far.name).expect("far got 1")
    cluster.restart(far, port=7001)
    eventually(lambda: f"{far.address}:7001" in near.run("weft", "registry", "ls", "--json").stdout,
               "the service has registered through the restarted member")
