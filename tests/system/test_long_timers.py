# SPDX-License-Identifier: Apache-2.0
"""Crosses the timers of minutes and hours, with their real values. The longest takes two hours and five minutes."""
import json
import os
import re
import signal
import subprocess
import time
from pathlib import Path

import pytest

from clock_helpers import SteppedClock
from cluster import all_alive, ask, await_states, status, succeed
from harness import BUILD, SOURCE, compile_c, eventually
from job_helpers import slurm_variables, start_step
from repair_helpers import await_healthy, weft
from replay_helpers import join
from supervision_helpers import NOBODY, apply, instances, running, supervise
from threads import child_pids
from topic_helpers import numbers, publish, subscribe

pytestmark = pytest.mark.virtual
RECORD = "weft", "topics", "record"


def sleep_minutes(minutes):
    time.sleep(60 * minutes)


def exit_status(host, *command):
    return host.run("weft", *command, check=False).returncode


@pytest.mark.parametrize("minutes", [3, 12, 65])
def test_a_host_that_returns_catches_up_or_is_told_what_it_missed(rack, minutes):
    """Beyond the tombstones of streams and of members, the longest back-offs, and a node's memory of hosts."""
    voter, mirror = rack.up(2, voters=1, mirrors=1)
    subscriber = subscribe(mirror, "news")
    voter.run("weft", "pub", "--wait", 1, "news", input="first\n")
    voter.run("weft", "state", "add", "set", "removed")
    blob = mirror.run("weft", "cache", "put", "-", "--pin", "--wait", input="removed").stdout.strip()
    eventually(lambda: "removed" in succeed(mirror, "state", "get"))
    holder = mirror.start("weft", "lock", "job", "--", "sh", "-c", "echo held; exec sleep infinity")
    holder.expect("held")
    quiet = subscriber.stderr

    with rack.cut_off([mirror]):
        voter.run("weft", "lock", "job", "--", "true")
        assert holder.popen.poll()
        time.sleep(20)
        voter.run("weft", "pub", "news", input=numbers(5), check=False)
        voter.run("weft", "state", "rm", "set", "removed")
        voter.run("weft", "cache", "rm", blob, "--everywhere")
        voter.run("weft", "config", "set", "key", "new")
        mirror.run("weft", "state", "add", "set", "added")
        mirror.run("weft", "events", "emit", "while.away")
        sleep_minutes(minutes)
        state = status(voter)["state"]

    await_healthy(rack.hosts)
    await_states(rack.hosts, all_alive(rack.hosts))
    assert "new" in succeed(mirror, "config", "get", "key")
    for host in rack.hosts:
        eventually(lambda: "added" in (text := succeed(host, "state", "get")) and "removed" not in text)
        eventually(lambda: exit_status(host, "cache", "get", blob) == 3)
    assert "while.away" in succeed(voter, "events", "query")
    voter.run("weft", "pub", "--wait", 1, "news", input="last\n")
    subscriber.expect("last")
    assert "news 5" in subscriber.stdout or "miss" in subscriber.stderr.removeprefix(quiet), "a silent gap"
    assert state != "healthy", "the absent host is forgotten"


def test_a_subscription_from_a_stall_of_minutes_is_told_of_a_publisher(rack):
    """After such a stall, weftd forgets the other members."""
    voter, mirror = rack.up(2, voters=1, mirrors=1)
    subscribe(mirror, "news")
    mirror.member.popen.send_signal(signal.SIGSTOP)
    time.sleep(10)
    subscriber = subscribe(voter, "news", "--json")
    mirror.run("weft", "pub", "news", input="meanwhile\n")
    sleep_minutes(3)
    mirror.member.popen.send_signal(signal.SIGCONT)
    subscriber.expect('"missed"')


def test_an_interrupted_leave_stops_blocking_the_others(rack):
    voter, first, second = rack.up(3, voters=1)
    first.member.popen.send_signal(signal.SIGSTOP)
    leaving = first.start("weft", "leave", "--dir", first.name)
    eventually(lambda: exit_status(voter, "config", "get", "-n", "weft.enrollment", "leaving") == 0)
    leaving.kill()
    rack.restart(first, how=signal.SIGKILL)
    sleep_minutes(9)
    assert "one at a time" in weft(second, "leave", "--timeout", "2s", status=None).stderr
    sleep_minutes(3)
    weft(second, "leave")
    sleep_minutes(6)  # the store's note that it has left expires
    await_healthy([voter, first])


