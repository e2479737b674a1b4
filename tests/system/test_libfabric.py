# SPDX-License-Identifier: Apache-2.0
"""The Open MPI components and the libfabric provider between real processes, and `weft mpi-env`."""
import json
import shlex
import signal
import stat

import pytest

from harness import BUILD, SOURCE, compile_c
from mpi_helpers import counters, has_components, mpi_env, mpirun, path_fixture, scenes_fixture, settings  # noqa: F401


def local_settings(host, path):
    """By default, both paths would leave this host's traffic to Open MPI."""
    return settings(host, *path, "--network=shm") if path else {**settings(host), "OMPI_MCA_btl": "self,weft"}


def test_the_provider_copies_large_messages_once_within_a_host(host, scenes):
    done = host.run(*mpirun([host, host], scenes, 1, 1 << 20, "windows"),
                    env={**local_settings(host, ["--provider"]), "THREADS": "1"})
    seen = counters(done.stderr)
    assert done.stdout.count("done") == 2
    assert seen["single_copy_bytes"] == 8 << 20 and seen["network_peers"] == 0
    assert seen["shm_peers"] == 2


def test_a_rank_that_computes_keeps_its_encrypted_link(network, scenes, path):
    hosts = network.host(), network.host()
    env = {**settings(hosts[0], *path), "WEFT_PEER_TIMEOUT": "2500ms"}
    assert "WEFT_KEY_FILE" in env
    done = hosts[0].run(*mpirun(hosts, scenes, 1, "compute=3", 1 << 20, "windows"), env=env)
    seen = counters(done.stderr)
    assert done.stdout.count("done") == 2
    assert seen["received_bytes"] >= 8 << 20 and seen["network_peers"] == 2 and seen["single_copy_bytes"] == 0
    ranks = [counters(line) for line in done.stderr.splitlines() if line.startswith("weft-fi: node")]
    assert max(ranks, key=lambda rank: rank["sent_bytes"])["copied_bytes"] < 1 << 20


def test_a_killed_rank_fails_the_receive_that_waits_for_it(host, scenes):
    job = host.start(*mpirun([host, host], scenes, "death", options=["--enable-recovery"]),
                     env=settings(host, "--pml=cm"))
    job.expect("done")


def test_a_killed_rank_ends_the_rank_that_waits_for_it(host, scenes, path):
    job = host.start(*mpirun([host, host], scenes, "death", options=["--enable-recovery"]),
                     env=local_settings(host, path))
    job.expect("weft-fi: lost")
    job.expect("BTL OFI will now abort" if path else "rank 0 ends the job")


def test_the_launcher_reports_the_signal_that_killed_a_rank(host, scenes, path):
    for env in settings(host, *path), local_settings(host, path):
        done = host.run(*mpirun([host, host], scenes, "death"), env=env, check=False)
        assert done.returncode == 128 + signal.SIGKILL


def test_ranks_without_a_network_are_told_the_fix(network, scenes, path):
    hosts = network.host(), network.host()
    done = hosts[0].run(*mpirun(hosts, scenes, 1), env=settings(hosts[0], *path, "--network=shm"), check=False)
    assert done.returncode != 0 and "listens on no network" in done.stderr and "weft mpi-env" in done.stderr


@pytest.mark.full
def test_a_flood_takes_bounded_memory_while_a_rank_computes(network, scenes, path):
    hosts = network.host(), network.host()
    done = hosts[0].run(*mpirun(hosts, scenes, "flood"), env=settings(hosts[0], *path), timeout=240)
    assert done.stdout.count("done") == 2


@pytest.mark.full
def test_ranks_raise_their_descriptor_limit(host, scenes, path):
    done = host.run(*mpirun([host, host], "prlimit", "--nofile=1024:4096", scenes, "limit"),
                    env=settings(host, *path))
    assert done.stdout.count("descriptors 4096") == 2


def test_mpi_env_raises_the_descriptor_limit_for_mpich(host):
    script = 'eval "$(weft mpi-env --mpi=mpich --network=shm)"; ulimit -n'
    assert host.run("prlimit", "--nofile=1024:2048", "sh", "-c", script).stdout == "2048\n"


