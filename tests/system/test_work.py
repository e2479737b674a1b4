# SPDX-License-Identifier: Apache-2.0
"""Work queues (docs/guide/work.md), through `weft work`."""
import base64
import json
import signal
import subprocess

import pytest

from harness import BUILD, SOURCE, eventually

TIMEOUT = "--timeout", "60s"
KINDS = pytest.mark.parametrize("kind", [(), ("--fast",)], ids=["durable", "fast"])
# Logs the task, and then waits for as long as a file is named after the worker.
RECORD = 'data=$(cat); echo "$0 $WEFT_TASK_ATTEMPT $data" >>started; while [ -e "hold-$0" ]; do sleep 0.02; done; '


@pytest.fixture
def member(host):
    host.weftd("--founders", 1).expect("is serving")
    return host


def work(host, verb, *arguments, **options):
    return host.run("weft", "work", verb, "q", *TIMEOUT, *arguments, **options)


def status(host):
    return json.loads(work(host, "status", "--json").stdout)


def serve(host, name, *options, script="true"):
    worker = host.start("weft", "work", "serve", "q", *TIMEOUT, *options, "--", "sh", "-c", RECORD + script, name)
    worker.expect("serving q")
    return worker


def log(host, name="started"):
    path = host.directory / name
    return [tuple(line.split()) for line in path.read_text().splitlines()] if path.exists() else []


def hold(host, name):
    path = host.directory / f"hold-{name}"
    path.touch()
    return path


def lines(items):
    return "".join(f"{item}\n" for item in items)


def await_empty(host):
    eventually(lambda: not status(host)["tasks"], "an empty queue")


def submit_in_background(host, items, *options):
    submitter = host.start("weft", "work", "submit", "q", "--lines", *TIMEOUT, *options, stdin=subprocess.PIPE)
    submitter.popen.stdin.write(lines(items).encode())
    submitter.popen.stdin.close()
    return submitter


@KINDS
def test_tasks_go_to_capable_workers_with_a_free_slot(member, kind):
    held = hold(member, "slow")
    serve(member, "slow", "--slots", 2, "--capabilities", "gpu", "--lease", "60s")
    serve(member, "other", "--capabilities", "gpu2,avx", "--lease", "60s")
    submitter = submit_in_background(member, range(12), *kind, "--capabilities", "gpu")
    eventually(lambda: log(member))
    serve(member, "quick", "--capabilities", "avx,gpu", "--lease", "60s")
    eventually(lambda: len(log(member)) == 12)
    assert {name for name, _, _ in log(member)} == {"slow", "quick"}
    assert sum(name == "slow" for name, _, _ in log(member)) <= 2
    held.unlink()
    assert submitter.wait() == 0 and len(set(submitter.stdout.split())) == 12
    await_empty(member)
    assert sorted(int(data) for _, _, data in log(member)) == list(range(12))


@KINDS
def test_a_failing_task_becomes_a_dead_letter_and_can_be_requeued(member, kind):
    serve(member, "a", "--lease", "60s", script="[ -e fixed ] || exit 7")
    done = work(member, "submit", "x", *kind, "--retry-delay", "10ms", check=False)
    assert done.returncode == len(kind) and ("exit status 7" in done.stderr) == bool(kind)
    eventually(lambda: status(member)["dead"])
    [task] = status(member)["tasks"]
    assert (task["attempts"], task["error"], task["data"]) == (3, "exit status 7", "x")
    assert log(member) == [("a", attempt, "x") for attempt in "123"]
    assert "exit status 7" in work(member, "status").stdout
    eventually(lambda: "attempt 3" in member.run("weft", "events", "query", "work.dead", "-c", task["id"],
                                                 check=False).stdout, "the event")
    assert "work_failed_total" in member.run("weft", "stats", "--json", *TIMEOUT).stdout
    (member.directory / "fixed").touch()
    work(member, "requeue", task["id"])
    await_empty(member)
    assert log(member)[3:] == [("a", "1", "x")]
    assert work(member, "requeue", task["id"], check=False).returncode == 3


@KINDS
@pytest.mark.parametrize("how", [signal.SIGKILL, signal.SIGSTOP], ids=["killed", "stopped"])
def test_the_task_of_a_lost_worker_runs_elsewhere(member, kind, how):
    hold(member, "a")
    first = serve(member, "a", "--lease", "300ms")
    submitter = submit_in_background(member, "x", *kind, "--retry-delay", "0", "--task-timeout", "500ms",
                                     "--attempts", 1000)
    eventually(lambda: log(member))
    first.popen.send_signal(how)
    serve(member, "b")
    eventually(lambda: any(name == "b" and int(attempt) > 1 for name, attempt, _ in log(member)))
    assert submitter.wait() == 0
    await_empty(member)


