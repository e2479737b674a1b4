# SPDX-License-Identifier: Apache-2.0
"""A rank of pytorch.py. For each input line "BACKEND MODEL COUNT" it prints the mean time of a step."""
import importlib
import sys
import time
from collections.abc import Callable
from typing import Any

torch: Any = importlib.import_module("torch")
dist: Any = importlib.import_module("torch.distributed")
parallel: Any = importlib.import_module("torch.distributed.tensor.parallel")
WIDTH, BLOCKS, BATCH = 512, 4, 32


def make_model() -> Any:
    """The feed-forward blocks of a small transformer, with 8.4 million parameters."""
    torch.manual_seed(0)
    return torch.nn.Sequential(*(torch.nn.Sequential(torch.nn.Linear(WIDTH, 4 * WIDTH), torch.nn.GELU(),
                                                     torch.nn.Linear(4 * WIDTH, WIDTH)) for _ in range(BLOCKS)))


def training_step(group: Any) -> Callable[[], float]:
    model = torch.nn.parallel.DistributedDataParallel(make_model(), process_group=group)
    optimizer = torch.optim.SGD(model.parameters(), lr=0.01)
    batch = torch.randn(2, BATCH, WIDTH)[dist.get_rank()]

    def step() -> float:
        optimizer.zero_grad()
        (loss := model(batch).square().mean()).backward()
        optimizer.step()
        return float(loss.detach())
    return step


def inference_step(group: Any) -> Callable[[], float]:
    model, token = make_model(), torch.randn(1, WIDTH)
    for block in model:
        parallel.parallelize_module(block, dist.DeviceMesh.from_group(group, "cpu"),
                                    {"0": parallel.ColwiseParallel(), "2": parallel.RowwiseParallel()})

    def step() -> float:
        with torch.no_grad():
            return float(model(token).square().mean())
    return step


def main() -> None:
    importlib.import_module("weft_torch")
    dist.init_process_group("weft", init_method=f"file://{sys.argv[1]}", rank=int(sys.argv[2]), world_size=2)
    groups = {"weft": dist.group.WORLD, "gloo": dist.new_group(backend="gloo")}
    steps = {(backend, model): make(group) for backend, group in groups.items()
             for model, make in (("ddp", training_step), ("tensor-parallel", inference_step))}
    for model in "ddp", "tensor-parallel":
        for _ in range(3):  # DDP rebuilds its buckets after the first step
            torch.testing.assert_close(steps["weft", model](), steps["gloo", model](), rtol=1e-4, atol=0)
    print("ready", flush=True)
    for backend, model, count in map(str.split, sys.stdin):
        dist.barrier(groups[backend])
        start_ns = time.perf_counter_ns()
        for _ in range(int(count)):
            steps[backend, model]()
        print((time.perf_counter_ns() - start_ns) / int(count) / 1000, "done", flush=True)


if __name__ == "__main__":
    main()
