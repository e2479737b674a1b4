# SPDX-License-Identifier: Apache-2.0
"""Events (docs/observe/events.md), through `weft events` and the library."""
import json
import os
import signal
import subprocess

import pytest

from clock_helpers import SteppedClock
from cluster import await_states
from harness import SOURCE, eventually
from sync_helpers import trace_syncs
from tracing_helpers import ALL

USER = 65534
AS_USER = ("setpriv", f"--reuid={USER}", f"--regid={USER}", "--clear-groups", "--inh-caps=+dac_override",
           "--ambient-caps=+dac_override", "env", "WEFT_ALLOWED_UIDS=0")
TIMEOUT = "--timeout", "60s"


def parse(text):
    return [json.loads(line) for line in text[:text.rfind("\n") + 1].splitlines()]


def emit(host, *arguments, **options):
    return host.run("weft", "events", "emit", *arguments, *TIMEOUT, **options).stdout.strip()


def query(host, *arguments):
    done = host.run("weft", "events", "query", "--json", "--limit", 0, *arguments, *TIMEOUT, check=False)
    assert done.returncode in (0, 6), done
    return parse(done.stdout)


def complete(host, *arguments, user=()):
    """None if a host is missing, as one is for a moment after a stall."""
    done = host.run(*user, "weft", "events", *arguments, "--json", *TIMEOUT, check=False)
    return parse(done.stdout) if done.returncode == 0 else None


def field(events, name="data"):
    return [event.get(name) for event in events]


def tail(host, *arguments):
    """The next events from the cursor in the file, which is new the first time."""
    return parse(host.run("weft", "events", "tail", "--json", "--cursor", "cursor", "--from-start", *arguments).stdout)


def start(host, *options):
    host.options = options or host.options
    host.member = host.weftd(*host.options)
    host.member.expect("is serving")


def test_queries_select_by_type_time_and_correlation(host):
    start(host, "--founders", 1)
    emit(host, "order.placed", "a", "-c", "one")
    emit(host, "order.paid", "--lines", "-c", "two", input="b\r\nc\n" + "d")
    emit(host, "orders", "e", "-c", "one")
    events = query(host, "order*")
    assert field(events) == list("abcde") and len(set(field(events, "id"))) == 5
    assert field(query(host, "order.*,!order.paid")) == ["a"]
    assert field(query(host, "!weft.*,!order.*")) == ["e"]
    assert field(query(host, "-c", "one")) == ["a", "e"]
    assert field(query(host, "order*", "--limit", 3)) == list("cde")
    assert field(query(host, "order*", "--since", events[1]["time"], "--until", events[4]["time"][:-1] + "999Z",
                       "-c", "one")) == ["e"]
    assert field(query(host, "order*", "--until", events[1]["time"], "-c", "one")) == ["a"]
    for verb in ("emit", "weft.leader.elected"), ("emit", "a b"), ("query", "a*b"), ("chain", "xyz"):
        assert host.run("weft", "events", *verb, check=False).returncode == 2
    assert host.run("weft", "events", "chain", "1", *TIMEOUT, check=False).returncode == 3
    host.run("weft", "config", "set", "-n", "weft", "events/rules", "{bad: {count: 0}}", *TIMEOUT)
    eventually(lambda: any("count must be" in data for data in field(query(host, "weft.warning"))), "a warning")


def test_payloads_stay_text(host):
    start(host, "--founders", 1)
    text = "\"<b>'\\\n\x1b[2J\u009b\u202eé"
    emit(host, "odd", text, "-c", text)
    emit(host, "odd", "-", input=b"\xff\0", text=False)
    first, second = query(host, "odd")
    assert first["data"] == first["correlation"] == text and second["data_hex"] == "ff00"
    first, second = host.run("weft", "events", "query", "odd", *TIMEOUT).stdout.splitlines()
    assert first.count(r'''"<b>'\\\n\x1b[2J\xc2\x9b\xe2\x80\xaeé''') == 2 and second.endswith(r"\xff\x00")


