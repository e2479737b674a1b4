# SPDX-License-Identifier: Apache-2.0
"""A rank for test_pytorch.py: `torch_rank.py SCENARIO...`. It never imports weft, and prints "passed" at its end."""
import atexit
import contextlib
import dataclasses
import itertools
import logging
import os
import pickle
import signal
import sys
import threading
import time
from datetime import timedelta
from unittest import mock

import torch
import torch.distributed as dist
from torch.multiprocessing.reductions import StorageWeakRef
from torch.nn.parallel import DistributedDataParallel

BACKEND = os.environ.get("BACKEND", "weft")
Op = dist.ReduceOp
FLOATS = torch.float16, torch.bfloat16, torch.float32, torch.float64
INTEGERS = torch.int8, torch.uint8, torch.int32, torch.int64, torch.bool
SHORT = timedelta(milliseconds=50)


@contextlib.contextmanager
def raises(kind, text):
    try:
        yield
    except kind as error:
        assert text in str(error), error
    else:
        raise AssertionError(f"no error with {text!r}")


def values(count, dtype=torch.float32):
    """Small integers, whose sums and products are exact in any order."""
    return torch.randint(-3, 4, (count,)).to(dtype)


def strided(count):
    return values(count).repeat_interleave(2)[::2]


def compare(function, *arguments, gloo_arguments=None, tolerance=0):
    results = []
    for group, given in (None, arguments), (gloo, gloo_arguments or arguments):
        torch.manual_seed(rank)
        results.append(function(group, *given))
    torch.testing.assert_close(*results, rtol=tolerance, atol=tolerance, msg=lambda text: f"{arguments}: {text}")


def reduced(group, dtype, op, count):
    dist.all_reduce(tensor := values(count, dtype), op, group)
    return tensor.view(torch.uint8) != 0 if dtype == torch.bool else tensor


def sparse_sum(group):
    dist.all_reduce(tensor := (values(12).view(6, 2).relu() * rank).to_sparse(1), group=group)
    return tensor.to_dense()


def reductions():
    for dtype, op in [*itertools.product(FLOATS + INTEGERS, [Op.SUM, Op.PRODUCT, Op.MIN, Op.MAX]),
                      *itertools.product(INTEGERS, [Op.BAND, Op.BOR, Op.BXOR]),
                      *itertools.product([*FLOATS, torch.complex64], [Op.AVG])]:
        for count in 37, 70001:
            compare(reduced, dtype, op, count)
    compare(reduced, torch.float32, Op.SUM, 3000017)
    compare(sparse_sum)


def rounding():
    """Every 16-bit value meets 16 random ones."""
    pair = dist.new_group([0, size - 1])
    torch.manual_seed(0)
    bits = torch.stack([torch.arange(1 << 20), torch.randperm(1 << 20)]).to(torch.int16)
    for dtype in FLOATS[:2] if rank in (0, size - 1) else ():
        a, b = bits.view(dtype)
        for op, expected in (Op.SUM, a + b), (Op.PRODUCT, a * b):
            dist.all_reduce(tensor := (b if rank else a).clone(), op, pair)
            torch.testing.assert_close(tensor, expected, rtol=0, atol=0, equal_nan=True)


def each_collective(group, make, count, async_op):
    root, results, works = size - 1, [], []

    def call(function, *arguments, compared=True):
        works.append(function(*arguments, group=group, async_op=async_op))
        results.extend([argument for argument in arguments if argument is not None and compared])

    def blocks(present=True):
        return [make(count) for _ in range(size)] if present else None

    call(dist.all_reduce, make(count))
    call(dist.all_reduce_coalesced, blocks())
    call(dist.broadcast, make(count), root)
    call(dist.reduce, make(count), root, compared=rank == root)
    call(dist.all_gather, blocks(), make(count))
    call(dist.all_gather_coalesced, [blocks() for _ in range(size)], blocks())
    call(dist.all_gather_into_tensor, make(size * count), make(count))
    call(dist.gather, make(count), blocks(rank == root), root)
    call(dist.scatter, make(count), blocks(rank == root), root)
    call(dist.reduce_scatter, make(count), blocks())
    call(dist.reduce_scatter, make(count + rank), [make(count + other) for other in range(size)])
    call(dist.reduce_scatter_tensor, make(count), make(size * count))
    call(dist.all_to_all, blocks(), blocks())
    call(dist.all_to_all_single, make(size * count), make(size * count))
    sizes = [other * count for other in range(size)]
    call(dist.all_to_all_single, make(sum(sizes)), make(size * sizes[rank]), sizes, [sizes[rank]] * size)
    call(dist.barrier)
    for work in reversed(works) if async_op else ():
        work.wait()
    return results


