# SPDX-License-Identifier: Apache-2.0
"""Arrays with their shape and type, in Python."""
import ctypes
import math
import os
import random
import re
import resource
import struct
import sys
from concurrent.futures import ThreadPoolExecutor

import numpy
import pytest

from harness import BUILD, PATIENCE, eventually
from seeds import SEED

PACKAGE = str(BUILD / "apps/bindings/python")
sys.path.insert(0, PACKAGE)
import weft  # noqa: E402

WAIT = {"timeout": PATIENCE}
GRID = numpy.arange(24).reshape(2, 3, 4)


class OnlyDLPack:
    def __init__(self, array):
        self.__dlpack__, self.__dlpack_device__ = array.__dlpack__, array.__dlpack_device__


@pytest.fixture
def pair():
    with weft.Node("a") as a, weft.Node("b") as b:
        yield a, a.channel("c"), b, b.channel("c")


@pytest.fixture
def no_expiry(monkeypatch):
    for limit in "WAIT_MAX_S", "AGE_MAX_S":
        monkeypatch.setattr(weft._views, limit, math.inf)


def encoded(source):
    array = weft.Array(source)
    array.write(memory := bytearray(array.nbytes))
    return memory


def assert_same(received, sent):
    assert (received.shape, received.dtype) == (sent.shape, sent.dtype) and numpy.array_equal(received, sent)
    with pytest.raises(ValueError):
        received.flags.writeable = True


def mapping_of(array):
    for line in open("/proc/self/maps"):
        start, end = (int(address, 16) for address in line.split()[0].split("-"))
        if start <= array.ctypes.data < end:
            return line


def is_shared(array):
    return mapping_of(array).split()[1].endswith("s")


def wait_for_checks(node):
    """Until the node has twice looked for views to detach."""
    for _ in range(3):
        last = node._loop.views._next_check
        eventually(lambda: node._loop.views._next_check != last)


def test_shapes_and_types_arrive(pair):
    _, out, _, into = pair
    types = "?", "i1", ">u2", "f2", "f8", "c16", "S3", "U2", "M8[ns]", "m8[s]"
    for sent in [*map(GRID.astype, types), GRID.T, GRID[:, ::-2], GRID[:0], numpy.array(1.5)]:
        out.send("b", weft.Array(sent), **WAIT)
        assert_same(into.receive(**WAIT).array, sent)
    assert_same(weft.as_array(encoded(OnlyDLPack(GRID.T))), GRID.T)
    out.send("b", GRID, **WAIT)
    assert bytes(into.receive(**WAIT)) == GRID.tobytes()


def test_a_large_array_needs_no_setting_and_is_read_in_place(pair, no_expiry):
    a, out, b, into = pair
    sent = numpy.arange(12_500_000, dtype="f4").reshape(-1, 100)
    subscriber, publisher = b.subscribe("t"), a.publisher("t")
    publisher.wait_for_subscribers(**WAIT)
    publisher.publish(weft.Array(sent), **WAIT)
    out.send("b", weft.Array(sent), **WAIT)
    received = [subscriber.receive(**WAIT).array, into.receive(**WAIT).array]
    with ThreadPoolExecutor() as pool:
        reply = pool.submit(out.request_array, "b", weft.Array(sent), **WAIT)
        request = into.receive(**WAIT)
        request.reply(weft.Array(request.array), **WAIT)
        received += request.array, reply.result()
    publisher.publish(b"next", **WAIT)
    assert subscriber.receive(**WAIT).data == b"next"
    assert b.copied_messages == 0
    for array in received:
        assert_same(array, sent)
        assert is_shared(array)


