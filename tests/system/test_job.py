# SPDX-License-Identifier: Apache-2.0
"""libweft-job under each launcher, on one host and on several. test_slurm.py has the real Slurm."""
import re
import shutil
import sys

import pytest

from harness import BUILD, eventually
from job_helpers import outputs, slurm_variables, start_step

RUN = ("weft", "run", "--no-label", "--grace", "100s", "-n")
OPEN_MPI = ("mpirun.openmpi", "--allow-run-as-root", "--oversubscribe", "-n")
MIB = 1 << 20


@pytest.fixture
def app(program):
    return program("job_rank", "-lweft-job")


def described(text):
    """What the ranks of the scenario `describe` printed, in rank order."""
    ranks = [dict(word.split("=") for word in line.split()) for line in text.splitlines() if line.startswith("rank=")]
    return sorted(ranks, key=lambda rank: int(rank["rank"].split("/")[0]))


# ---- one host ----

@pytest.mark.parametrize("launcher, name", [(RUN, "pmi1"), (("mpirun.mpich", "-n"), "pmi1"), (OPEN_MPI, "pmix")])
def test_ranks_find_each_other_through_the_launcher(host, app, launcher, name):
    if not shutil.which(launcher[0], path=host.env["PATH"]):
        pytest.skip(f"{launcher[0]} is not installed")
    ranks = described(host.run(*launcher, 3, app, "describe", env={"TMPDIR": str(host.directory)}).stdout)
    assert [(rank["rank"], rank["local"]) for rank in ranks] == [(f"{i}/3", f"{i}/3") for i in range(3)]
    assert {(rank["host"], rank["name"], rank["launcher"], rank["address"]) for rank in ranks} == {
        ("0/1", "h0", name, "-")}


def test_without_a_launcher_the_job_has_one_rank(host, app):
    batch_script = {"SLURM_JOB_ID": "7", "SLURM_NTASKS": "4", "SLURM_PROCID": "0"}
    assert described(host.run(app, "describe", env=batch_script).stdout)[0]["launcher"] == "none"
    assert host.run(app, "everything").stdout == "ok\n"


@pytest.mark.parametrize("size, scenario", [(2, "everything"), (3, "everything"), (11, "collectives"), (3, "requests"),
                                            pytest.param(64, "collectives", marks=pytest.mark.full)])
def test_collectives_and_messages(host, app, size, scenario):
    assert host.run(*RUN, size, app, scenario).stdout == "ok\n" * size


def test_two_jobs_on_one_host_do_not_meet(host, app):
    jobs = [host.start(*RUN, 2, app, "describe") for _ in range(2)]
    assert [job.wait() for job in jobs] == [0, 0]
    assert len({rank["node"] for job in jobs for rank in described(job.stdout)}) == 4


def test_a_message_arrives_while_its_sender_computes(host, app):
    assert host.run(*RUN, 2, app, "compute").stdout == "ok\nok\n"


@pytest.mark.parametrize("scenario, size, victim, status", [("kill", 19, 9, 137), ("exit", 3, 0, 7)])
def test_a_dead_rank_is_named_on_all_others(host, app, scenario, size, victim, status):
    done = host.run(*RUN, size, app, scenario, victim, check=False)
    assert done.stdout.count(f"WEFT_EPEERRESET: rank {victim} on h0 died") == size - 1, done.stdout
    assert done.returncode == status and f"rank {victim} " in done.stderr


@pytest.mark.parametrize("scenario", ["differ", "differ-in-algorithm", "skip-broadcast"])
def test_collectives_that_do_not_match_are_an_error(host, app, scenario):
    done = host.run(*RUN, 3, app, scenario, 1, check=False)
    assert len(re.findall(r"WEFT_EPROTO: ranks (1 and .|. and 1) called different", done.stdout)) == 3, done.stdout


@pytest.mark.parametrize("aborts", [0, 1])
def test_a_timeout_or_an_abort_ends_the_requests_of_all_ranks(host, app, aborts):
    said = host.run(*RUN, 3, app, "give-up", aborts, check=False).stdout
    assert said.count("WEFT_EPEERRESET: rank 0 on h0") == 3, said


def test_waiting_for_a_rank_that_closes_is_an_error(host, app):
    assert host.run(*RUN, 4, app, "skip-send", 3).stdout.count("rank 3 on h0 has called weft_job_close") == 3


