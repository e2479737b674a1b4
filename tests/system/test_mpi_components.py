# SPDX-License-Identifier: Apache-2.0
"""The Open MPI components follow the user's MCA parameters, and keep jobs apart."""
import json
import shlex
import shutil
import subprocess

import pytest

from harness import SOURCE, eventually
from mpi_helpers import (counters, has_components, mpi_env, mpirun, open_mpi_version, scenes_fixture,  # noqa: F401
                         settings)


@pytest.fixture(scope="module", autouse=True)
def program(tmp_path_factory):
    if not has_components():
        pytest.skip("built without components for this Open MPI: see apps/mpi/build-components")
    output = tmp_path_factory.mktemp("mpi") / "mpi_resources"
    subprocess.run(["mpicc.openmpi", "-rdynamic", "-o", output, SOURCE / "tests/system/programs/mpi_resources.c"],
                   check=True)
    return output


def run(host, *command, options=(), env=None, **keywords):
    env = {"HOME": str(host.directory), "TMPDIR": str(host.directory), **(env or {})}
    printed = shlex.split(mpi_env(host, "--mpirun", "--stats", env=env).stdout)
    return host.run(*mpirun([host, host], *command, options=[*printed, *options]), env=env, **keywords)


@pytest.mark.parametrize("source", ["option", "variable", "tune", "home"])
def test_the_users_choice_of_transport_wins_with_a_warning(host, program, source):
    (host.directory / "tune").write_text("--mca btl self,tcp\n")
    (host.directory / ".openmpi").mkdir()
    (host.directory / ".openmpi/mca-params.conf").write_text("btl = self,tcp\n" * (source == "home"))
    options = {"option": ["--mca", "btl", "self,tcp"], "tune": ["--tune", host.directory / "tune"]}.get(source, [])
    done = run(host, program, "sums", options=[*options, "--mca", "btl_tcp_if_include", "lo"],
               env={"OMPI_MCA_btl": "self,tcp"} if source == "variable" else {})
    assert done.stderr.count("neither carry nor encrypt") == 1 and "weft-fi: node" not in done.stderr


def test_the_component_path_draws_no_warning(host, program):
    done = host.run("sh", "-c", mpi_env(host, "--stats").stdout + '"$@"', "-", *mpirun([host, host], program, "sums"),
                    env={"TMPDIR": str(host.directory)})
    assert "weft-fi: node" in done.stderr and "mca:base:" not in done.stderr and "component_path" not in done.stderr


def test_windows_work_without_wefts_transport(host, scenes):
    assert run(host, scenes, "windows", options=["--mca", "btl", "self,vader"]).stdout.count("done") == 2


def test_exclusions_apply_to_wefts_selection(host, scenes):
    done = run(host, scenes, "windows",
               env={"OMPI_MCA_pml": "^ucx", "OMPI_MCA_btl": "^vader,sm", "OMPI_MCA_osc": "^sm"})
    assert counters(done.stderr)["shm_peers"] == 2 and counters(done.stderr)["single_copy_bytes"] > 0


@pytest.mark.parametrize("choice", [{"OMPI_MCA_btl": "self,tcp"}, {"OMPI_MCA_osc": "ucx"}], ids=["btl", "osc"])
def test_a_job_that_asks_for_encryption_does_not_run_without_it(network, program, choice):
    hosts = network.host(), network.host()
    env = {**settings(hosts[0], "--security=key"), **choice}
    done = hosts[0].run(*mpirun(hosts, program, "sums"), env=env, check=False)
    assert done.returncode != 0 and "asks for encryption" in done.stderr and "sum0" not in done.stdout


def test_pml_cm_is_encrypted_by_the_provider(network, program):
    hosts = network.host(), network.host()
    done = hosts[0].run(*mpirun(hosts, program, "sums"),
                        env={**settings(hosts[0], "--security=key"), "OMPI_MCA_pml": "cm"})
    assert "sum0" in done.stdout and "weft-fi: node" in done.stderr and "leaves out" not in done.stderr