def test_a_task_that_kills_its_worker_runs_out_of_attempts(member):
    work(member, "submit", "x", "--attempts", 1, "--retry-delay", "0")
    assert serve(member, "a", "--lease", "300ms", script="kill -KILL $PPID").wait() == -signal.SIGKILL
    serve(member, "b")
    eventually(lambda: status(member)["dead"])
    assert "lease expired" in status(member)["tasks"][0]["error"] and len(log(member)) == 1


def test_a_full_queue_holds_the_submitter_back(member):
    submitter = submit_in_background(member, range(10), "--capacity", 3)
    eventually(lambda: status(member)["waiting"] >= 3)
    refused = work(member, "submit", "x", "--capacity", 3, "--timeout", "200ms", check=False)
    assert refused.returncode == 5 and status(member)["waiting"] == 3
    serve(member, "a", "--lease", "60s")
    assert submitter.wait() == 0
    await_empty(member)
    assert sorted(int(data) for _, _, data in log(member)) == list(range(10))


def test_sigterm_lets_running_tasks_finish(member):
    held = hold(member, "a")
    worker = serve(member, "a", "--lease", "60s")
    work(member, "submit", "--lines", input="x\r\n\ny")
    eventually(lambda: log(member))
    assert status(member)["running"] == 1
    worker.popen.terminate()
    held.unlink()
    assert worker.wait() == 0
    [left] = status(member)["tasks"]
    assert left["attempts"] == 0 and {left["data"], log(member)[0][2]} == {"x", "y"}
    work(member, "rm", left["id"])
    assert work(member, "rm", left["id"], check=False).returncode == 3


def test_bad_input_is_refused(member):
    for arguments in ("--attempts", 0), ("--capacity", 2**32 + 1), ("--capabilities", "a b"), ("--input", "\n"):
        assert work(member, "submit", "x", *arguments, check=False).returncode == 2
    assert "standard input" in work(member, "submit", input="piped", check=False).stderr
    assert "32 KiB" in work(member, "submit", "-", input="x" * 32769, check=False).stderr
    assert not status(member)["tasks"]
    work(member, "submit", "--lines", input="x" * 32768 + "\r\n")
    for missing in "./missing", "weft-missing":
        assert f"cannot run {missing}" in work(member, "serve", "--", missing, check=False).stderr
    assert status(member)["tasks"][0]["attempts"] == 0
    assert "cannot run /" in work(member, "serve", "--", "/", check=False).stderr  # only exec finds this out
    assert status(member)["tasks"][0]["attempts"] == 1


def test_the_stored_format_is_stable_and_a_later_one_is_left_alone(member):
    golden = bytes.fromhex((SOURCE / "tests/system/task-v1.hex").read_text())
    [new] = work(member, "submit", "hello", "--capabilities", "gpu,avx2", "--input", "models/a",
                 "--locality-wait", "250ms").stdout.split()
    stored = member.run("weft", "config", "get", "-n", "work.q", f"tasks/{new}", "--raw", *TIMEOUT, text=False).stdout
    assert stored == golden[:8] + bytes.fromhex(new)[::-1] + golden[16:]
    work(member, "rm", new)
    for name, record in ("0" * 16, b"\2" + golden[1:]), ("0123456789abcdef", golden):
        member.run("weft", "config", "set", "-n", "work.q", f"tasks/{name}",
                   "!!binary " + base64.b64encode(record).decode(), *TIMEOUT)
    serve(member, "a", "--capabilities", "avx2,gpu", script='echo "$WEFT_TASK_ID $WEFT_TASK_INPUT" >>done')
    eventually(lambda: [task["state"] for task in status(member)["tasks"]] == ["unreadable"])
    assert log(member)[0] == ("a", "1", "hello") and log(member, "done")[0] == ("0123456789abcdef", "models/a")


def test_a_handle_serves_its_own_tasks_and_releases_them_at_close(member, program):
    user = member.start(program("task_user"))
    user.expect("100 acknowledged, WEFT_EAGAIN")
    eventually(lambda: [task["state"] for task in status(member)["tasks"]] == ["waiting"])
    eventually(lambda: not status(member)["workers"])
    assert user.stop() == 0


def test_fast_tasks_reach_a_handle_on_an_attached_worker(member, program):
    member.start(program("task_workers"), 1)
    work(member, "submit", "x", "--fast")
    assert "/" not in status(member)["workers"][0]["node"]


def test_fast_tasks_with_other_capabilities_need_no_weftd(host, program):
    weftd = host.weftd("--founders", 1)
    weftd.expect("is serving")
    serve(host, "a", "--capabilities", "gpu", "--lease", "60s")
    submitter = host.start(program("task_submitter"), "", "-", "gpu", stdin=subprocess.PIPE)
    submitter.expect("flushed")
    weftd.kill()
    submitter.popen.stdin.close()
    assert submitter.wait() == 0 and len(log(host)) == 2


