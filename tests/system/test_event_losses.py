# SPDX-License-Identifier: Apache-2.0
"""Events are delivered or reported as lost, also with a slow clock, a failing disk or an absent weftd."""
import json
import signal
import struct
import subprocess
import time
from pathlib import Path

import pytest

from clock_helpers import SteppedClock
from cluster import await_states
from harness import BUILD, eventually
from sync_helpers import trace_syncs
from tracing_helpers import ALL

TIMEOUT = "--timeout", "60s"
PORT_PROGRAM = BUILD / "apps/bindings/foundation/c_src/weft-foundation-port"
UNSENT_MAX = 16  # TASK_EVENTS_MAX


def start(host, *options, **keywords):
    member = host.weftd("--founders", 1, *options, **keywords)
    member.expect("is serving")
    return member


def events(host, *arguments):
    output = host.run("weft", "events", *arguments, "--json", check=False).stdout
    return [json.loads(line) for line in output.splitlines()]


def port_request(*strings):
    """A request to Foundation's port program (apps/bindings/foundation/c_src/bridge.h)."""
    body = b"".join(struct.pack(">I", len(string)) + string.encode() + b"\0" for string in strings)
    return struct.pack(">I", len(body)) + body


def test_foundation_gets_the_events_of_a_host_with_a_slow_clock(host, scratch):
    clock = SteppedClock(host.directory)
    clock.step(host, -600)
    start(host, env=clock.env(host))
    replies = scratch / "replies"
    port = host.start("sh", "-c", 'exec "$0" "" "" >"$1"', PORT_PROGRAM, replies, stdin=subprocess.PIPE)
    port.popen.stdin.write(port_request("1", "watch_events", "0", "foundation.*", str(time.time_ns())))
    port.popen.stdin.flush()
    eventually(lambda: replies.exists() and b"ok" in replies.read_bytes(), "the subscription")
    host.run("weft", "events", "emit", "foundation.job", "behind the times", *TIMEOUT, env=clock.env(host))
    eventually(lambda: b"behind the times" in replies.read_bytes(), "the event")
    port.popen.stdin.close()


@pytest.mark.full
@pytest.mark.parametrize("fails", [False, True], ids=["synced", "sync fails"])
def test_a_shutdown_is_clean_only_if_all_events_are_synced(host, program, scratch, fails):
    tail = "tail", "job", "--cursor", "cursor", "--from-start", "--count", 1
    member = start(host, "--event-dir", "events")
    host.run("weft", "events", "emit", "job", "before", *TIMEOUT)
    assert events(host, *tail)[0]["data"] == "before"
    host.run(program("spans"), "flush", 3, "unsynced", env=ALL)
    tracer = trace_syncs(host, member, scratch / "events", *["--inject=fsync:error=EIO"] * fails)
    member.stop()
    tracer.expect("spans.log>")
    start(host, "--event-dir", "events")
    host.run("weft", "events", "emit", "job", "after", *TIMEOUT)
    assert [event.get("data") for event in events(host, *tail)] == [None] * fails + ["after"]


@pytest.mark.full
def test_a_shutdown_during_a_sync_is_clean(host, program, scratch):
    tail = "tail", "job", "--cursor", "cursor", "--from-start", "--count", 1
    member = start(host, "--event-dir", "events")
    host.run("weft", "events", "emit", "job", "before", *TIMEOUT)
    assert events(host, *tail)[0]["data"] == "before"
    tracer = trace_syncs(host, member, scratch / "events", "--inject=fsync:delay_exit=2s:when=1")
    flusher = host.start(program("event_user"), "other", 1, 16)
    tracer.expect("fsync")
    flusher.stop(signal.SIGKILL)
    assert member.stop() == 0
    start(host, "--event-dir", "events")
    host.run("weft", "events", "emit", "job", "after", *TIMEOUT)
    assert [event.get("data") for event in events(host, *tail)] == ["after"]


