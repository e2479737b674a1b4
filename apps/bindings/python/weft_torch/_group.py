# SPDX-License-Identifier: Apache-2.0
"""The process group. Each collective checks its arguments at once, and reads its tensors only when its turn comes."""
from datetime import timedelta
from functools import partial
from typing import Any

from weft._base import lib

from ._communicator import Communicator, Operation
from ._hooks import operation, uncompiled_methods
from ._tensors import (Reduction, Tensor, check_blocks, check_dense, concatenated, dist, iovecs, packed, packed_apart,
                       pointer, reduction_of, single, torch, unpack)
from ._work import Work

_ANY_RANK = 2**32 - 1
Tensors = list[Tensor]


@uncompiled_methods
class ProcessGroupWeft(dist.ProcessGroup):  # type: ignore[misc]
    """Either the process group itself, or what backend.cpp forwards to. Groups never wait for each other."""
    supports_splitting = False

    def __init__(self, store: Any, rank: int, size: int, timeout: timedelta) -> None:
        super().__init__(rank, size)
        self._rank, self._size, self._name = rank, size, ""
        self._communicator = Communicator(store, rank, size, timeout)
        self._call, self._submit = self._communicator.call, self._communicator.submit

    def getBackendName(self) -> str:
        return "weft"

    def getGroupName(self) -> str:
        return self._name

    def setGroupName(self, name: str) -> None:
        self._name = name

    @property
    def _device_types(self) -> list[Any]:
        return [torch.device("cpu")]

    def _get_backend(self, device: Any) -> Any:
        """PyTorch's Python code expects a backend for each of the device types."""
        return self if device.type == "cpu" else super()._get_backend(device)

    def set_timeout(self, timeout: timedelta) -> None:
        self._communicator.timeout = timeout

    def shutdown(self) -> None:
        self._communicator.shutdown()

    def abort(self) -> None:
        self._communicator.abort()
        self._communicator.close()

    def _check_rank(self, rank: int) -> int:
        if not 0 <= rank < self._size:
            raise ValueError(f"there is no rank {rank} in a group of {self._size}")
        return rank

    def _root(self, opts: Any) -> int:
        return self._check_rank(getattr(opts, "rootRank", opts or 0))

    def _submit_all(self, operations: list[Operation], outputs: Tensors, opts: Any) -> Work:
        def run() -> None:
            for run_one in operations:
                run_one()
        return self._submit(run, outputs, opts, is_single_call=False)

    # ---- reductions ----

    def _allreduce(self, tensor: Tensor, opts: Any) -> Operation:
        how = reduction_of(tensor, opts)
        if tensor.is_sparse and tensor.is_cpu and how.op == lib.WEFT_JOB_SUM and not how.averages:
            return lambda: self._sum_sparse(tensor)
        if not check_dense(tensor).numel():
            # An empty weft_job_allreduce sends nothing, so it would not notice a rank whose tensor has elements.
            return lambda: self._call(lib.weft_job_barrier)

        def run() -> None:
            data = pointer(memory := packed(tensor))
            self._call(lib.weft_job_allreduce, data, data, memory.numel() * how.parts, how.type, how.op)
            unpack(memory, tensor, self._size if how.averages else 1)
        return run

    def _sum_sparse(self, tensor: Tensor) -> None:
        mine = tensor.detach().coalesce()
        shape = mine.indices().new_tensor([len(mine.values()), *mine.shape])
        shapes = shape.new_empty(self._size, len(shape))
        self._allgather_single(shapes, shape)()
        if (shapes[:, 1:] != shape[1:]).any():
            raise ValueError("the sparse tensors of the ranks differ in shape")
        counts, gathered = shapes[:, 0].tolist(), []
        for part in mine.indices().t().contiguous(), mine.values():
            gathered.append(part.new_empty(sum(counts), *part.shape[1:]))
            self._alltoall(gathered[-1].split(counts), [part] * self._size)()
        total = torch.sparse_coo_tensor(gathered[0].t(), gathered[1], mine.shape, check_invariants=True)
        with torch.inference_mode(tensor.is_inference()), torch.no_grad():
            tensor.copy_(total.coalesce())

    @operation("all_reduce")
    def allreduce(self, tensors: Tensors, opts: Any = None) -> Work:
        tensor = single(tensors)
        return self._submit(self._allreduce(tensor, opts), [tensor], opts, is_single_call=not tensor.is_sparse)

    @operation("all_reduce")
    def allreduce_coalesced(self, tensors: Tensors, opts: Any = None) -> Work:
        loads, reductions, stores, storages = [], [], [], set()
        for tensor in tensors:
            memory = tensor
            if not tensor.is_sparse:
                # Tied weights, and views that overlap, must not be reduced twice.
                if (storage := check_dense(tensor).untyped_storage().data_ptr()) in storages:
                    memory = tensor.new_empty(tensor.shape)
                    loads.append(partial(unpack, tensor, memory))
                    stores.append(partial(unpack, memory, tensor))
                storages.add(storage)
            reductions.append(self._allreduce(memory, opts))
        return self._submit_all([*loads, *reductions, *stores], tensors, opts)

    def _reduce(self, output: Tensor, tensor: Tensor, root: int, opts: Any) -> Operation:
        how = reduction_of(check_dense(tensor), opts)

        def run() -> None:
            data, result = packed(tensor), packed(output)
            self._call(lib.weft_job_reduce, root, pointer(data), pointer(result), data.numel() * how.parts, how.type,
                       how.op)
            if root == self._rank:
                unpack(result, output, self._size if how.averages else 1)
        return run

    @operation("reduce")
    def reduce(self, tensors: Tensors, opts: Any) -> Work:
        tensor = single(tensors)
        return self._submit(self._reduce(tensor, tensor, self._check_rank(opts.rootRank), opts), [tensor], opts)

    def _reduce_scatter(self, output: Tensor, tensor: Tensor, how: Reduction) -> Operation:
        check_blocks([tensor], 1, output.dtype, output.numel() * self._size)

        def run() -> None:
            data, result = packed(tensor), packed_apart([output], [tensor])[0]
            self._call(lib.weft_job_reduce_scatter, pointer(data), pointer(result), result.numel() * how.parts,
                       how.type, how.op)
            unpack(result, output, self._size if how.averages else 1)
        return run

    @operation("reduce_scatter", inputs=1)
    def reduce_scatter(self, outputs: Tensors, inputs: list[Tensors], opts: Any = None) -> Work:
        output, blocks = check_dense(single(outputs)), list(single(inputs))
        how = reduction_of(output, opts)
        check_blocks(blocks, self._size, output.dtype)
        check_blocks([output], 1, output.dtype, blocks[self._rank].numel())
        if all(block.numel() == output.numel() for block in blocks):
            return self._submit(lambda: self._reduce_scatter(output, concatenated(blocks), how)(), [output], opts)
        result = output.new_empty(output.shape)
        reductions = [self._reduce(result, block, root, opts) for root, block in enumerate(blocks)]
        return self._submit_all([*reductions, lambda: unpack(result, output)], [output], opts)

    @operation("reduce_scatter", inputs=1)
    def reduce_scatter_single(self, output: Tensor, tensor: Tensor, opts: Any = None) -> Work:
        how = reduction_of(check_dense(output), opts)
        return self._submit(self._reduce_scatter(output, tensor, how), [output], opts)

    @operation("reduce_scatter", inputs=1)
    def reduce_scatter_single_coalesced(self, outputs: Tensors, inputs: Tensors, opts: Any = None) -> Work:
        return self._submit_all([self._reduce_scatter(output, tensor, reduction_of(check_dense(output), opts))
                                 for output, tensor in zip(outputs, inputs, strict=True)], outputs, opts)

    # ---- the other collectives ----

    @operation("barrier")
    def barrier(self, opts: Any = None) -> Work:
        timeout = opts.timeout if opts and opts.timeout > timedelta(0) else None

        def run() -> None:
            if timeout:
                self._communicator.apply_timeout(timeout)
            self._call(lib.weft_job_barrier)
        return self._submit(run, [], opts)

    @operation("broadcast")
    def broadcast(self, tensors: Tensors, opts: Any = None) -> Work:
        tensor, root = check_dense(single(tensors)), self._root(opts)

        def run() -> None:
            memory = packed(tensor)
            self._call(lib.weft_job_broadcast, root, pointer(memory), memory.nbytes)
            if root != self._rank:
                unpack(memory, tensor)
        return self._submit(run, [tensor], opts)

    def _allgather_single(self, output: Tensor, tensor: Tensor) -> Operation:
        check_blocks([output], 1, check_dense(tensor).dtype, tensor.numel() * self._size)

        def run() -> None:
            data, result = packed(tensor), packed(output)
            self._call(lib.weft_job_allgather, pointer(data), data.nbytes, pointer(result))
            unpack(result, output)
        return run

    def _gather(self, blocks: Tensors, tensor: Tensor, root: int | None = None) -> Operation:
        """Without a root, it is an allgather."""
        check_blocks(blocks, self._size if root in (None, self._rank) else 0, check_dense(tensor).dtype, tensor.numel())

        def run() -> None:
            data, rows = packed(tensor), tensor.new_empty(len(blocks), tensor.numel())
            if root is None:
                self._call(lib.weft_job_allgather, pointer(data), data.nbytes, pointer(rows))
            else:
                self._call(lib.weft_job_gather, root, pointer(data), data.nbytes, pointer(rows))
            for row, block in zip(rows, blocks):
                unpack(row, block)
        return run

    @operation("all_gather", inputs=1)
    def all_gather_single(self, output: Tensor, tensor: Tensor, opts: Any = None) -> Work:
        return self._submit(self._allgather_single(output, tensor), [output], opts)

    @operation("all_gather", inputs=1)
    def all_gather_single_coalesced(self, outputs: Tensors, inputs: Tensors, opts: Any = None) -> Work:
        return self._submit_all([self._allgather_single(*pair) for pair in zip(outputs, inputs, strict=True)],
                                outputs, opts)

    @operation("all_gather", inputs=1)
    def allgather(self, outputs: list[Tensors], inputs: Tensors, opts: Any = None) -> Work:
        blocks = list(single(outputs))
        return self._submit(self._gather(blocks, single(inputs)), blocks, opts)

    @operation("all_gather", inputs=1)
    def allgather_coalesced(self, outputs: list[Tensors], inputs: Tensors, opts: Any = None) -> Work:
        gathers = [self._gather(blocks, tensor) for tensor, *blocks in zip(inputs, *outputs, strict=True)]
        return self._submit_all(gathers, [block for blocks in outputs for block in blocks], opts)

    @operation("gather", inputs=1)
    def gather(self, outputs: list[Tensors], inputs: Tensors, opts: Any = None) -> Work:
        blocks = list(single(outputs)) if outputs else []
        return self._submit(self._gather(blocks, single(inputs), self._root(opts)), blocks, opts)

    @operation("scatter", inputs=1)
    def scatter(self, outputs: Tensors, inputs: list[Tensors], opts: Any = None) -> Work:
        output, blocks, root = check_dense(single(outputs)), list(single(inputs)) if inputs else [], self._root(opts)
        check_blocks(blocks, self._size if root == self._rank else 0, output.dtype, output.numel())

        def run() -> None:
            data, result = concatenated(blocks) if blocks else output, packed(output)
            self._call(lib.weft_job_scatter, root, pointer(data), result.nbytes, pointer(result))
            unpack(result, output)
        return self._submit(run, [output], opts)

    def _alltoall(self, outputs: Tensors, inputs: Tensors) -> Operation:
        for blocks in inputs, outputs:
            check_blocks(blocks, self._size, inputs[0].dtype if inputs else None)

        def run() -> None:
            data, results = [packed(block) for block in inputs], packed_apart(outputs, inputs)
            self._call(lib.weft_job_alltoall, iovecs(data), iovecs(results))
            for result, output in zip(results, outputs):
                unpack(result, output)
        return run

    @operation("all_to_all", inputs=1)
    def alltoall(self, outputs: Tensors, inputs: Tensors, opts: Any = None) -> Work:
        return self._submit(self._alltoall(list(outputs), list(inputs)), outputs, opts)

    def _split(self, tensor: Tensor, sizes: list[int]) -> Tensors:
        if not sizes and len(tensor) % self._size:
            raise ValueError(f"{len(tensor)} rows cannot be divided evenly among {self._size} ranks")
        return list(check_dense(tensor).detach().split(sizes or [len(tensor) // self._size] * self._size))

    @operation("all_to_all", inputs=1)
    def all_to_all_single(self, output: Tensor, tensor: Tensor, output_sizes: list[int], input_sizes: list[int],
                          opts: Any = None) -> Work:
        blocks = self._split(output, list(output_sizes)), self._split(tensor, list(input_sizes))
        return self._submit(self._alltoall(*blocks), [output], opts)

    # The names that earlier releases of PyTorch call.
    _allgather_base, allgather_into_tensor_coalesced = all_gather_single, all_gather_single_coalesced
    _reduce_scatter_base, reduce_scatter_tensor_coalesced = reduce_scatter_single, reduce_scatter_single_coalesced
    alltoall_base = all_to_all_single

    # ---- send and receive ----

    @operation("send")
    def send(self, tensors: Tensors, rank: int, tag: int) -> Work:
        return self._communicator.start_message(single(tensors), self._check_rank(rank), tag, receives=False)

    @operation("recv")
    def recv(self, tensors: Tensors, rank: int, tag: int) -> Work:
        return self._communicator.start_message(single(tensors), self._check_rank(rank), tag, receives=True)

    @operation("recvAnySource")
    def recv_anysource(self, tensors: Tensors, tag: int) -> Work:
        return self._communicator.start_message(single(tensors), _ANY_RANK, tag, receives=True)
