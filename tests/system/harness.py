# SPDX-License-Identifier: Apache-2.0
"""Hosts in namespaces, and the processes that tests run on them. The fixtures are in weft_fixtures.py."""
import os
import shutil
import signal
import subprocess
import time
from pathlib import Path
from unittest import SkipTest

from virtual_time import IS_VIRTUAL

SOURCE = Path(__file__).resolve().parents[2]
BUILD = Path(os.environ["WEFT_BUILD"])
PATIENCE = 60  # seconds to wait for what must happen; only a failing test waits this long
# tests/system/run makes an ordinary user root of a namespace without other users, so the user id does not tell.
HAS_OTHER_USERS = os.geteuid() == 0 and Path("/proc/self/uid_map").read_text().split()[2:] != ["1"]


def eventually(condition, what=None, timeout=PATIENCE):
    """Polls until condition() is true, and returns its value."""
    deadline, pause = time.monotonic() + timeout, 0.02
    while not (value := condition()):
        assert time.monotonic() < deadline, f"never came true: {what or condition}"
        time.sleep(pause)
        if IS_VIRTUAL:  # where only the polling takes real time
            pause = min(1.3 * pause, 0.3)
    return value


class Process:
    """A background process. Its output goes to files, so that it never blocks on a pipe."""

    def __init__(self, command, env, stem, **popen):
        self.command = command
        self._out, self._err = Path(f"{stem}.out"), Path(f"{stem}.err")
        with self._out.open("w") as out, self._err.open("w") as err:
            streams = {"stdin": subprocess.DEVNULL, "stdout": out, "stderr": err}
            self.popen = subprocess.Popen(command, env=env, start_new_session=True, **{**streams, **popen})
        self.pid = self.popen.pid

    @property
    def stdout(self):
        return self._out.read_text(errors="replace")

    @property
    def stderr(self):
        return self._err.read_text(errors="replace")

    def expect(self, text):
        """Waits until text appears in either stream."""
        def seen():
            ended = self.popen.poll() is not None
            found = text in self.stdout or text in self.stderr
            assert found or not ended, f"{self.command} ended with {self.popen.returncode} before printing {text!r}"
            return found
        eventually(seen, f"{self.command} prints {text!r}")

    def wait(self):
        return self.popen.wait(PATIENCE)

    def stop(self, how=signal.SIGTERM):
        """Sends the signal and returns the exit status."""
        self.popen.send_signal(how)
        return self.wait()

    def kill(self):
        """Kills the process and its children."""
        try:
            os.killpg(self.pid, signal.SIGKILL)
        except ProcessLookupError:
            pass
        self.wait()


class Host:
    """Network, mount and UTS namespaces. `weft` and `weftd` are on PATH; no WEFT_ variable is inherited."""

    def __init__(self, name, directory, *more_namespaces):
        self.name, self.directory = name, directory
        self._namespaces = ["--net", "--mount", "--uts", *more_namespaces]
        self.address = None
        self.processes = []
        self.wrapper = ()  # the words before each command, as for another user
        self.env = {key: value for key, value in os.environ.items() if not key.startswith("WEFT_")}
        self.env["PATH"] = f"{BUILD}/apps/weft:{BUILD}/apps/weftd:{os.environ['PATH']}"
        script = f"hostname {name} && ip link set lo up && echo && exec sleep infinity"
        self._holder = subprocess.Popen(["unshare", *self._namespaces, "sh", "-c", script], stdout=subprocess.PIPE)
        assert self._holder.stdout.readline(), "cannot create a host"
        self.pid = self._holder.pid

    def _enter(self, command):
        return ["nsenter", f"--target={self.pid}", *self._namespaces, f"--wd={self.directory}", *self.wrapper,
                *map(str, command)]

    def _require(self, command, env):
        """Otherwise a test that polls would take a missing program or user for a failed attempt."""
        if not HAS_OTHER_USERS and any(str(word).startswith("--reuid") and word != "--reuid=0" for word in command):
            raise SkipTest("only root can be a second user")
        program = command[0]
        path = {**self.env, **(env or {})}.get("PATH", os.defpath)
        path += "".join(f":/proc/{self.pid}/root{entry}" for entry in path.split(":"))  # the host has its own mounts
        if "/" not in str(program) and not shutil.which(program, path=path):
            raise FileNotFoundError(f"{program} is not installed: see .ci/packages")

    def run(self, *command, env=None, check=True, **options):
        """Runs a command to its end and returns the CompletedProcess. With check, it must exit with 0."""
        self._require(command, env)
        options = {"text": True, "timeout": PATIENCE, **options}
        if "input" not in options:
            options.setdefault("stdin", subprocess.DEVNULL)
        done = subprocess.run(self._enter(command), env={**self.env, **(env or {})}, capture_output=True, **options)
        assert not check or done.returncode == 0, f"{command} exited with {done.returncode}: {done.stderr}"
        return done

    def start(self, *command, env=None, **popen):
        """Starts a command, which is killed at the end of the test at the latest."""
        self._require(command, env)
        stem = self.directory / f"{self.name}-{len(self.processes)}"
        self.processes.append(Process(self._enter(command), {**self.env, **(env or {})}, stem, **popen))
        return self.processes[-1]

    def weftd(self, *options, **keywords):
        """Starts a member with the host's name."""
        return self.start("weftd", "--name", self.name, *options, **keywords)

    def await_cluster(self):
        """Waits until this host's member serves reads."""
        eventually(lambda: self.run("weft", "config", "ls", "--timeout", "5s", check=False).returncode == 0,
                   f"a cluster on {self.name}")

    def close(self):
        for process in self.processes:
            process.kill()
            print(f"---- {self.name}: {' '.join(process.command[3 + len(self._namespaces) + len(self.wrapper):])}")
            print(process.stdout[-2000:] + process.stderr[-4000:])
        self._holder.kill()
        self._holder.communicate()


