# SPDX-License-Identifier: Apache-2.0
"""The benchmarks' processes and hosts, and weftd with the shipped settings."""
import contextlib
import json
import os
import resource
import signal
import subprocess
import tempfile
import time
from collections.abc import Callable, Iterable, Mapping
from pathlib import Path
from typing import Any

SOURCE = Path(__file__).resolve().parents[1]
FIRST_PORT = 7000
FOUNDERS = 3
SWITCH = 253  # the host that connects the others
TIMEOUT_SECONDS = 120
MIB = 1 << 20
NOBODY = 65534
CORES = min(os.sched_getaffinity(0)), max(os.sched_getaffinity(0))  # for a pinned pair of processes

Env = Mapping[str, str]


def cpu_seconds(pid: int) -> float:
    with contextlib.suppress(OSError):
        return time.clock_gettime(~pid << 3 | 2)  # clock_getcpuclockid, which Python lacks
    return 0


def wait_until(condition: Callable[[], object], what: str, seconds: float = TIMEOUT_SECONDS) -> None:
    deadline = time.monotonic() + seconds
    while not condition():
        if time.monotonic() > deadline:
            raise RuntimeError(f"gave up waiting until {what}")
        time.sleep(0.01)


class Process:
    """Both output streams go to one file, and standard input is a pipe."""

    def __init__(self, command: list[str], env: dict[str, str], log: Path, host: int | None = None) -> None:
        self.log, self.host = log, host
        with log.open("w") as output:
            self.popen = subprocess.Popen(command, env=env, stdin=subprocess.PIPE, stdout=output, stderr=output,
                                          start_new_session=True, bufsize=0)

    def write(self, text: str) -> None:
        assert self.popen.stdin
        self.popen.stdin.write(text.encode())

    def output(self) -> str:
        return self.log.read_text(errors="replace")

    def has_printed(self, text: str, count: int = 1) -> bool:
        has_ended = self.popen.poll() is not None
        if self.output().count(text) >= count:
            return True
        if has_ended:
            raise RuntimeError(f"{self.popen.args!r} ended: {self.output()[-500:]}")
        return False

    def wait(self) -> None:
        if self.popen.wait(TIMEOUT_SECONDS) != 0:
            raise RuntimeError(f"{self.popen.args!r} failed: {self.output()[-500:]}")

    def figure(self, word: str) -> int:
        """The number that it has printed after this word."""
        return int(self.output().split(f"{word} ")[1].split()[0])

    def kill(self) -> None:
        if self.popen.poll() is None:
            os.killpg(self.popen.pid, signal.SIGKILL)
            self.popen.wait()

    def memory_mib(self) -> float:
        """Resident memory, with shared libraries and huge pages counted in full."""
        lines = Path(f"/proc/{self.popen.pid}/status").read_text().splitlines()
        return sum(int(line.split()[1]) for line in lines if line.startswith(("VmRSS", "HugetlbPages"))) / 1024


def expect(processes: Iterable[Process], text: str, count: int = 1, seconds: float = TIMEOUT_SECONDS) -> None:
    for process in processes:
        wait_until(lambda: process.has_printed(text, count), f"{process.popen.args!r} prints {text!r}", seconds)


def address_of(host: int) -> str:
    """Of a host that add_hosts has made."""
    return f"10.0.0.{host + 1}"


def mac_of(host: int) -> str:
    return f"02:00:00:00:00:{host + 1:02x}"