def test_a_dead_service_and_a_finished_measurement_are_forgotten(rack):
    def is_service_listed():
        return "till" in str(ask(first, "top", "-n", 1)["services"])

    def is_measurement_kept():
        return "memfd:weft-perf" in second.run("ls", "-l", f"/proc/{second.member.pid}/fd", check=False).stdout

    first, second = rack.up(2, voters=1)
    service = second.start("weft", "registry", "register", "till", "--", "sleep", "infinity")
    eventually(is_service_listed)
    service.kill()
    first.run("weft", "perf", "lat", "--to", second.name, "--duration", "10ms")
    sleep_minutes(1)
    assert is_measurement_kept()
    sleep_minutes(8)
    assert is_service_listed() and not is_measurement_kept()
    sleep_minutes(2)
    assert not is_service_listed()


@pytest.mark.parametrize("test, lifetime_s", [(("lat", "--duration", "5s"), 130), (("soak",), 3720)],
                         ids=["lat", "soak"])
def test_weftd_kills_a_measurement_agent_that_outlives_its_lifetime(rack, test, lifetime_s):
    """The lifetime is two minutes and twice the duration, or two minutes and an hour."""
    def agents():
        return child_pids(second.member.pid)

    first, second = rack.up(2, voters=1)
    client = first.start("weft", "perf", *test, "--to", second.name)
    agent, = eventually(agents)
    eventually(lambda: "perf\0agent" in Path(f"/proc/{agent}/cmdline").read_text())
    os.kill(agent, signal.SIGSTOP)  # so that its own alarm cannot end it
    client.kill()
    time.sleep(lifetime_s - 10)
    assert agents() == [agent]
    time.sleep(25)
    assert not agents()


def test_a_serving_weftd_deletes_unrecorded_markers_once_a_minute(rack):
    def markers():
        return set(second.run("find", "/var/tmp", "-path", "*/weft-unrecorded-*/*").stdout.split())

    _, second = rack.up(2, voters=1)
    subscribe(second, "t.a")
    rack.stop(second)
    before = markers()
    second.run("weft", "pub", "t.a", input="1\n")
    marker, = markers() - before
    rack.start(second)
    eventually(lambda: marker not in markers())
    second.run("touch", marker)  # as a publisher does if weftd is slow to answer
    time.sleep(50)
    assert marker in markers()
    time.sleep(15)
    assert marker not in markers()


def test_a_recorder_trusts_the_wall_clock_ten_minutes_after_a_reboot(rack):
    def replayed():
        return host.run("weft", "sub", "--from", "start", "--until-caught-up", "news").stdout

    clock, (host,) = SteppedClock(rack.directory), rack.up(1, voters=1)
    record = *RECORD, "news", "--name", "news", "--dir", "log", "--max-age", "1h"
    recorder = host.start(*record)
    recorder.expect(" as recorder ")
    host.run("weft", "pub", "--wait", 1, "news", input="old\n")
    assert recorder.stop() == 0
    clock.step(host, 2 * 3600)
    # A recorder takes a new time namespace for a new boot.
    host.start("unshare", "--time", "--fork", "--kill-child", *record, env=clock.env(host)).expect(" as recorder ")
    sleep_minutes(9)
    assert replayed() == "old\n"
    sleep_minutes(2)
    assert replayed() == ""


def test_a_job_gives_up_on_a_rank_that_never_starts_or_stays_cut_off(network, program):
    first, second = network.host(), network.host()
    rank = program("job_rank", "-lweft-job")
    ranks = start_step([first, second], rank, "await-go")
    for each in ranks:
        each.expect("ready")
    lone = first.start(rank, "describe", env={**slurm_variables(1, 2, first.directory), "SLURM_STEP_ID": "1"})
    network.switch.run("ip", "link", "set", second.name, "nomaster")
    (network.directory / "go").touch()
    time.sleep(70)
    assert [each.popen.poll() for each in ranks] == [None, None]
    time.sleep(45)
    assert all(each.popen.poll() for each in ranks) and lone.popen.poll() is None
    time.sleep(10)
    assert lone.popen.poll() and "rank 0 wrote nothing" in lone.stdout + lone.stderr


