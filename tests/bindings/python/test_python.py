# SPDX-License-Identifier: Apache-2.0
"""The Python binding. The test process has a network namespace of its own, so nodes may have fixed names."""
import array
import asyncio
import gc
import multiprocessing
import os
import pickle
import re
import signal
import subprocess
import sys
import threading
import time
import warnings
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import numpy
import pytest

from harness import BUILD, PATIENCE, SOURCE, Process, eventually

PACKAGE = str(BUILD / "apps/bindings/python")
sys.path.insert(0, PACKAGE)
import weft  # noqa: E402

WAIT = {"timeout": PATIENCE}
ENV = {**os.environ, "PYTHONPATH": PACKAGE, "PATH": f"{BUILD}/apps/weft:{BUILD}/apps/weftd:{os.environ['PATH']}"}


@pytest.fixture
def pair(request):
    with weft.Node("a") as a, weft.Node("b", in_place=getattr(request, "param", None)) as b:
        yield a, a.channel("c", max_message_bytes=8 << 20), b, b.channel("c", max_message_bytes=8 << 20)


@pytest.fixture
def python(scratch):
    started = []

    def start(code):
        started.append(Process([sys.executable, "-uc", code], ENV, scratch / str(len(started))))
        return started[-1]
    yield start
    for process in started:
        process.kill()


class Daemon:
    def __init__(self, directory):
        self.directory = directory
        self.start()

    def start(self, data="data"):
        self.process = Process(["weftd", "--name", "m", "--founders", "1", "--data-dir", self.directory / data], ENV,
                               self.directory / "m")
        eventually(lambda: subprocess.run(["weft", "config", "ls", "--timeout", "1s"], env=ENV).returncode == 0)


@pytest.fixture(scope="module")
def weftd(tmp_path_factory):
    daemon = Daemon(tmp_path_factory.mktemp("weftd"))
    yield daemon
    daemon.process.kill()


def error_of(call, *arguments, **keywords):
    """The name of the error that the call raises, or None."""
    try:
        call(*arguments, **keywords)
    except weft.Error as failure:
        return failure.name


def values(cluster, namespace):
    return {entry.path: entry.value for entry in cluster.entries(namespace, **WAIT)}


def echo(channel):
    with pytest.raises(weft.ClosedError):
        for request in channel:
            request.reply(request.data)


def test_threads_share_channels_and_close_ends_their_waits(pair):
    _, client, b, server = pair
    payloads = [bytes([i]) * (i * i * 7) for i in range(200)]
    with ThreadPoolExecutor(6) as pool:
        servers = [pool.submit(echo, server) for _ in range(2)]
        try:
            assert list(pool.map(lambda data: client.request("b", data, **WAIT), payloads)) == payloads
        finally:
            b.close()
        for thread in servers:
            thread.result()


def test_asyncio_requests_errors_and_cancellation(pair):
    _, client, _, server = pair

    async def main():
        with pytest.raises(TimeoutError):
            await asyncio.wait_for(server.receive_async(), 0.01)
        calls = [asyncio.create_task(client.request_async("b", b"%d" % i, **WAIT)) for i in range(4)]
        requests = {bytes(message): message for message in [await server.receive_async(**WAIT) for _ in calls]}
        calls[3].cancel()
        await requests[b"0"].reply_async(b"zero")
        await requests[b"1"].reply_async(code=10001)
        del requests[b"2"]
        zero, failed, dropped, cancelled = await asyncio.gather(*calls, return_exceptions=True)
        assert (zero, failed.errno, dropped.name) == (b"zero", 10001, "WEFT_ECANCELED")
        assert isinstance(cancelled, asyncio.CancelledError)
        with pytest.raises(weft.Error, match="already answered"):
            requests[b"0"].reply(b"again")
    asyncio.run(main())


def test_a_receiver_that_is_behind_holds_up_the_sender(pair):
    _, sender, _, receiver = pair
    sender.send("b", b"0", **WAIT)
    with pytest.raises(weft.Timeout):
        for count in range(1, 100000):
            sender.send("b", b"%d" % count, timeout=0.1)
    assert [int(bytes(receiver.receive(**WAIT))) for _ in range(count)] == list(range(count))


def test_several_senders_are_held_up_and_leave_loans_for_the_receiver(pair):
    _, _, b, receiver = pair
    senders = [weft.Node().channel("c") for _ in range(4)]
    for sender in senders:
        sender.send("b", b"", **WAIT)
        with pytest.raises(weft.Timeout):
            for _ in range(5000):
                sender.send("b", b"", timeout=0.1)
    assert len(b.loan(8, **WAIT).data) == 8


def test_a_client_may_have_more_unanswered_requests_than_its_window(pair):
    _, client, _, server = pair

    async def main():
        calls = asyncio.gather(*(client.request_async("b", bytes(5000), **WAIT) for _ in range(80)))
        for request in [await server.receive_async(**WAIT) for _ in range(80)]:
            await request.reply_async(b"done")
        assert await calls == [b"done"] * 80
    asyncio.run(main())