def test_waiting_for_any_rank_is_an_error_once_all_close(host, app):
    said = host.run(*RUN, 5, app, "anyone", 1).stdout
    assert "all other ranks have called weft_job_close" in said and said.count("ok\n") == 5


def test_a_rank_that_cannot_open_its_node_fails_the_others(host, app):
    done = host.run(*RUN, 2, "sh", "-c", f'[ $PMI_RANK = 1 ] && export WEFT_DRIVER=nothing; exec {app} describe',
                    check=False)
    assert "rank 1 on h0 could not open its node" in done.stdout and "WEFT_ENODEV" in done.stdout
    assert "weft run: rank 1 exited with status 1" in done.stderr


def test_a_timeout_names_the_rank_that_did_not_join(host, app):
    first = host.start(app, "describe", env=slurm_variables(0, 3, host.directory))
    eventually(lambda: list(host.directory.glob(".weft-job-*/*.0")))
    done = host.run(app, "describe", env={**slurm_variables(1, 3, host.directory), "WEFT_JOB_TIMEOUT": "50ms"},
                    check=False)
    assert "rank 2 wrote nothing" in done.stdout + done.stderr and first.wait() != 0


@pytest.mark.parametrize("env, advice", [
    ({"PMI_SIZE": "4"}, "each would run alone"),
    ({"OMPI_COMM_WORLD_SIZE": "4"}, "each would run alone"),
    ({"PMI_FD": "99", "PMI_RANK": "0", "PMI_SIZE": "2"}, "a wrapper must keep it open"),
    ({"PMI_FD": "99", "PMI_RANK": "2", "PMI_SIZE": "2"}, "PMI_RANK"),
    ({"SLURM_PROCID": "1", "SLURM_NTASKS": "4"}, "start the program with srun"),
    ({**slurm_variables(1, 2, "."), "WEFT_JOB_TIMEOUT": "50ms"}, "rank 0 wrote nothing"),
    (slurm_variables(0, 2, "missing"), "set WEFT_JOB_DIR"),
    ({"WEFT_JOB_LAUNCHER": "ssh"}, "not one of pmix, pmi1, slurm, none"),
    ({"WEFT_JOB_TIMEOUT": "soon"}, "WEFT_JOB_TIMEOUT"),
])
def test_wrong_launcher_settings_name_the_fix(host, app, env, advice):
    done = host.run(app, "describe", env=env, check=False)
    assert done.returncode == 1 and advice in done.stdout
    assert not list(host.directory.glob(".weft-job-*"))


def test_the_exchange_directory_must_be_private(host, app):
    first = host.start(app, "describe", env=slurm_variables(0, 2, "."))
    directory = eventually(lambda: list(host.directory.glob(".weft-job-*/0.0")))[0].parent
    assert directory.stat().st_mode & 0o777 == 0o700
    directory.chmod(0o755)
    assert "is not private" in host.run(app, "describe", env=slurm_variables(1, 2, "."), check=False).stdout
    assert first.popen.poll() is None


def test_a_job_runs_under_an_address_space_limit(host, app):
    assert host.run("prlimit", f"--as={256 * MIB}", *RUN, 3, app, "everything").stdout == "ok\n" * 3


def test_a_control_client_runs_under_an_address_space_limit(host):
    host.weftd("--founders", "1", "--data-dir", host.directory / "data")
    host.await_cluster()
    limited = ("prlimit", f"--as={512 * MIB}", "weft", "config")
    host.run(*limited, "set", "answer", "42")
    assert "42" in host.run(*limited, "get", "answer").stdout


@pytest.mark.full
def test_a_client_is_told_when_the_store_outgrows_its_reservation(host, program):
    host.weftd("--founders", "1", "--data-dir", host.directory / "data")
    host.await_cluster()
    limited = ("prlimit", f"--as={256 * MIB}", program("store_filler"))
    assert re.search("outgrown.*raise ulimit -v", host.run(*limited).stdout)
    assert len(host.run("prlimit", f"--as={1024 * MIB}", "weft", "config", "get", "--namespace", "filler", "--raw",
                        "key-0").stdout) >= 500000


def test_the_example(host):
    assert host.run("weft", "run", "-n", 3, BUILD / "apps/examples/pi").stdout.startswith("[0] pi is 3.141592654, by 3")


# ---- groups ----

IN_GROUP = {"IN_GROUP": "1"}


