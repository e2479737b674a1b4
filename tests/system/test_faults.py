# SPDX-License-Identifier: Apache-2.0
"""All workloads at once on a real cluster, under combined faults (docs/internals/testing.md)."""
import itertools
import os
import shutil
import time
import warnings

import pytest

from clock_helpers import SteppedClock
from faults.cache import Cache
from faults.nemesis import Nemesis, schedule
from faults.recording import Recording
from faults.workloads import WORKLOADS, Lock, Singleton, settled
from rack import RACK_SIZE

pytestmark = pytest.mark.ci


def await_progress(workloads):
    before = {workload: workload.progress() for workload in workloads}
    return settled(lambda: (f"{workload.name} is stuck at {counts}" for workload, counts in before.items()
                            if any(old == new for old, new in zip(counts, workload.progress()))))


@pytest.fixture
def kept_logs(scratch):
    yield
    if target := os.environ.get("WEFT_FAULTS_LOGS"):
        shutil.copytree(scratch, target, ignore=shutil.ignore_patterns("*-data"), dirs_exist_ok=True)


def check_guarantees(cluster, program, count, seconds, workers):
    seed = int(os.environ.get("WEFT_TEST_SEED") or str(seconds), 0)
    chosen = os.environ.get("WEFT_FAULTS", "").split()
    print(f"WEFT_TEST_SEED={seed}")
    if Singleton not in WORKLOADS:
        warnings.warn("the singleton workload is left out: it needs root")
    client = program("history_client")
    cluster.create(count, "--data-workers", workers, mirrors=2, security="tls",
                   host_options={f"h{n}": ("--cache-dir", f"h{n}-cache") for n in range(1, count + 1)})
    recording = Recording(cluster, client)
    recording.clock = SteppedClock(cluster.directory)
    for host in cluster.hosts:
        cluster.start(host, env=recording.clock.env(host))
    cluster.await_ready()
    workloads = [*(kind(cluster, client) for kind in (*WORKLOADS, Cache)), recording]
    for workload in workloads:
        workload.start()
    assert not await_progress(workloads)

    nemesis = Nemesis(cluster, seed, {one.name: one.holder for one in workloads if isinstance(one, Lock)}, recording)
    rounds = itertools.cycle(chosen) if chosen else schedule(seed)
    end = time.monotonic() + float(os.environ.get("WEFT_FAULTS_SECONDS", seconds))
    while time.monotonic() < end:
        nemesis.run(next(rounds))
        for workload in workloads:
            workload.check_round()
    for host in cluster.hosts:
        nemesis.await_healthy(host)

    violations = await_progress(workloads)
    for workload in workloads:
        print(f"{workload.name}: {sum(workload.progress())} successes")
        violations += (f"{workload.name}: {text}" for text in itertools.islice(workload.check(), 10))
    assert not violations, "\n".join([f"with WEFT_TEST_SEED={seed}", *violations])


@pytest.mark.parametrize("seconds, workers", [pytest.param(30, 1, id="short"),
                                              pytest.param(600, 1, id="long", marks=pytest.mark.full),
                                              pytest.param(180, 3, id="three-workers", marks=pytest.mark.full)])
def test_guarantees_hold_under_faults(cluster, program, kept_logs, seconds, workers):
    check_guarantees(cluster, program, 5, seconds, workers)


@pytest.mark.virtual
def test_guarantees_hold_on_a_rack(rack, program, kept_logs):
    check_guarantees(rack, program, RACK_SIZE, 60, 1)
