# SPDX-License-Identifier: Apache-2.0
"""Crosses the timers of minutes and hours, with their real values. The longest takes two hours and five minutes."""
import re
import signal
import time

import pytest

from clock_helpers import SteppedClock
from cluster import all_alive, ask, await_states, status, succeed
from harness import eventually
from job_helpers import slurm_variables, start_step
from repair_helpers import await_healthy, weft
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