def collectives():
    for make, count, async_op in itertools.product([values, strided], [3, 40001], [False, True]):
        compare(each_collective, make, count, async_op, gloo_arguments=(values, count, False))
    each_collective(None, values, 0, False)
    with torch.inference_mode():
        compare(each_collective, strided, 3, True, gloo_arguments=(values, 3, False))
    dist.all_gather_object(objects := [None] * size, "x" * rank)
    assert objects == ["x" * other for other in range(size)]
    tensor = torch.arange(size) + 10 * rank
    dist.all_to_all_single(tensor, tensor)
    assert tensor.tolist() == [10 * other + rank for other in range(size)]


def callbacks():
    """Collectives keep the order of their calls, although only rank 0 attaches its callback before the first ends."""
    a, b, c = (torch.tensor(value) for value in (1, 10, 100))
    if rank:
        dist.barrier(gloo)
    first, _ = dist.all_reduce(a, async_op=True), dist.all_reduce(b, async_op=True)
    future = first.get_future()
    if rank:
        future.wait()
    last = future.then(lambda _: dist.all_reduce(c))
    if not rank:
        dist.barrier(gloo)
    last.wait()
    assert (a, b, c) == (size, 10 * size, 100 * size)
    (opts := dist.AllreduceOptions()).asyncOp = False
    assert dist.group.WORLD.allreduce([a], opts).result() == [size * size]
    if rank:
        dist.barrier(gloo)
    first, second = dist.all_reduce(b, async_op=True), dist.all_reduce(c, async_op=True)
    last = first.get_future().then(lambda _: second.wait() and c.item())
    if not rank:
        dist.barrier(gloo)
    assert last.wait() == 100 * size * size


def short_lived_groups():
    """Each rank destroys the group right after a collective, which is the first use of some links."""
    for number in range(60):
        group, root, tensor = dist.new_group(), number % size, torch.ones(size * 8 ** (number % 7))
        blocks = [tensor.clone() for _ in range(size)] if rank == root else None
        [lambda: dist.gather(tensor, blocks, root, group), lambda: dist.scatter(tensor, blocks, root, group),
         lambda: dist.all_to_all_single(tensor, tensor, group=group), lambda: dist.all_reduce(tensor, Op.MAX, group),
         lambda: dist.broadcast(tensor, root, group)][number % 5]()
        dist.destroy_process_group(group)
        assert (tensor == 1).all()


def early_exit():
    """The others get rank 1's last broadcasts after its process has ended, and go on without it."""
    dist.broadcast(pid := torch.tensor(os.getpid()), 1)
    if rank == 1:
        for other in 0, 2:
            dist.isend(values(1), other)
    while rank != 1 and os.path.exists(f"/proc/{int(pid)}/exe"):
        time.sleep(0.5)
    for count in 3, 30000:
        dist.broadcast(tensor := torch.full((count,), rank, dtype=torch.int32), 1)
        assert (tensor == 1).all()
    if rank == 1:
        sys.exit(3)
    with raises(dist.DistBackendError, "rank 1 on "):
        dist.recv(values(1), 1)
    dist.send(values(1), 2) if rank == 0 else dist.recv(values(1), 0)


