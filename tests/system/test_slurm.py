# SPDX-License-Identifier: Apache-2.0
"""Native jobs and `weft perf job` under a real Slurm, and the scripts of docs/guide/hpc.md that need no MPI."""
import itertools
import json
import os
import signal

import pytest

from slurm import TWO_BY_TWO, cluster, documented_script, slurm_fixture, two_nodes_fixture  # noqa: F401

pytestmark = pytest.mark.ci
LAUNCHERS = {"pmix": "pmix", "pmi2": "pmi1", "none": "slurm"}  # what the job calls each value of --mpi
ONE_BY_DEFAULT = ["pmix", *(pytest.param(mpi, marks=pytest.mark.full) for mpi in ("pmi2", "none"))]


@pytest.fixture
def rank(program):
    return program("slurm_rank", "-lweft-job")


def reports(output):
    lines = [json.loads(line) for line in output.splitlines() if line.startswith("{") and line.endswith("}")]
    return sorted(lines, key=lambda report: report["rank"])


def start_looping(slurm, rank, *options):
    job = slurm.login.start("srun", *TWO_BY_TWO, *options, rank, "loop")
    for number in range(4):
        job.expect(f'"rank": {number}')
    assert slurm.leftovers()
    return job, reports(job.stdout)


@pytest.mark.parametrize("mpi", LAUNCHERS)
def test_ranks_find_each_other(slurm, rank, mpi):
    found = reports(slurm.srun(*TWO_BY_TWO, f"--mpi={mpi}", rank).stdout)
    assert [(each["rank"], each["host"], each["local_rank"], each["from"]) for each in found] == [
        (0, "h1", 0, 3), (1, "h1", 1, 0), (2, "h2", 0, 1), (3, "h2", 1, 2)]
    assert {(each["size"], each["sum"], each["launcher"]) for each in found} == {(4, 4, LAUNCHERS[mpi])}
    slurm.assert_clean()


@pytest.mark.full
@pytest.mark.parametrize("mpi", LAUNCHERS)
def test_ranks_may_be_interleaved_and_run_under_a_limit_on_address_space(slurm, rank, mpi):
    found = reports(slurm.srun("-N2", "-n5", "--distribution=plane=1", f"--mpi={mpi}",
                               "prlimit", f"--as={2 << 30}", rank).stdout)
    assert [(each["host"], each["local_rank"], each["sum"]) for each in found] == [
        ("h1", 0, 5), ("h2", 0, 5), ("h1", 1, 5), ("h2", 1, 5), ("h1", 2, 5)]


