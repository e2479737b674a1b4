# SPDX-License-Identifier: Apache-2.0
"""An mpi4py program for two or more ranks. It checks every byte that it receives, and prints "passed"."""
import os
import random
from array import array

from mpi4py import MPI

world = MPI.COMM_WORLD
rank, size = world.rank, world.size
left, right = (rank - 1) % size, (rank + 1) % size
LENGTHS = [0, 1, 63, 4097, 70_000, 3_000_001]


def pattern(source, length):
    return random.Random(source * length).randbytes(length)


def unexpected_messages_match_by_tag():
    sends = [world.Isend(pattern(rank, length), right, tag) for tag, length in enumerate(LENGTHS)]
    world.Barrier()
    for tag, length in reversed(list(enumerate(LENGTHS))):
        buffer = bytearray(length)
        world.Recv(buffer, left, tag)
        assert buffer == pattern(left, length), length
    MPI.Request.Waitall(sends)


def wildcards_keep_the_order_of_each_sender():
    if rank:
        for length in LENGTHS[::-1] + LENGTHS:
            world.send(pattern(rank, length), 0, tag=length % 100)
    else:
        received = {source: [] for source in range(1, size)}
        status = MPI.Status()
        for _ in range(2 * len(LENGTHS) * (size - 1)):
            message = world.recv(status=status)  # a matched probe, then a receive
            assert message == pattern(status.source, len(message)) and status.tag == len(message) % 100
            received[status.source].append(len(message))
        assert all(lengths == LENGTHS[::-1] + LENGTHS for lengths in received.values())
    world.Barrier()


def directed_and_wildcard_receives_share_a_backlog():
    count = 200
    sends = [world.isend(number, 0, tag=3) for number in range(count if rank else 0)]
    world.Barrier()
    if rank == 0:
        received, status = [0] * size, MPI.Status()
        for step in range(count * (size - 1)):
            source = max(other for other in range(1, size) if received[other] < count)
            number = world.recv(source=source if step % 3 else MPI.ANY_SOURCE, tag=3, status=status)
            assert number == received[status.source]
            received[status.source] += 1
    MPI.Request.Waitall(sends)
    world.Barrier()


def a_synchronous_send_waits_for_its_receive():
    send = world.Issend(b"sync", right, 1)
    assert not send.Test()
    world.Barrier()
    world.Recv(bytearray(4), left, 1)
    send.Wait()


def a_receive_can_be_cancelled():
    receive, status = world.Irecv(bytearray(8), left, 99), MPI.Status()
    receive.Cancel()
    receive.Wait(status)
    assert status.Is_cancelled()


def a_short_buffer_is_an_error():
    # With RDMA, pml ob1 stores the whole message before it reports the error, over Open MPI's own transports too.
    overruns = os.getenv("OMPI_MCA_pml") != "cm" and os.getenv("OMPI_MCA_pml_ob1_max_rdma_per_request") != "0"
    for length in 100, 1 << 20:
        send, memory = world.Isend(b"x" * length, right, 2), bytearray(length)
        try:
            world.Recv(memoryview(memory)[:10], left, 2)
        except MPI.Exception as error:
            assert error.error_class == MPI.ERR_TRUNCATE
        else:
            raise AssertionError(f"{length} bytes fit into 10")
        assert not any(memory[10:]) or (overruns and length > 4096)
        send.Wait()


def collectives_agree():
    assert world.allreduce(rank + 1) == size * (size + 1) // 2
    assert world.bcast(pattern(1, 500_000) if rank == 1 else None, root=1) == pattern(1, 500_000)
    assert world.alltoall([pattern(rank, 50_000 + to) for to in range(size)]) == [
        pattern(source, 50_000 + rank) for source in range(size)]
    half = world.Split(rank % 2)
    assert half.allgather(rank) == list(range(rank % 2, size, 2))
    half.Free()


def windows_take_puts_and_accumulates():
    memory = array("q", [0, 0])
    window = MPI.Win.Create(memory, memory.itemsize, comm=world)
    window.Fence()
    window.Put(array("q", [rank + 1]), right, 0)
    window.Accumulate(array("q", [rank + 1]), 0, 1)
    window.Fence()
    assert list(memory) == [left + 1, 0 if rank else size * (size + 1) // 2]
    window.Free()


unexpected_messages_match_by_tag()
wildcards_keep_the_order_of_each_sender()
directed_and_wildcard_receives_share_a_backlog()
a_synchronous_send_waits_for_its_receive()
a_receive_can_be_cancelled()
a_short_buffer_is_an_error()
collectives_agree()
windows_take_puts_and_accumulates()
world.Barrier()
if rank == 0:
    print("passed")