def test_the_variables_of_a_tune_file_reach_the_ranks(host):
    (host.directory / "tune").write_text("-x OWN=7\n")
    assert run(host, "printenv", "OWN", options=["--tune", host.directory / "tune"]).stdout == "7\n7\n"


@pytest.mark.parametrize("earlier", ["tool", "provider"])
def test_the_components_are_selected_after_mpi_t_or_the_provider(host, program, earlier):
    env = {"TOOL": "1"} if earlier == "tool" else json.loads(mpi_env(host, "--json", "--pml=cm").stdout)
    env.update(json.loads(mpi_env(host, "--json", "--stats", env=env).stdout), TMPDIR=str(host.directory))
    done = host.run(*mpirun([host, host], program, "sums"), env={**env, "FI_WEFT_SHM": "0"})
    assert done.stderr.count("node rank-") == 2 and counters(done.stderr)["network_peers"] == 2


def test_a_host_without_the_components_does_not_fall_back(host, program):
    env = {name: value for name, value in settings(host).items() if "component_path" not in name}
    done = host.run(*mpirun([host, host], program, "sums"), env=env, check=False)
    assert done.returncode != 0 and "error occurred in MPI_Init" in done.stderr and "sum0" not in done.stdout
    # The launcher of Open MPI 5 may drop the help messages of a rank that aborts.
    alone = host.run(program, "sums", env=env, check=False)
    assert alone.returncode != 0 and "Component: weft" in alone.stderr


def test_windows_use_messages_where_ranks_cannot_reach_each_others_memory(host, program):
    done = run(host, program, "put-and-get", env={"FI_WEFT_SINGLE_COPY": "0"})
    assert counters(done.stderr)["shm_peers"] == 2 and counters(done.stderr)["single_copy_bytes"] == 0


@pytest.mark.parametrize("name, default, wrong", [("btl_weft_eager_limit", 65536, 2**20 + 1),
                                                  ("coll_weft_hierarchical_limit", 8192, 8193),
                                                  ("coll_weft_bcast_segment_size", 2**21, 1023)])
def test_limits_are_shown_and_checked(host, program, name, default, wrong):
    shown = host.run("ompi_info", "--param", name.split("_")[0], "weft", "--level", 4, "--parsable", env=settings(host))
    assert f"{name}:value:{default}\n" in shown.stdout
    done = run(host, program, options=["--mca", name, wrong], check=False)
    assert done.returncode != 0 and f"{name} is {wrong}" in done.stderr


def test_ranks_whose_limits_differ_are_told_so(host, program):
    done = run(host, "sh", "-c", f"OMPI_MCA_coll_weft_ring_min_size=$PMIX_RANK exec {program} sums", check=False)
    assert done.returncode != 0 and "give all ranks the same MCA parameters" in done.stderr


@pytest.mark.skipif(not shutil.which("ompi-server"), reason="Open MPI 5 has no ompi-server")
@pytest.mark.parametrize("disconnects", [True, False])
def test_a_clients_death_ends_a_server_only_while_they_are_connected(network, program, disconnects):
    host = network.host()
    env = {**settings(host), **({"DISCONNECT": "1"} if disconnects else {})}
    uri = host.directory / "uri"
    host.start("ompi-server", "--no-daemonize", "-r", uri, env={"TMPDIR": str(host.directory)})
    eventually(lambda: uri.exists() and uri.read_text())
    command = "mpirun.openmpi", "--allow-run-as-root", "--ompi-server", f"file:{uri}", "-n", 1, program, "meet"
    server = host.start(*command, env=env)
    server.expect("port ")
    assert host.run(*command, env={**env, "PORT": server.stdout.split()[1]}, check=False).returncode == 137
    if disconnects:
        with pytest.raises(subprocess.TimeoutExpired):
            server.popen.wait(4)  # longer than a rank waits before it gives up
        (host.directory / "go").touch()
    assert (server.wait() == 0) == disconnects and ("lost rank 0 of another job on h" in server.stderr) != disconnects


@pytest.mark.parametrize("choice, in_file", [
    ("include 10.9.0.0/16,10.77.0.0/16", False), pytest.param("include br-1", True, marks=pytest.mark.full),
    pytest.param("exclude lo,192.168.0.0/16", True, marks=pytest.mark.full)])
