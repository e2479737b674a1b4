# SPDX-License-Identifier: Apache-2.0
"""Debian's MPI programs, unmodified, over weft. weft's counters prove that it carried the data."""
import json
import os
import re
import shutil
import signal
from pathlib import Path

import pytest

from harness import BUILD, PATIENCE, SOURCE, eventually
from mpi_helpers import has_components
from slurm import TWO_BY_TWO, documented_script, require, slurm_fixture, two_nodes_fixture  # noqa: F401

pytestmark = pytest.mark.ci
MIB = 1 << 20
MELT = Path("/usr/share/lammps/examples/melt/in.melt")
MPI4PY = "/usr/bin/python3", "-m", "mpi4py"
SHARED_CPUS = {"OMPI_MCA_mpi_yield_when_idle": "1", "OMP_NUM_THREADS": "1", "OPENBLAS_NUM_THREADS": "1"}
DPDK = {"WEFT_DPDK_DEVICE": "net_af_packet0,iface=eth0", "WEFT_DPDK_HUGE_PAGES": "no"}
NEEDS_DPDK = pytest.mark.skipif(not (BUILD / "libweft-dpdk.so").exists(), reason="built without DPDK")


def networks(by_default=None):
    """Runs a test on each network; all but one only in the full run."""
    return pytest.mark.parametrize("network", [
        pytest.param(name, marks=[pytest.mark.full] * (name != by_default) + [NEEDS_DPDK] * (name == "dpdk"))
        for name in ("shm", "udp", "dpdk")])


@pytest.fixture(autouse=True)
def provider():
    if not (BUILD / "libfabric/libweft-fi.so").exists():
        pytest.skip("built without libfabric")


def weft_env(slurm, network="udp", options=()):
    env = {} if has_components() else {"FI_WEFT_SHM": "1"}  # or the provider leaves a host's own traffic to Open MPI
    variables = json.loads(slurm.login.run("weft", "mpi-env", "--stats", "--json", *options, env=env).stdout)
    if network == "shm":
        variables.setdefault("OMPI_MCA_btl", "self,weft")  # as would the components
    return {**SHARED_CPUS, **variables, **(DPDK if network == "dpdk" else {})}


def launcher(network, ranks):
    if network == "shm":
        return "mpirun.openmpi", "--allow-run-as-root", "--oversubscribe", "--bind-to", "none", "-n", ranks
    srun = "srun", "--mpi=pmix", "--nodes=2", f"--ntasks-per-node={ranks // 2}"
    if network == "udp":
        return *srun, "--distribution=cyclic"  # so that neighbours use the network
    return *srun, "sh", "-c", 'WEFT_LISTEN=dpdk:10.79.0.$((SLURM_PROCID + 1)):7000 exec "$@"', "-"


def most_ranks(network):
    return 2 if network == "dpdk" else 4  # each needs its own device


def assert_carried(output, network, ranks, least_bytes):
    """Each rank has printed its counters, which show at least so many bytes over the intended network."""
    lines = [line.split() for line in re.findall(r"weft-fi: (node .*)", output)]
    assert len(lines) == ranks, output
    for words in lines:
        counters = dict(zip(words[::2], words[1::2]))
        assert int(counters["received_bytes"]) + int(counters["single_copy_bytes"]) >= least_bytes, counters
        if network == "shm":
            assert int(counters["shm_peers"]) > 0 and int(counters["network_peers"]) == 0, counters
        else:
            assert int(counters["network_peers"]) > 0 and counters["listen"].split(":")[0] == network, counters


def run(slurm, network, ranks, least_bytes, *command, **options):
    done = slurm.login.run(*launcher(network, ranks), *command, env=weft_env(slurm, network), **options)
    assert_carried(done.stderr, network, ranks, least_bytes)
    assert "abort" not in done.stderr
    slurm.assert_clean()
    return done