def exchanged(group, make):
    after, before, large, small = (rank + 1) % size, (rank - 1) % size, make(3000000), make(5)
    sends = [dist.isend(make(3000000), after, group, tag=1), dist.isend(make(5), after, group, tag=2)]
    assert dist.recv(small, group=group, tag=2) == before
    # Rank 0 receives during a collective that the sender joins only afterwards.
    barrier = dist.barrier(group, async_op=True) if rank == 0 else None
    dist.recv(large, before, group, tag=1)
    for work in sends:
        work.wait()
    (barrier or dist.barrier(group, async_op=True)).wait()
    for work in dist.batch_isend_irecv([dist.P2POp(dist.irecv, batched := make(7), after, group),
                                        dist.P2POp(dist.isend, make(7), before, group)]):
        work.wait()
    return large, small, batched


def messages():
    for make in values, strided:
        compare(exchanged, make, gloo_arguments=(values,))


def subgroups():
    """Each rank starts and destroys its groups in another order."""
    groups = [(pair, dist.new_group(pair)) for pair in itertools.combinations(range(size), 2)]
    mine = [(pair, group, torch.tensor(rank)) for pair, group in groups if rank in pair][::-1 if rank % 2 else 1]
    for work in [dist.all_reduce(tensor, group=group, async_op=True) for _, group, tensor in mine]:
        work.wait()
    for pair, group, tensor in mine:
        assert tensor == sum(pair)
        dist.destroy_process_group(group)
        with raises(dist.DistBackendError, "destroyed"):
            dist.barrier(group)


def refusals():
    with mock.patch("torch.__version__", type(torch.__version__)("2.6.0")), raises(RuntimeError, "2.7 or later"):
        dist.new_group()
    with raises(ValueError, "only CPU tensors, but this one is on meta"):
        dist.all_reduce(torch.ones(1, device="meta"))
    with raises(ValueError, "cannot reduce torch.float32 with ReduceOp.BOR"):
        dist.all_reduce(values(1), Op.BOR)
    with raises(ValueError, "cannot reduce torch.int16"):
        dist.all_reduce(values(1, torch.int16))
    with raises(ValueError, "no sparse"):
        dist.broadcast(values(1).to_sparse(), 0)
    with raises(ValueError, f"{2 * size} elements"):
        dist.all_gather_into_tensor(values(1), values(2))
    with raises(ValueError, "no rank 99"):
        dist.send(values(1), 99)
    dist.barrier()
    with raises(dist.DistBackendError, "different collectives"):
        dist.all_reduce(values(1 + rank), group=dist.new_group())
    for empty, count in (0, 2), (size - 1, 70001):
        group = dist.new_group()
        dist.barrier()
        with raises(dist.DistBackendError, "different collectives"):
            dist.all_reduce(values(0 if rank == empty else count), group=group)


def timeouts():
    for late in (lambda: dist.barrier(group, timeout=SHORT)), (lambda: dist.irecv(values(1), 1, group).wait(SHORT)):
        group = dist.new_group()
        dist.barrier()
        with raises(dist.DistBackendError, "rank 0 on " if rank else "timed out"):
            dist.recv(values(1), 0, group) if rank else late()
    group = dist.new_group(timeout=timedelta(seconds=5))
    if rank == 0:
        with raises(RuntimeError, "rank 0 timed out waiting for rank"):
            dist.all_reduce(values(1), group=group, async_op=True).get_future().wait()
    dist.barrier()


def changed_timeout():
    group = dist.new_group(timeout=timedelta(hours=1))
    dist.distributed_c10d._set_pg_timeout(timedelta(hours=1), group)  # it only warns, as for any other backend
    dist.barrier()
    if rank == 0:
        group.set_timeout(SHORT)
        with raises(dist.DistBackendError, "timed out"):
            dist.all_reduce(values(1), group=group)
    dist.barrier()


def descriptor_count():
    """Without the node's one send-only socket, which its udp driver opens after some amount of traffic."""
    with open("/proc/net/udp") as table:
        send_only = {f"socket:[{words[9]}]" for words in map(str.split, table) if words[1].startswith("000000E0:")}
    return sum(os.path.exists(entry.path) and os.readlink(entry.path) not in send_only
               for entry in os.scandir("/proc/self/fd"))