def test_mpi_env_does_not_make_the_launcher_exceed_a_low_hard_limit(host):
    assert "sys_limits" not in host.run("prlimit", "--nofile=1024", "weft", "mpi-env", "--network=shm").stdout


@pytest.mark.full
def test_ranks_pass_over_an_interface_that_reaches_no_other_host(network, scenes, path):
    hosts = network.host(), network.host()
    for number, host in enumerate(hosts):
        host.run("mount", "-t", "tmpfs", "none", "/sys/class/net")  # it describes the real machine's NICs
        # An interface's addresses are listed in the order of its index, so the usable one must be the newest.
        host.run("ip", "-batch", "-", input=f"""addr flush dev eth0
            addr add 192.168.{number}.1/24 dev eth0
            link add eth1 up type bridge
            link set eth0 master eth1
            addr add {host.address}/24 dev eth1
            route add default dev eth1
            route add blackhole 192.168.0.0/16
            """)
    command = mpirun(hosts, scenes, 1, options=["--mca", "oob_tcp_if_include", "eth1"])
    assert "listen udp:10.77.0.2:" in hosts[0].run(*command, env=settings(hosts[0], *path)).stderr
    env = {**settings(hosts[0], *path, "--iface=eth0"), "WEFT_CONNECT_TIMEOUT": "1s"}
    done = hosts[0].run(*command, env=env, check=False)
    assert done.returncode != 0 and "at udp:192.168.1.1:" in done.stderr and "FI_WEFT_IFACE" in done.stderr


@pytest.mark.full
@pytest.mark.skipif(not (BUILD / "libweft-dpdk.so").exists(), reason="built without DPDK")
def test_ranks_reach_dpdk_through_the_shared_nic(network, scenes, path):
    hosts = network.host(), network.host()
    env = settings(hosts[0], *path, "--network=dpdk")
    for number, host in enumerate(hosts, 1):
        host.start("weft", "share", "--key-file", env["WEFT_KEY_FILE"], f"dpdk:10.79.0.{number}:7000",
                   env={"WEFT_DPDK_DEVICE": "net_af_packet0,iface=eth0", "WEFT_DPDK_HUGE_PAGES": "no"}).expect(":7000")
    done = hosts[0].run(*mpirun(hosts, scenes, 1, 1 << 17, "windows"), env=env)
    assert done.stdout.count("done") == 2 and ":10.79.0.2:7000" in done.stderr
    assert counters(done.stderr)["received_bytes"] >= 1 << 20


@pytest.mark.full
def test_a_rank_with_another_key_is_refused(network, scenes, path):
    hosts = network.host(), network.host()
    other = hosts[0].directory / "other.key"
    other.write_text(hosts[0].run("weft", "pki", "key").stdout)
    other.chmod(0o600)
    script = f'[ "$OMPI_COMM_WORLD_RANK" = 0 ] || export WEFT_KEY_FILE={other}; exec {scenes} 1'
    done = hosts[0].run(*mpirun(hosts, "sh", "-c", script), env=settings(hosts[0], *path), check=False)
    assert done.returncode != 0 and "done" not in done.stdout and "permission denied" in done.stderr
    assert "all hosts have the same key in /" in done.stderr


@pytest.mark.full
def test_a_silent_host_fails_the_job(network, scenes, path):
    hosts = network.host(), network.host()
    script = f'echo "pid $OMPI_COMM_WORLD_RANK $$ "; exec {scenes} 1 windows ready compute=600 1'
    job = hosts[0].start(*mpirun(hosts, "sh", "-c", script),
                         env={**settings(hosts[0], *path), "WEFT_PEER_TIMEOUT": "3s"})
    job.expect("ready")
    job.expect("pid 1")
    rank = job.stdout.split("pid 1 ")[1].split()[0]
    hosts[1].run("kill", f"-{signal.SIGSTOP.value}", rank)
    try:
        job.expect("weft-fi: lost")
        job.expect("raise WEFT_PEER_TIMEOUT")
    finally:
        hosts[1].run("kill", "-KILL", rank, check=False)
    assert job.wait() != 0


