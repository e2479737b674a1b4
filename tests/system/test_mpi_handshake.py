# SPDX-License-Identifier: Apache-2.0
"""Which key exchange MPI ranks use, as their packets show."""
import shutil
import sys

import pytest

from mpi_helpers import mpirun, scenes_fixture, settings  # noqa: F401

pytestmark = pytest.mark.ci

# Prints whether the first ServerHello has an X25519 key share.
SNIFFER = r"""
import re, socket
capture = socket.socket(socket.AF_PACKET, socket.SOCK_RAW, socket.htons(3))
print("ready", flush=True)
while not re.search(rb"\x16\x03\x03..\x02\x00..\x03\x03", packet := capture.recv(65536), re.DOTALL):
    pass
print("psk_dhe_ke" if bytes([0, 51, 0, 36, 0, 29, 0, 32]) in packet else "psk_ke")
"""


@pytest.mark.parametrize("options, key_file, mode", [([], None, "psk_ke"), ([], "site.key", "psk_dhe_ke"),
                                                     (["--security=key,forward-secrecy"], None, "psk_dhe_ke")])
def test_only_the_default_key_gives_up_forward_secrecy(network, scenes, options, key_file, mode):
    hosts = network.host(), network.host()
    env = settings(hosts[0], *options)
    if key_file:
        env["WEFT_KEY_FILE"] = str(shutil.copy(env["WEFT_KEY_FILE"], network.directory / key_file))
    sniffer = hosts[1].start(sys.executable, "-c", SNIFFER)
    sniffer.expect("ready")
    assert hosts[0].run(*mpirun(hosts, scenes, 1), env=env).stdout.count("done") == 2
    assert sniffer.wait() == 0 and sniffer.stdout.split() == ["ready", mode]