def resident_mib():
    with open("/proc/self/status") as lines:
        return sum(int(line.split()[1]) for line in lines if line.startswith(("VmRSS", "HugetlbPages"))) / 1024


def many_groups():
    tensor, block, groups = torch.ones(size << 18), torch.ones(1 << 18), []

    def add_group():
        groups.append(dist.new_group())
        dist.all_to_all_single(torch.zeros(size), torch.ones(size), group=groups[-1])
        dist.barrier(groups[-1])

    def reduce_much(group):
        dist.all_reduce(tensor.fill_(1), group=group, async_op=True).wait()
        dist.reduce_scatter_tensor(block, tensor, group=group)
        assert block.min() == block.max() == size * size

    add_group()
    for _ in range(64):  # one group first does the work of all, so that the node's buffers have grown
        reduce_much(groups[0])
    dist.barrier()
    descriptors, mib = descriptor_count(), resident_mib()
    for _ in range(63):
        add_group()
    descriptors = descriptor_count() - descriptors
    for group in groups:
        reduce_much(group)
    mib = resident_mib() - mib
    print(f"64 groups take {descriptors} descriptors and {mib:.1f} MiB more than one")
    assert descriptors <= 0 and mib <= 32


def fixed_port():
    """The rank's only UDP port is the one in WEFT_LISTEN, whatever groups it has."""
    dist.all_reduce(values(300000), group=dist.new_group())
    with open("/proc/net/udp") as table:
        ports = {int(line.split()[1].split(":")[1], 16) for line in list(table)[1:]}
    assert ports == {int(os.environ["WEFT_LISTEN"].split(":")[2])}, ports
    dist.barrier()


def compiled():
    model = DistributedDataParallel(torch.nn.Linear(4, 4))
    step = torch.compile(model, backend="aot_eager")
    for _ in range(3):
        model.zero_grad()
        step(torch.full((1, 4), 2.0 * rank)).sum().backward()
        assert (model.module.weight.grad == size - 1).all()

    @torch.compile(backend="aot_eager", fullgraph=True)
    def whole(tensor, group):
        dist.all_reduce(doubled := 2 * tensor)
        dist.all_reduce(doubled, group=group)
        return doubled + 1

    @torch.compile(backend="aot_eager")
    def broken(tensor):
        dist.broadcast(doubled := 2 * tensor, 0, async_op=True).wait()
        dist.barrier()
        return doubled + 1

    assert whole(torch.ones(1), dist.new_group()) == 2 * size * size + 1
    assert broken(torch.tensor(rank + 1.0)) == 3


def parallel_output(group):
    from torch.distributed.tensor.parallel import ColwiseParallel, RowwiseParallel, parallelize_module
    torch.manual_seed(0)
    model = torch.nn.Sequential(torch.nn.Linear(6, 6), torch.nn.Linear(6, 6))
    parallelize_module(model, dist.DeviceMesh.from_group(group or dist.group.WORLD, "cpu"),
                       {"0": ColwiseParallel(), "1": RowwiseParallel()})
    with torch.no_grad():
        dist.all_gather(rows := [torch.zeros(6) for _ in range(size)], model(torch.randn(3, 6))[-1], group)
        dist.all_reduce(output := model(torch.randn(3, 6)), group=group)
    return rows, output + 0


def subclasses():
    from torch.testing._internal.two_tensor import TwoTensor
    compare(parallel_output, tolerance=1e-5)
    if BACKEND == "weft":
        with raises(ValueError, "TwoTensor has no memory of its own"):
            dist.all_reduce(TwoTensor(values(2), values(2)))


def profiled():
    with torch.profiler.profile(record_shapes=True) as profile:
        dist.all_reduce(values(5))
        dist.broadcast(values(3), 0, async_op=True).wait()
    events = [(event.name, event.input_shapes) for event in profile.events() if event.name.startswith("weft:")]
    assert events == [("weft:all_reduce", [[5]]), ("weft:broadcast", [[3]])], events


