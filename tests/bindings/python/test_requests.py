# SPDX-License-Identifier: Apache-2.0
"""Deadlines and cancellation in Python, and who is woken for a message."""
import asyncio
import math
import sys

import pytest

from harness import BUILD, PATIENCE, eventually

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


def test_only_requests_that_are_awaited_count_against_the_limit():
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
        assert len(held) > 900 and task.exception().name == "WEFT_EAGAIN"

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