@pytest.mark.parametrize("scenario", ["everything", "requests"])
def test_a_group_takes_the_calls_of_a_job(network, app, scenario):
    a, b = network.host(), network.host()
    assert outputs(start_step([a, b, a], app, scenario, env=IN_GROUP)) == ["ok\n"] * 3


@pytest.mark.parametrize("scenario, size, text, count", [
    ("kill", 9, "WEFT_EPEERRESET: rank 1 on h0 died", 8), ("differ", 3, "called different", 3),
    ("skip-broadcast", 3, "called different", 3), ("give-up", 3, "WEFT_EPEERRESET: rank 0 on h0", 3),
    ("skip-send", 3, "rank 1 on h0 has called weft_job_close", 2)])
def test_a_group_reports_errors_as_a_job_does(host, app, scenario, size, text, count):
    said = host.run(*RUN, size, app, scenario, 1, env=IN_GROUP, check=False).stdout
    assert said.count(text) == count, said


@pytest.mark.parametrize("scenarios, last", [(("bystander", "many", "threads"), "ok\n"), (("refusals",), "ok\n"),
                                             (("failures",), "")])
@pytest.mark.parametrize("layout", [(0, 0, 0), (0, 1, 0)])
def test_groups_are_independent(network, program, layout, scenarios, last):
    hosts = [network.host(), network.host()]
    rank = program("job_groups", "-lweft-job", "-pthread")
    ranks = start_step([hosts[number] for number in layout], rank, *scenarios)
    assert outputs(ranks) == ["ok\n", "ok\n", last]


@pytest.mark.parametrize("scenario, layout", [("abandoned", (0, 0, 0)), ("abandoned", (0, 1, 0)),
                                              ("stopped", (0, 0, 1))])
def test_a_job_closes_while_its_group_goes_on(network, program, scenario, layout):
    hosts = [network.host(), network.host()]
    rank = program("job_groups", "-lweft-job", "-pthread")
    ranks = start_step([hosts[number] for number in layout], rank, scenario, env={"SKIP_FINAL_BARRIER": "1"})
    assert outputs(ranks) == ["ok\n"] * 3


# ---- several hosts ----

def test_ranks_on_three_hosts_in_any_order(network, app):
    a, b, c = network.host(), network.host(), network.host()
    layout = [a, b, c, b, a, b]
    ranks = described("".join(outputs(start_step(layout, app, "describe"))))
    assert [(rank["name"], rank["host"], rank["local"]) for rank in ranks] == [
        ("h1", "0/3", "0/2"), ("h2", "1/3", "0/3"), ("h3", "2/3", "0/1"),
        ("h2", "1/3", "1/3"), ("h1", "0/3", "1/2"), ("h2", "1/3", "2/3")]
    assert all(rank["address"].startswith(f"udp:{host.address}:") for rank, host in zip(ranks, layout))
    assert outputs(start_step(layout, app, "everything")) == ["ok\n"] * 6
    assert outputs(start_step([a, b], app, "requests")) == ["ok\n"] * 2
    assert not list(network.directory.glob(".weft-job-*"))


SNIFFER = """
import socket
capture = socket.socket(socket.AF_PACKET, socket.SOCK_RAW, socket.htons(3))
capture.bind(("eth0", 0))
print("ready", flush=True)
seen = b""
while b"end of capture" not in seen:
    seen += capture.recv(65536)
print("plaintext" if b"plain to see" in seen else "encrypted")
"""


@pytest.mark.parametrize("env, wire", [({}, "encrypted"), ({"WEFT_SECURITY": "none"}, "plaintext")])
def test_jobs_are_encrypted_unless_that_is_turned_off(network, app, env, wire):
    hosts = [network.host(), network.host()]
    sniffer = hosts[1].start(sys.executable, "-c", SNIFFER)
    sniffer.expect("ready")
    assert outputs(start_step(hosts, app, "marker", env=env)) == ["ok\n"] * 2
    hosts[0].run("bash", "-c", f"echo end of capture >/dev/udp/{hosts[1].address}/9")
    assert outputs([sniffer]) == [f"ready\n{wire}\n"]


def test_a_dead_rank_is_named_on_other_hosts(network, app):
    a, b = network.host(), network.host()
    said = outputs(start_step([a, a, b, b], app, "kill", 3))
    assert all("WEFT_EPEERRESET: rank 3 on h2 died" in text for text in said[:3]), said


@pytest.mark.full
def test_a_dead_rank_that_is_alone_on_its_host_is_named(network, app):
    a, b = network.host(), network.host()
    said = outputs(start_step([a, a, b], app, "kill", 2))
    assert all("WEFT_EPEERRESET: rank 2 on h2 died" in text for text in said[:2]), said


