# SPDX-License-Identifier: Apache-2.0
"""The torch.distributed backend as pip installs it, against Gloo. The ctest fixture install_pytorch gets PyTorch."""
import os
import re
import subprocess
import sys

import pytest

from harness import BUILD, SOURCE
from slurm import documented_script, slurm_fixture, two_nodes_fixture  # noqa: F401

BIN = BUILD / "conda/pytorch/bin"
RANK = SOURCE / "tests/system/programs/torch_rank.py"
pytestmark = [pytest.mark.full, pytest.mark.skipif(not BIN.exists(), reason="run ctest -R install_pytorch first")]


@pytest.fixture(scope="module")
def env(tmp_path_factory):
    target = tmp_path_factory.mktemp("packages")
    subprocess.run([sys.executable, "-m", "pip", "install", "--no-build-isolation", "--no-index", "--no-deps",
                    f"--config-settings=build-dir={BUILD}", "--target", target, SOURCE], check=True)
    return {"PYTHONPATH": str(target), "PATH": f"{BIN}:{os.environ['PATH']}", "OMP_NUM_THREADS": "1",
            "GLOO_SOCKET_IFNAME": "eth0", "PYTHONWARNINGS": "ignore::FutureWarning", "PYTHONDONTWRITEBYTECODE": ""}


@pytest.fixture
def hosts(network):
    """Two hosts that can resolve each other's names, as torchrun requires."""
    pair = [network.host(), network.host()]
    names = "".join(f"{host.address} {host.name}\n::ffff:{host.address} {host.name}\n" for host in pair)
    (network.directory / "hosts").write_text(f"127.0.0.1 localhost\n{names}")
    for host in pair:
        host.run("mount", "--bind", "hosts", "/etc/hosts")
    return pair


def passed(processes):
    """The exit status of each, and how many of its ranks passed."""
    return [(process.popen.wait(600), process.stdout.count("passed")) for process in processes]


def start_ranks(layout, env, *scenarios):
    env = {**env, "MASTER_ADDR": "h1", "MASTER_PORT": "29500", "WORLD_SIZE": str(len(layout))}
    return [host.start("python", RANK, *scenarios, env={**env, "RANK": str(rank)}) for rank, host in enumerate(layout)]


def test_results_are_gloos_with_ranks_interleaved_on_two_hosts(hosts, env):
    scenarios = "reductions", "rounding", "collectives", "messages", "subgroups", "refusals", "timeouts"
    assert passed(start_ranks([*hosts, hosts[0]], env, *scenarios)) == [(0, 1)] * 3


def test_torchrun_on_one_host(hosts, env):
    launcher = hosts[0].start("torchrun", "--standalone", "--nproc-per-node=2", RANK, "collectives", "messages",
                              "callbacks", "restart", env=env)
    assert passed([launcher]) == [(0, 2)]


def test_a_model_trains_as_on_gloo_under_torchrun_on_two_hosts(hosts, env):
    launchers = [host.start("torchrun", "--nnodes=2", f"--node-rank={number}", "--master-addr=h1",
                            f"--nproc-per-node={number + 1}", RANK, "training", "sharding", env=env)
                 for number, host in enumerate(hosts)]
    assert passed(launchers) == [(0, 1), (0, 2)]


@pytest.mark.parametrize("scenario, status", [("death", -9), ("exception", 1)])
def test_a_rank_that_fails_raises_an_error_on_the_other(hosts, env, scenario, status):
    assert passed(start_ranks(hosts, env, scenario)) == [(0, 1), (status, 0)]


@pytest.mark.parametrize("layout", [(0, 0, 0), (0, 1, 0)])
def test_a_rank_exits_without_waiting_for_the_others(hosts, env, layout):
    ranks = start_ranks([hosts[number] for number in layout], env, "short_lived_groups", "early_exit")
    assert passed(ranks) == [(0, 1), (3, 0), (0, 1)]


def test_the_guides_program_runs_under_slurm(slurm, env):
    program, = re.findall(r"```python\n(.*?)```", (SOURCE / "docs/guide/pytorch.md").read_text(), re.DOTALL)
    (slurm.directory / "train.py").write_text(program)
    output = slurm.sbatch(documented_script("train", "pytorch.md"), "--ntasks-per-node=1", env=env)
    assert sorted(re.findall(r"rank (\d): weight 3.00", output)) == ["0", "1"], output
    slurm.assert_clean()