def test_a_reply_that_does_not_fit_in_memory_raises(python):
    with weft.Node("b") as node, ThreadPoolExecutor(1) as pool:
        server = node.channel("c", max_message_bytes=80 << 20)
        pool.submit(lambda: [request.reply(bytes(int(bytes(request)))) for request in server])
        client = python("""import resource, weft
c = weft.Node().channel("c", max_message_bytes=80 << 20)
c.request("b", b"1")
used = int(open("/proc/self/status").read().split("VmData:")[1].split()[0]) << 10
resource.setrlimit(resource.RLIMIT_DATA, (used + (32 << 20), resource.RLIM_INFINITY))
try:
    c.request("b", b"%d" % (80 << 20))
except weft.Error as failure:
    print(failure.name, len(c.request("b", b"2")))
""")
        try:
            assert (client.wait(), client.stdout) == (0, "WEFT_ENOMEM 2\n")
        finally:
            server.close()


def test_a_restarted_peer_is_reached_again(pair):
    _, sender, b, receiver = pair
    sender.send("b", b"one", **WAIT)
    assert receiver.receive(**WAIT).peer == "a"
    b.close()
    with weft.Node("b") as again:
        receiver = again.channel("c")

        def arrives():
            sender.send("b", b"two", **WAIT)
            try:
                return receiver.receive(timeout=0.1).data == b"two"
            except weft.Timeout:
                return False
        eventually(arrives)


def test_a_loan_is_not_copied_and_outlives_both_nodes(pair):
    a, sender, b, receiver = pair
    with a.loan(4 << 20, **WAIT) as loan:
        written = numpy.frombuffer(loan.data, numpy.uint32)
        written[:] = 7
        sender.send("b", loan, **WAIT)
        assert loan.data.readonly
    read = numpy.frombuffer(receiver.receive(**WAIT).data, numpy.uint32)
    written[0] = 8
    assert read[0] == 8 and not read.flags.writeable
    a.close()
    b.close()
    del written
    gc.collect()
    child = multiprocessing.get_context("fork").Process(target=lambda: sys.exit(int(read[-1])))
    child.start()
    child.join()
    assert child.exitcode == 7 and read.sum() == 7 * read.size + 1


@pytest.mark.parametrize("listen", [None, "udp:127.0.0.1:7001"])
def test_a_cell_can_be_rerun_while_its_node_and_views_live(listen):
    cell = f"node = weft.Node('b', listen={listen!r}); channel = node.channel('c'); loan = node.loan(8)"
    scope, kept = {"weft": weft}, []
    with weft.Node("a") as node:
        sender = node.channel("c")
        for run in range(4):
            exec(cell, scope)
            sender.disconnect("b")
            sender.send("b", bytes([run]) * 100_000, **WAIT)
            scope["loan"].data[0] = run
            kept.append((scope["channel"].receive(**WAIT).data, scope["loan"].data))
            if run % 2:
                scope["node"].close()
    assert [(set(message), loan[0]) for message, loan in kept] == [({run}, run) for run in range(4)]
    address = numpy.frombuffer(kept[0][1]).ctypes.data
    kept.clear()
    eventually(lambda: not any(int(low, 16) <= address < int(high, 16) for low, high in re.findall(
        r"(?m)^(\w+)-(\w+) .*memfd", Path("/proc/self/maps").read_text())))


def test_the_files_of_a_cached_directory_outlive_it(weftd, tmp_path):
    tree, large = tmp_path / "tree", os.urandom(1 << 20)
    (tree / "data").mkdir(parents=True)
    (tree / "data/large").write_bytes(large)
    (tree / "empty").touch()
    (tree / "link").symlink_to("data")
    with weft.Cache() as cache:
        key = cache.put_directory(tree)
        with cache.directory(key) as directory:
            assert (len(directory), list(directory)) == (4, ["data", "data/large", "empty", "link"])
            view = directory.get("link/large")
            assert directory.get("empty") == b""
            pytest.raises(IsADirectoryError, directory.get, "link")
            pytest.raises(weft.NotFoundError, directory.get, "../tree/empty")
        pytest.raises(weft.ClosedError, directory.get, "empty")
        assert cache.get_file(key, "link/large") == large
        with cache.directory(key, lazy=True) as directory:
            assert (len(list(directory)), directory.get("data/large"), directory.get("empty")) == (4, large, b"")
            pytest.raises(IsADirectoryError, directory.get, "data")
        cache.pin(key, in_memory=True)
        cache.remove(key)
    del directory, cache
    assert view == large and view.readonly


def test_sealed_memory_cannot_be_made_writable(pair, weftd):
    _, sender, _, receiver = pair
    sender.send("b", bytes(100_000), **WAIT)
    with weft.Cache() as cache:
        for view in cache.get(cache.put(bytes(8))), receiver.receive(**WAIT).data:
            assert memoryview(view.obj).readonly
            with pytest.raises(ValueError):
                numpy.ndarray(1, buffer=view).flags.writeable = True


@pytest.mark.parametrize("size, count", [(8 << 20, 4), (100_000, 64)])
@pytest.mark.parametrize("pair", [True], indirect=True)
def test_a_stall_caused_by_kept_views_says_so(pair, monkeypatch, size, count):
    _, sender, _, receiver = pair
    kept = [sender.send("b", bytes(size), **WAIT) or receiver.receive(**WAIT) for _ in range(count)]
    monkeypatch.setattr(weft._loop, "STALL_S", 0.01)
    for call in receiver.receive, lambda timeout: sender.send("b", bytes(size), timeout=timeout):
        with warnings.catch_warnings(action="ignore"), pytest.raises(weft.Timeout, match=f"views of {count} messages"):
            call(timeout=0)
        with warnings.catch_warnings(action="error"), pytest.raises(RuntimeWarning, match="keeps views"):
            call(**WAIT)
    kept.clear()
    sender.send("b", bytes(size), **WAIT)