class Network:
    """Hosts h1, h2, ... on one bridge, with the addresses 10.77.0.1, 10.77.0.2, ... on eth0."""

    def __init__(self, directory):
        self.directory = directory
        self.hosts = []
        self.switch = None  # a Host with the bridge br0, and a port for each host that has that host's name

    def host(self):
        if not self.switch:
            self.switch = Host("switch", self.directory)
            self.switch.run("ip", "link", "add", "br0", "up", "type", "bridge")
        number = len(self.hosts) + 1
        host = Host(f"h{number}", self.directory)
        self.hosts.append(host)
        host.address = f"10.77.0.{number}"
        self.switch.run("ip", "link", "add", host.name, "up", "master", "br0", "type", "veth",
                        "peer", "name", "eth0", "netns", host.pid)
        host.run("ip", "-batch", "-", input=f"addr add {host.address}/24 dev eth0\nlink set eth0 up\n")
        return host

    def block(self, *pairs):
        """Drops all frames between the hosts of each pair, and no others."""
        rules = [f'iifname "{a.name}" oifname "{b.name}" drop' for pair in pairs for a, b in (pair, pair[::-1])]
        chain = "\n".join(["type filter hook forward priority 0", *rules])
        self.switch.run("nft", "-f", "-", input=f"flush ruleset\ntable bridge cut {{\nchain cut {{\n{chain}\n}}\n}}\n")

    def close(self):
        for host in [*self.hosts, *filter(None, [self.switch])]:
            host.close()


class LargeNetwork(Network):
    """For up to `size` hosts, which share as little of the kernel as real ones do.

    Each has its own System V memory. Nothing is flooded: there is no IPv6, and neighbour entries are static.
    """

    def __init__(self, directory, size):
        super().__init__(directory)
        self.switch = Host("switch", directory)
        self.switch.run("ip", "link", "add", "br0", "up", "type", "bridge")
        self.switch.run("sysctl", "--ignore", "net.bridge.bridge-nf-call-iptables=0")  # as on a real switch
        self._addresses = [(f"10.77.{n // 256}.{n % 256}", f"02:00:00:00:{n // 256:02x}:{n % 256:02x}")
                           for n in range(1, size + 1)]
        self._neighbours = "".join(f"neigh replace {ip} lladdr {mac} dev eth0\n" for ip, mac in self._addresses)

    def host(self):
        host = Host(f"h{len(self.hosts) + 1}", self.directory, "--ipc")
        host.address, mac = self._addresses[len(self.hosts)]
        self.hosts.append(host)
        self.switch.run("ip", "link", "add", host.name, "up", "master", "br0", "type", "veth",
                        "peer", "name", "eth0", "address", mac, "netns", host.pid)
        host.run("ip", "-batch", "-", input=f"link set eth0 addrgenmode none\naddr add {host.address}/16 dev eth0\n"
                                            f"link set eth0 up\n{self._neighbours}")
        return host

    def readdress(self, host):
        """Gives the host an address that is not in use."""
        host.address, mac = self._addresses.pop()
        host.run("ip", "-batch", "-", input=f"addr flush dev eth0\nlink set eth0 address {mac}\n"
                                            f"addr add {host.address}/16 dev eth0\n{self._neighbours}")

    def close(self):
        """Kills all at once, so that the last hosts do not spend time on the failure of the first."""
        for host in self.hosts:
            for process in host.processes:
                process.popen.kill()
        super().close()


def compile_c(source, output, *flags):
    """Builds a C file against the libraries of the build, as an application would."""
    includes = [f"-I{path}" for path in [*SOURCE.glob("*/include"), SOURCE / "numa/base/include"]]
    subprocess.run(["cc", "-O1", "-Wall", "-D_GNU_SOURCE", *includes, "-o", output, source, f"-L{BUILD}",
                    f"-Wl,--enable-new-dtags,-rpath,{BUILD}", "-Wl,--as-needed", *flags, "-lweft-coordination",
                    "-lweft-telemetry", "-lweft-discovery", "-lweft-control", "-lweft"],
                   check=True)
    return output


def compile_cxx(source, output, *flags):
    includes = [*SOURCE.glob("*/include"), SOURCE / "numa/base/include", SOURCE / "apps/bindings/cxx/include"]
    werror = ["-Werror"] * ("WEFT_WERROR:BOOL=ON" in (BUILD / "CMakeCache.txt").read_text())
    subprocess.run(["c++", "-std=c++23", "-Wall", "-Wextra", "-Wpedantic", "-Wshadow", *werror, *flags,
                    *(f"-I{path}" for path in includes), "-o", output, SOURCE / source, f"-L{BUILD}",
                    f"-Wl,-rpath,{BUILD}", "-lweft-cache", "-lweft-control", "-lweft"], check=True)
    return output
