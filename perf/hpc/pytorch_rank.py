# SPDX-License-Identifier: Apache-2.0
"""A rank of pytorch.py. For each input line "GROUP BYTES COUNT" it prints the mean time of an allreduce."""
import importlib
import os
import sys
import time


def main() -> None:
    torch, dist = importlib.import_module("torch"), importlib.import_module("torch.distributed")
    importlib.import_module("weft_torch")
    dist.init_process_group("gloo", init_method=f"file://{sys.argv[1]}", rank=int(sys.argv[2]), world_size=2)
    groups = {"gloo": dist.group.WORLD, "default": dist.new_group(backend="weft")}
    os.environ["WEFT_SECURITY"] = "none"
    groups["plain"] = dist.new_group(backend="weft")
    print("ready", flush=True)
    for name, length, count in map(str.split, sys.stdin):
        tensor = torch.ones(int(length) // 4)
        dist.all_reduce(tensor, group=groups[name])
        if not (tensor == 2).all():
            sys.exit(f"{name} gave a wrong sum")
        dist.all_reduce(tensor.zero_(), group=groups[name])
        start_ns = time.perf_counter_ns()
        for _ in range(int(count)):
            dist.all_reduce(tensor, group=groups[name])
        print((time.perf_counter_ns() - start_ns) / int(count) / 1000, "done", flush=True)


if __name__ == "__main__":
    main()
