# SPDX-License-Identifier: Apache-2.0
"""A large host's ranks fit into Linux's default limits. These tests overload a small machine, so run alone."""
import pytest

from mpi_helpers import counters, mpirun, scenes_fixture  # noqa: F401

pytestmark = pytest.mark.full


@pytest.mark.parametrize("ranks", [32, 256])
def test_many_ranks_of_an_ordinary_user_connect_at_once(host, scenes, ranks):
    # These capabilities lift the limit on descriptors in flight.
    limited = "prlimit", f"--nofile={4 * ranks}:{16 * ranks}", "setpriv", "--bounding-set=-sys_resource,-sys_admin"
    options = host.run(*limited, "weft", "mpi-env", "--network=shm", "--mpirun", "--stats").stdout.split()
    # A rank waits only briefly for mpirun to confirm MPI_Finalize, and would then count as having skipped that call.
    options += "--mca", "orte_allowed_exit_without_sync", "1"
    options += "--mca", "btl", "self,weft"  # instead of Open MPI's shared memory
    done = host.run(*limited, *mpirun([host] * ranks, scenes, "all-to-all", options=options),
                    env={"TMPDIR": str(host.directory)}, timeout=900)
    assert done.stdout.count("done") == ranks and counters(done.stderr)["shm_peers"] == ranks * (ranks - 1)
