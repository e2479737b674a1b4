# SPDX-License-Identifier: Apache-2.0
"""A seeded MPI program gives the same results, in similar memory, with `weft mpi-env` as on the MPI alone."""
import functools
import os
import shlex
import subprocess
from pathlib import Path

import pytest

from harness import BUILD, SOURCE, Host
from mpi_helpers import counters, has_components, host_list, mpi_env

SEED = os.environ.get("WEFT_TEST_SEED") or "1"
RANKS = 4
FULL = pytest.mark.full
STOCK = ["--mca", "pml", "ob1"]
OPEN_MPI_5_HEADERS = next(BUILD.glob("openmpi-headers/5.*"), None)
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

    def build(self, name, *flags):
        program = self.directory / name
        if not program.exists():
            subprocess.run([self.compiler, "-O1", "-pthread", "-rdynamic", "-o", program,
                            SOURCE / f"tests/system/programs/{name}.c", *flags],
                           env={**os.environ, "OMPI_CC": "cc", "MPICH_CC": "cc"}, check=True)
        return program

    def run(self, hosts, options, program, *arguments, ranks=RANKS):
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
            slots = host_list(hosts, ranks)
            options = [*options, *(["-launcher", "rsh", "-launcher-exec", agent, "-iface", "eth0", "-hosts", slots]
                                   if self.is_mpich else ["--mca", "plm_rsh_agent", agent, "-H", slots])]
        job = hosts[0].start(self.launcher, *options, "-n", ranks, self.build(program), *arguments,
                             env={**POLITE, "TMPDIR": str(hosts[0].directory), "HOME": str(hosts[0].directory)})
        assert job.popen.wait(240) == 0
        return job

    def run_over_weft(self, hosts, options, *arguments, ranks=RANKS, mca=()):
        printed = mpi_env(hosts[0], "--mpi", self.launcher, "--mpirun", "--stats", *self.path, *options)
        assert ("using weft's components" in printed.stderr) == (not self.path)
        done = self.run(hosts, [*shlex.split(printed.stdout), *mca], *arguments, ranks=ranks)
        assert ("weft-fi: node rank-" in done.stderr) == (not self.path)
        return done

    def compare(self, hosts, *options, threads=True, mca=()):
        """Returns weft's counters."""
        done = self.run_over_weft(hosts, options, "mpi_mixed", SEED, *["threads"] * threads, mca=mca)
        assert done.stdout.splitlines() == [line for line in self.expected if threads or "thread" not in line]
        seen = counters(done.stderr)
        if len(hosts) > 1 or self.path or mca:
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


@pytest.fixture
def components(stacks):
    if not has_components():
        pytest.skip("built without components for this Open MPI: see apps/mpi/build-components")
    stack = stacks("debian")
    stack.path = []
    return stack


def figures(done):
    return {name: int(kib) for name, kib in map(str.split, done.stdout.splitlines())}


def test_the_components_leave_a_hosts_messages_to_open_mpi(components, host):
    seen = components.compare([host])
    assert seen["shm_peers"] == seen["sent_messages"] == 0 and seen["single_copy_bytes"] > 0


@pytest.mark.parametrize("ranks", [4, pytest.param(16, marks=FULL), pytest.param(32, marks=FULL)])
def test_memory_after_an_all_to_all(components, host, ranks):
    stock = figures(components.run([host], STOCK, "mpi_resources", "all-to-all", ranks=ranks))
    ours = figures(components.run_over_weft([host], [], "mpi_resources", "all-to-all", ranks=ranks))
    print(ours, stock)
    assert ours["peak"] < 1.3 * stock["peak"] and ours["proportional"] < 1.3 * stock["proportional"]


@pytest.mark.parametrize("count", [1, 2])
def test_peak_memory_does_not_grow_with_the_data(components, network, count):
    hosts = [network.host() for _ in range(count)]
    # Between hosts, the writer's rows are below the default eager limit of both.
    stock = figures(components.run(hosts, [*STOCK, "--mca", "btl_tcp_eager_limit", "4096"], "mpi_resources", "writer",
                                   "broadcast"))
    ours = figures(components.run_over_weft(hosts, [], "mpi_resources", "writer", "broadcast", "put-and-get",
                                            mca=["--mca", "btl_weft_eager_limit", "4096"] * (count - 1)))
    print(ours, stock)
    for name, kib in ours.items():  # a copy of the data would take 28 MiB or more
        assert kib < stock.get(name, 0) + (16 << 10), name


