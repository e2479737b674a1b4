# SPDX-License-Identifier: Apache-2.0
"""A real Slurm cluster whose nodes are hosts in namespaces. It uses nothing of a Slurm that the machine may have."""
import contextlib
import os
import re
import shutil
import tempfile
from pathlib import Path

import pytest

from harness import BUILD, SOURCE, Network, eventually

TWO_BY_TWO = "--nodes=2", "--ntasks-per-node=2"
CONFIGURATION = """
ClusterName=weft
SlurmctldHost={controller.name}({controller.address})
SlurmUser=root
AuthInfo=socket={state}/munge.socket
StateSaveLocation={state}
SlurmdSpoolDir={state}/%n
TmpFS={state}/%n
SlurmctldPidFile={state}/slurmctld.pid
SlurmdPidFile={state}/%n.pid
MailProg=/bin/true
ProctrackType=proctrack/linuxproc
# The nodes share the machine's CPUs, so binding would put the first task of each on the same one.
TaskPlugin=task/none
SlurmdParameters=config_overrides
SelectType=select/cons_tres
SelectTypeParameters=CR_CPU
SchedulerParameters=sched_min_interval=0,batch_sched_delay=0
MessageTimeout=60
KillWait=30
PartitionName=main Nodes=ALL Default=YES State=UP OverSubscribe=FORCE:4
"""


def require(*programs):
    for program in programs:
        if not shutil.which(program):
            pytest.skip(f"{program} is missing; .ci/install-packages ci full installs it")


def documented_script(name, guide="hpc.md"):
    """The batch script in a guide that has this job name."""
    blocks = re.findall(r"^```sh\n(.*?)^```$", (SOURCE / "docs/guide" / guide).read_text(), re.DOTALL | re.MULTILINE)
    script, = (block for block in blocks if f"#SBATCH --job-name={name} " in block)
    return script


class Slurm:
    """Nodes h1, h2, ... with four CPUs each. Commands run on h1, in a directory that all nodes share."""

    def __init__(self, network, node_count):
        self.directory = network.directory
        self.nodes = [network.host() for _ in range(node_count)]
        self.login = self.nodes[0]
        state = self.directory / "slurm"
        state.mkdir()
        (state / "slurm.conf").write_text(CONFIGURATION.format(controller=self.login, state=state) + "".join(
            f"NodeName={node.name} NodeAddr={node.address} CPUs=4\n" for node in self.nodes))
        (state / "cgroup.conf").write_text("CgroupPlugin=cgroup/v1\n")  # v2 would ask the machine's systemd for a scope
        (state / "hosts").write_text("127.0.0.1 localhost\n" + "".join(
            f"{node.address} {node.name}\n" for node in self.nodes))
        for node in self.nodes:
            (state / node.name).mkdir()
            node.env = {key: value for key, value in node.env.items()
                        if not key.startswith(("SLURM", "SBATCH", "PMI", "OMPI_", "FI_", "XDG_"))}
            node.env.update(SLURM_CONF=f"{state}/slurm.conf", HOME=str(self.directory), WEFT_MODULE_PATH=str(BUILD))
            node.run("sh", "-ec", f"mount -t tmpfs shm /dev/shm; mount --bind {state}/hosts /etc/hosts")
        self.login.run("mungekey", "--keyfile", state / "munge.key")
        self.login.start("munged", "--foreground", "--force", "--key-file", state / "munge.key",
                         "--socket", state / "munge.socket", "--pid-file", state / "munge.pid",
                         "--seed-file", state / "munge.seed").expect("Created 2 work threads")
        self.login.start("slurmctld", "-D").expect("Running as primary controller")
        for node in self.nodes:
            node.start("slurmd", "-D")
        eventually(lambda: len(self.ask("sinfo", "-hN", "-t", "idle", "-o", "%N %t")) == 2 * node_count, "idle nodes")

    def ask(self, *command):
        return self.login.run(*command).stdout.split()

    def srun(self, *arguments, **options):
        return self.login.run("srun", *arguments, **options)

    def sbatch(self, script, *options, arguments=(), env=None):
        """Runs a script to its end, which must succeed, and returns its output. --wait would poll too slowly."""
        (self.directory / "script").write_text(script)
        job, = self.login.run("sbatch", "--parsable", *options, "script", *arguments, env=env).stdout.split()
        eventually(lambda: job not in self.ask("squeue", "-h", "-o", "%i"), f"job {job} ends")
        output = (self.directory / f"slurm-{job}.out").read_text()
        assert "JobState=COMPLETED" in self.ask("scontrol", "show", "job", job), output
        return output

    def cancel_all(self):
        self.login.run("scancel", "--user=root")
        eventually(lambda: not self.ask("squeue", "-h"), "all jobs end")

    def leftovers(self):
        """Processes of jobs, shared memory, and weft's sockets and files."""
        found = [f"process {path.parent.name}" for path in Path("/proc").glob("[0-9]*/environ") if is_task(path)]
        for node in self.nodes:
            found += os.listdir(f"/proc/{node.pid}/root/dev/shm")
            found += [line for line in node.run("ss", "-Hax").stdout.splitlines() if "@weft" in line]
            found += node.run("ss", "-Hau").stdout.splitlines()
        return found + [str(path) for path in self.directory.glob(".weft*")]

    def assert_clean(self):
        with contextlib.suppress(AssertionError):  # the assertion below shows what is left
            eventually(lambda: not self.leftovers())
        assert self.leftovers() == []


def is_task(environ):
    try:
        return b"SLURM_PROCID=" in environ.read_bytes()
    except OSError:
        return False


@contextlib.contextmanager
def cluster(node_count):
    require("munged", "slurmctld", "slurmd", "srun")
    if Path("/proc/self/setgroups").read_text().strip() != "allow":
        pytest.skip("Slurm needs root")
    with tempfile.TemporaryDirectory(prefix="weft-") as directory:
        with contextlib.closing(Network(Path(directory))) as network:
            yield Slurm(network, node_count)


@pytest.fixture(scope="module", name="two_nodes")
def two_nodes_fixture():
    with cluster(2) as made:
        yield made


@pytest.fixture(name="slurm")
def slurm_fixture(two_nodes):
    """Two idle nodes. The tests of a file share them."""
    yield two_nodes
    two_nodes.cancel_all()