def start_staging(host, srun):
    """Starts `weft cache stage` as in a Slurm job. `srun` is a shell script that gets the step's command."""
    stub = host.directory / f"{host.name}-bin" / "srun"
    stub.parent.mkdir()
    stub.write_text(f'#!/bin/sh\nwhile [ "${{1#--}}" != "$1" ]; do shift; done\n{srun}\n')
    stub.chmod(0o755)
    return host.start("weft", "cache", "stage", stub, env={
        "PATH": f"{stub.parent}:{host.env['PATH']}", "SLURM_JOB_ID": "7", "SLURM_JOB_NUM_NODES": "2",
        "SLURMD_NODENAME": host.name})


def test_staging_waits_two_minutes_for_its_job_step_and_for_each_node(rack):
    (member,), bare = rack.up(1, voters=1), rack.network.host()
    starting = start_staging(bare, "exec sleep infinity")
    fetching = start_staging(member, f'exec nsenter --target={bare.pid} --net --mount "$@"')
    time.sleep(115)
    assert starting.popen.poll() is None and fetching.popen.poll() is None
    time.sleep(15)
    assert starting.popen.poll() and "timed out waiting for srun" in starting.stderr
    assert fetching.popen.poll() and "has not reached all nodes" in fetching.stderr


def test_a_new_recording_waits_for_the_longest_lease_of_an_absent_host(rack):
    """A command that ends the wait early has to report a possible loss to the readers."""
    first, second = rack.up(2, "--election-timeout", "60s", voters=1)
    rack.stop(second)
    creator = first.start("weft", "topics", "recordings", "set", "orders", "t.>")
    time.sleep(120)
    assert creator.popen.poll() is None
    time.sleep(10)
    assert creator.popen.poll() == 0 and f"is not confirmed by {second.name}" in creator.stderr
    rack.start(second)
    join(first)
    eventually(lambda: first.run("weft", "sub", "--until-caught-up", "t.>").stderr == "")


def start_worker(host, script):
    """Returns a function that counts the attempts which the worker has begun."""
    log = host.directory / "attempts"
    log.touch()
    host.start("weft", "work", "serve", "q", "--slots", 2, "--", "sh", "-c",
               f"echo >>attempts; {script}").expect("serving q")
    return lambda: log.read_text().count("\n")


def test_an_attempt_at_a_fast_task_times_out_after_a_minute(rack):
    host, = rack.up(1, voters=1)
    attempts = start_worker(host, '[ "$WEFT_TASK_ATTEMPT" = 2 ] || sleep infinity')
    submitter = host.start("weft", "work", "submit", "q", "task", "--fast")
    time.sleep(55)
    assert attempts() == 1 and submitter.popen.poll() is None
    time.sleep(10)
    assert attempts() == 2 and submitter.popen.poll() == 0


def test_the_retry_delay_of_a_task_stops_doubling_at_64_seconds(rack):
    host, = rack.up(1, voters=1)
    attempts = start_worker(host, "false")
    host.run("weft", "work", "submit", "q", "task", "--attempts", 9)
    time.sleep(185)  # the last three attempts are due after 63, 127 and 191 s
    assert attempts() == 8
    time.sleep(15)
    assert attempts() == 9


def test_a_rollout_holds_each_stage_for_a_minute(rack):
    def count_changed():
        return sum("batch 20" in program.stdout for program in programs)

    canary = compile_c(SOURCE / "apps/examples/canary.c", rack.directory / "canary")
    first, _ = rack.up(2, voters=1)
    first.run("weft", "config", "set", "-n", "demo", "batch", 10)
    programs = [host.start(canary) for host in rack.hosts]
    for program in programs:
        program.expect("batch 10")
    rollout = first.start("weft", "config", "rollout", "-n", "demo", "batch", 20, "--minimize", "canary_cost",
                          "--steps", 50)
    for changed in 0, 1:  # the baseline, and the stage with one canary
        time.sleep(55)
        assert count_changed() == changed
        eventually(lambda: count_changed() == changed + 1, timeout=30)
    assert rollout.wait() == 0