UNREAD = "s, p = r.subscribe('n.*'), w.publisher('n.a'); p.wait_for_subscribers(); p.publish(b'unread')"
IN_DEL = """
class Late:
    def __del__(self):
        try: {}
        except weft.ClosedError: print('closed')
late = Late()"""
SCRIPTS = {
    "generator": ("def f():\n with weft.Node() as n, n.channel('c'): yield n.loan(8)\ng = f(); v = next(g)", ""),
    "unread": ("r, w = weft.Node(), weft.Node(); " + UNREAD, ""),
    "unread_with": ("weft._node.STALL_S = 0.1\nwith weft.Node() as r, weft.Node() as w: " + UNREAD, ""),
    "cache_in_del": ("c = weft.Cache()" + IN_DEL.format("print(len(c.put(b'late')))"), "64\n"),
    "node_in_del": (IN_DEL.format("weft.Node()"), "closed\n"),
    "call_in_del": ("n = weft.Node(); v = n.loan(8)" + IN_DEL.format("n.flush(timeout=1)"), "closed\n")}


@pytest.mark.parametrize("name", SCRIPTS)
def test_the_interpreter_exits(python, weftd, name):
    process = python("import weft\n" + SCRIPTS[name][0])
    assert (process.wait(), process.stdout, process.stderr) == (0, SCRIPTS[name][1], "")


def test_a_rerun_cell_does_not_wait_for_its_own_unread_subscriber(python):
    cell = "r, w = weft.Node(), weft.Node('w'); " + UNREAD
    process = python(f"import weft\nweft._node.STALL_S = 0.1\nfor _ in 1, 2: exec({cell!r})")
    assert process.wait() == 0 and "node w is replaced" in process.stderr


def test_a_rerun_cell_replaces_a_node_that_was_garbage_collected(python):
    code = """import gc, weft
weft._node.STALL_S = 0.1
reader = weft.Node(); subscriber = reader.subscribe('n')
def publish():
    p = weft.Node('w').publisher('n'); p.wait_for_subscribers(); p.publish(b'unread')
for _ in 1, 2:
    exec('publish(); gc.collect(); assert not weft._node._named.get("w")')
"""
    process = python(code)
    assert process.wait() == 0 and "node w is replaced" in process.stderr


def test_exit_gives_up_on_a_stalled_subscriber_and_says_so(python):
    with weft.Node() as node, node.subscribe("n") as subscriber:
        process = python("import weft\nweft._loop.LINGER_S = 0.2\np = weft.Node().publisher('n')\n"
                         "p.wait_for_subscribers(); p.publish(b'late')")
        assert process.wait() == 0 and "have not taken all messages" in process.stderr
        assert subscriber.receive(**WAIT).data == b"late"


def test_exit_waits_for_a_slow_subscriber_while_it_makes_progress(python):
    with weft.Node() as node, node.subscribe("n") as subscriber:
        process = python("import os, weft\nos.environ['WEFT_LINGER'] = '3s'\n"
                         "weft._loop.LINGER_S, weft._node.STALL_S = 0, 0.1\n"
                         "p = weft.Node().publisher('n'); p.wait_for_subscribers()\n"
                         "for i in range(40): p.publish(bytes([i]))")
        for i in range(40):
            assert subscriber.receive(**WAIT).data == bytes([i])
            time.sleep(0.1)
        assert (process.wait(), process.stderr) == (0, "")


def test_timeouts_hold_while_weftd_is_stopped(pair, weftd):
    node, channel, _, _ = pair
    with weft.Cache() as cache, ThreadPoolExecutor() as pool:
        os.kill(weftd.process.pid, signal.SIGSTOP)
        try:
            waiting = pool.submit(weft.Cluster, node, **WAIT), pool.submit(cache.put, b"first")
            eventually(lambda: node._loop.connecting)
            for call in channel.receive, lambda timeout: cache.put(b"second", timeout=timeout):
                with pytest.raises(weft.Timeout):
                    call(timeout=0.05)
        finally:
            os.kill(weftd.process.pid, signal.SIGCONT)
        assert all(future.result() for future in waiting)


@pytest.mark.full
@pytest.mark.parametrize("before, after, outcome", [
    ("patch_all()", "", "needs real threads"), ("", "patch_all()", "needs real threads"),
    ("patch_all(thread=False)", "", "timed out")])
def test_under_gevent_a_node_works_or_raises(python, before, after, outcome):
    process = python(f"from gevent.monkey import patch_all\n{before}\nimport weft\nc = weft.Node().channel('c')\n"
                     f"{after}\nc.receive(timeout=0.05)")
    assert process.wait() == 1 and re.search(f"(?m)^weft.*{outcome}", process.stderr)


def test_a_forked_child_holds_no_name_port_link_or_lock(python, weftd):
    parent = python("""import os, signal, weft
node, cache = weft.Node("a", listen="udp:127.0.0.1:7002"), weft.Cache()
held = weft.Cluster(node).lock("forked"), node.subscribe("n")
if child := os.fork():
    print(child, "forked")
signal.pause()""")
    parent.expect("forked")
    child = int(parent.stdout.split()[0])
    try:
        assert not [fd for fd in Path(f"/proc/{child}/fd").iterdir() if fd.is_socket()]
        os.kill(parent.pid, signal.SIGKILL)
        parent.wait()
        with weft.Node("a", listen="udp:127.0.0.1:7002") as node:
            weft.Cluster(node).lock("forked", **WAIT)
    finally:
        os.kill(child, signal.SIGKILL)