def dispatched():
    """For "cpu:weft,cuda:gloo", since a host without a GPU has no NCCL."""
    from torch.distributed.tensor.debug import CommDebugMode
    assert [dist.group.WORLD._get_backend(torch.device(name)).name() for name in ("cpu", "cuda")] == ["weft", "gloo"]
    with CommDebugMode() as mode:
        dist.all_reduce(values(1))
    assert mode.get_total_counts() == 1
    work = dist.all_reduce(values(1), async_op=True)
    while not work.is_completed():
        time.sleep(0.01)


def twice_reduced(group, bucket):
    """A hook that waits for a collective in a callback, as PowerSGD's does."""
    def start(tensor):
        return dist.all_reduce(tensor.div_(size), group=group, async_op=True).get_future()
    return start(bucket.buffer()).then(lambda future: start(future.value()[0]).wait()[0])


def trained(group, hook=None, victim=None):
    layers = torch.nn.Sequential(torch.nn.Embedding(20, 200, sparse=not hook), torch.nn.Linear(200, 200),
                                 torch.nn.BatchNorm1d(200), torch.nn.Tanh(), torch.nn.Linear(200, 1)).double()
    model = DistributedDataParallel(layers, process_group=group, bucket_cap_mb=25 if hook else 0.1)
    if hook:
        model.register_comm_hook(group, hook)
    optimizer, losses = torch.optim.SGD(model.parameters(), lr=0.01), []
    for batch in torch.utils.data.DataLoader(torch.randint(20, (640,)), batch_size=32, num_workers=1):
        optimizer.zero_grad()
        losses.append((model(batch)[:, 0] - batch % 2).square().mean())
        if victim is not None and len(losses) == 5:
            dist.reduce(values(1), victim)  # the others are past their forward pass
            if rank == victim:
                os.kill(os.getpid(), signal.SIGKILL)
        losses[-1].backward()
        optimizer.step()
    assert losses[-1] < losses[0] / 2, losses
    return list(model.parameters())


def training():
    for hook in None, twice_reduced:
        compare(trained, hook, tolerance=1e-9)


def sharded(group, inputs):
    from torch.distributed.fsdp import fully_shard
    model = fully_shard(torch.nn.Linear(8, 10), mesh=dist.DeviceMesh.from_group(group or dist.group.WORLD, "cpu"))
    model(inputs[rank][None]).sum().backward()
    return model.weight.grad.full_tensor()


def sharding():
    torch.manual_seed(0)
    inputs, local = values(size * 8).view(size, 8), torch.nn.Linear(8, 10)
    (local(inputs).sum() / size).backward()  # the gradient does not depend on the weights
    torch.testing.assert_close(sharded(None, inputs), local.weight.grad, rtol=1e-6, atol=1e-6)
    # In PyTorch 2.7, Gloo's reduce_scatter_tensor returns the sum for AVG.
    dist.reduce_scatter_tensor(factor := torch.zeros(1), torch.ones(size), Op.AVG, gloo)
    assert factor == 1 or (factor == size and torch.__version__ < "2.13"), factor
    torch.testing.assert_close(sharded(gloo, inputs) / factor, local.weight.grad, rtol=1e-6, atol=1e-6)
    from torch.distributed import checkpoint
    checkpoint.async_save({"step": torch.tensor(7)}, checkpoint_id="checkpoint").result()
    checkpoint.load(state := {"step": torch.tensor(0)}, checkpoint_id="checkpoint")
    assert state["step"] == 7