@pytest.mark.full
def test_fast_tasks_find_the_capable_worker_among_more_than_a_route_uses(member, program):
    member.start(program("task_workers"), 128)
    serve(member, "a", "--capabilities", "gpu", "--lease", "60s")
    eventually(lambda: len(status(member)["workers"]) == 129)
    for _ in range(10):  # each submitter uses another half of the workers
        work(member, "submit", "x", "--fast", "--capabilities", ",gpu")
    serve(member, "b", "--capabilities", ",".join(str(i) for i in range(80)), "--lease", "60s")
    member.run(program("task_submitter"), *range(80), "gpu", "")  # more routes than a link has lanes


def test_one_submitter_mixes_tasks_that_need_different_capabilities(member, program):
    held = hold(member, "slow")
    serve(member, "slow", "--capabilities", "slow", "--lease", "60s")
    serve(member, "quick", "--capabilities", ",".join(f"c{i}" for i in range(20)), "--lease", "60s")
    submitter = member.start(program("task_submitter"), "slow", "slow", *(f"c{i}" for i in range(20)), "")
    eventually(lambda: sum(name == "quick" for name, _, _ in log(member)) >= 20)
    held.unlink()
    assert submitter.wait() == 0 and len(log(member)) == 23


@KINDS
def test_a_backlog_does_not_starve_another_submitter(member, kind):
    serve(member, "a", "--lease", "60s", script="sleep 0.2")
    submit_in_background(member, range(1000), *kind)
    eventually(lambda: len(log(member)) >= 2)
    work(member, "submit", "other", "--fast")
    if kind:
        work(member, "submit", "durable")
        await_empty(member)


def test_the_example(member):
    worker = member.start(BUILD / "apps/examples/squares")
    member.run(BUILD / "apps/examples/squares", 20)
    eventually(lambda: all(f"{n} squared is {n * n}\n" in worker.stdout for n in range(1, 21)))


@pytest.mark.full
def test_tasks_prefer_the_host_that_caches_their_input(cluster):
    hosts = cluster.up(3)
    for host in hosts:
        serve(host, host.name, "--lease", "60s")
    blob = hosts[2].run("weft", "cache", "put", "-", *TIMEOUT, input="model").stdout.split()[0]
    for kind in (), ("--fast",):
        work(hosts[0], "submit", "--lines", *kind, "--input", blob, "--locality-wait", "50s", input=lines(range(4)))
        work(hosts[0], "submit", "uncached", *kind, "--input", "0" * 64, "--locality-wait", "50ms")
    await_empty(hosts[0])
    assert [name for name, _, data in log(hosts[0]) if data != "uncached"] == ["h3"] * 8
    assert len(log(hosts[0])) == 10


@pytest.mark.full
def test_no_acknowledged_task_is_lost_to_kills_stops_and_partitions(cluster, network):
    hosts = cluster.up(3)
    submitters = []

    def start_worker(host):
        host.worker = serve(host, host.name, "--slots", 2, "--lease", "1s",
                            script='sleep 0.05; echo "$WEFT_TASK_ID" >>done')

    def submit_everywhere():
        """Returns while the tasks are in flight, so that the next fault hits them."""
        count = len(log(hosts[0]))
        submitters.extend(submit_in_background(host, range(20), "--attempts", 1000, "--retry-delay", "10ms")
                          for host in hosts)
        eventually(lambda: len(log(hosts[0])) > count + 3)

    def acknowledged(submitters):
        return {line for submitter in submitters for line in submitter.stdout.split()}

    def await_done(ids):
        eventually(lambda: ids <= {line[0] for line in log(hosts[0], "done")}, "all acknowledged tasks are done")

    def await_majority_without(victim):
        others = [s for index, s in enumerate(submitters[-3:]) if hosts[index] is not victim]
        assert [submitter.wait() for submitter in others] == [0, 0]
        await_done(acknowledged(others))

    for host in hosts:
        start_worker(host)

    victim = cluster.leader()
    submit_everywhere()
    network.switch.run("ip", "link", "set", victim.name, "nomaster")
    await_majority_without(victim)
    network.switch.run("ip", "link", "set", victim.name, "master", "br0")

    victim = cluster.leader()
    submit_everywhere()
    for process in victim.member, victim.worker:
        process.popen.send_signal(signal.SIGSTOP)
    await_majority_without(victim)
    for process in victim.member, victim.worker:
        process.popen.send_signal(signal.SIGCONT)

    submit_everywhere()
    for host in hosts:
        host.member.kill()
    for host in hosts[1:]:  # the first worker has to recover by itself
        host.worker.kill()
    for host in hosts:
        cluster.start(host)
    for submitter in submitters:
        submitter.wait()
    await_done(acknowledged(submitters))
    assert len(acknowledged(submitters)) >= 80
    await_empty(hosts[0])
