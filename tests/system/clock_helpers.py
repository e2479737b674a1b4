# SPDX-License-Identifier: Apache-2.0
"""Steps the wall clock of chosen processes, which leaves the machine's alone."""
import struct
import subprocess

from harness import SOURCE


class SteppedClock:
    def __init__(self, directory):
        self.directory, self.library = directory, directory / "stepped_clock.so"
        subprocess.run(["cc", "-shared", "-fPIC", "-D_GNU_SOURCE", "-o", self.library,
                        SOURCE / "tests/system/programs/stepped_clock.c"], check=True)

    def file(self, host):
        path = self.directory / f"{host.name}.clock"
        if not path.exists():
            path.write_bytes(bytes(8))
        return path

    def env(self, host):
        """For a process that is to see the host's steps."""
        return {"LD_PRELOAD": str(self.library), "STEPPED_CLOCK": str(self.file(host)),
                "ASAN_OPTIONS": "verify_asan_link_order=0"}

    def step(self, host, seconds):
        """Sets how far its clock is from the true time."""
        with self.file(host).open("r+b") as file:
            file.write(struct.pack("q", seconds))
