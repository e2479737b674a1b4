# SPDX-License-Identifier: Apache-2.0
"""Runs Open MPI programs over weft."""
import json
import subprocess

import pytest

from harness import BUILD, SOURCE


@pytest.fixture(scope="session", name="scenes")
def scenes_fixture(tmp_path_factory):
    output = tmp_path_factory.mktemp("mpi") / "mpi_scenes"
    subprocess.run(["mpicc.openmpi", "-O1", "-rdynamic", "-o", output, SOURCE / "tests/system/programs/mpi_scenes.c"],
                   check=True)
    return output


def mpi_env(host, *options, env=None, **keywords):
    return host.run("weft", "mpi-env", *options, env={"XDG_CONFIG_HOME": str(host.directory), **(env or {})},
                    **keywords)


def open_mpi_version(launcher="mpirun.openmpi"):
    return subprocess.run([launcher, "--version"], capture_output=True, text=True).stdout.split(")")[1].split()[0]


def has_components(launcher="mpirun.openmpi"):
    """Whether the build has weft's components for that Open MPI."""
    return (BUILD / "weft-openmpi" / open_mpi_version(launcher) / "mca_btl_weft.so").exists()


@pytest.fixture(name="path", params=["components", pytest.param("provider", marks=pytest.mark.full)])
def path_fixture(request):
    """The options of `weft mpi-env` for each of the two paths."""
    if request.param == "components" and not has_components():
        pytest.skip("built without components for this Open MPI")
    return ["--provider"] * (request.param == "provider")


def settings(host, *options):
    return {**json.loads(mpi_env(host, "--json", "--stats", *options).stdout), "TMPDIR": str(host.directory)}


def host_list(hosts, ranks):
    """Spreads ranks over the hosts. Open MPI 5.0.7 miscounts the slots of its own host if that is given by address."""
    names = [hosts[0].name, *(host.address for host in hosts[1:])]
    return ",".join(f"{name}:{len(range(i, ranks, len(hosts)))}" for i, name in enumerate(names))


def mpirun(hosts, *command, options=()):
    """The command line for a rank on each of two hosts, or for several ranks on the same one."""
    start = ["mpirun.openmpi", "--allow-run-as-root", "--oversubscribe", "--bind-to", "none",
             "--mca", "mpi_yield_when_idle", "1", *options]
    if hosts[0] is hosts[1]:
        return [*start, "-n", len(hosts), *command]
    agent = hosts[0].directory / "agent"  # in place of ssh
    agent.write_text(f'#!/bin/sh\nshift\nexec nsenter --target {hosts[1].pid} --net --uts sh -c "$*"\n')
    agent.chmod(0o755)
    return [*start, "--mca", "plm_rsh_agent", agent, "--mca", "rtc", "^hwloc",
            "-H", host_list(hosts, 2), *command]


def counters(stderr):
    """Each counter, summed over the ranks."""
    lines = [line.split()[5:] for line in stderr.splitlines() if line.startswith("weft-fi: node")]
    assert lines, f"weft was not used: {stderr}"
    return {name: sum(int(words[2 * index + 1]) for words in lines) for index, name in enumerate(lines[0][::2])}