def test_misuse_raises(pair):
    a, channel, b, other = pair
    for failure, call in [
            (TypeError, lambda: channel.send("b", "text")), (TypeError, lambda: channel.send(None, b"")),
            (ValueError, lambda: channel.send("b\0", b"")), (weft.Error, lambda: channel.send("b", bytes(9 << 20))),
            (ValueError, lambda: channel.send("b", numpy.zeros(8)[::2])), (OverflowError, lambda: a.loan(-1)),
            (ValueError, lambda: other.send("a", a.loan(8))), (weft.Error, lambda: a.channel("c")),
            (weft.Error, lambda: weft.Node("a")), (TypeError, lambda: pickle.dumps(channel)),
            (weft.Timeout, lambda: channel.request("nobody", b"", timeout=0)), (weft.Error, lambda: a.publisher(""))]:
        with pytest.raises(failure):
            call()
    channel.close()
    b.close()
    for call in channel.receive, other.receive, lambda: channel.send("b", b""), lambda: b.subscribe("x"):
        with pytest.raises(weft.ClosedError):
            call()


def test_a_forked_child_opens_its_own_node(pair):
    _, inherited, _, receiver = pair
    kept = []

    def child():
        with pytest.raises(weft.ForkError):
            inherited.send("b", b"")
        inherited.close()
        kept.append(weft.Node().channel("c"))
        kept[0].send("b", b"from the child")

    process = multiprocessing.get_context("fork").Process(target=child)
    process.start()
    assert receiver.receive(**WAIT).data == b"from the child"
    process.join()
    assert process.exitcode == 0


def test_messages_sent_right_before_exit_arrive(python):
    with weft.Node("b", listen="udp:127.0.0.1:7000") as node:
        receiver = node.channel("c")
        sender = python("import weft\nc = weft.Node(listen='udp:127.0.0.1:0').channel('c')\n"
                        "for i in range(300): c.send('b', bytes(2000))")
        assert [len(receiver.receive(**WAIT).data) for _ in range(300)] == [2000] * 300
        assert (sender.wait(), sender.stderr) == (0, "")


def test_a_signal_that_interrupts_no_system_call_ends_a_wait(python):
    process = python("import _thread, signal, threading, weft\n"
                     "signal.signal(signal.SIGINT, signal.default_int_handler)\nc = weft.Node().channel('c')\n"
                     "threading.Timer(0.2, _thread.interrupt_main).start()\nc.receive()")
    assert process.wait() == -signal.SIGINT and "KeyboardInterrupt" in process.stderr


@pytest.mark.parametrize("end", ["node.close()", "sys.exit()"])
def test_a_signal_that_interrupts_no_system_call_ends_the_wait_for_delivery(python, end):
    python("import signal, weft\ns = weft.Node().subscribe('unread')\nprint('ready')\nsignal.pause()").expect("ready")
    process = python(f"""import _thread, os, signal, sys, threading, weft
os.environ["WEFT_LINGER"] = "1h"
signal.signal(signal.SIGINT, lambda *_: os._exit(42))
node = weft.Node()
publisher = node.publisher("unread")
publisher.wait_for_subscribers()
publisher.publish(b"x")
weft._node.STALL_S = 0.1
timer = threading.Timer(0.4, _thread.interrupt_main)
timer.daemon = True
timer.start()
{end}
""")
    assert process.wait() == 42


def test_ctrl_c_ends_a_wait_while_daemon_threads_wait_too(python):
    process = python("import signal, threading, weft\nsignal.signal(signal.SIGINT, signal.default_int_handler)\n"
                     "c = weft.Node().channel('c')\nthreading.Thread(target=c.receive, daemon=True).start()\n"
                     "print('ready')\nc.receive()")
    process.expect("ready")
    assert process.stop(signal.SIGINT) == -signal.SIGINT and "KeyboardInterrupt" in process.stderr


def test_a_waiting_daemon_thread_ends_silently_at_exit(python):
    process = python("import atexit, threading\natexit.register(lambda: thread.join())\nimport weft\n"
                     "thread = threading.Thread(target=weft.Node().channel('c').receive, daemon=True)\nthread.start()")
    assert (process.wait(), process.stderr) == (0, "")


def test_close_reports_a_loss_that_no_flush_has_raised(python, capfd):
    receiver = python("import time, weft\nc = weft.Node('doomed').channel('c')\nc.receive().reply()\ntime.sleep(600)")
    with weft.Node("teller") as node:
        channel = node.channel("c")
        channel.request("doomed", b"", **WAIT)
        receiver.popen.send_signal(signal.SIGSTOP)
        os.waitpid(receiver.pid, os.WUNTRACED)
        channel.send("doomed", b"unread", **WAIT)
        threading.Timer(0.2, receiver.kill).start()
        eventually(lambda: error_of(channel.request, "doomed", b"", timeout=2) and receiver.popen.poll())
    assert "weft: node teller: up to" in capfd.readouterr().err


