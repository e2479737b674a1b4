# SPDX-License-Identifier: Apache-2.0
"""Checks virtual time itself. The tests that use it have a mark of their own."""
import os
import subprocess
import sys

import pytest

from harness import BUILD, HAS_OTHER_USERS, SOURCE

pytestmark = [pytest.mark.ci, pytest.mark.skipif(not HAS_OTHER_USERS, reason="virtual time needs root")]
HERE = SOURCE / "tests/system"


def run(*command, status=0, **env):
    done = subprocess.run(command, env={**os.environ, **env}, text=True, capture_output=True)
    if done.returncode == 77:
        pytest.skip(done.stdout)
    assert done.returncode == status, done.stdout + done.stderr
    return done


def python(code, **keywords):
    imports = "import ctypes, os, select, signal, subprocess, threading, time\n"
    return run(HERE / "virtual/run", BUILD, sys.executable, "-c", imports + code, **keywords)


@pytest.mark.parametrize("wait", [
    "time.sleep(3600)", "select.select([], [], [], 3600)", "select.poll().poll(3600_000)", "select.epoll().poll(3600)",
    "threading.Event().wait(3600)", "signal.sigtimedwait([signal.SIGUSR1], 3600)",
    "signal.signal(signal.SIGALRM, lambda *_: 0); signal.alarm(3600); signal.pause()",
    "subprocess.run(['env', '-i', 'timeout', '3600', 'sleep', '7200'])",
    "c = ctypes.CDLL(None); fd = c.timerfd_create(1, 0); "
    "c.timerfd_settime(fd, 0, (ctypes.c_long * 4)(0, 0, 3600), None); os.read(fd, 8)"])
def test_each_kind_of_wait_takes_its_time_on_both_clocks(wait):
    done = python(f"a, b = time.monotonic(), time.time(); {wait}; print(time.monotonic() - a, time.time() - b)")
    assert [round(float(seconds) / 60) for seconds in done.stdout.split()] == [60, 60]


def test_a_starved_host_pays_for_its_cpu_time_and_another_does_not():
    done = python("""
from pathlib import Path
from harness import Host
from virtual_time import starved
hosts = [Host(name, Path("/run/tmp")) for name in "ab"]
work = "import time\\nwhile time.process_time() < 0.1: pass\\ntime.sleep(0.001); print(time.monotonic())"
with starved(hosts[:1], 0.0001):
    began = time.monotonic()
    for process in [host.start("/usr/bin/python3", "-c", work) for host in hosts]:
        process.popen.wait()
        print(float(process.stdout) - began)
""")
    slow, fast = map(float, done.stdout.split())
    assert slow > 900 and 0.09 < fast < 100


def test_it_stops_instead_of_passing_a_thread_that_could_run():
    done = python("""
if os.fork() == 0:
    sched_setattr = {"x86_64": 314, "aarch64": 274}[os.uname().machine]
    assert ctypes.CDLL(None).syscall(sched_setattr, 0, (ctypes.c_uint * 12)(48, os.SCHED_OTHER), 0) == 0
    while True: pass
time.sleep(60)
print("passed")
""", status=125)
    assert "could pass thread" in done.stderr and not done.stdout


@pytest.mark.parametrize("code", ["while True: pass", "signal.pause()", "while True: time.sleep(1)"])
def test_an_endless_program_is_ended(code):
    assert "has reached" in python(code, status=125, WEFT_VIRTUAL_LIMIT_SECONDS="1").stderr


def test_a_cluster_runs_through_an_outage_of_minutes():
    run(HERE / "run", "--virtual", BUILD, HERE / "test_long_timers.py", "-k", "returns and 3")