@networks(by_default="udp")
def test_fi_pingpong(slurm, network):
    require("fi_pingpong")
    env = weft_env(slurm, network)
    hosts = [slurm.login] * 2 if network == "shm" else slurm.nodes
    envs = [{**env, "WEFT_LISTEN": f"dpdk:10.79.0.{number}:7000"} if network == "dpdk" else env for number in (1, 2)]
    command = "fi_pingpong", "-p", "weft", "-e", "rdm", "-m", "tagged", "-c", "-I", 10, "-S", 100_000
    server = hosts[0].start(*command, "-B", 7100, env=envs[0])
    eventually(lambda: hosts[0].run("ss", "-Htln", "sport = 7100").stdout, "fi_pingpong listens")
    client = hosts[1].run(*command, "-P", 7100, hosts[0].address, env=envs[1])
    assert server.wait() == 0
    assert_carried(server.stderr + client.stderr, network, 2, 10 * 100_000)


@networks(by_default="dpdk")
def test_netpipe_finds_the_data_intact(slurm, network):
    require("NPopenmpi")
    done = run(slurm, network, 2, 4 * MIB, "NPopenmpi", "-i", "-n", 2, "-u", 2 * MIB)
    assert (done.stdout + done.stderr).count("Integrity check passed") == 38


@pytest.mark.full
@pytest.mark.parametrize("mode", ["-a", "-S", "-z"], ids=["preposted", "synchronous", "any-source"])
@pytest.mark.parametrize("network", ["shm", "udp"])
def test_netpipe_in_other_modes(slurm, network, mode):
    require("NPopenmpi")
    done = run(slurm, network, 2, 4 * MIB, "NPopenmpi", mode, "-i", "-n", 2, "-u", 2 * MIB)
    assert (done.stdout + done.stderr).count("Integrity check passed") == 38


@networks(by_default="shm")
def test_mpi4py(slurm, network):
    done = run(slurm, network, most_ranks(network), 2 * MIB, *MPI4PY, SOURCE / "tests/system/programs/mpi_checks.py")
    assert done.stdout == "passed\n"


@networks()
def test_hpcc_passes_its_residual_checks(slurm, network):
    require("hpcc")
    ranks = most_ranks(network)
    lines = Path("/usr/share/doc/hpcc/examples/_hpccinf.txt").read_text().splitlines()
    lines[5], lines[7], lines[10] = "256 Ns", "32 NBs", f"{ranks // 2} Ps"
    (slurm.directory / "hpccinf.txt").write_text("\n".join(lines) + "\n")
    output = slurm.directory / "hpccoutf.txt"
    output.unlink(missing_ok=True)  # hpcc appends
    run(slurm, network, ranks, MIB, "hpcc", timeout=5 * PATIENCE)  # its spinning ranks crawl beside other tests
    results = dict(re.findall(r"^(\w+)=(\S+)$", output.read_text(), re.MULTILINE))
    assert results["Success"] == "1" and results["CommWorldProcs"] == str(ranks)
    assert results["PTRANS_residual"] == results["MPIRandomAccess_Errors"] == "0"
    assert float(results["MPIFFT_maxErr"]) < 1e-12
    assert re.findall(r"(\d+) tests completed and failed residual checks", output.read_text()) == ["0", "0"]


def energies(output):
    table = re.search(r"^Step Temp .*?\n(.*?)^Loop time", output, re.DOTALL | re.MULTILINE)[1].splitlines()
    assert len(table) == 6
    return table


def stock_energies(slurm, network, ranks):
    done = slurm.login.run(*launcher(network, ranks), "lmp", "-in", MELT, env=SHARED_CPUS)
    assert "weft-fi" not in done.stderr
    return energies(done.stdout)


@pytest.mark.full
@pytest.mark.parametrize("network", ["shm", pytest.param("dpdk", marks=NEEDS_DPDK)])
def test_lammps_gives_the_same_energies_as_on_the_stock_transport(slurm, network):
    require("lmp")
    ranks = most_ranks(network)
    done = run(slurm, network, ranks, 10 * MIB, "lmp", "-in", MELT)
    assert energies(done.stdout) == stock_energies(slurm, network, ranks)


