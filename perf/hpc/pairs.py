# SPDX-License-Identifier: Apache-2.0
"""Measures what the pairs of ranks on two hosts cost: idle packets, handshakes and memory."""
import contextlib
import json
import re
import time
from pathlib import Path

from groups import SOURCE, Group, Process, address_of, expect
from runner import WEFT, Run

PARTS = ["native", "mpi"]
SETTLE_SECONDS, IDLE_SECONDS = 2.5, 4.25


def start_native(group: Group, ranks: int) -> list[Process]:
    """As srun does."""
    env = {"SLURM_JOB_ID": "1", "SLURM_STEP_ID": "0", "SLURM_STEP_NUM_TASKS": str(ranks),
           "WEFT_JOB_DIR": str(group.directory)}
    return [group.start(group.build / "perf/pairs-driver", group.directory / "go", host=2 * rank // ranks,
                        env={**env, "SLURM_PROCID": str(rank)}) for rank in range(ranks)]


def start_mpi(group: Group, ranks: int) -> list[Process]:
    program = group.directory / "pairs-mpi"
    group.run("mpicc.openmpi", "-DUSE_MPI", f"-I{SOURCE}/numa/base/include", "-rdynamic", "-o", program,
              Path(__file__).with_name("pairs_driver.c"), f"-L{group.build}", f"-Wl,-rpath,{group.build}", "-lweft")
    env = json.loads(group.run("weft", "mpi-env", "--json", "--mpi=mpirun.openmpi", host=0))
    return [group.start(*group.mpirun(), "--bind-to", "none", "--mca", "mpi_yield_when_idle", 1,
                        "-H", f"h0:{ranks // 2},{address_of(1)}:{ranks // 2}", program, group.directory / "go",
                        host=0, env=env)]


class Job:
    """A job on two hosts of its own, in which each rank has talked to all ranks of the other host."""

    def __init__(self, group: Group, part: str, ranks: int) -> None:
        self.group, self.ranks, self.pairs = group, ranks, (ranks // 2) ** 2
        group.add_hosts(2)
        self.processes = (start_mpi if part == "mpi" else start_native)(group, ranks)
        # The first step also pays for what all peers share, so only the second counts for a peer's cost.
        first = self.totals(0)
        (group.directory / "go-0").touch()
        second = self.totals(1)
        handshakes, kib, cpu_ns = (after - before for before, after in zip(first, second))
        self.handshakes = second[0]
        self.peer_kib = max(kib, 0) / self.pairs  # half of the pairs, with two ends each
        self.handshake_ms = cpu_ns / 1e6 / handshakes / 2

    def totals(self, step: int) -> tuple[int, int, int]:
        """Of all ranks after a step: handshakes, private memory in KiB, and the runners' CPU time in ns."""
        expect(self.processes, f"step {step} ", self.ranks // len(self.processes))
        output = "".join(process.output() for process in self.processes)
        handshakes = kib = cpu_ns = 0
        for pid, count in re.findall(rf"step {step} pid (\d+) handshakes (\d+)", output):
            handshakes += int(count)
            kib += int(Path(f"/proc/{pid}/smaps_rollup").read_text().split("Anonymous:")[1].split()[0])
            for task in Path(f"/proc/{pid}/task").iterdir():
                with contextlib.suppress(FileNotFoundError, ProcessLookupError):  # a short-lived thread
                    if (task / "comm").read_text() == "weft-runner\n":
                        cpu_ns += int((task / "schedstat").read_text().split()[0])
        return handshakes, kib, cpu_ns

    def packets(self) -> int:
        """The UDP packets that both hosts have sent."""
        return sum(int(Path(f"/proc/{self.group.namespaces[host]}/net/snmp").read_text().split("Udp:")[2].split()[3])
                   for host in (0, 1))


def measure_part(run: Run, part: str) -> None:
    def add(label: str, unit: str, value: float, at_most: float) -> None:
        run.add("pairs", label, unit, {WEFT: value}, variant="Open MPI" if part == "mpi" else "native job",
                at_most=at_most)

    with contextlib.ExitStack() as stack:
        jobs = [Job(stack.enter_context(Group(run.build)), part, ranks)
                for ranks in ([8] if run.is_smoke else [64, 16, 4])][::-1]
        time.sleep(0 if run.is_smoke else SETTLE_SECONDS)
        before = [job.packets() for job in jobs]
        time.sleep(0 if run.is_smoke else IDLE_SECONDS)
        for job, packets in zip(jobs, before):
            add(f"idle traffic in a second, {job.ranks} ranks", "packets", (job.packets() - packets) / IDLE_SECONDS,
                2 * job.ranks)
        for job in jobs:
            add(f"connecting {job.pairs:,} pairs, {job.ranks} ranks", "handshakes", job.handshakes, job.pairs)
        add("CPU time of a handshake, at each end", "ms", jobs[-1].handshake_ms, 0.5)
        add("memory for a quiet remote peer", "KiB", jobs[-1].peer_kib, 8)
        for job in jobs:
            (job.group.directory / "go-1").touch()
        for job in jobs:
            for process in job.processes:
                process.wait()


def measure(run: Run) -> None:
    run.repeat(lambda part: measure_part(run, part))