@pytest.mark.full
def test_losing_a_peer_during_finalization_does_not_fail_the_job(network, scenes, path):
    hosts = network.host(), network.host()
    script = (f'[ "$OMPI_COMM_WORLD_RANK" = 0 ] || exec {scenes} 1 ready await-go; '
              f'WEFT_PEER_TIMEOUT=4s WEFT_LOG=info exec {scenes} 1')
    job = hosts[0].start(*mpirun(hosts, "sh", "-c", script), env=settings(hosts[0], *path))
    job.expect("ready")
    for host in hosts:
        host.run("nft", "add table cut; add chain cut in { type filter hook input priority 0; }; "
                        "add rule cut in meta l4proto udp drop")
    job.expect("does not answer")
    (hosts[0].directory / "go").touch()
    assert job.wait() == 0


@pytest.mark.full
@pytest.mark.parametrize("copies", [{}, {"FI_WEFT_SINGLE_COPY": "0"}, {"FI_WEFT_SHM": "0"}],
                         ids=["once", "twice", "udp"])
def test_a_message_beyond_2_gib(host, scenes, copies, path):
    words = (1 << 28) + 1000
    env = local_settings(host, path)
    if path and "FI_WEFT_SHM" in copies:
        env = {**settings(host, *path), "OMPI_MCA_btl": "self,ofi"}
    done = host.run(*mpirun([host, host], scenes, words), env={**env, **copies}, timeout=240)
    assert done.stdout.count("done") == 2
    seen = counters(done.stderr)
    assert seen["received_bytes"] + seen["single_copy_bytes"] >= 8 * words
    # btl/ofi reads 8 MiB at a time, and the remainder is too short for a single copy.
    assert seen["single_copy_bytes"] == (2 << 30 if path and not copies else 0)


@pytest.mark.full
@pytest.mark.parametrize("options, env", [(["--pml=cm", "--rma"], {}),
                                          ([], {"OMPI_MCA_pml_ob1_max_rdma_per_request": "0"})], ids=["cm", "no-rdma"])
def test_settings_that_protect_a_short_receive_buffer(host, options, env):
    command = mpirun([host, host], "/usr/bin/python3", "-m", "mpi4py", SOURCE / "tests/system/programs/mpi_checks.py")
    assert host.run(*command, env={**settings(host, *options), **env}).stdout == "passed\n"


def test_a_native_program_gets_an_error_under_the_settings_for_open_mpi(host):
    program = compile_c(SOURCE / "tests/system/programs/fi_endpoint.c", host.directory / "fi_endpoint", "-lfabric")
    done = host.run(program, env=settings(host, "--iface=missing"))
    assert done.stdout == "refused\n" and "FI_WEFT_IFACE" in done.stderr


@pytest.mark.full
def test_injected_messages_arrive_although_their_sender_exits_at_once(host):
    program = compile_c(SOURCE / "tests/system/programs/fi_inject.c", host.directory / "fi_inject", "-lfabric")
    assert host.run(program, env={**settings(host, "--iface=lo"), "FI_WEFT_SHM": "0"}).stdout == "received 40\n"


@pytest.mark.full
@pytest.mark.parametrize("peer_timeout, warning", [("5s", "stopped answering"), ("600s", "closing with injected data")],
                         ids=["lost", "deadline"])
def test_close_warns_of_injected_messages_that_a_stopped_peer_has_not_acknowledged(host, peer_timeout, warning):
    program = compile_c(SOURCE / "tests/system/programs/fi_inject.c", host.directory / "fi_inject", "-lfabric")
    process = host.start(program, "close", env={**settings(host, "--iface=lo"), "FI_WEFT_SHM": "0",
                                                "WEFT_PEER_TIMEOUT": peer_timeout})
    assert process.popen.wait(180) == 0 and warning in process.stderr


def test_mpi_env_creates_one_private_key(host):
    key = host.directory / "weft/mpi.key"
    assert "WEFT_KEY_FILE" not in mpi_env(host, "--security=none").stdout and not key.exists()
    assert f"export WEFT_KEY_FILE={key}\n" in mpi_env(host).stdout
    first = key.read_text()
    assert f"-x WEFT_KEY_FILE={key}\n" in mpi_env(host, "--mpirun").stdout
    assert key.read_text() == first and stat.S_IMODE(key.stat().st_mode) == 0o600
    script = mpi_env(host, "--iface", "it's $odd").stdout + 'printf %s "$FI_WEFT_IFACE"'
    assert host.run("sh", "-c", script).stdout == "it's $odd"


