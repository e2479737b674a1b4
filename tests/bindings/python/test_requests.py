# SPDX-License-Identifier: Apache-2.0
"""Deadlines and cancellation in Python, and who is woken for a message."""
import asyncio
import functools
import math
import subprocess
import sys
import time
import warnings

import pytest

from harness import BUILD, PATIENCE, Process, eventually

sys.path.insert(0, str(BUILD / "apps/bindings/python"))
import weft  # noqa: E402


def cause(request):
    try:
        request.check()
    except weft.Error as error:
        return error.name


def test_a_server_sees_deadlines_and_cancellations():
    async def run(out, into):
        async def ask(data, timeout):
            task = asyncio.create_task(out.request_async("b", data, timeout=timeout))
            return task, await into.receive_async(timeout=PATIENCE)

        task, request = await ask(b"patient", 3600)
        assert 3000 < request.time_left <= 3600 and cause(request) is None
        task.cancel()
        await asyncio.wait([task])
        assert eventually(lambda: cause(request)) == "WEFT_ECANCELED"

        with pytest.raises(weft.Timeout):
            await out.request_async("b", b"expired", timeout=0.01)
        await out.send_async("b", b"marker", timeout=PATIENCE)
        await asyncio.sleep(0.2)
        assert bytes(await into.receive_async(timeout=PATIENCE)) == b"marker"

        task, request = await ask(b"infinite", math.inf)
        assert request.time_left is None
        request.reply()
        await task

        task, request = await ask(b"endless", None)
        assert request.time_left is None
        out.close()
        assert eventually(lambda: cause(request)) == "WEFT_EPEERRESET"
        await asyncio.gather(task, return_exceptions=True)

    with weft.Node("a") as a, weft.Node("b") as b:
        asyncio.run(run(a.channel("c"), b.channel("c")))


@pytest.mark.parametrize("is_topic", [False, True])
def test_waiting_senders_keep_their_order(is_topic):
    async def run(a, b):
        source, out = (b.subscribe("t", depth=8), a.publisher("t")) if is_topic else (b.channel("c"), a.channel("c"))
        if is_topic:
            out.wait_for_subscribers(timeout=PATIENCE)
        calls = [out.publish_async] if is_topic else [functools.partial(call, "b") for call in (
            out.send_async, out.send_async, out.request_async)]
        tasks, received, count = [], [], 4500 if is_topic else 600
        for number in range(count):
            data = b"%8d" % number + bytes(100_000 if number % 50 == 0 else 8 if is_topic else 8000)
            tasks.append(asyncio.create_task(calls[number % len(calls)](data)))
            await asyncio.sleep(0)
        assert tasks.pop(count - 3).cancel()
        for _ in tasks:
            message = await source.receive_async(timeout=PATIENCE)
            received.append(int(bytes(message.data[:8])))
            if not is_topic and message.is_request:
                message.reply()
        await asyncio.gather(*tasks)
        assert received == [number for number in range(count) if number != count - 3]

    with weft.Node("a") as a, weft.Node("b") as b:
        asyncio.run(run(a, b))


@pytest.mark.parametrize("is_topic", [False, True])
def test_a_loop_of_sends_yields_and_keeps_its_order(is_topic):
    async def run(a, b):
        source, out = (b.subscribe("t"), a.publisher("t")) if is_topic else (b.channel("c"), a.channel("c"))
        if is_topic:
            out.wait_for_subscribers(timeout=PATIENCE)
        send, begun = out.publish_async if is_topic else functools.partial(out.send_async, "b"), []

        async def produce(data, count):
            for _ in range(count):
                time.sleep(0.002)
                begun.append(data)
                await send(data)

        await produce(b"connect", 1)
        await asyncio.gather(produce(b"loop", 5), produce(b"other", 1))
        assert begun[-1] == b"loop"
        canceled = asyncio.create_task(produce(b"canceled", 5))
        await asyncio.sleep(0)
        assert canceled.cancel()
        begun.pop()
        await produce(b"last", 1)
        assert [bytes(source.receive(timeout=PATIENCE).data) for _ in begun] == begun

    with weft.Node("a") as a, weft.Node("b") as b:
        asyncio.run(run(a, b))


def test_a_blocking_send_does_not_wait_for_a_task_of_its_own_thread():
    async def run(out, b):
        task = asyncio.create_task(out.send_async("b", b"task"))
        await asyncio.sleep(0)
        into = b.channel("c")
        out.send("b", b"thread", timeout=PATIENCE)
        await task
        assert {bytes(into.receive(timeout=PATIENCE)) for _ in range(2)} == {b"task", b"thread"}

    with weft.Node("a") as a, weft.Node("b") as b:
        asyncio.run(run(a.channel("c"), b))


def test_a_mistyped_channel_is_named(monkeypatch):
    monkeypatch.setattr(weft._loop, "STALL_S", 0.01)
    with weft.Node("a") as a, weft.Node("b") as b, b.channel("greet"), a.channel("gret") as out:
        with warnings.catch_warnings(action="error"), pytest.raises(RuntimeWarning, match="channel 'gret'"):
            out.send("b", b"", timeout=PATIENCE)
        with pytest.raises(weft.Timeout, match="b is running, but has not opened the channel 'gret'"):
            out.request("b", b"", timeout=0)
        with pytest.raises(weft.Timeout, match="nobody is not running"):
            out.send("nobody", b"", timeout=0)