def restart():
    """The launcher's store keeps the keys of a finished attempt, and then those of a failed one."""
    dist.barrier()
    dist.destroy_process_group()
    if rank == 1:
        with raises(dist.DistBackendError, "timed out waiting for the other ranks"):
            store = dist.TCPStore(os.environ["MASTER_ADDR"], int(os.environ["MASTER_PORT"]))
            dist.init_process_group("weft", store=dist.PrefixStore("default_pg", store), rank=1, world_size=size,
                                    timeout=SHORT)
        dist.distributed_c10d._world.group_count = 0  # as in a new process
    dist.TCPStore(os.environ["MASTER_ADDR"], int(os.environ["MASTER_PORT"])).barrier("restart", size)
    dist.init_process_group("weft")
    dist.all_reduce(tensor := torch.ones(1))
    assert tensor == size


def death():
    receive = dist.irecv(values(1))
    for call in (lambda: trained(None, victim=size - 1)), receive.wait, dist.barrier:
        with raises(RuntimeError, f"rank {size - 1} on h2 died"):
            call()


def exception():
    dist.reduce(values(1), 1)
    assert rank != 1, "a mistake in the program"
    with raises(dist.DistBackendError, "rank 1 on "):
        dist.barrier()


def exception_with_pending_collective():
    if rank == 1:
        dist.all_reduce(values(1), async_op=True)
        raise KeyError("a mistake in the program")
    with raises(dist.DistBackendError, "rank 1 on "):
        dist.recv(values(1), 1)


def exception_before_destroy():
    try:
        exception_with_pending_collective()
    finally:
        dist.destroy_process_group()


def exception_before_destroy_at_exit():
    atexit.register(dist.destroy_process_group)
    exception_with_pending_collective()


def exit_with_pending_collective():
    try:
        exception_with_pending_collective()
    except KeyError:
        sys.exit(4)


def exit_with_empty_message():
    try:
        exception_with_pending_collective()
    except KeyError:
        sys.exit("")


def unchanged_system_exit():
    """The backend watches SystemExit.code, which the program must not notice."""
    @dataclasses.dataclass
    class Fatal(SystemExit):
        code: int
        reason: str

    error = pickle.loads(pickle.dumps(SystemExit(torch.zeros(2))))
    assert Fatal(3, "a reason").code == 3 and len(error.code) == 2
    error.code = 5
    assert error.code == 5 and vars(error) == {}
    del error.code
    assert error.code is None


def exit_before_destroy():
    try:
        exit_with_pending_collective()
    finally:
        dist.destroy_process_group()


@mock.patch("weft_torch._communicator._GRACE_S", 0)
def destroy_within_older_exception():
    """The group's whole life is within the handler, and rank 0 is late."""
    try:
        raise ImportError("an optional module")
    except ImportError:
        group = dist.new_group()
        time.sleep(rank == 0)
        dist.all_reduce(tensor := torch.ones(1), group=group, async_op=True)
        dist.destroy_process_group(group)
    assert tensor == 2


def healthy_exit_with_pending_collective():
    """Rank 0 is later than a failing rank would wait."""
    mock.patch("weft_torch._communicator._GRACE_S", 0).start()
    if rank == 1:
        try:
            sys.exit(1)
        except SystemExit as error:
            assert error.code == 1
        dist.all_reduce(torch.ones(1), async_op=True)
        sys.exit(0)
    time.sleep(1)
    dist.all_reduce(tensor := torch.ones(1))
    assert tensor == 2


def restart_after_exception():
    """Rank 0 waits for a message that rank 1 never sends. Both then form a new group."""
    group = dist.new_group()
    try:
        if rank == 0:
            dist.recv(values(1), 1, group=group)
        work = dist.all_reduce(values(1), group=group, async_op=True)
        raise KeyError("a mistake in the program")
    except (KeyError, dist.DistBackendError) as error:
        assert isinstance(error, KeyError) == (rank == 1)
        with raises(dist.DistBackendError, "outputs are undefined") if rank == 1 else contextlib.nullcontext():
            dist.destroy_process_group(group)
    if rank == 1:
        dist.destroy_process_group(group)
        with raises(dist.DistBackendError, "rank 1 on "):
            work.wait()
    dist.all_reduce(tensor := torch.ones(1), group=dist.new_group())
    assert tensor == 2