@pytest.mark.full
@pytest.mark.parametrize("returns", [True, False], ids=["weftd returns", "the worker ends first"])
def test_a_work_queue_reports_the_events_that_it_drops(host, scratch, returns):
    count = UNSENT_MAX + 8
    member = start(host, "--data-dir", "data")
    # The first task succeeds, since its reply tells the submitter of the slots.
    worker = host.start("weft", "work", "serve", "q", "--slots", count + 1, "--", "sh", "-c", """
        n=$(cat)
        [ $n = 0 ] && exit
        [ $n = 1 ] && echo $$ >pid
        echo >>started
        until [ -e go ]; do [ $n = 1 ] && [ -e killed ] && exit; sleep 0.2; done
        exit 1""")
    worker.expect("serving q")
    host.start("sh", "-c", f"seq 0 {count + 1} | weft work submit q --lines --fast --retry-delay 1h")
    eventually(lambda: (scratch / "started").exists() and (scratch / "started").stat().st_size > count, "all tasks")
    member.stop(signal.SIGKILL)
    # Once the worker has reaped the second task, it has also seen weftd's end, and hands it no more events.
    (scratch / "killed").touch()
    eventually(lambda: not Path("/proc", (scratch / "pid").read_text().strip()).exists(), "the worker's next turn")
    (scratch / "go").touch()
    eventually(lambda: worker.stderr.count("exit status 1") == count, "all failures")
    if returns:
        start(host, "--data-dir", "data")
        report, = eventually(lambda: events(host, "query", "work.dropped"), "the report")
        assert report["data"] == "queue q dropped 8 events"
        assert len(events(host, "query", "work.failed")) == UNSENT_MAX
    else:
        worker.stop()
        assert f"queue q: {count} events are lost" in worker.stderr


@pytest.mark.full
def test_a_restart_before_the_first_contact_is_a_gap_but_a_new_host_is_not(cluster, network):
    first, second = cluster.up(2, voters=1)
    network.block((first, second))
    await_states([first], {"h1": "alive", "h2": "dead"})
    reader = first.start("weft", "events", "tail", "job", "--json")
    eventually(lambda: first.run("weft", "events", "emit", "job", *TIMEOUT) and reader.stdout, "it has subscribed")
    second.run("weft", "events", "emit", "job", "unread", *TIMEOUT)
    cluster.kill(second)
    cluster.start(second)
    network.block()
    for host in second, cluster.join():
        host.await_cluster()
        host.run("weft", "events", "emit", "job", f"from {host.name}", *TIMEOUT)
        reader.expect(f"from {host.name}")
    lines = reader.stdout.split("\n")[:-1]
    assert [event["host"] for event in map(json.loads, lines) if event.get("gap")] == ["h2"]


def set_rules(host, rules):
    host.run("weft", "config", "set", "-n", "weft", "events/rules", json.dumps(rules), *TIMEOUT)


def fail_login(host):
    return host.run("weft", "events", "emit", "login.failed", *TIMEOUT).stdout.strip()


@pytest.mark.parametrize("count", [1, pytest.param(3, marks=pytest.mark.full)])
def test_partial_matches_outlast_a_change_of_leader_or_of_other_rules(cluster, count):
    """A single host succeeds itself."""
    hosts = cluster.up(count, "--event-dir", "events", voters=1) if count == 1 else cluster.up(count)
    rules = {"many": {"type": "login.failed", "count": 3, "within": "1h", "emit": "alarm"}}
    set_rules(hosts[0], rules)
    leader = cluster.leader()
    leader.member.expect("applies 1 event rule")
    host = next((each for each in hosts if each is not leader), leader)

    def alarms():
        return [alarm["parent"] for alarm in events(host, "query", "alarm")]

    def gaps():
        return [json.loads(gap["data"])["reason"] for gap in events(host, "query", "weft.rules.gap")]

    failures = [fail_login(host) for _ in range(5)]
    eventually(lambda: alarms() == [failures[2]], "the first alarm")
    cluster.kill(leader)
    if count == 1:
        cluster.start(leader)
    eventually(lambda: "leader" in gaps(), "the takeover")
    eventually(lambda: host.run("weft", "events", "query", "login.failed", check=False).stdout, "the events")
    failures += [fail_login(host) for _ in range(5)]
    eventually(lambda: failures[8] in alarms(), "two more alarms")
    assert alarms() == [failures[2]] * (count == 1) + [failures[5], failures[8]]
    set_rules(host, {**rules, "other": {"type": "other", "count": 1, "within": "1s", "emit": "other.alarm"}})
    eventually(lambda: "rules" in gaps(), "the change")
    failures += [fail_login(host) for _ in range(2)]
    eventually(lambda: failures[11] in alarms(), "the last alarm")