class Group:
    """Processes that are killed together, and a directory for their files.

    Hosts are numbered from 0. They share the loopback interface and differ in their runtime directories, unless
    add_hosts gives each a network namespace.
    """

    def __init__(self, build: Path) -> None:
        self.build = build
        self._directory = tempfile.TemporaryDirectory(prefix="weft-")
        self.directory = Path(self._directory.name)
        self.processes: list[Process] = []
        self.namespaces: dict[int, int] = {}  # for each host, the pid that keeps its namespaces
        self.env = {key: value for key, value in os.environ.items() if not key.startswith("WEFT_")}
        self.env["PATH"] = f"{build}/apps/weft:{build}/apps/weftd:{os.environ['PATH']}"
        self.env["TMPDIR"] = self.env["XDG_CONFIG_HOME"] = str(self.directory)

    def __enter__(self) -> "Group":
        return self

    def __exit__(self, *exception: object) -> None:
        for pid in self.pids_on_hosts():  # MPI ranks leave their launcher's process group
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, signal.SIGKILL)
        for process in self.processes:
            process.kill()
        self._directory.cleanup()

    def _on(self, host: int | None, command: Iterable[object], env: Env | None) -> tuple[list[str], dict[str, str]]:
        words, variables = [str(word) for word in command], {**self.env, **(env or {})}
        if host is not None and self.namespaces:
            words = ["nsenter", f"--target={self.namespaces[host]}", "--net", "--uts", *words]
        elif host is not None:
            variables["WEFT_RUNTIME_DIR"] = f"{self.directory}/run{host}"
            os.makedirs(variables["WEFT_RUNTIME_DIR"], mode=0o700, exist_ok=True)
        return words, variables

    def start(self, *command: object, host: int | None = None, env: Env | None = None) -> Process:
        log = self.directory / f"{len(self.processes)}.log"
        self.processes.append(Process(*self._on(host, command, env), log, host))
        return self.processes[-1]

    def run(self, *command: object, host: int | None = None, env: Env | None = None, stdin: str = "") -> str:
        """Returns the standard output of a command that must succeed."""
        words, variables = self._on(host, command, env)
        done = subprocess.run(words, env=variables, input=stdin, capture_output=True, text=True,
                              timeout=5 * TIMEOUT_SECONDS)
        if done.returncode != 0:
            raise RuntimeError(f"{' '.join(map(str, command))} failed: {(done.stderr or done.stdout).strip()[-1000:]}")
        return done.stdout

    def weft(self, host: int, *arguments: str) -> Any:
        return json.loads(self.run("weft", *arguments, "--json", "--timeout", "60s", host=host))

    def ip(self, host: int, *commands: str) -> None:
        self.run("ip", "-batch", "-", host=host, stdin="\n".join(commands))

    def add_hosts(self, count: int, mtu: int = 1500) -> None:
        """Host N's eth0 leads to portN of the bridge br0 on the host SWITCH."""
        holders = {host: self.start("unshare", "--net", "--uts", "sh", "-c",
                                    f"hostname h{host} && echo ready && exec sleep infinity")
                   for host in (SWITCH, *range(count))}
        expect(holders.values(), "ready")
        self.namespaces = {host: holder.popen.pid for host, holder in holders.items()}
        self.ip(SWITCH, "link add br0 up type bridge",
                *(f"link add port{host} up mtu {mtu} master br0 type veth peer name eth0 address {mac_of(host)} "
                  f"mtu {mtu} netns {self.namespaces[host]}" for host in range(count)))
        # Static, because all namespaces share the kernel's limit of 1024 learned neighbours.
        neighbours = [f"neigh add {address_of(host)} lladdr {mac_of(host)} dev eth0" for host in range(count)]
        for host in range(count):
            self.ip(host, "link set lo up", f"addr add {address_of(host)}/24 dev eth0", "link set eth0 up", *neighbours)

    def use_cubic(self) -> None:
        """For peers that take the machine's congestion control. BBR's pacing would cost them much CPU time here."""
        hosts = self.namespaces.keys() - {SWITCH}
        for host in hosts:
            self.ip(host, *(f"route replace {address_of(to)} dev eth0 congctl cubic" for to in hosts))

    def ordinary_user(self, *capabilities: str) -> list[str]:
        """The words that run a command with stock limits and as the user nobody, who gets the group's directory."""
        memlock_bytes = min(8 * MIB, resource.getrlimit(resource.RLIMIT_MEMLOCK)[1] % 2**64)  # no limit is -1
        limits = ["prlimit", "--nofile=1024:", f"--memlock={memlock_bytes}:"]
        if Path("/proc/self/uid_map").read_text().split()[2:] == ["1"]:  # an ordinary user has started the benchmark
            return limits
        os.chown(self.directory, NOBODY, NOBODY)
        # The build may be in a private directory. The secure bit lets access() use the capability too.
        kept = ",".join(f"+{name}" for name in ("dac_read_search", *capabilities))
        return [*limits, "setpriv", f"--reuid={NOBODY}", f"--regid={NOBODY}", "--clear-groups", f"--inh-caps={kept}",
                f"--ambient-caps={kept}", "--securebits=+no_setuid_fixup", "env", f"HOME={self.directory}"]

    def limit_rate(self, host: int, device: str, mbit_per_second: int) -> None:
        self.run("tc", "qdisc", "add", "dev", device, "root", "tbf", "rate", f"{mbit_per_second}mbit",
                 "burst", "128k", "latency", "20ms", host=host)

    def pids_on_hosts(self) -> list[int]:
        """The processes in the namespaces that add_hosts has made."""
        found = {}
        for pid in filter(str.isdigit, os.listdir("/proc")):
            with contextlib.suppress(OSError):
                found[int(pid)] = os.readlink(f"/proc/{pid}/ns/net")
        ours = {found.get(pid) for pid in self.namespaces.values()}
        return [pid for pid, namespace in found.items() if namespace in ours]

    def cpu_ns(self) -> int:
        """The CPU time that the living threads of those processes have used."""
        total = 0
        for pid in self.pids_on_hosts():
            for path in Path(f"/proc/{pid}/task").glob("*/schedstat"):
                with contextlib.suppress(OSError):
                    total += int(path.read_text().split()[0])
        return total

    def received_bytes(self, host: int) -> int:
        link, = json.loads(self.run("ip", "-json", "-stats", "link", "show", "eth0", host=host))
        return int(link["stats64"]["rx"]["bytes"])

    def at_distance(self, measure: Callable[[], Any], cores: tuple[int, int] = CORES) -> tuple[Any, str]:
        """Its result and the distance of the cores meanwhile, which a hypervisor can change at any time."""
        probe = self.build / "perf/core-distance", *cores
        before, result, after = self.run(*probe), measure(), self.run(*probe)
        return result, before.strip() if before == after else "mixed"

    def mpirun(self) -> list[str]:
        """The launcher for host 0, which Open MPI 5.0.7 recognises only as "h0". Remote ranks start on host 1."""
        agent = self.directory / "agent"  # in place of ssh
        agent.write_text(f'#!/bin/sh\nshift\nexec {" ".join(self._on(1, [], None)[0])} sh -c "$*"\n')
        agent.chmod(0o755)
        return ["mpirun.openmpi", "--allow-run-as-root", "--mca", "plm_rsh_agent", str(agent), "--mca", "rtc", "^hwloc"]

    def key_file(self) -> Path:
        path = self.directory / "cluster.key"
        if not path.exists():
            path.touch(mode=0o600)
            path.write_text(self.run("weft", "pki", "key"))
        return path

    def member_address(self, host: int, driver: str = "udp") -> str:
        if driver in ("dpdk", "memif"):
            return f"dpdk:10.0.1.{host + 1}:{FIRST_PORT}"  # which the kernel must not use
        return f"udp:{address_of(host)}:{FIRST_PORT}" if self.namespaces else f"udp:127.0.0.1:{FIRST_PORT + host}"

    def memif_device(self, host: int) -> str:
        """Joins hosts 0 and 1. The two spellings of the path let one process have both ends."""
        socket, role = (f"{self.directory}/memif", "server") if host else (f"{self.directory}/./memif", "client")
        return f"net_memif{host},role={role},id=0,socket={socket},socket-abstract=no"

    def start_member(self, host: int, *options: object, founders: int = FOUNDERS, driver: str = "udp") -> Process:
        """Starts weftd with the shipped weftd.yaml, and this host's name, addresses and paths."""
        seeds = " ".join(self.member_address(seed, driver) for seed in range(founders))
        name = self.memif_device(host) if driver == "memif" else "net_af_packet0,iface=eth0"
        device = ["--dpdk-device", name] if driver in ("dpdk", "memif") else []
        config, key = SOURCE / "apps/weftd/weftd.yaml", ["--key-file", self.key_file()]
        if ("--security", "none") in zip(options, options[1:]):
            (plain := self.directory / f"plain{host}.yaml").write_text(config.read_text().replace("\nkey_file", "\n#"))
            config, key = plain, []
        return self.start("weftd", "--config", config, "--name", f"m{host}",
                          "--share", self.member_address(host, driver), *key,
                          "--discovery", f"static {seeds}", "--founders", founders if host < founders else 0,
                          "--data-dir", self.directory / f"data{host}", *device, *options, host=host)

    def start_cluster(self, count: int, *options: object, driver: str = "udp") -> list[Process]:
        """Starts members m0, m1 and so on, and waits until all serve."""
        members = [self.start_member(host, *options, founders=FOUNDERS if count >= FOUNDERS else 1, driver=driver)
                   for host in range(count)]
        expect(members, "weftd is serving")
        return members

    def add_members(self, count: int, *options: object, mtu: int = 1500) -> list[Process]:
        """New hosts with a member each, all of which know each other."""
        self.add_hosts(count, mtu)
        members = self.start_cluster(count, *options)
        self.await_members(list(range(count)))
        return members

    def await_members(self, hosts: list[int]) -> None:
        """Waits until each of these hosts has exactly these as live members."""
        def alive(host: int) -> set[str]:
            return {member["name"] for member in self.weft(host, "members")["members"] if member["state"] == "alive"}
        for host in hosts:
            wait_until(lambda: alive(host) == {f"m{other}" for other in hosts}, f"m{host} knows who is alive")


def cpu_us(group: Group, client: Process, work: str, count: int) -> float:
    """The CPU time on all hosts for one unit of work, of a client that answers "WORK COUNT" with "done"."""
    done, start_ns = client.output().count("done"), group.cpu_ns()
    client.write(f"{work} {count}\n")
    expect([client], "done", done + 1)
    return (group.cpu_ns() - start_ns) / count / 1000