def test_topics(pair):
    a, _, b, _ = pair
    subscribers, publisher = [a.subscribe("news.*"), b.subscribe("news.>")], a.publisher("news.today")
    subscribers[0].sync(**WAIT)
    asyncio.run(subscribers[1].sync_async(**WAIT))
    publisher.wait_for_subscribers(2, **WAIT)
    publisher.publish(b"one")
    asyncio.run(publisher.publish_async(b""))
    for subscriber in subscribers:
        assert subscriber.receive(**WAIT) == ("news.today", b"one", 1, 0)
        assert asyncio.run(subscriber.receive_async(**WAIT)) == ("news.today", b"", 2, 0)


@pytest.mark.full
def test_replay(pair, scratch):
    a, _, b, _ = pair
    recorder = Process(["weft", "topics", "record", "news.>", "--dir", scratch / "log"], ENV, scratch / "recorder")
    try:
        publisher = a.publisher("news.today")
        publisher.wait_for_subscribers(1, **WAIT)
        publisher.publish(b"one")
        publisher.publish(b"two")
        with b.replay("news.*", time.time() - 3600) as replay:
            assert replay.cursor is None
            assert replay.receive(**WAIT) == ("news.today", b"one", 1, 0)
            cursor = replay.cursor
        with b.replay("news.*", cursor=cursor) as replay:
            assert asyncio.run(replay.receive_async(**WAIT)).data == b"two"
            publisher.publish(b"three")
            assert replay.receive(**WAIT).data == b"three"
        assert error_of(b.replay, "news.*", cursor="nonsense") == "WEFT_EINVAL"
        publisher.flush(**WAIT)
    finally:
        recorder.kill()


def test_cache(weftd):
    with weft.Cache() as cache:
        writer = cache.reserve(1 << 20)
        items = numpy.frombuffer(writer.data, numpy.uint8)
        items[:] = 3
        with pytest.raises(BufferError):
            writer.seal()
        del items
        key = writer.seal()
        assert asyncio.run(cache.put_async(b"\3" * (1 << 20))) == key
        cache.set_name("threes", key)
        cache.pin(key)
        items = numpy.frombuffer(cache.get("threes"), numpy.uint8)
        cache.remove(key)
        with pytest.raises(weft.NotFoundError):
            cache.get("missing")
    with pytest.raises(weft.ClosedError):
        cache.get(key)
    assert items.sum() == 3 << 20


def test_configuration_and_registry(weftd):
    value = {"list": [1, 2.5, True, "é", b"\0", []], "map": {}}
    with weft.Cluster() as cluster:
        watch = cluster.watch("app")
        revision = cluster.set("app", "db", value, if_revision=0, **WAIT)
        assert cluster.get("app", "db") == ("db", value, revision) == watch.receive(**WAIT)
        assert cluster.entries("app", **WAIT) == [("db", value, revision)]
        with pytest.raises(weft.Error) as failure:
            cluster.set("app", "db", 1, if_revision=0, **WAIT)
        assert failure.value.name == "WEFT_ECONFLICT"
        asyncio.run(cluster.delete_async("app", "db", **WAIT))
        assert watch.receive(**WAIT).value is None
        token = cluster.register("workers", endpoint="jobs", **WAIT)
        found = cluster.lookup("workers", wait=True, **WAIT)
        assert (found.token, found.peer, found.endpoint) == (token, cluster.node.name, "jobs")
        assert cluster.instances("workers") == [found]
        cluster.unregister("workers", **WAIT)
        assert cluster.instances("workers") == []
    with pytest.raises(weft.ClosedError):
        watch.receive()


def test_a_registered_name_is_waited_for_and_fails_over(weftd, pair):
    a, client, b, first = pair

    async def answer(server, call):
        await (await server.receive_async(**WAIT)).reply_async(b"pong")
        assert await call == b"pong"

    async def main():
        cancelled, early = (asyncio.create_task(client.request_async("@echo", b"", **WAIT)) for _ in range(2))
        await asyncio.sleep(0)
        cancelled.cancel()
        await cluster.register_async("echo", **WAIT)
        await answer(first, early)
        with a.loan(1 << 20, **WAIT) as loan:
            await client.send_async("@echo", loan, **WAIT)
        assert len(first.receive(**WAIT).data) == 1 << 20
        b.close()
        eventually(lambda: error_of(client.send, "@echo", b"", timeout=0) == "WEFT_ETIMEDOUT")
        with weft.Cluster() as other:
            second = other.node.channel("c")
            other.register("echo", **WAIT)
            await answer(second, asyncio.create_task(client.request_async("@echo", b"", **WAIT)))
            for close in lambda: client.disconnect("@echo"), client.close:
                pending = asyncio.create_task(client.request_async("@echo", b"", **WAIT))
                with await second.receive_async(**WAIT):
                    close()
                    with pytest.raises(weft.ClosedError):
                        await pending

    assert error_of(client.send, "@not a name", b"") == error_of(client.request, "@", b"") == "WEFT_EINVAL"
    with weft.Cluster(b) as cluster:
        asyncio.run(main())


