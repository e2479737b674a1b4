# SPDX-License-Identifier: Apache-2.0
"""Starts a workload on each system. The client runs on host 0, and the server on host 1 unless both are local."""
import json
from dataclasses import dataclass

from groups import FOUNDERS, Env, Group, address_of, expect

from .programs import Programs

DIRECT_PORT = 7100


@dataclass(frozen=True)
class Job:
    role: str  # stream, request, topic or fetch
    size_bytes: int
    network: str  # udp, dpdk, memif or local
    load: str = "idle"  # or hogs, or one-core
    congestion: str = "cubic"  # TCP's; the default of most distributions

    @property
    def server(self) -> int:
        return 0 if self.network == "local" else 1


def start_pair(group: Group, job: Job, program: object, peer: str, server_env: Env | None = None,
               client_env: Env | None = None) -> None:
    expect([group.start(program, f"{job.role}-server", job.size_bytes, peer, host=job.server, env=server_env)], "ready")
    group.start(program, job.role, job.size_bytes, peer, host=0, env=client_env or server_env)


def start_cluster(group: Group, job: Job) -> None:
    count = 2 if job.network == "memif" else FOUNDERS  # memif has two ends
    group.start_cluster(count, driver="udp" if job.network == "local" else job.network)
    group.await_members(list(range(count)))


def weft(group: Group, programs: Programs, job: Job) -> None:
    """In a cluster, where programs need no settings."""
    program = programs.weft()
    start_cluster(group, job)
    if job.role == "fetch":
        blob = group.run(program, "fetch-server", job.size_bytes, "-", host=1).strip() if job.server else "-"
        group.start(program, "fetch", job.size_bytes, blob, host=0)
    else:
        start_pair(group, job, program, "registry")


def weft_direct(group: Group, programs: Programs, job: Job) -> None:
    """Without weftd: each process has a udp socket and the key."""
    address, key = f"udp:{address_of(job.server)}:{DIRECT_PORT}", {"WEFT_KEY_FILE": str(group.key_file())}
    client = {"WEFT_PEERS": f"benchmark={address}"} if job.server else {"WEFT_LISTEN": f"udp:{address_of(0)}:0"}
    start_pair(group, job, programs.weft(), "direct", {**key, "WEFT_LISTEN": address}, {**key, **client})


def weft_shared(group: Group, programs: Programs, job: Job) -> None:
    """By node name on one host, with weftd's network open."""
    group.start_cluster(1)
    start_pair(group, job, programs.weft(), "direct",
               {"WEFT_KEY_FILE": str(group.key_file()), "WEFT_LISTEN": "member:"})


def weft_alone(group: Group, programs: Programs, job: Job) -> None:
    start_pair(group, job, programs.weft(), "direct")


def tcp_settings(programs: Programs, job: Job, has_tls: bool) -> dict[str, str]:
    return {"TCP_CONGESTION": job.congestion, **({"TLS_PEM": str(programs.certificate())} if has_tls else {})}


def tls(group: Group, programs: Programs, job: Job) -> None:
    start_pair(group, job, programs.tls(), address_of(job.server), tcp_settings(programs, job, True))


def tcp(group: Group, programs: Programs, job: Job) -> None:
    start_pair(group, job, programs.tls(), address_of(job.server), tcp_settings(programs, job, False))


def nats(group: Group, programs: Programs, job: Job) -> None:
    """Laid out as weft is: a server on each host, and encryption only between hosts."""
    files = dict.fromkeys(("cert_file", "key_file", "ca_file"), str(programs.certificate()))
    for host in range(job.server + 1):
        cluster = {"name": "benchmark", "listen": f"{address_of(host)}:6222", "tls": files,
                   "routes": [f"nats://{address_of(earlier)}:6222" for earlier in range(host)]}
        settings = group.directory / f"nats{host}.conf"
        settings.write_text(json.dumps({"listen": "127.0.0.1:4222", "cluster": cluster}, indent=1))
        expect([group.start("nats-server", "-c", settings, host=host)], "Listening for route connections")
        expect(group.processes[-1:], "Server is ready")
    start_pair(group, job, programs.nats(), "nats://127.0.0.1:4222")


def start_ranks(group: Group, programs: Programs, job: Job, env: Env) -> None:
    server = address_of(job.server) if job.server else "h0"
    # Killed ranks would leave their segments in /dev/shm.
    group.start(*group.mpirun(), "--bind-to", "none", "-H", f"h0,{server}", "-n", 2,
                programs.mpi(), job.role, job.size_bytes, "-", host=0,
                env={**env, "OMPI_MCA_btl_vader_backing_directory": str(group.directory)})


def weft_mpi(group: Group, programs: Programs, job: Job) -> None:
    start_cluster(group, job)
    options = ["--network", "member"] if job.network in ("dpdk", "memif") else []
    start_ranks(group, programs, job, json.loads(group.run("weft", "mpi-env", "--json", *options, host=0)))


def open_mpi(group: Group, programs: Programs, job: Job) -> None:
    group.use_cubic()
    start_ranks(group, programs, job, {"OMPI_MCA_pml": "ob1", "OMPI_MCA_btl": "self,vader,tcp"})