@mock.patch("weft_torch._communicator._GRACE_S", 600)
def destroy_during_exception():
    """Rank 0 joins the collective only after rank 1 has logged its exception."""
    group, tensor = dist.new_group(), torch.ones(1)
    if rank == 0:
        dist.barrier(gloo)
        dist.all_reduce(tensor, group=group)
    else:
        logging.getLogger("weft_torch").addFilter(lambda record: dist.barrier(gloo) or True)
        try:
            dist.all_reduce(tensor, group=group, async_op=True)
            raise KeyError("a mistake in the program")
        except KeyError:
            dist.destroy_process_group(group)
    assert tensor == 2


def autocast():
    blocks, output = [torch.ones(2, dtype=torch.float16)] * size, torch.zeros(2, dtype=torch.float16)
    with torch.autocast("cpu", torch.bfloat16):
        dist.scatter(output, None if rank else blocks, 0)
        assert (output == 1).all()
        dist.reduce_scatter(output, blocks)
        assert (output == size).all()


def tied_weights():
    def coalesced(group):
        tensor = values(6) + 4
        dist.all_reduce_coalesced([tensor, other := values(2), tensor.detach()], group=group)
        dist.all_reduce_coalesced([tensor[1:3], tensor, tensor[4:]], group=group)
        return tensor, other
    compare(coalesced)


def message_memory():
    """The group keeps a tensor while its message is pending, and no longer."""
    tensors = [values(1000) for _ in range(20)]
    storages = [StorageWeakRef(tensor.untyped_storage()) for tensor in tensors]
    works = [dist.irecv(tensor, 0) if rank else dist.isend(tensor, 1) for tensor in tensors]
    while works:
        works.pop().wait()
    tensors.clear()
    assert all(storage.expired() for storage in storages)
    if rank == 0:
        dist.isend(torch.full((1 << 20,), 7.0), 1)
    dist.barrier()
    if rank == 1:
        dist.recv(tensor := torch.zeros(1 << 20), 0)
        assert (tensor == 7).all()
    dist.barrier()


def interrupt(call, handler):
    """Rank 0 gets a signal in the call, which rank 1 joins only after sending it. Rank 1 runs the handler last."""
    signal.signal(signal.SIGUSR1, lambda *_: handler())
    dist.broadcast(pid := torch.tensor(os.getpid()), 0, gloo)
    if rank:
        dist.recv(values(1), 0, gloo)
        os.kill(int(pid), signal.SIGUSR1)
        call()
        handler()
        return
    main = threading.current_thread()

    def report_wait():
        while sys._current_frames()[main.ident].f_code.co_name not in ("call", "wait", "_poll"):
            time.sleep(0.1)
        time.sleep(0.5)
        dist.send(values(1), 1, gloo)
    threading.Thread(target=report_wait).start()
    call()


def signal_handler():
    group, first, second = dist.new_group(), torch.ones(1), torch.ones(1)

    def handler():
        dist.barrier(group)
        dist.all_reduce(second, group=group, async_op=True).wait()
        dist.destroy_process_group(group)
    interrupt(lambda: dist.all_reduce(first, group=group), handler)
    assert first == second == 2


def frequent_signals():
    """A handler uses the group wherever the signal finds the main thread."""
    group, handled = dist.new_subgroups(1)[0], []

    def handler(*_):
        handled.append(dist.barrier(group, async_op=True).wait())
        signal.setitimer(signal.ITIMER_REAL, 0.0003 if len(handled) < 2000 else 0)
    signal.signal(signal.SIGALRM, handler)
    handler()
    while len(handled) < 2000:
        dist.barrier(group)
        dist.barrier(group, async_op=True).wait()


def destroy_in_callback():
    group, tensor = dist.new_group(), torch.ones(1)
    if rank:
        dist.barrier(gloo)
    first, _ = dist.barrier(group, async_op=True), dist.all_reduce(tensor, group=group, async_op=True)
    destroyed = first.get_future().then(lambda _: dist.destroy_process_group(group))
    if not rank:
        dist.barrier(gloo)
    destroyed.wait()
    assert tensor == 2