def test_what_was_accepted_outlives_the_program_and_a_batch_is_all_or_nothing(host, program):
    start(host, "--founders", 1)
    for end, count, size in ("exit", 1, 16), ("kill", 5000, 16), ("kill", 1, 30000), ("exit", 200, 30000):
        kind = f"{end}.{count}"
        done = host.run(program("event_user"), kind, count, size, end, check=False)
        assert not done.stderr
        eventually(lambda: [int(data) for data in field(query(host, kind))] == list(range(count)), kind)
    assert "type must be" in host.run(program("event_user"), "half", 1, 16, "batch", "no good", check=False).stderr
    assert not query(host, "half")


def test_a_subscriber_resumes_or_is_told_of_the_gap(host, program):
    start(host, "--founders", 1, "--event-memory", "8MiB")
    emit(host, "job", "--lines", input="a\nb\nc\n")
    assert field(tail(host, "job", "--count", 2)) == ["a", "b"]
    host.run(program("event_user"), "weft.span", 2000, 4000)
    assert field(tail(host, "job", "--count", 1)) == ["c"]  # spans displace only spans
    host.run(program("event_user"), "job", 2000, 4000)
    gap, event = tail(host, "job", "--count", 1)
    assert gap["gap"] and gap["host"] == host.name and int(event["data"]) > 900
    assert int(tail(host, "job", "--count", 1)[0]["data"]) == int(event["data"]) + 1
    assert query(host, "weft.member.started")


def test_spans_that_were_dropped_earlier_hide_no_gap(host, program):
    start(host, "--founders", 1, "--event-memory", "8MiB")
    host.run(program("event_user"), "job", 900, 4000)
    host.run(program("event_user"), "weft.span", 1000, 4000)
    output = host.start("weft", "events", "tail", "--json", "--from-start", "--count", 400, "job,weft.span",
                        stdout=subprocess.PIPE).popen.stdout
    assert json.loads(output.readline())["type"] == "job"  # the full pipe now holds it up
    host.run(program("event_user"), "job", 600, 4000)
    assert any(field(parse(output.read().decode()), "gap"))


def test_warnings_are_events_at_any_log_level(host):
    settings = host.directory / "weftd.yaml"
    settings.write_text("log: error\n")
    daemon = host.weftd("--founders", 1, "--config", settings)
    host.await_cluster()
    settings.write_text("log: error\nevent_memory: 8MiB\n")
    daemon.popen.send_signal(signal.SIGHUP)
    eventually(lambda: any("needs a restart" in data for data in field(query(host, "weft.warning"))), "a warning")
    assert "needs a restart" not in daemon.stderr


def test_events_on_disk_survive_restarts(host):
    start(host, "--founders", 1, "--event-dir", "events")
    emit(host, "job", "--lines", input="a\nb\n")
    assert field(tail(host, "job", "--count", 1)) == ["a"]
    assert host.member.stop() == 0
    start(host)
    emit(host, "job", "c")
    assert field(tail(host, "job", "--count", 2)) == ["b", "c"]
    emit(host, "job", "d")
    host.member.stop(signal.SIGKILL)
    with (host.directory / "events/application.log").open("ab") as log:
        log.write(b"a torn write")
    start(host)
    host.member.expect("damaged events are cut off")
    emit(host, "job", "e")
    assert field(query(host, "job")) == list("abcde")
    assert field(tail(host, "job", "--count", 2)) == [None, "d", "e"]  # a gap: what was not flushed may be lost
    assert "is in use" in host.run("weftd", "--name", "other", *host.options, check=False).stderr


def test_damage_costs_only_its_events_and_is_reported(host):
    start(host, "--founders", 1, "--event-dir", "events")
    for data in "first", "second", "third", "fourth":
        emit(host, "job", data)
    assert field(tail(host, "job", "--count", 1)) == ["first"]
    assert host.member.stop() == 0
    log = host.directory / "events/application.log"
    log.write_bytes(log.read_bytes().replace(b"second", b"xxxxxx").replace(b"fourth", b"xxxxxx"))
    start(host)
    host.member.expect("damaged bytes")
    emit(host, "job", "fifth")
    seen = field(tail(host, "job", "--count", 2))
    assert None in seen and [data for data in seen if data] == ["third", "fifth"]


