# SPDX-License-Identifier: Apache-2.0
"""Files of version 2 of the three users of the append log (docs/internals/storage.md)."""
import shutil

import pytest

from harness import SOURCE
from replay_helpers import record


@pytest.fixture
def start(host, scratch):
    for name in "log", "data", "events":
        shutil.copytree(SOURCE / "tests/system/append-logs-v2" / name, scratch / name).chmod(0o700)

    def start_weftd():
        member = host.weftd("--founders", 1, "--data-dir", "data", "--event-dir", "events")
        member.expect("is ready")
        return member
    return start_weftd


def test_the_golden_files_load(host, start):
    assert "damaged" not in start().stderr
    assert host.run("weft", "state", "get", "zone").stdout.split()[-1] == "east"
    assert host.run("weft", "events", "query", "job").stdout.split()[-1] == "golden"
    record(host)
    assert host.run("weft", "sub", "--until-caught-up", "t.>").stdout == "fetched\nlive\n"


@pytest.mark.parametrize("is_torn", [True, False])
def test_replicated_data_tells_a_torn_write_from_damage(scratch, start, is_torn):
    file = scratch / "data/replicated-data"
    file.write_bytes(file.read_bytes() + b"torn" if is_torn else file.read_bytes()[:-1])
    log = start().stderr
    assert ("damaged" in log) != is_torn
    assert ("a torn write is cut off" in log) == is_torn


def test_replicated_data_reports_a_file_that_was_emptied(scratch, start):
    (scratch / "data/replicated-data").write_bytes(b"")
    assert "damaged" in start().stderr
