# SPDX-License-Identifier: Apache-2.0
"""Large messages use several workers (docs/operate/networks.md, "Several cores for one transfer")."""
import hashlib
import os
import subprocess

import pytest

from cluster import write_secret
from harness import eventually
from job_helpers import outputs, start_step
from perf_helpers import PATIENT

STRIPED = {**PATIENT, "WEFT_STRIPE_WORKERS": "2"}
DATA_PACKETS = 2000  # far more than handshakes and keepalives take


def second_worker_sent_data(host):
    lines = host.run("weft", "stats", "--prometheus", "weft_net_sent_packets_total", check=False).stdout.splitlines()
    return any(float(line.split()[-1]) > DATA_PACKETS for line in lines if 'worker="1"' in line)


def striped_stream(network, env):
    """Feeds `weft send` until it stripes. Returns the sender, the receiver, and the hash of the input."""
    source, target = network.host(), network.host()
    write_secret(network.directory / "key", source.run("weft", "pki", "key").stdout)
    address, env, fed = f"udp:{target.address}:7000", {**env, "WEFT_KEY_FILE": "key"}, hashlib.sha256()
    with (network.directory / "copy").open("wb") as copy:
        receiver = target.start("weft", "recv", "--listen", address, "inbox", env=env, stdout=copy)
    sender = source.start("weft", "send", "--wait", "--to", address, "inbox", env=env, stdin=subprocess.PIPE,
                          pipesize=1 << 20)  # a message holds what is in the pipe

    def feed():
        block = os.urandom((4 << 20) + 1)
        fed.update(block)
        sender.popen.stdin.write(block)
        sender.popen.stdin.flush()
        return second_worker_sent_data(source)
    eventually(feed, "the second worker sends data")
    return sender, receiver, fed.digest()


def test_a_striped_stream_arrives_intact(network, scratch):
    sender, receiver, digest = striped_stream(network, STRIPED)
    sender.popen.stdin.close()
    assert (sender.wait(), receiver.wait()) == (0, 0)
    assert hashlib.sha256((scratch / "copy").read_bytes()).digest() == digest


def test_a_killed_receiver_is_reported(network):
    sender, receiver, _ = striped_stream(network, {**STRIPED, "WEFT_PEER_TIMEOUT": "5s"})
    receiver.kill()
    sender.popen.stdin.close()
    assert sender.wait() == 1 and '"inbox" is gone' in sender.stderr


def test_a_job_with_two_workers_gets_the_right_bytes(network, program):
    ranks = start_step([network.host(), network.host()], program("job_rank", "-lweft-job"), "everything", env=STRIPED)
    assert outputs(ranks) == ["ok\n"] * 2


@pytest.mark.parametrize("variable, limit", [("WEFT_STRIPE_WORKERS", 8), ("WEFT_STRIPE_ADDRESSES", 4)])
def test_bad_values_are_refused(host, variable, limit):
    for value in "0", str(limit + 1), "-1", "two":
        done = host.run("weft", "recv", "inbox", env={variable: value}, check=False)
        assert done.returncode > 0 and f'{variable}: "{value}" is not a whole number' in done.stderr


def test_a_job_stripes_its_messages(network):
    hosts = [network.host(), network.host()]
    start_step(hosts, "weft", "perf", "job", "--size", "4M", "--duration", "20s", env=STRIPED)
    eventually(lambda: any(map(second_worker_sent_data, hosts)), "the second worker sends data")