def reused_options():
    """A pending collective keeps the options that it was started with."""
    options, output = dist.ReduceScatterOptions(), torch.zeros(1)
    if rank:
        dist.barrier(gloo)
    dist.barrier(async_op=True)
    work = dist.group.WORLD.reduce_scatter([output], [[torch.ones(1)] * size], options)
    if not rank:
        options.reduceOp = dist.ReduceOp.AVG
        dist.barrier(gloo)
    work.wait()
    assert output == size


def interrupted_collectives():
    """The ranks stay in step when a signal handler raises."""
    tensors = [torch.ones(1), torch.full((1,), 10.0)]
    for kind, call in ((KeyboardInterrupt, lambda: dist.all_reduce_coalesced(tensors)),
                       (TimeoutError, lambda: dist.all_reduce(tensors[0]))):
        with raises(kind, "a signal"):
            interrupt(call, mock.Mock(side_effect=kind("a signal")))
        dist.all_reduce(last := torch.full((1,), 100.0))
        assert last == 200
    assert tensors == [4, 20]


def interrupted_receive():
    """The next wait reports what the interrupted one could not."""
    group = dist.new_group()
    work = None if rank else dist.irecv(values(1), 1, group)
    with raises(KeyboardInterrupt, "a signal"):
        interrupt(group.abort if rank else work.wait, mock.Mock(side_effect=KeyboardInterrupt("a signal")))
    if rank == 0:
        with raises(dist.DistBackendError, "rank 1 on "):
            work.wait()


def unmatched_collectives_at_exit():
    """Each rank leaves collectives pending in groups in which the other has none."""
    for group in [dist.new_group() for _ in range(16)][rank::2]:
        dist.barrier(group, async_op=True)


def callback_before_wait():
    """Rank 0's callback runs on the group's thread, and may wait for its own work. The main thread waits for both."""
    def average(_):
        work.wait()
        dist.barrier(gloo)
        tensor.div_(size)

    if rank:
        dist.barrier(gloo)
    work = dist.all_reduce(tensor := torch.ones(1), async_op=True)
    if rank:
        dist.recv(values(1), 0)
        dist.barrier(gloo)
        return
    work.get_future().then(average)
    dist.barrier(gloo)
    with raises(dist.DistBackendError, "timed out"):
        work.wait(timedelta(seconds=1))
    assert not work.is_completed()
    dist.send(values(1), 1)
    assert work.wait() and tensor == 1


def destroy_during_new_group():
    """Rank 0 gets a signal while it waits for rank 1 to join."""
    def handler(*_):
        dist.destroy_process_group()
        raise KeyboardInterrupt("a signal")

    signal.signal(signal.SIGUSR1, handler)
    if rank == 0:
        with mock.patch("time.sleep", lambda _: signal.raise_signal(signal.SIGUSR1)):
            with raises(KeyboardInterrupt, "a signal"):
                dist.new_group()
    else:
        with raises(dist.DistBackendError, "rank 0 on "):
            dist.recv(values(1), 0)


def inflight_collective():
    """wait_tensor waits for an eager collective, as a compiled graph needs. Either kind of wait releases the work."""
    from torch.distributed import _functional_collectives as functional
    with functional.allow_inflight_collective_as_graph_input_ctx():
        if rank:
            dist.barrier(gloo)
        dist.all_reduce(tensor := torch.ones(1), async_op=True)
        count = torch._C._distributed_c10d._get_work_registry_size()
        if not rank:
            dist.barrier(gloo)
        assert count and functional.wait_tensor(tensor) == size
        dist.all_reduce(tensor, async_op=True).wait()
        assert functional.all_reduce(tensor, "sum", dist.group.WORLD) == size ** 3
        assert torch._C._distributed_c10d._get_work_registry_size() == 0


dist.init_process_group(BACKEND)
rank, size, gloo = dist.get_rank(), dist.get_world_size(), dist.new_group(backend="gloo")
for scenario in sys.argv[1:]:
    globals()[scenario]()
print("passed")