def test_mpirun_options_need_no_eval_for_a_domain_users_home(host):
    config = host.directory / "jos\u00e9@example.org"
    printed = mpi_env(host, "--mpirun", env={"XDG_CONFIG_HOME": str(config)}).stdout
    assert f"-x WEFT_KEY_FILE={config}/weft/mpi.key\n" in printed


def test_mpi_env_can_change_the_security_of_an_earlier_call(host):
    earlier = json.loads(mpi_env(host, "--json").stdout)
    assert "export WEFT_SECURITY=none\n" in mpi_env(host, "--security=none", env=earlier).stdout


def test_mpi_env_keeps_other_providers(host):
    first = json.loads(mpi_env(host, "--json", "--mpi=mpich", env={"FI_PROVIDER_PATH": "/opt/other"}).stdout)
    assert first["FI_PROVIDER_PATH"] == f"{BUILD}/libfabric:/opt/other" and first["FI_PROVIDER"] == "weft"
    assert json.loads(mpi_env(host, "--json", "--mpi=mpich", env=first).stdout) == first


def test_mpi_env_forwards_the_settings_that_all_ranks_share(host):
    shared = {"FI_WEFT_SINGLE_COPY": "0", "FI_WEFT_STATS": "1", "WEFT_PEER_TIMEOUT": "600s",
              "WEFT_RDMA_TRAFFIC_CLASS": "106"}
    printed = mpi_env(host, "--mpirun", "--mpi=openmpi", env={**shared, "WEFT_LISTEN": "udp:127.0.0.1:7000"}).stdout
    assert all(f"-x {name}={value}\n" in printed for name, value in shared.items())
    assert "WEFT_LISTEN" not in printed and "WEFT_LOG" not in printed


def test_mpi_env_chooses_components_only_for_their_version(host):
    if not has_components():
        pytest.skip("built without components for this Open MPI")
    done = mpi_env(host, "--json")
    first = json.loads(done.stdout)
    assert "using weft's components" in done.stderr and first["OMPI_MCA_hook"].startswith("weft")
    assert json.loads(mpi_env(host, "--json", env=first).stdout) == first
    for option in "--mpi=openmpi-4.1.99", "--mpi=openmpi", "--provider":
        done = mpi_env(host, option, env=first)
        assert "libfabric provider" in done.stderr and "OMPI_MCA_btl=self,vader,ofi\n" in done.stdout


def test_mpi_env_says_when_an_open_mpi_has_no_components(host):
    done = mpi_env(host, "--mpi=openmpi-5.0.99")
    assert "no components for Open MPI 5.0.99" in done.stderr and "OMPI_MCA_btl=self,sm,ofi\n" in done.stdout


def test_mpi_env_gives_up_encryption_only_for_a_trusted_fabric(host):
    done = mpi_env(host)
    assert "--trusted-fabric" in done.stderr and "UDP" in done.stderr and "unencrypted" not in done.stdout
    trusted = json.loads(mpi_env(host, "--json", "--trusted-fabric").stdout)
    assert trusted["WEFT_SECURITY"] == "key,allow-unencrypted-verbs" and "WEFT_KEY_FILE" in trusted
    assert json.loads(mpi_env(host, "--json", "--trusted-fabric", env=trusted).stdout) == trusted


@pytest.mark.full
def test_ranks_say_why_they_use_udp_beside_rdma(network, scenes, path):
    hosts = network.host(), network.host()
    hosts[0].run("mount", "-t", "tmpfs", "none", "/sys/class/net")
    hosts[0].run("mkdir", "-p", "/sys/class/net/eth0/device/infiniband")
    done = hosts[0].run(*mpirun(hosts, scenes, 1), env=settings(hosts[0], *path))
    assert done.stdout.count("done") == 2 and done.stderr.count("using UDP between hosts, because RDMA") == 1


def test_messages_and_accesses_go_on_while_a_rank_computes(network, scenes, path):
    hosts = network.host(), network.host()
    assert hosts[0].run(*mpirun(hosts, scenes, 1, "absent"), env=settings(hosts[0], *path)).stdout.count("done") == 2


