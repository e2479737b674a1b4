# SPDX-License-Identifier: Apache-2.0
"""apps/examples/inference.c on three hosts, with the steps of docs/walkthrough.md."""
import contextlib
import itertools
import random
import subprocess
import threading
from collections.abc import Iterator
from pathlib import Path

import pytest

from cluster import Cluster, ask, succeed
from harness import BUILD, Host, Process, eventually

pytestmark = pytest.mark.full
INFERENCE = BUILD / "apps/examples/inference"
WEIGHTS = {version: random.Random(version).randbytes(3 << 20) for version in ("v1", "v2")}


def score(version: str, text: str) -> int:
    total = 0
    for word in text.split():
        value = 2166136261
        for byte in word.encode():
            value = (value ^ byte) * 16777619 % 2**32
        total += memoryview(WEIGHTS[version]).cast("b")[value % len(WEIGHTS[version])]
    return total


def release(host: Host, directory: Path, version: str, weights: bytes) -> None:
    (directory / version).mkdir()
    (directory / version / "version").write_text(f"{version}\n")
    (directory / version / "weights").write_bytes(weights)
    succeed(host, "cache", "put", version, "--name", "scorer")


def lines(process: Process) -> list[str]:
    return process.stdout.split("\n")[:-1]


def await_answers(caller: Process, hosts: list[Host], version: str) -> None:
    """Waits for a new answer of this version from each host."""
    before = len(lines(caller))

    def answered() -> bool:
        assert caller.popen.poll() is None, caller.stderr
        return {(host.name, version) for host in hosts} <= {tuple(line.split()[:2]) for line in lines(caller)[before:]}
    eventually(answered, f"every host answers with {version}")


@contextlib.contextmanager
def requests(caller: Process) -> Iterator[list[str]]:
    """Keeps one request in flight, and yields the list of those sent."""
    sent: list[str] = []
    done = threading.Event()

    def feed() -> None:
        for number in itertools.takewhile(lambda _: not done.wait(0.02), itertools.count()):
            if len(lines(caller)) == len(sent):
                sent.append(f"request number {number}")
                caller.popen.stdin.write(f"{sent[-1]}\n".encode())
    thread = threading.Thread(target=feed)
    thread.start()
    try:
        yield sent
    finally:
        done.set()
        thread.join()
        caller.popen.stdin.close()


def test_nothing_is_lost_in_a_version_switch_and_a_rolling_restart(cluster: Cluster, scratch: Path) -> None:
    first, second, third = hosts = cluster.up(3)
    subscriber = third.start("weft", "sub", "results")
    for host in first, second:
        host.run("weft", "pub", "--wait", 1, "--timeout", "50s", "results")
    release(first, scratch, "v1", WEIGHTS["v1"])
    succeed(first, "cache", "pin", "scorer", "--copies", "all")
    services = {host: host.start(INFERENCE, "serve", "scorer") for host in hosts}
    caller = first.start(INFERENCE, "ask", "scorer", stdin=subprocess.PIPE, bufsize=0)

    with requests(caller) as sent:
        await_answers(caller, hosts, "v1")
        release(second, scratch, "broken", b"")
        for service in services.values():
            service.expect("a model needs weights")
        await_answers(caller, hosts, "v1")
        release(second, scratch, "v2", WEIGHTS["v2"])
        await_answers(caller, hosts, "v2")
        switched = len(lines(caller))

        for host in hosts:
            cluster.restart(host)
            eventually(lambda: ask(host, "status").get("ready"), f"{host.name} is ready")
            cluster.await_ready()
            await_answers(caller, hosts, "v2")
            assert services[host].stop() == 0
            services[host] = host.start(INFERENCE, "serve", "scorer")
            services[host].expect("loaded v2")
            await_answers(caller, hosts, "v2")

    assert caller.wait() == 0
    answers = [line.split(" ", 3) for line in lines(caller)]
    assert [text for *_, text in answers] == sent
    assert all(int(value) == score(version, text) for _, version, value, text in answers)
    assert {version for _, version, *_ in answers[switched:]} == {"v2"}
    eventually(lambda: set(lines(caller)) <= set(lines(subscriber)), "every answer is on the topic")

    refused = second.run(INFERENCE, "ask", "scorer", input="x" * 1001, check=False)
    assert (refused.returncode, refused.stdout) == (1, "")
    assert [service.stop() for service in services.values()] == [0, 0, 0]