@pytest.mark.full
@pytest.mark.parametrize("mpi", LAUNCHERS)
def test_steps_that_run_at_the_same_time_never_meet(slurm, rank, mpi):
    step = f"srun --overlap --mpi={mpi} {rank}"
    found = reports(slurm.sbatch(f"#!/bin/sh -e\n{step} >a & {step} >b\nwait $!\ncat a b\n", *TWO_BY_TWO))
    assert [(each["rank"], each["sum"]) for each in found] == [(number // 2, 4) for number in range(8)]


@pytest.mark.parametrize("mpi, wrapper, fix", [
    pytest.param("pmi2", "unset PMI_FD ${!SLURM_@}", "each would run alone: keep the launcher's environment",
                 id="four-tasks-alone"),
    pytest.param("pmi2", 'eval "exec $PMI_FD>&-"', "a wrapper must keep it open", id="closed-descriptor"),
    pytest.param("none", "export WEFT_JOB_LAUNCHER=pmix", "use srun --mpi=", id="no-pmix-server"),
    pytest.param("none", "export WEFT_JOB_TIMEOUT=500ms WEFT_JOB_DIR=/dev/shm", "--mpi=pmix", id="directory-not-shared",
                 marks=pytest.mark.full),
    pytest.param("pmi2", "export WEFT_JOB_NETWORK=udp:ib0", 'WEFT_JOB_NETWORK: no interface "ib0"', id="no-interface",
                 marks=pytest.mark.full)])
def test_a_wrong_launcher_setting_is_an_error_that_names_the_fix(slurm, rank, mpi, wrapper, fix):
    done = slurm.srun(*TWO_BY_TWO, f"--mpi={mpi}", "bash", "-c", f"{wrapper}; exec {rank}", check=False)
    assert done.returncode != 0 and not reports(done.stdout) and fix in done.stderr, done
    slurm.assert_clean()


@pytest.mark.parametrize("mpi", ONE_BY_DEFAULT)
def test_a_killed_rank_ends_the_job_and_leaves_nothing(slurm, rank, mpi):
    job, found = start_looping(slurm, rank, f"--mpi={mpi}")
    os.kill(found[3]["pid"], signal.SIGKILL)
    assert job.wait() != 0
    if mpi != "pmix":  # whose plugin kills the step at once
        failures = [line for line in job.stderr.splitlines() if line.startswith("failed: ")]
        assert len(failures) == 3 and all("rank 3" in line for line in failures), job.stderr
    slurm.assert_clean()


@pytest.mark.parametrize("mpi", ONE_BY_DEFAULT)
def test_scancel_leaves_nothing(slurm, rank, mpi):
    job, _ = start_looping(slurm, rank, f"--mpi={mpi}")
    slurm.cancel_all()
    assert job.wait() != 0
    slurm.assert_clean()


@pytest.mark.parametrize("ranks", [4, pytest.param(5, marks=pytest.mark.full)])
def test_perf_measures_every_pair(slurm, ranks):
    result = json.loads(slurm.srun("-N2", f"-n{ranks}", "--distribution=plane=1", "--mpi=pmix",
                                   "weft", "perf", "--duration=100ms", "--json").stdout)
    assert (result["test"], result["ranks"], result["hosts"]) == ("job", ranks, ["h1", "h2"])
    assert [tuple(pair["ranks"]) for pair in result["pairs"]] == list(itertools.combinations(range(ranks), 2))
    assert [link["hosts"] for link in result["links"]] == [["h1", "h1"], ["h1", "h2"], ["h2", "h2"]]
    assert all(pair["round_trip_ns"] > 0 and pair["bytes_per_second"] > 0 for pair in result["pairs"])
    assert all(result[name] > 0 for name in ("barrier_ns", "allreduce_ns", "all_to_all_ns",
                                             "all_to_all_bytes_per_second"))
    assert result["slow_hosts"] == []


def test_perf_samples_pairs(host):
    host.run("weft", "run", "-n", 6, "sh", "-c", "weft perf job --count 2 --duration 10ms --json >$PMI_RANK")
    result = json.loads((host.directory / "0").read_text())
    assert sorted(rank for pair in result["pairs"] for rank in pair["ranks"]) == sorted(2 * list(range(6)))


def test_perf_refuses_what_it_cannot_measure(host):
    for option in "--driver=udp", "--cores=none", "--window=2", "--size=0", "--no-touch":
        done = host.run("weft", "perf", "job", option, check=False)
        assert done.returncode == 2 and option.split("=")[0] in done.stderr
    done = host.run("weft", "perf", "job", check=False)
    assert done.returncode == 1 and "the job has one rank" in done.stderr
    done = host.run("weft", "run", "-n", 2, "sh", "-c", "weft perf job --size 1$PMI_RANK", check=False)
    assert done.returncode == 1 and "the same --size" in done.stderr


@pytest.mark.full
def test_perf_points_out_a_slow_host_and_a_slow_link():
    def throttle(node, destination):
        node.run("tc", "-batch", "-", input=f"""
            qdisc add dev eth0 root handle 1: htb
            class add dev eth0 parent 1: classid 1:1 htb rate 4mbit
            filter add dev eth0 parent 1: protocol ip u32 match ip dst {destination} flowid 1:1
        """.strip() + "\n")

    with cluster(4) as slurm:
        command = "-N4", "--mpi=pmi2", "weft", "perf", "job", "--size=32K", "--duration=1s"
        throttle(slurm.nodes[1], slurm.nodes[2].address)
        result = json.loads(slurm.srun(*command, "--json").stdout)
        slowest = min(result["links"], key=lambda link: link["bytes_per_second"])
        assert slowest["hosts"] == ["h2", "h3"] and slowest["bytes_per_second"] < 1e6
        # A busy machine can make other links slow too, and so a whole host.
        assert slowest in result["slow_links"] or {"h2", "h3"} & {slow["host"] for slow in result["slow_hosts"]}
        throttle(slurm.nodes[3], "10.77.0.0/24")
        assert "slow host h4: " in slurm.srun(*command).stdout


@pytest.mark.full
def test_the_documented_check_runs(slurm):
    output = slurm.sbatch(documented_script("check"), "--nodes=2")
    assert "2 ranks on 2 hosts" in output and "links between hosts" in output


def test_the_documented_native_job_runs(slurm, rank):
    (slurm.directory / "solver").symlink_to(rank)
    assert [each["sum"] for each in reports(slurm.sbatch(documented_script("solver")))] == [4] * 4


def test_the_documented_staging_runs_a_program_that_only_one_node_can_read(slurm, rank):
    data = os.urandom(3 << 20)
    private = slurm.directory / "private"
    private.mkdir()
    slurm.login.run("sh", "-ec", f"mount -t tmpfs none {private}; cp {rank} {private}/solver; cat >{private}/input",
                    input=data, text=False)
    assert slurm.nodes[1].run("ls", private).stdout == ""
    output = slurm.sbatch(documented_script("stage"), arguments=[private])
    assert [(each["host"], each["sum"]) for each in reports(output)] == [
        (host, 4 * sum(data)) for host in ("h1", "h1", "h2", "h2")], output
    slurm.assert_clean()


def test_stages_at_once_share_the_caches_and_end_silently(slurm):
    script = '#!/bin/bash -e\nweft cache stage script & weft cache stage script\nwait $!\n'
    first, second = slurm.sbatch(script, "--nodes=2").splitlines()
    assert first == second and len(first) == 64
    slurm.assert_clean()


@pytest.mark.full
def test_a_stage_works_where_a_nodes_own_name_means_loopback(slurm):
    for node in slurm.nodes:
        hosts = node.run("cat", "/etc/hosts").stdout.replace(f"{node.address} ", "127.0.1.1 ")
        (slurm.directory / f"hosts-{node.name}").write_text(hosts)
        node.run("mount", "--bind", slurm.directory / f"hosts-{node.name}", "/etc/hosts")
    try:
        assert len(slurm.sbatch("#!/bin/bash -e\nweft cache stage script\n", "--nodes=2").strip()) == 64
    finally:
        for node in slurm.nodes:
            node.run("umount", "/etc/hosts")


@pytest.mark.full
@pytest.mark.parametrize("cause", ["port", "setting"])
def test_a_stage_that_cannot_start_the_caches_says_why(slurm, cause):
    taker = slurm.nodes[1].start("python3", "-uc", "import socket, time; s = socket.socket(type=socket.SOCK_DGRAM); "
                                 "s.bind(('', 20000)); print('bound'); time.sleep(600)")
    taker.expect("bound")
    command = "weft cache stage --port 20000" if cause == "port" else "WEFT_CACHE_BUDGET=x weft cache stage"
    output = slurm.sbatch(f"#!/bin/bash\n! {command} script\n", "--nodes=2")
    taker.kill()
    assert "cannot run weftd" in output and ("--port" in output) == (cause == "port"), output
    assert ("is in use" if cause == "port" else "WEFT_CACHE_BUDGET") in output, output
    slurm.assert_clean()
