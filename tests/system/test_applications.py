# SPDX-License-Identifier: Apache-2.0
"""Whole applications, alone and together (docs/guide/applications.md). `perf/run applications` reads their figures."""
import os
import time

import pytest

from applications import APPLICATIONS, Load, Model, await_operations, latencies_us
from harness import HAS_OTHER_USERS, SOURCE, compile_c
from rack import RACK_SIZE

pytestmark = pytest.mark.ci
PAUSE_MS = int(os.environ.get("WEFT_APPLICATIONS_PAUSE_MS", 100))
OUTAGE_S = 6  # longer than the grace time
STOCK_LIMITS = "prlimit", "--nofile=1024:4096", f"--memlock={8 << 20}"
NOBODY = ("setpriv", "--reuid=65534", "--regid=65534", "--clear-groups",
          "--inh-caps=+dac_read_search", "--ambient-caps=+dac_read_search")  # the build may be in a private directory


@pytest.fixture(scope="module")
def user_env(program):
    """The programs are compiled here, so that the build may be that of another release."""
    library = program("stock_buffers", "-shared", "-fPIC")
    for kind in APPLICATIONS:
        compile_c(SOURCE / f"apps/examples/applications/{kind.name}.c", library.with_name(kind.name), "-O2",
                  "-lweft-cache", "-lweft-job")
    return library.parent, {"LD_PRELOAD": str(library)}


def start_as_ordinary_user(rack, count, full_hosts, user_env):
    directory, variables = user_env
    options = {f"h{index % count + 1}": Model.FULL_HOST for index in full_hosts}
    for host in rack.create(count, security="enrolled", host_options=options):
        host.env.update(variables, PATH=f"{directory}:{host.env['PATH']}", HOME=str(host.directory))
        host.wrapper = STOCK_LIMITS + NOBODY * HAS_OTHER_USERS
    return rack.start_all()


def run(rack, applications, victims, record_property):
    """The victims' weftd is down while the applications start. Later they are cut off."""
    def counts():
        return {user: len(latencies_us(user)) for each in applications for user in each.users}

    for host in victims:
        rack.kill(host)
    for application in applications:
        application.start()
    for host in victims:
        rack.start(host)
    rack.await_ready()

    began, earlier = time.monotonic(), counts()
    cpu_before = {each: each.usage()[0] for each in applications}
    with rack.cut_off(victims):
        time.sleep(OUTAGE_S)
    for application in applications:
        application.disturb()
    for user, count in counts().items():
        await_operations([user], count + 1)
    for each in applications:
        if not (times := sorted(value for user in each.users for value in latencies_us(user)[earlier[user]:])):
            continue  # its users have failed, which finish reports
        cpu_s, peak_mib = each.usage()
        figures = {"rate": len(times) / (time.monotonic() - began), "p50": times[len(times) // 2] / 1000,
                   "p99": times[len(times) * 99 // 100] / 1000, "cpu": (cpu_s - cpu_before[each]) * 1000 / len(times),
                   "memory": peak_mib}
        print(f"\n{each.name}:", *(f"{key} {value:.4g}" for key, value in figures.items()))
        for key, value in figures.items():
            record_property(f"{each.name} {key}", value)

    violations = [f"{each.name}: {text}" for each in applications for text in each.finish()]
    assert not violations, "\n".join(violations)
    assert rack.running() == rack.hosts


@pytest.mark.parametrize("kinds", [*(pytest.param([kind], id=kind.name) for kind in APPLICATIONS),
                                   pytest.param(APPLICATIONS, id="together")])
def test_on_five_hosts(rack, user_env, record_property, kinds):
    *hosts, victim = start_as_ordinary_user(rack, 5, (0, 1), user_env)
    run(rack, [kind(hosts, Load(PAUSE_MS, timeout_ms=5000)) for kind in kinds], [victim], record_property)


def test_a_follower_may_start_late_and_have_several_publishers(host, user_env):
    feed = user_env[0] / "feed"
    await_operations([host.start(feed, "publish", 0, 20)], 1)
    follower = host.start(feed, "follow")
    await_operations([follower], 1)
    await_operations([host.start(feed, "publish", 1, 20)], 50)
    assert follower.stop() == 0, follower.stdout


@pytest.mark.virtual
def test_on_a_rack(rack, user_env, record_property):
    """The applications run on the mirrors, and the other hosts that do not vote fail."""
    mirrors = start_as_ordinary_user(rack, RACK_SIZE, (-1, -2), user_env)[:15:-1]
    victims = [host for host in rack.with_role("learner", "client") if host not in mirrors][:12]
    run(rack, [kind(mirrors, Load(500, timeout_ms=3000)) for kind in APPLICATIONS], victims, record_property)