def test_requests_use_all_workers_or_the_owner_of_their_key(weftd, scratch):
    def increment(counter, **keywords):
        """Only the worker that owns the counter accepts it."""
        return int.from_bytes(channel.request("@counters", counter.to_bytes(8, "little"), **WAIT, **keywords), "little")

    server = Process([BUILD / "apps/examples/sharded"], ENV, scratch / "sharded")
    try:
        with weft.Node() as node:
            channel = node.channel("increment", all_workers=True)
            assert [increment(key % 4, key=key) for key in range(-4, 8)] == [1] * 4 + [2] * 4 + [3] * 4
            reply = asyncio.run(channel.request_async("@counters", (3).to_bytes(8, "little"), key=3, **WAIT))
            assert int.from_bytes(reply, "little") == 4
            assert [error_of(increment, 0) for _ in range(8)].count(None) == 2
            for refusing, peer in (channel, "node"), (node.channel("other"), "@counters"):
                with pytest.raises(ValueError):
                    refusing.request(peer, b"", key=0, **WAIT)
    finally:
        server.kill()


def test_a_transaction_changes_all_or_nothing(weftd):
    with weft.Cluster() as cluster:
        first = cluster.commit("bank", if_revision={"a": 0}, set={"a": 10, "b": [0], "old/x": 1, "old/y": 2}, **WAIT)
        assert {entry.revision for entry in cluster.entries("bank", **WAIT)} == {first}
        before = values(cluster, "bank")
        change = {"set": {"a": 7, "old/z": 3}, "delete": ["b"], "delete_prefix": "old/", **WAIT}
        for compare in {"if_revision": {"a": first, "b": 0}}, {"if_value": {"a": 10, "b": [1]}}:
            assert error_of(cluster.commit, "bank", **compare, **change) == "WEFT_ECONFLICT"
        for wrong in {"delete": "ab"}, {"set": [("a", 1)]}, {"set": {"a": None}}, {"if_revision": {"a": "1"}}:
            with pytest.raises(TypeError):
                cluster.commit("bank", **wrong)
        assert values(cluster, "bank") == before
        asyncio.run(cluster.commit_async("bank", if_revision={"a": first}, if_value={"b": [0]}, **change))
        assert values(cluster, "bank") == {"a": 7, "old/z": 3}


def test_closing_a_lease_deletes_its_keys(weftd):
    async def main():
        async with await cluster.lease_async(600, **WAIT) as lease:
            await cluster.commit_async("leased", set={"a": 1, "b": 2}, lease=lease.id, **WAIT)

    with weft.Cluster() as cluster:
        with cluster.lease(600, **WAIT) as lease:
            cluster.set("leased", "a", 1, lease=lease, **WAIT)
            lease.check()
        eventually(lambda: not values(cluster, "leased"))
        asyncio.run(main())
        eventually(lambda: not values(cluster, "leased"))
        assert error_of(lease.check) == error_of(cluster.set, "leased", "a", 1, lease=lease) == "WEFT_ECLOSED"
        assert error_of(cluster.set, "leased", "a", 1, lease=lease.id, **WAIT) == "WEFT_EEXPIRED"
        with pytest.raises(ValueError):
            cluster.lease(0)
        lease = cluster.lease(600, **WAIT)
    assert error_of(lease.revoke) == "WEFT_ECLOSED"
    lease.close()


@pytest.mark.full
def test_a_lease_is_renewed_until_its_holder_stops(weftd, python):
    holder = python("""import sys, time, weft
cluster = weft.Cluster()
lease = cluster.lease(4)
cluster.set("holder", "alive", True, lease=lease)
time.sleep(5)
lease.check()
print("renewed")
while True:
    try:
        time.sleep(0.02)
        lease.check()
    except weft.Error as failure:
        print(failure.name)
""")
    holder.expect("renewed")
    with weft.Cluster() as cluster:
        watch = cluster.watch("holder")
        assert values(cluster, "holder") == {"alive": True}
        os.kill(holder.pid, signal.SIGSTOP)
        assert watch.receive(**WAIT).value is None
    os.kill(holder.pid, signal.SIGCONT)
    holder.expect("WEFT_EEXPIRED")


def test_a_registry_watch_reports_instances_and_their_changes(weftd):
    with weft.Cluster() as cluster, weft.Cluster() as other:
        token = cluster.register("shop/web", **WAIT)
        watch = cluster.watch_registry("shop/")
        added = watch.receive(**WAIT)
        assert (added.kind, added.instance.name, added.instance.token) == ("added", "shop/web", token)
        assert added.available and asyncio.run(watch.receive_async(**WAIT))[:2] == ("synced", None)
        other.register("elsewhere", **WAIT)
        subprocess.run(["weft", "registry", "drain", "shop/web"], env=ENV, check=True, **WAIT)
        cluster.unregister("shop/web", **WAIT)
        other.register("shop/db", **WAIT)
        other.close()
        assert [(event.kind, event.instance.name, event.available) for _, event in zip(range(4), watch)] == [
            ("changed", "shop/web", False), ("removed", "shop/web", False), ("added", "shop/db", True),
            ("expired", "shop/db", False)]
        assert error_of(cluster.watch_registry, "not a name") == "WEFT_EINVAL"
        threading.Timer(0.05, cluster.close).start()
        assert error_of(watch.receive, **WAIT) == "WEFT_ECLOSED"


