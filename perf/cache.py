#!/usr/bin/python3
# SPDX-License-Identifier: Apache-2.0
"""Measures the cache on one host, beside memcached, Redis, cp, openssl and LRU in the same run. Needs about 7 GiB."""
import argparse
import collections
import contextlib
import os
import random
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path

from runner import make_parser, run_benchmark

MIB = 1 << 20
READERS = 16
TRACE_BLOB_BYTES = 128 << 10
TRACE_CAPACITY = 256


def output(*command: object) -> str:
    return subprocess.run([str(word) for word in command], check=True, stdout=subprocess.PIPE, text=True).stdout.strip()


def seconds(*command: object) -> float:
    start = time.perf_counter()
    output(*command)
    return time.perf_counter() - start


@contextlib.contextmanager
def server(socket: Path, pattern: str, *command: object) -> Iterator[int]:
    """Runs a server for the block, once its socket has appeared. Gives its pid."""
    with subprocess.Popen([str(word) for word in command], stdout=subprocess.DEVNULL) as process:
        try:
            while not list(socket.glob(pattern)):
                if process.poll() is not None:
                    raise RuntimeError(f"{command[0]} has exited")
                time.sleep(0.05)
            time.sleep(0.2)
            yield process.pid
        finally:
            process.terminate()


def kilobytes(path: str, *keys: str) -> int:
    return sum(int(line.split()[1]) for line in Path(path).read_text().splitlines() if line.split(":")[0] in keys)


def row(what: str, values: list[float], unit: str, target: str = "") -> float:
    middle = statistics.median(values)
    spread = f"({min(values):.3f} to {max(values):.3f})" if len(values) > 1 else ""
    print(f"{what:<44} {middle:>12.3f} {unit:<4} {spread:<28} {target}", flush=True)
    return middle


class Benchmark:
    def __init__(self, build: Path, directory: Path, mebibytes: int, rounds: int) -> None:
        self.weft, self.driver = build / "apps/weft/weft", build / "perf/cache-driver"
        self.directory, self.mebibytes, self.rounds = directory, mebibytes, rounds
        self.file = directory / "input"
        with self.file.open("wb") as file:
            for _ in range(mebibytes):
                file.write(os.urandom(MIB))
            os.fsync(file.fileno())

    def holder(self, budget_bytes: int) -> contextlib.AbstractContextManager[int]:
        return server(self.directory, "cache@*", self.weft, "cache", "serve", "--budget", budget_bytes)

    def drive(self, *arguments: object, rounds: int = 0) -> list[float]:
        return [float(output(self.driver, *arguments)) for _ in range(rounds or self.rounds)]

    def gets(self) -> None:
        (self.directory / "small").write_bytes(os.urandom(1024))
        small, large = (output(self.weft, "cache", "put", file) for file in (self.directory / "small", self.file))
        ours = row("repeated get and release, 1 KiB", self.drive("repeat", small), "ns", "under 200")
        row(f"repeated get and release, {self.mebibytes} MiB", self.drive("repeat", large), "ns", "under 200")
        memcached, redis = self.directory / "memcached", self.directory / "redis"
        for path, command in [(memcached, ["memcached", "-u", "root", "-t", "1", "-s", str(memcached)]),
                              (redis, ["redis-server", "--port", "0", "--save", "", "--unixsocket", str(redis)])]:
            with server(self.directory, path.name, *command):
                theirs = row(f"{path.name} get, 1 KiB", self.drive(path.name, path), "ns")
            row(f"{path.name} / weft", [theirs / ours], "x", "at least 50")
        first = [ns / 1000 for ns in self.drive("first", large, rounds=5 * self.rounds)]
        row(f"first get of {self.mebibytes} MiB to the first byte", first, "us", "under 200")
        output(self.weft, "cache", "rm", small, large)

    def put(self) -> None:
        ours, theirs = [], []
        for _ in range(self.rounds):
            with tempfile.TemporaryDirectory(dir="/dev/shm") as tmpfs:
                theirs.append(seconds("cp", self.file, tmpfs) + seconds("openssl", "sha256", self.file))
            start = time.perf_counter()
            key = output(self.weft, "cache", "put", self.file)
            ours.append(time.perf_counter() - start)
            output(self.weft, "cache", "rm", key)
        ratio = row(f"put of {self.mebibytes} MiB", ours, "s") / row("cp to tmpfs plus openssl sha256", theirs, "s")
        row("put / (cp + sha256)", [ratio], "x", "at most 1.2")

    def memory(self, holder: int) -> None:
        """Proportional set sizes and page tables of the readers and the holder, which together map the whole blob."""
        key = output("sh", "-c", 'cat "$1" "$1" "$1" "$1" | "$0" cache put', self.weft, self.file)
        with contextlib.ExitStack() as stack:
            readers = [stack.enter_context(subprocess.Popen([self.driver, "read", key], stdin=subprocess.PIPE,
                                                            stdout=subprocess.PIPE)) for _ in range(READERS)]
            sums = {reader.stdout.readline() for reader in readers if reader.stdout}
            assert len(sums) == 1 and b"" not in sums
            total = sum(kilobytes(f"/proc/{pid}/smaps_rollup", "Pss") + kilobytes(f"/proc/{pid}/status", "VmPTE")
                        for pid in [holder, *(reader.pid for reader in readers)])
        row(f"memory of {READERS} readers / {4 * self.mebibytes} MiB", [total / 4096 / self.mebibytes], "x",
            "at most 1.02")

    def hit_ratio(self) -> None:
        """Zipf (exponent 1) over ten times the capacity; every 2,000 requests, a scan of twice the capacity."""
        draw, keys = random.Random(1), range(10 * TRACE_CAPACITY)
        trace: list[int] = []
        for scan in range(1, 11):
            trace += draw.choices(keys, [1 / (key + 1) for key in keys], k=2000)
            trace += range(scan * len(keys), scan * len(keys) + 2 * TRACE_CAPACITY)
        (self.directory / "trace").write_text("".join(f"{key}\n" for key in trace))
        with self.holder(TRACE_CAPACITY * TRACE_BLOB_BYTES):
            hits = self.drive("trace", self.directory / "trace", TRACE_BLOB_BYTES, rounds=1)[0]
        lru: collections.OrderedDict[int, bool] = collections.OrderedDict()
        lru_hits = 0
        for key in trace:
            lru_hits += lru.pop(key, False)
            lru[key] = True
            if len(lru) > TRACE_CAPACITY:
                lru.popitem(last=False)
        row("hit ratio, Zipf with scans", [100 * hits / len(trace)], "%", "above LRU")
        row("hit ratio of LRU (simulated)", [100 * lru_hits / len(trace)], "%")


def measure(arguments: argparse.Namespace) -> None:
    with tempfile.TemporaryDirectory(prefix="weft-") as directory:
        os.environ["WEFT_RUNTIME_DIR"] = directory
        benchmark = Benchmark(arguments.build, Path(directory), arguments.mebibytes, arguments.rounds)
        with benchmark.holder(5 * arguments.mebibytes * MIB) as holder:
            benchmark.gets()
            benchmark.put()
            benchmark.memory(holder)
        benchmark.hit_ratio()


def main() -> int:
    parser = make_parser(__doc__, rounds=5, positional_build=True)
    parser.add_argument("--mebibytes", type=int, default=1024, help="the size of the large blob")
    return run_benchmark(parser, measure)


if __name__ == "__main__":
    sys.exit(main())
