# SPDX-License-Identifier: Apache-2.0
"""Puts, gets and broadcasts show their progress on a terminal."""
import os
import pty
import re
import select
import subprocess

import pytest

from cache_helpers import MIB, PATIENT, limit, put, random_file
from harness import eventually

pytestmark = pytest.mark.full
PARTLY_DONE = r" \[#+-+\] [\d.]+ MiB, [\d.]+ MiB/s"


class Terminal:
    def __init__(self):
        self.master, self.fd = pty.openpty()
        self.text = ""

    def shows(self, pattern):
        while select.select([self.master], [], [], 0)[0]:
            self.text += os.read(self.master, 4096).decode()
        return re.search(pattern, self.text)

    def await_success(self, process):
        """Keeps reading, because a full terminal would stop the process."""
        eventually(lambda: self.shows("") and process.popen.poll() is not None)
        assert process.wait() == 0, self.text


@pytest.fixture(name="terminal")
def terminal_fixture():
    terminal = Terminal()
    yield terminal
    os.close(terminal.master)
    os.close(terminal.fd)


def test_storing_and_writing(host, scratch, terminal):
    host.start("weft", "cache", "serve").expect("ready")
    putter = host.start("weft", "cache", "put", stdin=subprocess.PIPE, stderr=terminal.fd)
    eventually(lambda: putter.popen.stdin.write(bytes(MIB)) and terminal.shows(r"storing [\d.]+ MiB"))
    putter.popen.stdin.close()
    terminal.await_success(putter)

    blob = put(host, random_file(scratch, 32 * MIB))
    getter = host.start("weft", "cache", "get", blob, stdout=subprocess.PIPE, stderr=terminal.fd)
    eventually(lambda: getter.popen.stdout.read(MIB // 4) and terminal.shows("writing" + PARTLY_DONE))
    getter.popen.stdout.read()
    terminal.await_success(getter)


@pytest.mark.parametrize("is_directory", [False, True])
@pytest.mark.parametrize("command", ["get", "broadcast"])
def test_transfers(cluster, scratch, terminal, command, is_directory):
    source, target = cluster.up(2, *PATIENT, voters=1)
    (scratch / "tree").mkdir()
    path = random_file(scratch / "tree", 24 * MIB)
    blob = put(source, path.parent if is_directory else path)
    limit(source, "20mbit")
    if command == "get":
        process, word = target.start("weft", "cache", "get", blob, "-o", "copy", stderr=terminal.fd), "fetching"
    else:
        process, word = source.start("weft", "cache", "broadcast", blob, stderr=terminal.fd), "broadcasting"
    eventually(lambda: terminal.shows(word + PARTLY_DONE))
    source.run("tc", "qdisc", "del", "dev", "eth0", "root")
    terminal.await_success(process)
    assert terminal.shows(word + r" \[#+\] 24\.0 MiB"), terminal.text