def test_names_leases_and_watches_survive_a_restart_of_weftd_but_not_a_new_cluster(weftd, pair):
    _, client, b, server = pair
    with weft.Cluster(b) as cluster:
        watch, lease = cluster.watch_registry("late"), cluster.lease(600, **WAIT)
        assert watch.receive(**WAIT).kind == "synced"
        cluster.set("restart", "key", 1, lease=lease, **WAIT)
        weftd.process.popen.send_signal(signal.SIGSTOP)
        os.waitpid(weftd.process.pid, os.WUNTRACED)
        assert error_of(cluster.sync, timeout=0.01) == "WEFT_ETIMEDOUT"
        weftd.process.kill()
        with pytest.raises(weft.Timeout, match="no weftd answers"):
            client.send("@late", b"", timeout=0.05)
        weftd.start()
        eventually(lambda: not error_of(cluster.register, "late", **WAIT))
        assert watch.receive(**WAIT).kind == "added"
        client.send("@late", b"hello", **WAIT)
        assert server.receive(**WAIT).data == b"hello" and values(cluster, "restart") == {"key": 1}
        lease.check()
        b.flush(**WAIT)  # what weftd left unread is no loss of the program's

        weftd.process.kill()
        weftd.start("new")
        for call in lambda: watch.receive(**WAIT), lambda: client.send("@late", b"", **WAIT), lease.check:
            eventually(lambda: error_of(call) == "WEFT_EUNREACHABLE")


def test_a_lock_passes_to_the_next(weftd):
    with weft.Cluster() as first, weft.Cluster() as second:
        held = first.lock("printer", **WAIT)
        with pytest.raises(weft.Timeout):
            second.lock("printer", timeout=0.05)
        threading.Timer(0.05, held.close).start()
        with asyncio.run(second.lock_async("printer", **WAIT)) as lock:
            assert lock.token > held.token > 0
            lock.check()
        with pytest.raises(weft.ClosedError):
            held.check()


def test_the_garbage_collector_ends_no_lock_lease_or_name(weftd, python):
    holder = python("""if True:
        import gc, time, weft
        node = weft.Node()
        weft.Cluster().lock("kept")
        weft.Cluster().register("kept-own")
        weft.Cluster(node).register("kept-shared")
        lease = weft.Cluster(weft.Node()).lease(600).id
        gc.collect()
        with weft.Cluster(node) as cluster:
            cluster.set("kept", "key", 1, lease=lease)
        print(len([loop for loop in weft._loop.loops.copy() if not loop.closing]), "nodes")
        time.sleep(600)""")
    holder.expect("nodes")
    assert holder.stdout == "4 nodes\n"
    eventually(lambda: holder.stderr.count("keeps its locks, leases and names") == 3)
    with weft.Cluster() as cluster:
        cluster.sync(**WAIT)
        assert error_of(cluster.lock, "kept", wait=False, **WAIT) == "WEFT_EEXIST"
        assert cluster.instances("kept-own") and cluster.instances("kept-shared")


def test_a_cluster_that_holds_nothing_is_collected_and_a_name_ends_with_its_node(weftd):
    node, cluster = weft.Node(), weft.Cluster()
    weft.Cluster(node).register("short", **WAIT)
    cluster.lock("short-lock", **WAIT).close()
    cluster.lease(600, **WAIT).close()
    cluster.register("short-own", **WAIT)
    cluster.unregister("short-own", **WAIT)
    loops = node._loop, cluster._loop
    del node, cluster
    eventually(lambda: all(loop.closing for loop in loops))


def test_a_cluster_that_is_collected_just_after_a_revoke_closes(weftd):
    with weft.Node() as node:
        cluster = weft.Cluster(node)
        lease, key = cluster.lease(600, **WAIT), cluster._key
        with node._loop._lock:  # the background thread cannot finish the revoke yet
            node._loop.later(lease._closer())
            del cluster, lease
        eventually(lambda: key not in node._loop.closers)


def test_a_cluster_refuses_a_lock_that_it_holds_in_any_thread_or_task(weftd):
    async def run():
        with await asyncio.create_task(cluster.lock_async("twice", **WAIT)):
            assert await asyncio.to_thread(error_of, cluster.lock, "twice", **WAIT) == "WEFT_EEXIST"
            with pytest.raises(weft.Error, match="already"):
                await cluster.lock_async("twice", **WAIT)

    with weft.Cluster() as cluster:
        asyncio.run(run())


@pytest.mark.parametrize("kind", ["channel", "topic", "watch"])
def test_a_task_that_always_finds_a_message_can_be_canceled_and_loses_none(weftd, pair, kind):
    a, client, b, server = pair
    got = []

    async def read():
        async for message in source:
            got.append(message.value if kind == "watch" else message.data)
            time.sleep(0.005)

    async def run():
        task = asyncio.create_task(read())
        while not got:
            await asyncio.sleep(0)
        task.cancel()
        await asyncio.wait([task])
        assert task.cancelled()

    with weft.Cluster(b) as cluster:
        publisher, subscriber = a.publisher("busy"), b.subscribe("busy")
        source, send = {"channel": (server, lambda data: client.send("b", data, **WAIT)),
                        "topic": (subscriber, publisher.publish),
                        "watch": (cluster.watch("busy"), lambda data: cluster.set("busy", "k", data, **WAIT))}[kind]
        publisher.wait_for_subscribers(**WAIT)
        for number in range(8):
            send(bytes([number]))
        asyncio.run(run())
        assert len(got) <= 2
        assert [source.receive(**WAIT) for _ in range(8 - len(got))]
        assert error_of(source.receive, timeout=0) == "WEFT_ETIMEDOUT"


def test_a_task_that_polls_finds_a_message_that_has_arrived(pair):
    _, client, _, server = pair

    async def run():
        for number in range(3):
            client.send("b", bytes([number]), **WAIT)
            eventually(lambda: (server._loop.call(server._loop.turn, 0), server._queue)[1])
            await asyncio.sleep(0.002)
            async with asyncio.timeout(0):
                assert (await server.receive_async()).data == bytes([number])

    asyncio.run(run())