@pytest.mark.parametrize("is_emptied", [True, False])
def test_damage_just_before_a_clean_shutdown_is_reported(host, is_emptied):
    start(host, "--founders", 1, "--event-dir", "events")
    emit(host, "job", "first")
    assert field(tail(host, "job", "--count", 1)) == ["first"]
    assert host.member.stop() == 0
    log = host.directory / "events" / ("application.log" if is_emptied else "weft.log")
    data = log.read_bytes()
    log.write_bytes(b"" if is_emptied else data[:-60] + b"xxxx" + data[-56:])  # the mark of the shutdown has 56 bytes
    start(host)
    emit(host, "job", "second")
    assert field(tail(host, "job", "--count", 1)) == [None, "second"]


def test_a_released_file_opens_on_a_full_disk_and_is_migrated_later(host):
    disk = host.directory / "disk"
    host.run("mount", "--mkdir", "-t", "tmpfs", "-o", "size=4k", "none", disk)
    host.run("cp", SOURCE / "tests/core_services/events/golden-1.log", disk / "application.log")
    start(host, "--founders", 1, "--event-dir", disk)
    stored = field(query(host, "order.*"), "id")
    assert len(stored) == 2 and host.member.stop() == 0
    start(host)
    host.member.expect("cannot write events")
    host.run("mount", "--options-mode=ignore", "-o", "remount,size=16m", disk)
    host.member.expect(f"writes events to {disk} again")
    stored += emit(host, "order.sent"), emit(host, "order.sent")
    host.member.stop(signal.SIGKILL)
    start(host)
    assert field(query(host, "order.*"), "id") == stored and "damaged" not in host.member.stderr
    assert host.run("head", "-c", 8, disk / "application.log").stdout == "WFTEVTS\2"


def test_a_rule_keeps_its_oldest_events_and_raises_a_problem_at_its_limit(host, program):
    start(host, "--founders", 1)
    rules = {"undo": {"type": "paid", "followed_by": "refunded", "within": "1h", "emit": "alarm.undo"}}
    host.run("weft", "config", "set", "-n", "weft", "events/rules", json.dumps(rules), *TIMEOUT)
    host.member.expect("applies 1 event rule")
    oldest = emit(host, "paid")
    host.run(program("event_user"), "paid", 262200, 16)
    eventually(lambda: "may miss matches" in host.run("weft", "stats", "--json", "weft_problem", check=False).stdout)
    assert query(host, "weft.rules.gap", "-c", "undo")
    emit(host, "refunded")
    assert oldest in json.dumps(eventually(lambda: query(host, "alarm.undo")))


@pytest.mark.parametrize("step", [86400, -86400])
def test_a_clock_that_was_wrong_affects_neither_order_nor_queries(host, step):
    clock = SteppedClock(host.directory)
    host.env.update(clock.env(host))
    clock.step(host, 0)
    start(host, "--founders", 1, "--event-dir", "events")
    emitted = [emit(host, "job")]
    for seconds in step, 0:
        clock.step(host, seconds)
        emitted.append(emit(host, "job"))
    for _ in range(2):
        assert field(query(host, "job"), "id") == field(query(host, "job", "--since", "10m"), "id") == emitted
        host.member.stop(signal.SIGKILL)
        start(host, "--founders", 1, "--event-dir", "events")
    assert len(query(host, "weft.clock.stepped")) == 2


@pytest.mark.parametrize("step, is_fixed_while_down", [(86400, False), (-86400, True)])
def test_a_restart_while_the_clock_is_wrong_affects_neither_order_nor_queries(host, scratch, step, is_fixed_while_down):
    clock = SteppedClock(host.directory)
    host.env.update(clock.env(host))
    of_another_boot = bytes.fromhex((SOURCE / "tests/system/event-clock-v1.hex").read_text())
    (scratch / "events").mkdir()
    (scratch / "events/clock").write_bytes(of_another_boot)
    start(host, "--founders", 1, "--event-dir", "events")
    saved = (scratch / "events/clock").read_bytes()
    assert saved != of_another_boot and (saved[:8], len(saved)) == (of_another_boot[:8], len(of_another_boot))
    emitted = [emit(host, "job")]
    clock.step(host, step)
    emitted.append(emit(host, "job"))
    for seconds in 0 if is_fixed_while_down else step, 0:
        host.member.stop(signal.SIGKILL)
        clock.step(host, seconds)
        start(host, "--founders", 1, "--event-dir", "events")
        emitted.append(emit(host, "job"))
        clock.step(host, 0)
        assert field(query(host, "job"), "id") == field(query(host, "job", "--since", "10m"), "id") == emitted