@pytest.mark.full
def test_the_documented_lammps_script_gives_the_same_energies_over_udp(slurm):
    require("lmp")
    shutil.copy(MELT, slurm.directory)
    output = slurm.sbatch(documented_script("melt"), env={**SHARED_CPUS, "FI_WEFT_STATS": "1"})
    assert_carried(output, "udp", 4, 10 * MIB)
    assert energies(output) == stock_energies(slurm, "udp", 4)


@pytest.mark.full
def test_an_mpi_program_can_be_staged(slurm):
    require("lmp")
    (slurm.directory / "melt").mkdir()
    (slurm.directory / "melt/solver").write_text('#!/bin/sh\nexec lmp -in "$1"\n')
    (slurm.directory / "melt/solver").chmod(0o755)
    (slurm.directory / "melt/input").write_text(MELT.read_text())
    output = slurm.sbatch(documented_script("stage"), arguments=["melt"], env=weft_env(slurm))
    assert_carried(output, "udp", 4, 10 * MIB)
    assert energies(output) == stock_energies(slurm, "udp", 4)


@pytest.mark.full
@pytest.mark.parametrize("end", ["kill", "scancel"])
def test_an_interrupted_job_leaves_nothing(slurm, end):
    loop = ("import os; from mpi4py.MPI import COMM_WORLD as world\n"
            "world.Barrier(); print(f'rank {world.rank} pid {os.getpid()}.', flush=True)\n"
            "while True: world.alltoall([bytes(100_000)] * world.size)")
    job = slurm.login.start("srun", *TWO_BY_TWO, "--mpi=pmix", *MPI4PY, "-c", loop, env=weft_env(slurm))
    pid = eventually(lambda: job.stdout.count("pid") == 4 and re.search(r"rank 3 pid (\d+)\.", job.stdout))[1]
    assert any("@weft" in leftover for leftover in slurm.leftovers())
    if end == "kill":
        os.kill(int(pid), signal.SIGKILL)
    else:
        slurm.cancel_all()
    assert job.wait() != 0
    slurm.assert_clean()


@pytest.mark.full
def test_a_killed_rank_ends_a_job_on_one_node(slurm):
    script = ("import os; from mpi4py.MPI import COMM_WORLD as world\n"
              "world.Barrier(); os.kill(os.getpid(), 9) if world.rank else world.recv(source=1)")
    job = slurm.login.start("srun", "--mpi=pmix", "-N1", "-n2", *MPI4PY, "-c", script, env=weft_env(slurm))
    assert job.wait() != 0 and "Killed" in job.stderr
    slurm.assert_clean()


@pytest.mark.full
def test_a_rank_without_address_space_for_a_link_says_so(slurm):
    script = """
import os, resource, time
from mpi4py.MPI import COMM_WORLD as world
world.Barrier()
if world.rank:
    used = int(open("/proc/self/statm").read().split()[0]) * resource.getpagesize()
    resource.setrlimit(resource.RLIMIT_AS, (used + 2**20,) * 2)
    os.mkdir("limited")
    world.Recv(bytearray(16000), 0)
else:
    while not os.path.exists("limited"):
        time.sleep(0.01)
    world.Ssend(bytes(16000), 1)
"""
    job = slurm.login.start(*launcher("shm", 2), *MPI4PY, "-c", script, env=weft_env(slurm, "shm"))
    job.expect("raise ulimit -v")
    assert job.wait() != 0


@pytest.mark.full
def test_open_mpi_ranks_that_each_think_they_are_alone_are_told_the_fix(slurm):
    done = slurm.login.run("weft", "run", "-n", 2, *MPI4PY, "-c", "from mpi4py import MPI", env=weft_env(slurm),
                           check=False)
    assert done.returncode != 0 and "use Open MPI's mpirun" in done.stderr


@pytest.mark.full
def test_open_mpi_does_not_fall_back_when_the_provider_is_missing(slurm):
    require("NPopenmpi")
    done = slurm.login.run(*launcher("udp", 2), "NPopenmpi", "-u", 8, check=False,
                           env={**weft_env(slurm, options=["--provider"]), "FI_PROVIDER_PATH": "/nonexistent"})
    assert done.returncode != 0 and "Mbps" not in done.stderr
