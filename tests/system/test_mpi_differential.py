# SPDX-License-Identifier: Apache-2.0
"""A seeded MPI program gives the same results with `weft mpi-env` as over the MPI's own transport."""
import functools
import os
import shlex
import subprocess
from pathlib import Path

import pytest

from harness import BUILD, SOURCE, Host
from mpi_helpers import counters, has_components, host_list, mpi_env

SEED = os.environ.get("WEFT_TEST_SEED", "1")
RANKS = 4
FULL = pytest.mark.full
POLITE = {"MPIR_CVAR_ENABLE_HEAVY_YIELD": "1", "MPIR_CVAR_POLLS_BEFORE_YIELD": "1"}  # MPICH sleeps while it waits


class Stack:
    """An installed MPI, and the programs compiled for it."""

    def __init__(self, name, directory):
        self.is_mpich = name == "mpich"
        tools, suffix = (Path("/usr/bin"), ".openmpi") if name == "debian" else (BUILD / "mpi" / name / "bin", "")
        self.launcher, self.compiler, self.directory = tools / f"mpirun{suffix}", tools / f"mpicc{suffix}", directory
        if not self.launcher.exists():
            pytest.skip(f"{self.launcher} is missing: see tests/system/install-mpi")
        # Where the ranks run makes no difference to the results.
        host = Host("stock", directory)
        try:
            # Open MPI's own transport needs these too: it gets MPI_MAX and MPI_Get_accumulate wrong without them.
            fixes = ["--mca", "osc_rdma_acc_use_amo", "0", "--mca", "osc_rdma_network_max_amo", "0"]
            done = self.run([host], [] if self.is_mpich else fixes, "mpi_mixed", SEED, "threads")
        finally:
            host.close()
        assert "weft-fi" not in done.stderr and "thread 1" in done.stdout
        self.expected = done.stdout.splitlines()
        self.path = []

    def build(self, name):
        program = self.directory / name
        if not program.exists():
            subprocess.run([self.compiler, "-O1", "-pthread", "-rdynamic", "-o", program,
                            SOURCE / f"tests/system/programs/{name}.c"],
                           env={**os.environ, "OMPI_CC": "cc", "MPICH_CC": "cc"}, check=True)
        return program

    def run(self, hosts, options, program, *arguments):
        if not self.is_mpich:
            options = [*options, "--allow-run-as-root", "--oversubscribe", "--bind-to", "none",
                       "--mca", "mpi_yield_when_idle", "1", "--mca", "rtc", "^hwloc"]
        if len(hosts) > 1:
            agent = hosts[0].directory / "agent"  # like ssh, it does not pass the environment on
            cases = " ".join(f"{host.address}) pid={host.pid};;" for host in hosts)
            agent.write_text(f'#!/bin/sh\ncase $1 in {cases} esac\nshift\n'
                             'exec env -i PATH="$PATH" HOME="$HOME" TMPDIR="$TMPDIR" '
                             'nsenter --target $pid --net --uts sh -c "$*"\n')
            agent.chmod(0o755)
            slots = host_list(hosts, RANKS)
            options = [*options, *(["-launcher", "rsh", "-launcher-exec", agent, "-iface", "eth0", "-hosts", slots]
                                   if self.is_mpich else ["--mca", "plm_rsh_agent", agent, "-H", slots])]
        job = hosts[0].start(self.launcher, *options, "-n", RANKS, self.build(program), *arguments,
                             env={**POLITE, "TMPDIR": str(hosts[0].directory), "HOME": str(hosts[0].directory)})
        assert job.popen.wait(240) == 0
        return job

    def run_over_weft(self, hosts, options, *arguments):
        printed = mpi_env(hosts[0], "--mpi", self.launcher, "--mpirun", "--stats", *self.path, *options)
        assert ("using weft's components" in printed.stderr) == (not self.path)
        done = self.run(hosts, shlex.split(printed.stdout), *arguments)
        assert ("weft-fi: node rank-" in done.stderr) == (not self.path)
        return done

    def compare(self, hosts, *options, threads=True):
        """Returns weft's counters."""
        done = self.run_over_weft(hosts, options, "mpi_mixed", SEED, *["threads"] * threads)
        assert done.stdout.splitlines() == [line for line in self.expected if threads or "thread" not in line]
        seen = counters(done.stderr)
        assert seen["received_bytes"] + seen["single_copy_bytes"] > 2 << 20
        return seen


@pytest.fixture(scope="module")
def stacks(tmp_path_factory):
    return functools.cache(lambda name: Stack(name, tmp_path_factory.mktemp(name)))


# WEFT_TEST_OPEN_MPI names a further Open MPI in BUILD/mpi, for which the build has components.
@pytest.fixture(params=["debian", pytest.param("debian-provider", marks=FULL),
                        pytest.param("openmpi-provider", marks=FULL), pytest.param("mpich-provider", marks=FULL),
                        *os.environ.get("WEFT_TEST_OPEN_MPI", "").split()])
def stack(request, stacks):
    name, _, provider = request.param.partition("-")
    stack = stacks(name)
    stack.path = ["--provider"] * bool(provider)
    if not provider and not has_components(stack.launcher):
        pytest.skip("built without components for this Open MPI")
    return stack


def test_one_host(stack, host):
    seen = stack.compare([host], *["--network=shm"] * bool(stack.path), threads=False)
    assert seen["shm_peers"] >= RANKS * (RANKS - 1) and seen["network_peers"] == 0


def test_two_hosts(stack, network):
    assert stack.compare([network.host(), network.host()])["network_peers"] >= 8


@FULL
def test_three_hosts_with_unequal_numbers_of_ranks(stack, network):
    assert stack.compare([network.host() for _ in range(3)], threads=False)["network_peers"] >= 10


@pytest.mark.parametrize("count", [pytest.param(1, marks=FULL), 3])
def test_windows_that_need_workarounds(stack, network, count):
    done = stack.run_over_weft([network.host() for _ in range(count)], [], "mpi_windows")
    assert done.stdout.count("done") == RANKS and "workaround" not in done.stderr


@pytest.mark.parametrize("count", [pytest.param(1, marks=FULL), 2, pytest.param(3, marks=FULL)])
def test_sizes_around_each_limit(stack, network, count):
    """The program checks itself, because the MPI's own transport is wrong at some sizes."""
    done = stack.run_over_weft([network.host() for _ in range(count)], [], "mpi_limits")
    assert done.stdout.count("done") == RANKS


@FULL
def test_a_spawned_process_uses_weft(stack, host):
    done = stack.run_over_weft([host], [], "mpi_scenes", "spawn")
    assert done.stderr.count("weft-fi: node") == RANKS + 1
    assert done.stdout.count("done") == RANKS + 1


@FULL
def test_distributed_graphs_have_the_right_neighbours(stack, network):
    done = stack.run_over_weft([network.host(), network.host()], [], "mpi_scenes", "graphs")
    assert done.stdout.count("done") == RANKS


@FULL
def test_a_burst_of_sends_arrives_in_order_without_an_acknowledgement_each(stack, network):
    done = stack.run_over_weft([network.host(), network.host()], [], "mpi_mixed", SEED, "burst")
    assert 100_000 <= counters(done.stderr)["sent_messages"] < 110_000
