# SPDX-License-Identifier: Apache-2.0
"""A system test of each service, under a filter that refuses the calls and flags that came after Linux 5.3."""
import subprocess

import pytest

from harness import BUILD, SOURCE

pytestmark = pytest.mark.full
# The file, and words from the name of the test.
TESTS = {
    "backup": "founds_a_cluster_with_other_names",
    "cache": "pipes_and_files_of_any_size",
    "cache_cluster": "many_gets_cause_one_fetch",
    "coordination": "library_calls or a_killed_holder_passes",
    "events": "what_was_accepted_outlives",
    "guards": "a_hung_instance_is_ejected",
    "job": "collectives_and_messages",
    "libfabric": "a_killed_rank_fails_the_receive",
    "metrics": "a_stopped_process_is_read",
    "mirrors": "serves_like_a_member",
    "rollout": "deleting_the_state_reverts",
    "services": "every_kind_of_node",
    "state": "rules_errors_and_the_example",
    "supervision": "commands_run_unprivileged",
    "topics_cluster": "a_publisher_that_exits_at_once",
    "tracing": "a_program_that_exits_at_once",
    "work": "the_task_of_a_lost_worker",
}


def test_the_filter_makes_weftd_fall_back(host, program):
    member = host.start(program("old_kernel"), "weftd", "--name", "one", "--founders", 1, "--data-dir", "data")
    host.await_cluster()
    member.expect("no epoll_pwait2")
    member.expect("no io_uring")


@pytest.mark.parametrize("service", TESTS)
def test_service_works(program, service):
    here = SOURCE / "tests/system"
    command = [program("old_kernel"), here / "run", BUILD, here / f"test_{service}.py",
               "-k", f"({TESTS[service]}) and not dpdk and not listen"]
    status = subprocess.run(command).returncode  # not 0 if no test has such a name
    if status == 77:
        pytest.skip(f"the test of {service} was skipped")
    assert status == 0