@pytest.mark.parametrize("size, count", [(70_000, 300), (1_100_000, 70), (9_000_000, 8), (40_000_000, 2)])
def test_kept_arrays_never_stall_a_sender(size, count, no_expiry):
    memory = {"memory_max_bytes": 256 << 20}
    with weft.Node("a", **memory) as a, weft.Node("b", **memory) as b, ThreadPoolExecutor() as pool:
        out, into = (node.channel("c", max_message_bytes=size + 64) for node in (a, b))
        subscriber, publisher = b.subscribe("t"), a.publisher("t")
        publisher.wait_for_subscribers(**WAIT)

        def by_reply(array):
            reply = pool.submit(out.request_array, "b", b"", **WAIT)
            into.receive(**WAIT).reply(array, **WAIT)
            return reply.result()

        for transfer in (lambda array: out.send("b", array, **WAIT) or into.receive(**WAIT).array, by_reply,
                         lambda array: publisher.publish(array, **WAIT) or subscriber.receive(**WAIT).array):
            kept = [transfer(weft.Array(numpy.full(size // 2, number, "u2"))) for number in range(count)]
            assert [(array[0], array[-1]) for array in kept] == [(number, number) for number in range(count)]
            assert not is_shared(kept[-1]) and is_shared(kept[0]) == (size < 32 << 20)
            kept.clear()


@pytest.mark.parametrize("kind", ["channel", "topic", "reply"])
def test_a_waiting_receiver_frees_a_sender_with_less_memory(kind, no_expiry):
    with ThreadPoolExecutor() as pool, weft.Node("a", memory_max_bytes=64 << 20) as a, weft.Node("b") as b:
        out, into, subscriber, publisher = a.channel("c"), b.channel("c"), b.subscribe("t"), a.publisher("t")
        publisher.wait_for_subscribers(**WAIT)
        send, receive = {
            "channel": (lambda array: out.send("b", array, **WAIT), lambda: into.receive(**WAIT).array),
            "topic": (lambda array: publisher.publish(array, **WAIT), lambda: subscriber.receive(**WAIT).array),
            "reply": (lambda array: out.receive(**WAIT).reply(array), lambda: into.request_array("a", b"", **WAIT)),
        }[kind]
        pool.submit(lambda: [send(weft.Array(numpy.full(1_000_000, number, "u1"))) for number in range(80)])
        kept = [receive() for _ in range(80)]
        assert all((array == number).all() for number, array in enumerate(kept))
        assert not is_shared(kept[0]) and not is_shared(kept[-1])


@pytest.mark.parametrize("kind", ["channel", "topic"])
def test_a_kept_array_stays_shared_while_its_sender_has_room(pair, monkeypatch, kind):
    for limit in "WAIT_MAX_S", "AGE_MAX_S", "STALL_MAX_S":
        monkeypatch.setattr(weft._views, limit, 0)
    a, out, b, into = pair
    sent = weft.Array(numpy.ones(20 << 20, "u1"))
    if kind == "topic":
        into, publisher = b.subscribe("t"), a.publisher("t")
        publisher.wait_for_subscribers(**WAIT)
        publisher.publish(sent, **WAIT)
    else:
        out.send("b", sent, **WAIT)
    kept = into.receive(**WAIT).array
    pytest.raises(weft.Timeout, into.receive, timeout=0.2)
    wait_for_checks(b)
    assert b.copied_messages == 0 and is_shared(kept)


def test_a_stall_at_one_receiver_leaves_the_views_of_another_shared(no_expiry):
    with weft.Node("a", memory_max_bytes=128 << 20) as a, weft.Node("b") as b, weft.Node("c") as c:
        out, greedy, bystander = (node.channel("c") for node in (a, b, c))
        sent = weft.Array(numpy.ones(20 << 20, "u1"))
        kept = [out.send(name, sent, **WAIT) or into.receive(**WAIT).array
                for name, into in (("c", bystander), ("b", greedy), ("b", greedy))]
        assert list(map(is_shared, kept)) == [True, False, True] and all(array.all() for array in kept)


def test_an_idle_receiver_gives_buffers_back_to_a_sender_without_memory(no_expiry):
    with weft.Node("a", memory_max_bytes=64 << 20) as a, weft.Node("b") as b:
        out, into = a.channel("c"), b.channel("c")
        out.send("b", weft.Array(sent := numpy.arange(5_000_000)), **WAIT)
        assert is_shared(kept := into.receive(**WAIT).array)
        weft.Array(-sent).write(a.loan(sent.nbytes + 64, **WAIT).data)
        assert_same(kept, sent)
        assert b.copied_messages == 1 and not is_shared(kept)


def test_a_short_view_does_not_keep_the_memory_of_a_closed_sender(pair, monkeypatch):
    monkeypatch.setattr(weft._views, "AGE_MAX_S", 0.1)
    a, out, b, into = pair
    short, long = (out.send("b", weft.Array(numpy.ones(size, "u1")), **WAIT) or into.receive(**WAIT).array
                   for size in (100_000, 20 << 20))
    a.close()
    eventually(lambda: not is_shared(short))
    wait_for_checks(b)
    assert is_shared(long) and short.all() and long.all()


def test_mappings_are_reused_but_not_for_another_sender():
    with weft.Node("b") as b:
        into = b.channel("c")
        for number in range(4):
            with weft.Node() as a:
                out, faults = a.channel("c"), []
                for size in [3_500_000] + [4_000_000] * 10:
                    out.send("b", weft.Array(numpy.full(size, number, "u1")), **WAIT)
                    array = into.receive(**WAIT).array
                    before = resource.getrusage(resource.RUSAGE_THREAD).ru_minflt
                    assert array.min() == array.max() == number
                    faults.append(resource.getrusage(resource.RUSAGE_THREAD).ru_minflt - before)
                    del array
                assert faults[0] > 0 and 0 in faults
        eventually(lambda: not b._loop.views.needs_checks())


def test_pytorch_gets_large_arrays_copy_on_write(monkeypatch, no_expiry):
    if tuple(map(int, re.findall(r"\d+", os.uname().release)[:2])) < (5, 14):
        pytest.skip("needs Linux 5.14")
    monkeypatch.setitem(sys.modules, "torch", sys)
    with weft.Node("a", memory_max_bytes=64 << 20) as a, weft.Node("b") as b:
        out, into = a.channel("c"), b.channel("c")
        with a.loan(size := 40 << 20, **WAIT) as loan:
            loan.data[:] = b"\1" * size
            out.send("b", loan, **WAIT)
            kept = numpy.frombuffer(into.receive(**WAIT).data, "u1")
            ctypes.memset(kept.ctypes.data, 2, 1)
            assert (loan.data[0], kept[0], b.copied_messages) == (1, 2, 0) and "memfd" in mapping_of(kept)
        a.loan(size, **WAIT).data[:] = bytes(size)  # the same buffer, since the sender has room for only one
        assert kept.sum() == size + 1 and b.copied_messages == 1


def test_a_kept_loan_that_fills_the_window_does_not_block_the_next(no_expiry):
    memory = {"memory_max_bytes": 128 << 20}
    with ThreadPoolExecutor() as pool, weft.Node("a", **memory) as a, weft.Node("b", **memory) as b:
        out, into = a.channel("c"), b.channel("c")
        pool.submit(lambda: [out.send("b", bytes([number]) * (20 << 20), **WAIT) for number in range(3)])
        kept = [into.receive(**WAIT).data for _ in range(3)]
        assert [data[-1] for data in kept] == [0, 1, 2]


def test_kept_messages_from_another_host_are_copied_only_when_they_are_in_the_way(network):
    first, second = network.host(), network.host()
    env = {"PYTHONPATH": PACKAGE, "WEFT_SECURITY": "none", "WEFT_PEERS": f"b=udp:{second.address}:7000"}
    receiver = second.start(sys.executable, "-c", """if True:
        import time, weft
        weft._views.AGE_MAX_S = 0
        node = weft.Node("b", listen="udp:0.0.0.0:7000", memory_max_bytes=64 << 20)
        channel = node.channel("c")
        request = channel.receive()
        time.sleep(0.5)
        assert node.copied_messages == 0
        request.reply()
        del request
        kept = [channel.receive().data for _ in range(3)]
        assert [data[-1] for data in kept] == [0, 1, 2]""", env=env)
    first.start(sys.executable, "-c", """if True:
        import weft
        channel = weft.Node(listen="udp:0.0.0.0:7000").channel("c")
        channel.request("b", bytes(1 << 20))
        for number in range(3):
            channel.send("b", bytes([number]) * (30 << 20))""", env=env)
    assert receiver.wait() == 0, receiver.stderr


def test_the_environment_can_keep_views_in_place(monkeypatch):
    monkeypatch.setenv("WEFT_PYTHON_IN_PLACE", "yes")
    pytest.raises(ValueError, weft.Node)
    monkeypatch.setenv("WEFT_PYTHON_IN_PLACE", "1")
    with weft.Node("a") as a, weft.Node("b") as b:
        subscriber, publisher = b.subscribe("t"), a.publisher("t")
        publisher.wait_for_subscribers(**WAIT)
        publisher.publish(weft.Array(numpy.ones(100_000)), **WAIT)
        kept = subscriber.receive(**WAIT).array
        with pytest.raises(weft.Timeout, match="keeps views of 1 messages"):
            subscriber.receive(timeout=0)
        assert is_shared(kept)


@pytest.mark.parametrize("write", [
    pytest.param("ctypes.memset(array.ctypes.data, 0, array.nbytes)", id="memset"),
    pytest.param("torch.from_numpy(array).zero_()", id="pytorch", marks=pytest.mark.full)])
def test_writes_stay_private_if_pytorch_is_imported_late(host, tmp_path, write):
    if "torch" not in write:
        (tmp_path / "torch.py").touch()
    host.start("weft", "cache", "serve")
    host.run(sys.executable, "-c", f"""if True:
        import ctypes, numpy, weft
        cache, a, b = weft.Cache(timeout=60), weft.Node("a"), weft.Node("b")
        out, into, subscriber, publisher = a.channel("c"), b.channel("c"), b.subscribe("t"), a.publisher("t")
        publisher.wait_for_subscribers()
        kept, keys = [], []
        for count in 1, 10_000, 500_000:
            out.send("b", sent := weft.Array(numpy.ones(count)))
            publisher.publish(sent)
            keys.append(cache.put(sent))
            kept += into.receive().array, subscriber.receive().array, cache.get_array(keys[-1])
        import torch
        for array in kept + [weft.as_array(cache.get(key)) for key in keys]:
            assert array.all()
            {write}
            assert not array.any()
        assert all(cache.get_array(key).all() for key in keys)""", env={"PYTHONPATH": f"{PACKAGE}:{tmp_path}"})


def test_a_write_that_ignores_the_flag_is_harmless_once_pytorch_is_loaded(pair, monkeypatch):
    monkeypatch.setitem(sys.modules, "torch", sys)
    a, out, b, into = pair
    subscribers, publisher = [b.subscribe("t"), b.subscribe("t")], a.publisher("t")
    publisher.wait_for_subscribers(2, **WAIT)
    publisher.publish(sent := weft.Array(numpy.ones(100_000)), **WAIT)
    out.send("b", sent, **WAIT)
    for source in into, *subscribers:
        assert (array := source.receive(**WAIT).array).all()
        ctypes.memset(array.ctypes.data, 0, array.nbytes)
        assert not array.any()


def test_the_cache_stores_an_array(host):
    host.start("weft", "cache", "serve")
    host.run(sys.executable, "-c", """if True:
        import numpy, weft
        cache, sent = weft.Cache(timeout=60), numpy.arange(6e6).reshape(3, -1).T
        stored = cache.get_array(cache.put(weft.Array(sent)))
        assert numpy.array_equal(stored, sent) and not stored.flags.writeable""", env={"PYTHONPATH": PACKAGE})


def test_the_header_is_as_documented():
    header = b"WEFTARR1" + struct.pack("<II16s2Q", 64, 2, b"<i2", 1, 2)
    assert encoded(numpy.array([[1, 2]], "<i2")) == header.ljust(64, b"\0") + b"\1\0\2\0"


def test_objects_and_bad_headers_are_refused():
    for source in GRID.astype(object), numpy.zeros(1, "i1,f4"), numpy.ma.array([1]), [1, 2]:
        with pytest.raises(TypeError):
            weft.Array(source)
    good = encoded(GRID)

    def patched(offset, data):
        return good[:offset] + data + good[offset + len(data):]
    for bad in (b"", good[:40], good[:-1], good + b"\0", patched(7, b"2"), patched(8, b"\0"), patched(12, b"\x21"),
                patched(16, b"|O8"), patched(16, b"<i9"), patched(32, b"\xff" * 8)):
        with pytest.raises(weft.Error, match="not a weft.Array"):
            weft.as_array(bad)
    draw = random.Random(SEED)
    for _ in range(5000):
        try:
            assert weft.as_array(patched(draw.randrange(62), draw.randbytes(draw.randint(1, 2)))).nbytes == GRID.nbytes
        except weft.Error as error:
            assert error.name == "WEFT_EPROTO"


def test_random_headers_are_refused_or_give_a_usable_array():
    draw, accepted = random.Random(SEED), 0
    sizes = "", "0", "1", "2", "4", "8", "16", "32", "99999999", "8[s]", "8[0s]", "8[7ns]", "8[9999999999D]", "8[x]"
    for _ in range(20_000):
        name = draw.choice("<>|=") + draw.choice("biufcSUmMOV") + draw.choice(sizes)
        shape = draw.choices([0, 1, 2, 3, 1 << 32, 1 << 63, (1 << 64) - 1], [2, 20, 4, 2, 1, 1, 1],
                             k=draw.choice([0, 1, 1, 2, 3, 5, 32, 33]))
        offset = draw.choice([0, 32, 64, 64, 64, 128, 320, (1 << 32) - 64])
        header = b"WEFTARR1" + struct.pack(f"<II16s{len(shape)}Q", offset, len(shape), name.encode(), *shape)
        length = min(offset + math.prod(shape) * draw.choice([1, 2, 4, 8, 8, 16]), 4096)
        data = header.ljust(length, b"\0")[:length]
        try:
            array = weft.as_array(data)
        except weft.Error as error:
            assert error.name == "WEFT_EPROTO"
            continue
        accepted += 1
        assert array.shape == tuple(shape) and array.tobytes() == data[offset:] and not array.flags.writeable
        assert "[0" not in name
    assert accepted > 100


@pytest.mark.full
def test_pytorch_tensors_arrive(host):
    """In a process of its own, because other tests expect views."""
    host.run(sys.executable, "-c", """if True:
        import torch, weft
        a, b = weft.Node("a"), weft.Node("b")
        out, into = a.channel("c"), b.channel("c")
        for dtype in torch.float32, torch.float16, torch.bfloat16, torch.int64:
            sent = torch.arange(24).reshape(4, 6).to(dtype).T
            out.send("b", weft.Array(sent))
            array = into.receive().array.copy()
            received = torch.from_numpy(array.view("i2")).view(dtype) if array.dtype.names else torch.from_numpy(array)
            assert received.dtype == dtype and torch.equal(received, sent)
        out.send("b", weft.Array(torch.tensor([1j, 2j]).conj().imag))
        assert into.receive().array.tolist() == [-1, -2]
        out.send("b", weft.Array(torch.ones(100_000)))
        assert torch.from_numpy(into.receive().array).add_(1).sum() == 200_000""", env={"PYTHONPATH": PACKAGE})
