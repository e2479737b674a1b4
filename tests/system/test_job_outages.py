# SPDX-License-Identifier: Apache-2.0
"""With default settings, native and MPI jobs outlast a minute's stop or outage."""
import os
import re
import signal
import time

import pytest

from job_helpers import outputs, start_step
from mpi_helpers import mpirun, scenes_fixture, settings  # noqa: F401

pytestmark = pytest.mark.full


def test_jobs_survive_a_stopped_rank_and_an_outage(network, program, scenes):
    """The jobs share that minute."""
    a, b, cut_off = network.host(), network.host(), network.host()
    ranks, launchers = [], []
    for step, other in enumerate([b, cut_off]):
        # With six ranks, some pairs first talk during the minute.
        ranks += start_step([a, a, a, other, other, other], program("job_rank", "-lweft-job"), "await-go",
                            env={"SLURM_STEP_ID": str(step)})
        script = f'echo "pid $OMPI_COMM_WORLD_RANK $$ "; exec {scenes} 1 ready await-go 1048576 windows'
        launchers.append(a.start(*mpirun([a, other], "sh", "-c", script), env=settings(a)))
        launchers[-1].expect("ready")
        launchers[-1].expect("pid 1")
    for rank in ranks:
        rank.expect("ready")
    stopped = [ranks[5].pid, int(re.search(r"pid 1 (\d+) ", launchers[0].stdout)[1])]
    network.switch.run("ip", "link", "set", cut_off.name, "down")
    try:
        for pid in stopped:
            os.kill(pid, signal.SIGSTOP)
        (network.directory / "go").touch()
        time.sleep(60)
    finally:
        for pid in stopped:
            os.kill(pid, signal.SIGCONT)
    network.switch.run("ip", "link", "set", cut_off.name, "up")
    assert outputs(ranks) == ["ready\nok\n"] * len(ranks)
    for launcher in launchers:
        assert launcher.wait() == 0 and launcher.stdout.count("done") == 2


def test_mpi_finalize_waits_for_a_stopped_rank_to_take_its_messages_but_not_for_ever(network, scenes):
    """The peer timeout is long, so that only the deadline of the call can end its wait."""
    a, b = network.host(), network.host()
    launcher = a.start(*mpirun([a, b], scenes, "backlog"), env={**settings(a), "WEFT_PEER_TIMEOUT": "600s"})
    time.sleep(60)
    assert launcher.popen.poll() is None and launcher.popen.wait(120) == 0
    launcher.expect("finalizing with messages unsent")