@pytest.mark.full
def test_a_rank_may_compute_for_longer_than_the_peer_timeout(network, app):
    assert outputs(start_step([network.host(), network.host()], app, "compute", 6000)) == ["ok\n"] * 2


@pytest.mark.full
@pytest.mark.skipif(not (BUILD / "libweft-dpdk.so").exists(), reason="built without DPDK")
def test_ranks_use_the_dpdk_nic_of_weftd_where_there_is_one(cluster, network, app):
    hosts = [*cluster.up(2, voters=1, driver="dpdk"), network.host()]
    ranks = described("".join(outputs(start_step(hosts, app, "describe"))))
    assert [rank["address"].split(":")[0] for rank in ranks] == ["member", "member", "udp"]
    # A kernel NIC with RDMA beats a DPDK device of unknown speed. Its RDMA is not real, which leaves udp.
    hosts[1].run("sh", "-ec", "mount -t tmpfs none /sys/class/net; mkdir -p /sys/class/net/eth0/device/infiniband")
    cluster.restart(hosts[1])
    hosts[1].await_cluster()
    ranks = described("".join(outputs(start_step(hosts, app, "describe"))))
    assert [rank["address"].split(":")[0] for rank in ranks] == ["member", "udp", "udp"]


def test_the_fastest_and_then_the_nearest_nic_is_chosen(network, app):
    hosts = [network.host(), network.host()]
    cpu = int(re.search(r"Cpus_allowed_list:\s*(\d+)", hosts[0].run("cat", "/proc/self/status").stdout)[1])
    # The hosts answer for all their addresses on eth0, so each of these interfaces works.
    script = "mount -t tmpfs none /sys/class/net\n"
    nics = [("slow", 1000, cpu), ("far", 100000, cpu + 1), ("near", 100000, cpu)]
    for number, (name, speed, cpus) in enumerate(nics):
        script += f"""
            ip link add {name} up type veth peer name {name}-peer; ip link set {name}-peer up
            ip address add 10.77.0.{101 + number}/32 dev {name}
            mkdir -p /sys/class/net/{name}/device; cd /sys/class/net/{name}
            echo {speed} >speed; echo {cpus} >device/local_cpulist"""
    hosts[0].run("sh", "-ec", script)

    def address(env):
        ranks = [host.start("taskset", "-c", cpu, app, "describe", env={**slurm_variables(rank, 2, "."), **own})
                 for rank, (host, own) in enumerate(zip(hosts, [env, {}]))]
        said = outputs(ranks)[0]
        return described(said)[0]["address"].rsplit(":", 1)[0] if described(said) else said

    assert address({}) == "udp:10.77.0.103"
    hosts[0].run("mkdir", "/sys/class/net/slow/device/infiniband")
    ranks = start_step(hosts, app, "describe")
    assert "RDMA" not in outputs(ranks)[0] + ranks[0].stderr
    assert address({"WEFT_JOB_NETWORK": "udp:slow"}) == "udp:10.77.0.101"
    assert address({"WEFT_LISTEN": "udp:10.77.0.102:0"}) == "udp:10.77.0.102"
    assert 'no interface "ib0" is up' in address({"WEFT_JOB_NETWORK": "udp:ib0"})
    # Two subnets may not reach each other, so all ranks then take the first.
    hosts[0].run("sh", "-ec", """ip address flush far; ip address add 10.77.0.102/30 dev far
        ip address flush near; ip address add 10.77.0.105/30 dev near""")
    assert address({}) == "udp:10.77.0.102"


def test_ranks_with_different_keys_are_told_of_the_key(network, app):
    hosts = network.host(), network.host()
    key = network.directory / "own.key"
    key.touch(mode=0o600)
    key.write_text(hosts[0].run("weft", "pki", "key").stdout)
    envs = {"WEFT_KEY_FILE": str(key)}, {}
    said = outputs([host.start(app, "marker", env={**slurm_variables(rank, 2, host.directory), **envs[rank],
                                                   "WEFT_CONNECT_TIMEOUT": "5s"}) for rank, host in enumerate(hosts)])
    # The first to fail removes the job's directory, perhaps before the other has read the addresses and tried its key.
    tried = [text for text in said if "another rank could not join the job: see its output" not in text]
    assert tried and all("its key or security mode differs" in text for text in tried), said