@pytest.mark.full
def test_a_watch_that_has_ended_keeps_saying_so(weftd):
    with weft.Cluster() as cluster:
        revision = cluster.set("compacted", "key", 0, **WAIT)
        for number in range(75):
            cluster.set("compacted", "key", bytes([number]) * 1_000_000, **WAIT)
        watch = cluster.watch("compacted", from_revision=revision)
        assert [error_of(watch.receive, **WAIT) for _ in range(2)] == ["WEFT_ECOMPACTED"] * 2


def test_a_failing_close_at_exit_does_not_keep_nodes_from_closing(python):
    process = python("""if True:
        import atexit
        atexit.register(lambda: print(node._loop.closing))
        import weft
        def fail():
            raise weft.Error(5, "a consumer cannot commit")
        node = weft.Node()
        weft._base.close_at_exit(fail, fail)""")
    assert (process.wait(), process.stdout) == (0, "True\n")
    assert process.stderr == "weft: [Errno 5] a consumer cannot commit\n"


def test_job():
    code = """import array, weft
job = weft.Job()
total, word = array.array("d", [job.rank + 1]), bytearray(b"%d" % job.rank)
job.allreduce(total)
job.broadcast(word, root=1)
job.send(1, b"x") if job.rank == 0 else job.receive_into(None, word)
job.barrier()
assert (total[0], job.allgather(word)) == (3, b"1x")
"""
    subprocess.run(["weft", "run", "-n", "2", sys.executable, "-c", code], env=ENV, check=True, **WAIT)
    with weft.Job() as job, pytest.raises(TypeError):
        job.allreduce(array.array("b", [1]))


@pytest.mark.parametrize("before, call", [("pass", "weft.Job()"), ("job = weft.Job()", "job.barrier()"),
                                          ("job = weft.Job()", "job.close()")])
def test_a_signal_that_interrupts_no_system_call_ends_the_wait_for_a_rank(before, call):
    code = f"""import _thread, os, signal, threading, weft
signal.signal(signal.SIGINT, lambda *_: os._exit(42))
{before}
if os.environ["PMI_RANK"] == "1":
    signal.pause()
threading.Timer(0.2, _thread.interrupt_main).start()
{call}
"""
    assert subprocess.run(["weft", "run", "-n", "2", sys.executable, "-c", code], env=ENV, **WAIT).returncode == 42


def test_the_first_program_of_the_manual(python):
    server, client = re.findall(r"```python\n(.*?)```", (SOURCE / "docs/bindings/python.md").read_text(), re.S)[:2]
    python(server)
    with weft.Node() as node:
        node.channel("greet").send("greeter", b"not a request", **WAIT)
    process = python(client)
    assert (process.wait(), process.stdout) == (0, "hello, world\n")


def assert_pip_installs(scratch, *arguments):
    """The package works while the source and the build are hidden."""
    site = scratch / "site"
    subprocess.run([sys.executable, "-m", "pip", "install", "--no-build-isolation", "--no-index", "--no-deps",
                    "--no-cache-dir", "--target", site, *arguments], check=True)
    program = "import weft; n = weft.Node(listen='udp:127.0.0.1:0'); print(open('/proc/self/maps').read())"
    (key := site / "key").touch(mode=0o600)
    key.write_bytes(subprocess.check_output([BUILD / "apps/weft/weft", "pki", "key"]))
    hide = 'mount -t tmpfs none "$0" && mount -t tmpfs none "$1" && exec "$2" -c "$3"'
    maps = subprocess.check_output(["unshare", "--mount", "sh", "-c", hide, BUILD, SOURCE, sys.executable, program],
                                   cwd=site, text=True, env={"PATH": os.environ["PATH"], "WEFT_KEY_FILE": str(key)})
    assert f"{site}/weft/libweft.so.0" in maps and f"{site}/weft/libweft-secure.so" in maps
    assert (site / "weft/py.typed").exists()


@pytest.mark.full
def test_pip_installs_a_wheel_that_carries_the_libraries(scratch):
    assert_pip_installs(scratch, f"--config-settings=build-dir={BUILD}", SOURCE)


@pytest.mark.full
def test_pip_installs_from_a_git_url(scratch, monkeypatch):
    """pip builds the last commit from scratch. Without optimisation, that takes a fraction of the time."""
    toolchain = scratch / "unoptimised.cmake"
    toolchain.write_text('set(CMAKE_C_FLAGS_RELEASE "-O0 -DNDEBUG" CACHE STRING "")\nset(WEFT_LTO OFF CACHE BOOL "")\n')
    monkeypatch.setenv("CMAKE_TOOLCHAIN_FILE", str(toolchain))
    assert_pip_installs(scratch, f"git+file://{SOURCE}")


def test_free_threaded_python_is_refused_with_the_reason(scratch):
    program = ("import sysconfig, wheel_backend; sysconfig.get_config_vars()['Py_GIL_DISABLED'] = 1; "
               f"wheel_backend.build_wheel({str(scratch)!r})")
    done = subprocess.run([sys.executable, "-Bc", program], cwd=SOURCE / "apps/bindings/python", capture_output=True)
    assert done.returncode == 1 and b"does not support free-threaded Python" in done.stderr