def test_accesses_within_a_host_do_not_wait_for_the_target(components, host):
    assert "stopped" in figures(components.run_over_weft([host], [], "mpi_resources", "stopped"))


def test_a_tune_file_chooses_the_algorithm(components, network):
    hosts = [network.host() for _ in range(3)]
    tune = hosts[0].directory / "tune"
    tune.write_text("--mca coll_tuned_use_dynamic_rules 1\n--mca coll_tuned_allreduce_algorithm 3\n"
                    "--mca coll_han_priority 0\n")

    def sums(done):
        return done.stdout.splitlines()[:100]

    stock = sums(components.run(hosts[:1], [*STOCK, "--tune", tune], "mpi_resources", "sums"))
    assert sums(components.run_over_weft(hosts, [], "mpi_resources", "sums", mca=["--tune", tune])) == stock
    insisting = ["--tune", tune, "--mca", "coll_weft_priority", "45"]
    assert sums(components.run_over_weft(hosts, [], "mpi_resources", "sums", mca=insisting)) != stock


@FULL
def test_other_limits_give_the_same_results(components, network):
    limits = {"btl_weft_eager_limit": 200, "btl_weft_receive_buffer_size": 0, "coll_weft_hierarchical_limit": 8,
              "coll_weft_ring_min_size": 0, "coll_weft_bcast_segment_size": 1027, "osc_weft_queue_size": 0}
    components.compare([network.host(), network.host()],
                       mca=[word for limit in limits.items() for word in ("--mca", *limit)])


if OPEN_MPI_5_HEADERS:  # version 4 has no accelerator framework
    def test_only_open_mpi_touches_device_buffers(components, network):
        components.build("mpi_device", f"-I{OPEN_MPI_5_HEADERS}", "-lopen-pal")
        done = components.run_over_weft([network.host(), network.host()], [], "mpi_device", ranks=2)
        assert done.stdout.count("done") == 2 and "window in GPU memory" in done.stderr


def test_one_host(stack, host):
    seen = stack.compare([host], *["--network=shm"] * bool(stack.path), threads=False,
                         mca=[] if stack.path else ["--mca", "btl", "self,weft"])
    assert seen["shm_peers"] >= RANKS * (RANKS - 1) and seen["network_peers"] == 0


def test_two_hosts(stack, network):
    assert stack.compare([network.host(), network.host()])["network_peers"] >= 8


@FULL
def test_three_hosts_with_unequal_numbers_of_ranks(stack, network):
    assert stack.compare([network.host() for _ in range(3)], threads=False)["network_peers"] >= 10


@pytest.mark.parametrize("count", [1, 3])
def test_windows_that_need_workarounds(stack, network, count):
    done = stack.run_over_weft([network.host() for _ in range(count)], [], "mpi_windows")
    assert done.stdout.count("done") == RANKS and "workaround" not in done.stderr


@pytest.mark.parametrize("count", [1, 2])
def test_programs_that_rely_on_how_open_mpi_behaves_over_tcp(components, network, count):
    done = components.run_over_weft([network.host() for _ in range(count)], [], "mpi_patterns", "start-before-post",
                                    "short-broadcast", "small-stack")
    assert done.stdout.count("done") == RANKS


@FULL
@pytest.mark.parametrize("pattern", ["polled-lock", "concurrent-flushes"])
def test_windows_under_contention(stack, network, pattern):
    done = stack.run_over_weft([network.host(), network.host()], [], "mpi_patterns", pattern, ranks=2)
    assert done.stdout.count("done") == 2 and "workaround" not in done.stderr


@pytest.mark.parametrize("count", [1, 2, pytest.param(3, marks=FULL)])
def test_sizes_around_each_limit(stack, network, count):
    """The program checks itself, because the MPI's own transport is wrong at some sizes."""
    done = stack.run_over_weft([network.host() for _ in range(count)], [], "mpi_limits")
    assert done.stdout.count("done") == RANKS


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