def test_udp_uses_the_interface_that_the_site_has_set_for_tcp(network, program, choice, in_file):
    hosts = network.host(), network.host()
    for number, host in enumerate(hosts):
        host.run("mount", "-t", "tmpfs", "none", "/sys/class/net")  # it describes the real machine's NICs
        # weft would prefer either address of eth0, which reaches no other host, to a bridge with this name.
        host.run("ip", "-batch", "-", input=f"""addr flush dev eth0
            addr add 192.168.{number}.1/24 dev eth0
            addr add fd00:{number}::1/64 dev eth0 nodad
            link add br-1 up type bridge
            link set eth0 master br-1
            addr add {host.address}/24 dev br-1
            route add default dev eth0
            route add blackhole 192.168.0.0/16
            """)
    name, value = f"btl_tcp_if_{choice}".split()
    (network.directory / ".openmpi").mkdir()
    (network.directory / ".openmpi/mca-params.conf").write_text(f"{name} = {value}\n" * in_file)
    options = ["--mca", "oob_tcp_if_include", "br-1", *([] if in_file else ["--mca", name, value])]
    env = {**settings(hosts[0]), "HOME": str(network.directory), "WEFT_CONNECT_TIMEOUT": "10s"}
    done = hosts[0].run(*mpirun(hosts, program, "sums", options=options), env=env)
    assert all(f"listen udp:{host.address}:" in done.stderr for host in hosts)


@pytest.mark.full
def test_a_message_that_overtakes_the_launchers_barrier_waits_for_mpi_init(network, scratch):
    hosts, program = (network.host(), network.host()), scratch / "mpi_early_message"
    pmix = shlex.split(subprocess.check_output(["pkg-config", "--cflags", "--libs", "pmix"], text=True))
    subprocess.run(["mpicc.openmpi", "-o", program, SOURCE / "tests/system/programs/mpi_early_message.c", *pmix],
                   check=True)
    env = {**settings(hosts[0]), "OMPI_MCA_async_mpi_init": "1", "OMPI_MCA_pmix_base_collect_data": "0"}
    done = hosts[0].run(*mpirun(hosts, "sh", "-c", 'OMPI_MCA_pmix_base_async_modex=$PMIX_RANK exec "$0"', program),
                        env=env)
    assert done.stdout == "received 42\n" and counters(done.stderr)["network_peers"] == 2


if shutil.which("mpirun.openmpi") and int(open_mpi_version().split(".")[0]) >= 5:  # older versions have no sessions
    @pytest.mark.full
    @pytest.mark.parametrize("arguments", [(), ("init",)], ids=["without", "during"])
    def test_a_session_communicates_without_and_during_mpi_init(network, scratch, arguments):
        hosts, program = (network.host(), network.host()), scratch / "mpi_session"
        subprocess.run(["mpicc.openmpi", "-o", program, SOURCE / "tests/system/programs/mpi_session.c"], check=True)
        done = hosts[0].run(*mpirun(hosts, program, *arguments), env=settings(hosts[0]))
        assert done.stdout == "received 42\n" and counters(done.stderr)["network_peers"] == 2
else:  # version 5 opens no BTL beside UCX, so weft's windows decline
    @pytest.mark.full
    def test_wefts_windows_complete_requests_beside_another_pml(network, scratch):
        hosts, program = (network.host(), network.host()), scratch / "mpi_windows"
        subprocess.run(["mpicc.openmpi", "-o", program, SOURCE / "tests/system/programs/mpi_windows.c"], check=True)
        choice = {"pml": "ucx", "pml_ucx_tls": "any", "pml_ucx_devices": "any", "osc": "weft,sm"}
        env = {**settings(hosts[0]), **{f"OMPI_MCA_{name}": value for name, value in choice.items()}}
        done = hosts[0].run(*mpirun(hosts, program), env=env)
        assert done.stdout.count("done\n") == 2 and counters(done.stderr)["network_peers"] == 2
