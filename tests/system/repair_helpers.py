# SPDX-License-Identifier: Apache-2.0
"""Damages and repairs hosts from `weft init` and `weft join`."""
import re
from pathlib import Path
from subprocess import CompletedProcess

from cluster import ask
from harness import Host, eventually

BRIEF = "--timeout", "100ms"


def weft(host: Host, *command: object, status: int | None = 0) -> CompletedProcess[str]:
    """Runs a command on the host's files. With status None, it may fail."""
    patience = () if "--timeout" in command else ("--timeout", "40s")
    done = host.run("weft", *command, "--dir", host.name, *patience, check=False, timeout=180)
    assert status in (None, done.returncode), f"{command} on {host.name}: {done.returncode} {done.stdout}{done.stderr}"
    return done


def advice(message: str, start: str) -> list[str]:
    """The words after `weft` of the first command in the message that begins with `start`."""
    found = re.search(f"`weft ({start}[^`]*)`", message)
    assert found, message
    return found[1].split()


def settings(host: Host) -> Path:
    return host.directory / host.name / "weftd.yaml"


def path_of(host: Host, key: str) -> Path:
    return Path(re.findall(f'^{key}: "(.*)"', settings(host).read_text(), re.MULTILINE)[0])


def wipe(host: Host) -> None:
    for path in path_of(host, "data_dir").iterdir():
        if path.is_file():
            path.unlink()


def damage(host: Host) -> None:
    for path in path_of(host, "data_dir").glob("*.wal"):
        with path.open("r+b") as segment:
            segment.write(b"damaged" * 100)


def readdress(host: Host, address: str) -> None:
    host.run("ip", "-batch", "-", input=f"addr del {host.address}/24 dev eth0\naddr add {address}/24 dev eth0\n")
    host.address = address


def fake_clock(offset: str) -> dict[str, str]:
    return {"LD_PRELOAD": str(next(Path("/usr/lib").glob("*/faketime/libfaketimeMT.so.1"))),
            "FAKETIME_DONT_FAKE_MONOTONIC": "1", "FAKETIME": offset}


def await_hindrance(host: Host, words: str) -> str:
    return eventually(lambda: words in (said := host.run("weft", "status", check=False).stdout) and said, words)


def await_pins_reported(host: Host, has_any: bool = True) -> None:
    get = "weft", "config", "get", "-n", "weft.enrollment", f"pins/{host.name}"
    eventually(lambda: host.run(*get, check=False).returncode == (0 if has_any else 3), f"the pins of {host.name}")


def pin(host: Host, content: str) -> str:
    return host.run("weft", "cache", "put", "-", "--pin", "--wait", input=content).stdout.strip()


def await_healthy(hosts: list[Host]) -> None:
    """Waits until each says that just these hosts are one healthy cluster. Of many hosts, it asks a sample."""
    seen: dict = {}

    def agrees(host: Host) -> bool:
        seen.update({"state": None, **ask(host, "status")})
        return (seen["state"] == "healthy" and seen["failure_tolerance"] == int(len(hosts) >= 3) and
                {each["name"] for each in seen["members"] + seen["mirrors"]} == {each.name for each in hosts})
    groups = set()
    for host in hosts[::1 + len(hosts) // 20]:
        eventually(lambda: agrees(host), ["healthy", seen])
        groups.add(seen["group"])
    assert len(groups) == 1