@pytest.mark.parametrize("step", [86400, -86400])
@pytest.mark.parametrize("steps_again", [False, True], ids=["step was wrong", "boot is wrong"])
def test_a_reboot_that_undoes_a_step_affects_neither_order_nor_queries(host, scratch, step, steps_again):
    clock = SteppedClock(host.directory)
    host.env.update(clock.env(host))
    start(host, "--founders", 1, "--event-dir", "events")
    emitted = [emit(host, "job")]
    clock.step(host, step)
    emitted.append(emit(host, "job"))
    for is_reboot in True, False, True:
        host.member.stop(signal.SIGKILL)
        if is_reboot:
            (scratch / "events/clock").unlink()
            clock.step(host, 0)
        start(host, "--founders", 1, "--event-dir", "events")
        for seconds in [0, step][:1 + steps_again]:
            clock.step(host, seconds)
            emitted.append(emit(host, "job"))
        assert field(query(host, "job"), "id") == field(query(host, "job", "--since", "10m"), "id") == emitted


def test_a_subscription_starts_at_the_present_after_the_clock_was_ahead(host):
    clock = SteppedClock(host.directory)
    host.weftd("--founders", 1, env=clock.env(host))
    host.await_cluster()
    clock.step(host, 86400)
    emit(host, "job", "old")
    clock.step(host, 0)
    emit(host, "job", "old")
    reader = host.start("weft", "events", "tail", "job", "--count", 1)
    eventually(lambda: emit(host, "job", "new") and reader.popen.poll() is not None)
    assert reader.stdout.split()[-1] == "new"


def test_a_subscription_misses_nothing_of_an_unreachable_host_with_a_slow_clock(cluster, network):
    clock = SteppedClock(cluster.directory)
    first, slow = cluster.create(2, voters=1)
    clock.step(slow, -600)
    cluster.start(first)
    cluster.start(slow, env=clock.env(slow))
    cluster.await_ready()
    network.block((first, slow))
    await_states([first], {"h1": "alive", "h2": "dead"})
    reader = first.start("weft", "events", "tail", "job", "--json")
    eventually(lambda: emit(first, "job", "local") and reader.stdout, "it has subscribed")
    emit(slow, "job", "new")
    network.block()
    eventually(lambda: "new" in field(parse(reader.stdout)))
    assert not any(event.get("gap") for event in parse(reader.stdout))


@pytest.mark.full
def test_a_flush_syncs_the_file_and_its_directory(host, scratch):
    start(host, "--founders", 1, "--event-dir", "events")
    tracer = host.start("strace", "--follow-forks", "--decode-fds=path", "--trace=fsync,fdatasync", "--output", "trace",
                        "--attach", host.member.pid)
    tracer.expect("attached")
    emit(host, "job")
    tracer.stop(signal.SIGINT)
    assert "/events>" in (scratch / "trace").read_text().partition("/application.log>")[2]


@pytest.mark.full
def test_a_rotated_file_is_synced_only_by_the_next_flush(host, program, scratch):
    start(host, "--founders", 1, "--event-dir", "events", "--event-memory", "8MiB")
    tracer = trace_syncs(host, host.member, scratch / "events")
    while not (scratch / "events/spans.old").exists():
        host.run(program("spans"), "flush", 3000, "many", env=ALL)
    assert "fsync" not in tracer.stderr
    emit(host, "job")
    tracer.expect("spans.old>")
    tracer.stop(signal.SIGINT)


@pytest.mark.full
def test_spans_do_not_wait_for_the_sync_of_another_program(host, program, scratch):
    start(host, "--founders", 1, "--event-dir", "events")
    tracer = trace_syncs(host, host.member, scratch / "events", "--inject=fsync:delay_exit=600s")
    flusher = host.start(program("event_user"), "job", 1, 16)
    tracer.expect("fsync")
    host.run(program("spans"), "flush", 3, "unsynced", env=ALL)
    assert (scratch / "events/spans.log").read_bytes().count(b"unsynced") >= 3
    tracer.stop(signal.SIGINT)
    assert flusher.wait() == 0


