# SPDX-License-Identifier: Apache-2.0
"""When a recorder reads and syncs its files (docs/internals/replay.md)."""
import os
import signal
import sys

import pytest

from harness import BUILD, eventually
from replay_helpers import drain, join, record, store
from topic_helpers import numbers

pytestmark = pytest.mark.full


def preloading(program, name):
    return {"LD_PRELOAD": str(program(name, "-shared", "-fPIC", "-U_FORTIFY_SOURCE")),
            "ASAN_OPTIONS": os.environ.get("ASAN_OPTIONS", "") + ":verify_asan_link_order=0"}


def produce(host, first, last, topic="t.a"):
    host.run("weft", "pub", "--producer", "p", "--first-sequence", first, topic, input=numbers(last, first))


def test_a_recorder_serves_before_it_has_checked_its_older_segments(cluster, scratch, program):
    host, = cluster.up(1)
    options = "--max-age", "1d"
    recorder = join(host, *options, directory="log")
    produce(host, 1, 1, "t.old")
    host.run(sys.executable, "-c", """if True:
        import weft
        with weft.Node() as node, node.publisher("t.blocks") as publisher:
            for _ in range(400):  # which take 80 s to check
                publisher.publish(b"block")
                publisher.flush()
        """, env={"PYTHONPATH": str(BUILD / "apps/bindings/python")})
    assert recorder.stop() == 0
    recorder = join(host, *options, directory="log")  # which begins a segment
    produce(host, 1, 2)
    before = drain(host, "--cursor", "cursor")
    recorder.kill()
    first = scratch / "log/000000000000.wal"
    stored = first.read_bytes()
    first.write_bytes(stored[:-8] + b"damaged!")
    (scratch / "hold").touch()
    recorder = host.start("weft", "topics", "record", "t.>", "--dir", "log", "--name", "orders", *options,
                          env=preloading(program, "held_segment"))
    produce(host, 1, 1, "t.old")
    produce(host, 1, 3)
    assert drain(host, "--cursor", "cursor") == "3\n"
    latest = host.start("weft", "sub", "--from", "last", "--count", 1, "t.old")
    assert "damaged" not in recorder.stderr and not recorder.stdout
    (scratch / "hold").unlink()
    recorder.expect("is damaged")
    recorder.expect(" as recorder ")
    assert latest.wait() == 0 and latest.stdout == "1\n"
    first.write_bytes(stored)
    assert bool(drain(host) == before + "3\n")


def test_a_gap_in_an_older_segment_can_be_filled_right_after_a_start(cluster):
    host, = cluster.up(1)
    for number in 3, 4:
        recorder = join(host, directory="log")
        produce(host, number, number)
        assert recorder.stop() == 0
    join(host, directory="log")
    produce(host, 1, 4)
    assert drain(host) == numbers(4)


@pytest.mark.parametrize("recorders", [1, 2])
def test_damage_beyond_an_unsynced_seal_is_repaired_or_reported(cluster, scratch, recorders):
    host, = cluster.up(1)
    names = "ab"[:recorders]
    running = [join(host, "--copies", recorders, directory=name) for name in names]
    produce(host, 1, 1)
    unsynced = {path: path.read_bytes() for name in names for path in (scratch / name / "log.seal",
                                                                       scratch / name / "replica")}
    produce(host, 2, 2)
    for recorder in running:
        recorder.popen.send_signal(signal.SIGSTOP)
    for recorder in running:
        recorder.kill()
    for path, content in unsynced.items():
        path.write_bytes(content)
    last = max((scratch / "a").glob("*.wal"))
    last.write_bytes(last.read_bytes()[:-8] + b"damaged!")
    for name in names:
        host.start("weft", "topics", "record", "t.>", "--dir", name, "--name", "orders")
    produce(host, 1, 1, "t.b")
    replayed = host.run("weft", "sub", "--until-caught-up", "t.a")
    assert (replayed.stdout, "damaged" in replayed.stderr) == (("1\n2\n", False) if recorders > 1 else ("1\n", True))


def test_messages_are_recorded_again_if_the_first_of_several_uncommitted_blocks_is_damaged(cluster, scratch):
    host, = cluster.up(1)
    disk = scratch / "disk"
    host.run("mount", "--mkdir", "-t", "tmpfs", "-o", "size=128m", "none", disk)
    primary = join(host, "--copies", 2, directory="log")
    backup = join(host, directory=disk / "log")
    lines = [f"<{number}>{'x' * 4_000_000}\n" for number in range(11)]  # each fills a block
    store(host, "t.a", "".join(lines[:8]))
    host.run("sh", "-c", f"cat /dev/zero >{disk}/filler", check=False)
    (scratch / "input").write_text("".join(lines[8:]))
    publisher = host.start("sh", "-c", "exec weft pub t.a <input")
    segment = max((scratch / "log").glob("*.wal"))
    eventually(lambda: b"<9>" in segment.read_bytes())
    assert publisher.popen.poll() is None
    primary.kill()
    with segment.open("r+b") as file:
        os.pwrite(file.fileno(), b"damaged", segment.read_bytes().index(b"<8>"))
    host.run("rm", disk / "filler")
    join(host, directory="log")
    assert publisher.wait() == 0
    for recorder in primary, backup:
        assert bool(drain(host, "--recorder", recorder.id) == "".join(lines))


def test_the_seals_of_a_recorder_and_of_replicated_data_are_synced(host, scratch, program):
    def is_synced(path):
        return (path.parent.with_suffix(".synced") / str(path.stat().st_ino)).exists()
    for name in "log", "data":
        (scratch / f"{name}.synced").mkdir()
    env = preloading(program, "record_syncs")
    host.weftd("--founders", 1, "--data-dir", scratch / "data",
               env={**env, "SYNCED_DIR": str(scratch / "data")}).expect("is ready")
    host.run("weft", "state", "set", "zone", "east")
    record(host, directory=scratch / "log", env={**env, "SYNCED_DIR": str(scratch / "log")})
    store(host, "t.a", "1\n")
    for path in scratch / "log/log.seal", scratch / "data/replicated-data.seal":
        eventually(lambda: path.exists() and is_synced(path))