def test_a_send_goes_on_when_memory_beside_it_is_freed(network, scenes, path):
    hosts = network.host(), network.host()
    assert hosts[0].run(*mpirun(hosts, scenes, "remap"), env=settings(hosts[0], *path)).stdout.count("done") == 2


def test_small_accesses_share_packets(network, scenes, path):
    hosts = network.host(), network.host()
    hosts[0].run(*mpirun(hosts, scenes, "column"), env=settings(hosts[0], *path))
    eth0 = hosts[1].run("cat", "/proc/net/dev").stdout.split("eth0:")[1].split()
    assert int(eth0[1]) + int(eth0[9]) < 5000


def test_an_eager_message_crosses_the_kernel_in_one_gso_send(network, scenes):
    if not has_components():
        pytest.skip("built without components for this Open MPI")
    hosts = network.host(), network.host()
    assert hosts[0].run(*mpirun(hosts, scenes, "ping-pong"), env=settings(hosts[0])).stdout.count("done") == 2


@pytest.mark.full
def test_a_job_on_one_host_can_spawn_on_another(network, scenes, path):
    hosts = network.host(), network.host()
    printed = mpi_env(hosts[0], "--mpirun", "--stats", *path).stdout
    done = hosts[0].run(*mpirun(hosts, "-n", 1, scenes, "spawn", options=printed.split()),
                        env={"TMPDIR": str(hosts[0].directory)})
    assert done.stdout.count("done") == 2 and counters(done.stderr)["network_peers"] == 2


@pytest.mark.parametrize("shell", ['exec {}', pytest.param('eval "exec" {}', marks=pytest.mark.full)])
def test_every_program_of_an_mpmd_job_gets_the_settings(network, scenes, path, shell):
    hosts = network.host(), network.host()
    printed = mpi_env(hosts[0], "--mpirun", "--stats", *path).stdout
    start = shlex.join(map(str, mpirun(hosts)))
    command = f"{start} $OPTIONS -x OWN=1 -n 1 {scenes} 1 : -n 1 {scenes} 1"
    done = hosts[0].run("sh", "-c", shell.format(command), env={"OPTIONS": printed, "TMPDIR": str(hosts[0].directory)})
    assert done.stdout.count("done") == 2 and counters(done.stderr)["network_peers"] == 2


def test_mpi_env_does_not_claim_that_an_unexamined_mpich_uses_weft(host):
    note = mpi_env(host, "--mpi=mpich").stderr
    assert "no MPICH was examined" in note and "ch4:ofi" in note and "MPICH uses weft" not in note


def test_finalizing_does_not_sleep(host, scenes, path):
    done = host.run(*mpirun([host, host], scenes, 1), env=settings(host, *path))
    assert done.stdout.count("done") == 2 and "slept" not in done.stderr


@pytest.mark.full
def test_the_provider_leaves_a_hosts_own_traffic_to_open_mpi(host, scenes):
    done = host.run(*mpirun([host, host], scenes, 1, 1 << 20), env=settings(host, "--provider"))
    assert done.stdout.count("done") == 2 and counters(done.stderr)["sent_messages"] == 0


def test_mpi_env_says_when_it_finds_no_mpi(host):
    done = host.run("env", "PATH=", BUILD / "apps/weft/weft", "mpi-env", "--network=shm")
    assert "no mpirun" in done.stderr and "OMPI_MCA_pml=ob1" in done.stdout


@pytest.mark.parametrize("options, env, status, words", [
    (["--network=tcp"], {}, 2, "udp, verbs"),
    (["--mpi=mpirun.mpich"], {}, 1, "ch4:ucx"),
    (["--mpi=openmpi-3.1"], {}, 1, "too old"),
    (["--mpi=true"], {}, 1, "neither Open MPI nor MPICH"),
    (["--mpi=missing"], {}, 1, "missing"),
    (["--network=verbs"], {}, 2, "allow-unencrypted-verbs"),
    ([], {"WEFT_KEY_FILE": "missing.key"}, 1, "missing.key"),
])
def test_mpi_env_refuses_what_cannot_work(host, options, env, status, words):
    done = mpi_env(host, *options, env=env, check=False)
    assert done.returncode == status and words in done.stderr and not done.stdout