def test_an_idle_service_is_scaled_down_after_five_minutes(rack):
    host, = rack.up(1, "--allowed-uids", NOBODY, voters=1)
    supervise(host)
    apply(host, {"name": "web", "command": ["/bin/sleep", "infinity"], "count": 2})
    running(host, 2)
    host.start(BUILD / "apps/examples/metered", stdin=subprocess.PIPE)
    host.run("weft", "config", "set", "-n", "weft", "adaptive/scale", "act")
    host.run("weft", "config", "set", "-n", "weft.services", "autoscale",
             json.dumps({"s/web": {"metric": "metered_lines_total", "target": 1, "max": 4}}))
    time.sleep(290)
    assert len(instances(host)) == 2
    time.sleep(50)  # the policy runs every 10 s, and needs two samples for a rate
    assert len(instances(host)) == 1


def test_a_restart_counts_towards_the_limit_of_its_service_for_a_minute(rack):
    def state_after_crash():
        os.kill(running(host, 1)["web.0"]["pid"], signal.SIGKILL)
        time.sleep(5)
        return instances(host)["web.0"]["state"]

    host, = rack.up(1, "--allowed-uids", NOBODY, voters=1)
    supervise(host)
    apply(host, {"name": "web", "command": ["/bin/sleep", "infinity"]}, max_restarts=1)
    assert state_after_crash() == "running"
    time.sleep(60)
    assert state_after_crash() == "running"
    time.sleep(50)
    assert state_after_crash() == "failed"


def test_a_learner_replaces_a_voter_that_is_silent_for_a_minute(cluster):
    def role_of_learner():
        return next(each["role"] for each in status(first)["members"] if each["name"] == learner.name)

    first, _, _ = voters = cluster.up(3)
    learner = cluster.join()
    leader = cluster.leader()
    cluster.kill(next(host for host in voters if host not in (first, leader)))
    time.sleep(55)
    assert role_of_learner() == "learner"
    time.sleep(15)
    assert role_of_learner() == "voter"


def is_new_client_merged(host):
    """Whether /metrics gives a new process no series of its own."""
    def scrape():
        return host.run("curl", "-sf", "http://127.0.0.1:9100/metrics").stdout
    scrape()  # patterns expire at a scrape
    client = subscribe(host, "visit")
    page = eventually(lambda: '"visit"' in (text := scrape()) and text)
    client.stop()
    eventually(lambda: str(client.pid) not in re.findall(r'"topics-(\d+)', scrape()))
    return f'node="topics-{client.pid}-' not in page


def test_what_must_last_survives_hours_of_silence_and_the_rest_expires(rack):
    """Beyond idle links, MTU probes, certificates' renewal, the trust in a stepped clock, and merged metrics."""
    clock = SteppedClock(rack.directory)
    voter, mirror = rack.create(2, "--certificate-lifetime", "1h", "--http", "127.0.0.1:9100", voters=1, mirrors=1,
                                security="enrolled")
    mirror.env.update(clock.env(mirror))
    rack.start_all()
    holder = mirror.start("weft", "lock", "job", "--", "sleep", "infinity")
    mirror.start(*RECORD, "news", "--name", "news", "--dir", "log", "--max-age", "1h").expect(" as recorder ")
    subscriber, publisher = subscribe(mirror, "news"), publish(voter, "news", "--wait", 2)
    voter.run("weft", "config", "set", "brief", 1, "--ttl", "10m")
    token = ask(voter, "token", "create", "--ttl", "1h", "--dir", voter.name)["token"]
    clock.step(mirror, 120)

    for number, minutes in enumerate((3, 12, 126), 1):
        eventually(lambda: is_new_client_merged(voter))
        sleep_minutes(minutes)
        assert is_new_client_merged(voter) == (minutes < 120)
        assert holder.popen.poll() is None and status(mirror)["state"] == "healthy"
        assert exit_status(mirror, "config", "get", "brief") == (0 if minutes < 10 else 3)
        publisher.send(number, number)
        subscriber.expect(f"news {number}")
        time.sleep(1)
        replayed = voter.run("weft", "sub", "--from", "start", "--until-caught-up", "news").stdout
        assert replayed == numbers(number, 1 if minutes < 60 else number)
        mirror.run("weft", "events", "emit", "after.silence")
        assert voter.run("weft", "events", "query", "after.silence").stdout.count("\n") == number
        blob = voter.run("weft", "cache", "put", "-", input=numbers(50000 + number)).stdout.strip()
        assert mirror.run("weft", "cache", "get", blob).stdout == numbers(50000 + number)
    assert "expired" in weft(rack.add(), "join", token, status=None).stderr
    rack.restart(mirror)  # with a renewed certificate
