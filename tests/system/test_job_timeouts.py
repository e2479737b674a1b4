# SPDX-License-Identifier: Apache-2.0
"""MPI ranks and groups wait 75 s for a silent peer."""
import signal
import time

import pytest

from job_helpers import outputs, start_step
from mpi_helpers import mpirun, scenes_fixture, settings  # noqa: F401

pytestmark = pytest.mark.virtual


def status_after_the_timeout(process):
    time.sleep(70)
    assert process.popen.poll() is None
    return process.popen.wait(20)


@pytest.mark.parametrize("options", [[], ["--provider"]], ids=["components", "provider"])
def test_an_mpi_job_fails_if_its_network_stays_down(network, scenes, options):
    """TCP still passes, so that the launcher notices nothing."""
    a, b = network.host(), network.host()
    launcher = a.start(*mpirun([a, b], scenes, 1, "ready", "await-go", "compute=600", 1 << 20),
                       env=settings(a, *options))
    launcher.expect("ready\nready")
    for host in a, b:
        host.run("nft", "table ip cut { chain in { type filter hook input priority 0; ip protocol udp drop; }; }")
    (network.directory / "go").touch()
    assert status_after_the_timeout(launcher) != 0 and "done" not in launcher.stdout


def test_an_mpi_job_fails_if_its_spawned_process_refuses_all_connections(host, scenes):
    child = host.directory / "child"
    child.write_text(f'#!/bin/sh\nWEFT_RUNTIME_DIR={host.directory}/elsewhere exec {scenes} "$@"\n')
    child.chmod(0o755)
    command = mpirun([host, host], "-n", 1, "bash", "-c", f"exec -a {child} {scenes} spawn")
    launcher = host.start(*command, env=settings(host))
    assert status_after_the_timeout(launcher) != 0 and "of another job" in launcher.stderr


def close_a_group_with_a_stopped_rank(network, program, **variables):
    a, b = network.host(), network.host()
    ranks = start_step([a, a, b], program("job_groups", "-lweft-job", "-pthread"), "unacknowledged",
                       env={"SKIP_FINAL_BARRIER": "1", **variables})
    ranks[0].expect("closing")
    return ranks


def test_closing_a_group_fails_if_a_rank_never_acknowledges_its_last_message(network, program):
    ranks = close_a_group_with_a_stopped_rank(network, program)
    assert status_after_the_timeout(ranks[0]) == 1
    assert "rank 2 on" in ranks[0].stdout and "may lack messages" in ranks[0].stdout


def test_closing_a_group_waits_as_long_as_the_peer_timeout_allows(network, program):
    ranks = close_a_group_with_a_stopped_rank(network, program, WEFT_PEER_TIMEOUT="600s")
    time.sleep(300)
    assert ranks[0].stdout == "closing\n" and ranks[0].popen.poll() is None
    ranks[2].popen.send_signal(signal.SIGCONT)
    assert outputs(ranks) == ["closing\nclosed\nok\n", "ok\n", "ok\n"]


def test_closing_a_group_ignores_the_death_of_a_rank_that_has_all_its_messages(network, program):
    ranks = close_a_group_with_a_stopped_rank(network, program, RANK_1_STAYS="1")
    time.sleep(1)
    ranks[1].kill()
    time.sleep(5)
    ranks[2].popen.send_signal(signal.SIGCONT)
    ranks[0].expect("closed")