@pytest.mark.full
def test_a_failed_sync_fails_flushes_until_a_restart(host, program, scratch):
    def flush_fails():
        done = host.run(program("event_user"), "job", 1, 16, check=False)
        return done.returncode != 0 and "cannot be synced" in done.stderr

    start(host, "--founders", 1, "--event-dir", "events")
    tracer = trace_syncs(host, host.member, scratch / "events", "--inject=fsync:error=EIO")
    assert flush_fails()
    tracer.stop(signal.SIGINT)
    host.run(program("spans"), "flush", 3, "unsynced", env=ALL)
    assert flush_fails()
    host.member.stop(signal.SIGKILL)
    start(host)
    emit(host, "job")
    assert len(query(host, "job")) == 3


def test_a_full_disk_holds_up_nobody(host, program):
    disk = host.directory / "disk"
    host.run("mount", "--mkdir", "-t", "tmpfs", "-o", "size=256k", "none", disk)
    start(host, "--founders", 1, "--event-dir", disk)
    assert "only in memory" in host.run(program("event_user"), "job", 300, 4000, check=False).stderr
    host.member.expect("cannot write events")
    assert len(query(host, "job")) == 300
    host.run("mount", "--options-mode=ignore", "-o", "remount,size=16m", disk)
    host.member.expect(f"writes events to {disk} again")
    emit(host, "job")
    host.member.stop(signal.SIGKILL)
    start(host)
    assert len(query(host, "job")) == 301


def test_a_cluster_has_one_stream_of_events(cluster, program):
    hosts = cluster.up(3)
    follower = hosts[0].start("weft", "events", "tail", "--json", "--from-start", "load,weft.member.died")
    for host in hosts:
        host.run(program("event_user"), "load", 2000, 16)
    eventually(lambda: follower.stdout.count('"load"') >= 6000, "all events")
    for host in hosts:
        assert [int(e["data"]) for e in parse(follower.stdout) if e["host"] == host.name and e["type"] == "load"] \
            == list(range(2000))

    root = emit(hosts[0], "step", "root")
    middle = emit(hosts[1], "step", "middle", "-p", root)
    emit(hosts[1], "step", "sibling", "-p", root)
    left = emit(hosts[2], "step", "left", "-p", middle)
    emit(hosts[0], "step", "right", "-p", middle)
    emit(hosts[1], "step", "leaf", "-p", left)
    chain = eventually(lambda: complete(hosts[2], "chain", middle), "a chain from all hosts")
    assert field(chain) == ["root", "middle", "left", "leaf", "right"]

    rules = {"many": {"type": "login.failed", "count": 3, "within": "1h", "per": "correlation", "emit": "alarm.many"},
             "undo": {"type": "paid", "followed_by": "refunded", "within": "1h", "emit": "alarm.undo"}}
    hosts[1].run("weft", "config", "set", "-n", "weft", "events/rules", json.dumps(rules), *TIMEOUT)
    eventually(lambda: any("applies 2 event rules" in host.member.stderr for host in hosts), "the rules")

    def raise_alarms(user):
        last = [emit(host, "login.failed", "-c", user) for host in hosts][-1]
        emit(hosts[0], "paid")
        emit(hosts[1], "refunded")
        return [e for e in query(hosts[2], "alarm.*") if e["parent"] == last]
    users = (f"user{i}" for i in range(1000))
    alarm, = eventually(lambda: raise_alarms(next(users)), "an alarm")  # an election restarts the count
    assert alarm["source"] == "rule:many" and alarm["correlation"].startswith("user")
    eventually(lambda: query(hosts[0], "alarm.undo"), "the second alarm")
    parents = field(query(hosts[0], "alarm.*"), "parent")
    assert len(parents) == len(set(parents))

    change, = eventually(lambda: [each for each in query(hosts[0], "weft.config.changed")
                                  if "weft.enrollment/" not in each["data"]], "the change")
    assert change["host"] == "h2" and json.loads(change["data"])["key"] == "weft/events/rules"
    elections = eventually(lambda: complete(hosts[0], "query", "weft.leader.elected"), "an election")
    terms = [json.loads(data)["term"] for data in field(elections)]
    assert len(terms) == len(set(terms))
    service = hosts[1].start("weft", "registry", "register", "shop/till", "--", "sleep", "inf")
    eventually(lambda: query(hosts[0], "weft.service.added", "-c", "shop/till"), "the registration")
    service.kill()
    eventually(lambda: query(hosts[0], "weft.service.lost", "-c", "shop/till"), "its end")

    hosts[2].member.stop(signal.SIGKILL)
    eventually(lambda: "h3" in field(parse(follower.stdout)[6000:], "correlation"), "the death")
    done = hosts[0].run("weft", "events", "query", "step", *TIMEOUT, check=False)
    assert done.returncode == 6 and "host h3 is missing" in done.stderr and "root" in done.stdout
    cluster.start(hosts[2]).expect("is serving")
    emit(hosts[2], "load", "back")
    follower.expect("back")
    assert [event["host"] for event in parse(follower.stdout) if event.get("gap")] == ["h3"]


