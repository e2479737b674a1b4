# SPDX-License-Identifier: Apache-2.0
"""Describes the build and the machine that a result comes from."""
import datetime
import os
import platform
import re
import shutil
import subprocess
from pathlib import Path

from .rows import Result

PACKAGES = ("openssl", "nats-server", "etcd-server", "openmpi-bin", "mpich", "libucx0", "libzmq5", "libgrpc-dev",
            "dpdk-dev", "erlang-base")
MEASURED_FILES = ".", ":!docs", ":!*.md", ":!perf/results"


def cmake_setting(build: Path, name: str) -> str:
    found = re.search(rf"^{name}:\w+=(.*)", (build / "CMakeCache.txt").read_text(), re.MULTILINE)
    return found[1] if found else ""


def output_of(*command: str) -> str:
    """Empty if the program is missing."""
    return subprocess.run(command, capture_output=True, text=True).stdout.strip() if shutil.which(command[0]) else ""


def describe_commit(build: Path) -> str:
    """The last one that changed code, so that a rerun after committing the results names the same one."""
    git = "git", "--no-optional-locks", "-C", cmake_setting(build, "CMAKE_HOME_DIRECTORY")
    commit = output_of(*git, "log", "-1", "--format=%H", "--", *MEASURED_FILES)[:8] or "unknown"
    return commit + "-dirty" * bool(output_of(*git, "status", "--porcelain", "-uno", "--", *MEASURED_FILES))


def describe_machine() -> str:
    cpuinfo = Path("/proc/cpuinfo").read_text()
    model, flags = re.search(r"model name\s*: (.*)", cpuinfo), cpuinfo.split()
    return (f"{'a virtual' if 'hypervisor' in flags else 'a'} machine with {len(os.sched_getaffinity(0))} CPUs "
            f"({model[1] if model else os.uname().machine}{', no VAES' * ('aes' in flags and 'vaes' not in flags)}), "
            f"{platform.freedesktop_os_release()['PRETTY_NAME']} and Linux {os.uname().release.split('-')[0]}")


def new_result(build: Path, is_smoke: bool) -> Result:
    listed = output_of("dpkg-query", "-W", "-f", "${Package} ${source:Upstream-Version}\n", *PACKAGES)
    return Result(describe_commit(build), str(datetime.date.today()), cmake_setting(build, "CMAKE_BUILD_TYPE").lower(),
                  describe_machine(), ", ".join(re.findall(r"\S+ \d[\d.]*", listed)), is_smoke)
