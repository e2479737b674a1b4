# SPDX-License-Identifier: Apache-2.0
"""The processes of a benchmark, and a cluster of weftd in which each member acts as a host of its own."""
import json
import os
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterable
from pathlib import Path
from typing import Any

FIRST_PORT = 7000
TIMEOUT_SECONDS = 120


def wait_until(condition: Callable[[], object], what: str) -> None:
    deadline = time.monotonic() + TIMEOUT_SECONDS
    while not condition():
        if time.monotonic() > deadline:
            raise RuntimeError(f"gave up waiting until {what}")
        time.sleep(0.01)


class Process:
    """Both output streams go to one file, and standard input is a pipe."""

    def __init__(self, command: list[str], env: dict[str, str], log: Path) -> None:
        self.log = log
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

    def kill(self) -> None:
        if self.popen.poll() is None:
            os.killpg(self.popen.pid, signal.SIGKILL)
            self.popen.wait()

    def memory_mib(self) -> float:
        """Resident memory, with shared libraries and huge pages counted in full."""
        lines = Path(f"/proc/{self.popen.pid}/status").read_text().splitlines()
        return sum(int(line.split()[1]) for line in lines if line.startswith(("VmRSS", "HugetlbPages"))) / 1024


def expect(processes: Iterable[Process], text: str, count: int = 1) -> None:
    for process in processes:
        wait_until(lambda: process.has_printed(text, count), f"{process.popen.args!r} prints {text!r}")


class Group:
    """Processes that are killed together, and a directory for their files."""

    def __init__(self, build: Path) -> None:
        self.build = build
        self._directory = tempfile.TemporaryDirectory(prefix="weft-")
        self.directory = Path(self._directory.name)
        self.processes: list[Process] = []
        self.env = {key: value for key, value in os.environ.items() if not key.startswith("WEFT_")}
        self.env["PATH"] = f"{build}/apps/weft:{build}/apps/weftd:{os.environ['PATH']}"

    def __enter__(self) -> "Group":
        signal.signal(signal.SIGTERM, lambda number, _: sys.exit(128 + number))  # so that __exit__ runs
        return self

    def __exit__(self, *exception: object) -> None:
        for process in self.processes:
            process.kill()
        self._directory.cleanup()

    def start(self, *command: object, host: int | None = None) -> Process:
        log = self.directory / f"{len(self.processes)}.log"
        self.processes.append(Process([str(word) for word in command], self._env_of(host), log))
        return self.processes[-1]

    def _env_of(self, host: int | None) -> dict[str, str]:
        """With a runtime directory each, members can reach each other only over the network."""
        return self.env if host is None else {**self.env, "WEFT_RUNTIME_DIR": f"{self.directory}/run{host}"}

    def weft(self, host: int, *arguments: str) -> Any:
        done = subprocess.run(["weft", *arguments, "--json", "--timeout", "60s"], env=self._env_of(host),
                              capture_output=True, text=True)
        if done.returncode != 0:
            raise RuntimeError(f"weft {' '.join(arguments)} failed on m{host}: {done.stderr.strip()}")
        return json.loads(done.stdout)

    def start_cluster(self, count: int, *options: object, batch: int = 0) -> list[Process]:
        """Starts members m0, m1 and so on with disks, at once or in batches, and waits until all serve."""
        seeds = " ".join(f"udp:127.0.0.1:{FIRST_PORT + host}" for host in range(3))
        members: list[Process] = []
        for host in range(count):
            if batch and host % batch == 0:
                expect(members[-batch:], "weftd is serving")
            (self.directory / f"run{host}").mkdir(mode=0o700)
            members.append(self.start("weftd", "--name", f"m{host}", "--listen", f"udp:127.0.0.1:{FIRST_PORT + host}",
                                      "--discovery", f"static {seeds}", "--founders", 3 if host < 3 else 0,
                                      "--data-dir", self.directory / f"data{host}", *options, host=host))
        expect(members, "weftd is serving")
        return members

    def await_members(self, hosts: list[int]) -> None:
        """Waits until each of these hosts has exactly these as live members."""
        def alive(host: int) -> set[str]:
            return {member["name"] for member in self.weft(host, "members")["members"] if member["state"] == "alive"}
        for host in hosts:
            wait_until(lambda: alive(host) == {f"m{other}" for other in hosts}, f"m{host} knows who is alive")