@pytest.mark.parametrize("setting", ["", "WEFT_EBUSY"])
def test_only_requests_that_are_awaited_count_against_the_limit(setting, monkeypatch):
    monkeypatch.setenv("WEFT_PYTHON_OVERLOAD_ERROR", setting)

    async def run(out, into):
        def ask(data):
            return asyncio.create_task(out.request_async("b", data, timeout=3600))

        held = []
        while True:
            task = ask(b"held")
            receipt = asyncio.create_task(into.receive_async())
            await asyncio.wait([task, receipt], timeout=PATIENCE, return_when=asyncio.FIRST_COMPLETED)
            if task.done():
                receipt.cancel()
                await asyncio.wait([receipt])
                break
            held.append(receipt.result())
            task.cancel()
        assert len(held) > 900 and task.exception().name == (setting or "WEFT_EAGAIN")

        # One call is free from here on, and each canceled request has to give it back.
        held.pop().close()
        for _ in range(3):
            task = ask(b"canceled")
            await asyncio.sleep(0.05)
            assert task.cancel()
            await asyncio.wait([task])
        task = ask(b"live")
        await asyncio.sleep(0.05)
        request = await into.receive_async(timeout=PATIENCE)
        request.reply(bytes(request))
        assert await task == b"live"

    with weft.Node("a") as a, weft.Node("b") as b:
        asyncio.run(run(a.channel("c"), b.channel("c")))


@pytest.mark.parametrize("ending", [None, KeyError])
def test_a_loss_does_not_replace_the_exception_that_ends_a_block(ending, capsys):
    with weft.Node() as a, weft.Node() as b, pytest.raises(ending or weft.Error):
        subscriber = b.subscribe("t", required=True, manual_ack=True)
        with a.publisher("t") as publisher:
            publisher.wait_for_subscribers(timeout=PATIENCE)
            publisher.publish(b"x")
            subscriber.receive(timeout=PATIENCE)
            subscriber.close()
            eventually(lambda: not publisher.subscribers)
            if ending:
                raise ending
    assert ('"t"' in capsys.readouterr().err) == bool(ending)


def test_a_message_wakes_only_its_own_reader(monkeypatch):
    steps, step = [], weft._loop.Loop._step
    monkeypatch.setattr(weft._loop.Loop, "_step", lambda *arguments: steps.append(1) or step(*arguments))

    async def run(a, b):
        idle = [b.subscribe(f"idle.{n}") for n in range(200)] + [b.channel(f"c{n}") for n in range(20)]
        tasks = [asyncio.create_task(source.receive_async()) for source in idle]
        subscriber, publisher = b.subscribe("busy"), a.publisher("busy")
        await publisher.wait_for_subscribers_async(timeout=PATIENCE)
        await asyncio.sleep(0)
        steps.clear()
        for _ in range(20):
            await publisher.publish_async(b"x", timeout=PATIENCE)
            await subscriber.receive_async(timeout=PATIENCE)
        assert len(steps) < len(idle)
        for task in tasks:
            task.cancel()

    with weft.Node() as a, weft.Node() as b:
        asyncio.run(run(a, b))


async def queue_requests(node, server, *messages):
    """Returns a task for each message, once the server has queued them. Those that end in "!" are no requests."""
    channel, tasks = node.channel("c"), []
    for data in messages:
        call = channel.send_async if data.endswith(b"!") else channel.request_async
        tasks.append(asyncio.create_task(call(server, data, timeout=PATIENCE)))
    await asyncio.sleep(0)
    await channel.send_async(server, b"last!", timeout=PATIENCE)
    await node.flush_async(timeout=PATIENCE)
    await asyncio.sleep(0.01)  # younger requests are served in order of arrival
    return channel, tasks


@pytest.mark.parametrize("size", [1, 100000])
def test_a_light_client_overtakes_a_batch_and_each_keeps_its_order(size):
    async def run(server, batch, light):
        into, sent = server.channel("c"), {"batch": [b"%d" % n for n in range(200)], "light": [b"first!", bytes(size)]}
        clients = [await queue_requests(node, "server", *sent[node.name]) for node in (batch, light)]
        received = {"batch": [], "light": []}
        while len(received["batch"]) + len(received["light"]) < 204:
            message = await into.receive_async(timeout=PATIENCE)
            received[message.peer].append(bytes(message))
            if message.is_request:
                await asyncio.sleep(0.001)
                message.reply()
                assert message.peer == "batch" or len(received["batch"]) < 5
        assert received == {name: [*messages, b"last!"] for name, messages in sent.items()}
        await asyncio.gather(*(task for _, tasks in clients for task in tasks))

    with weft.Node("server") as server, weft.Node("batch") as batch, weft.Node("light") as light:
        asyncio.run(run(server, batch, light))


def test_the_blocking_api_lets_a_light_client_overtake_a_batch(program, scratch):
    async def run(batch, light):
        _, many = queued = await queue_requests(batch, "simple", *[b"x"] * 200)
        _, (one,) = also_queued = await queue_requests(light, "simple", b"x")
        server.popen.stdin.write(b"serve\n" * 50)  # half of the batch
        assert await one == b"" and not many[-1].done()
        for channel, tasks in queued, also_queued:
            channel.close()
            await asyncio.gather(*tasks, return_exceptions=True)

    server = Process([program("simple_calls"), "simple", "c", "-"], None, scratch / "server", stdin=subprocess.PIPE,
                     bufsize=0)
    try:
        with weft.Node("batch") as batch, weft.Node("light") as light:
            asyncio.run(run(batch, light))
    finally:
        server.kill()