@pytest.mark.skipif(os.geteuid() != 0, reason="only root can be a second user")
def test_access_rules_cover_emitting_and_reading(cluster, network, program):
    (network.directory / "rules").write_text(f"""rules:
      - {{users: [{USER}], read: ["event:public.*"], write: ["event:mine"]}}
      - {{certificates: [h1], write: ["config:*", "event:*"]}}
      - {{certificates: [h2], write: ["event:public.*", "event:mine"]}}
    """)
    first, second = cluster.up(2, "--rules", "rules", "--allowed-uids", USER, security="tls")
    for host, kind in (first, "secret"), (first, "public.one"), (second, "public.two"):
        emit(host, kind)
    first.run(*AS_USER, "weft", "events", "emit", "mine", *TIMEOUT)
    done = first.run(*AS_USER, program("event_user"), "mine", 1, 16, "batch", "public.one", check=False)
    assert f"user {USER} may not write event:public.one" in done.stderr
    assert "probably refused" in first.run(*AS_USER, program("event_user"), "no", 1, 16, "late", check=False).stderr
    allowed = ["public.one", "public.two", "mine"]
    assert field(eventually(lambda: complete(first, "query", user=AS_USER)), "type") == allowed
    assert field(eventually(lambda: complete(second, "query")), "type") == allowed
    for verb in "query", "tail":
        done = first.run(*AS_USER, "weft", "events", verb, "secret", *TIMEOUT, check=False)
        assert done.returncode == 1 and "access rules" in done.stderr


@pytest.mark.full
def test_failovers_and_returns_are_events(cluster):
    hosts = cluster.create(2, voters=1)
    for host in hosts:
        standby = host.address.replace("10.77.", "10.78.")
        host.run("ip", "address", "add", f"{standby}/24", "dev", "eth0")
        cluster.start(host, "--share", "udp:0.0.0.0:7000", "--advertise", f"udp:{host.address}:7000+udp:{standby}:7000")

    def await_event(kind, readers=hosts[:1]):
        eventually(lambda: any(query(host, kind, "--host", host.name) for host in readers), kind)
    cluster.await_ready()
    for host in hosts:
        host.run("nft", "add table ip cut; add chain ip cut in { type filter hook input priority 0; }; "
                 "add rule ip cut in ip daddr 10.77.0.0/24 drop")
    await_event("weft.link.failover", hosts)
    for host in hosts:
        host.run("nft", "flush ruleset")
    hosts[1].member.popen.send_signal(signal.SIGSTOP)
    await_event("weft.member.died")
    hosts[1].member.popen.send_signal(signal.SIGCONT)
    await_event("weft.member.recovered")
    hosts[1].member.stop()
    await_event("weft.member.left")


def test_a_damaged_cursor_is_told_from_a_wrong_pattern(host, scratch):
    host.weftd("--founders", 1)
    host.await_cluster()
    for cursor, pattern, exit_status in ("nonsense", "order.*", 1), ("0", "cursor " * 100, 2):
        (scratch / "saved").write_text(cursor)
        done = host.run("weft", "events", "tail", "--cursor", "saved", pattern, check=False)
        assert (done.returncode, "holds no cursor" in done.stderr) == (exit_status, exit_status == 1), done.stderr
