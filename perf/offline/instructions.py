# SPDX-License-Identifier: Apache-2.0
"""Counts the instructions of the data paths with callgrind. A count that exceeds its reference misses its target.

Counts hardly depend on the machine's load, but they do depend on the compiler: the references are those of the
release preset with GCC 16 on x86-64.
"""
import json
import os
import re
import subprocess
import tempfile
import time
from collections.abc import Sequence
from pathlib import Path

from bindings.python import DRIVER
from groups import SOURCE, Group, address_of, expect
from runner import UNPUBLISHED, WEFT, Run

LIMIT = 1.03
TRACING_LIMIT = 1.05  # with tracing on but nothing sampled
PUT_LIMIT = 2.5  # times the count in a weftd that runs no services
# The label and the reference count. The name of each part holds the arguments of its program.
REFERENCES = {
    "shm/message": ("64 B round trip on one host", 967),
    "shm/request": ("64 B request and reply", 1272),
    "shm/request/1e-9": ("the same, traced but not sampled", 1272),
    "shm/requests": ("32 B request and reply, 32 in flight", 845),
    "shm/burst": ("64 B message, batched by `weft_send_more`", 310),
    "shm/many": ("64 B message, batched by `weft_send_many`", 223),
    "udp/message": ("64 B round trip over udp", 3632),
    "dpdk/message": ("64 B round trip over DPDK", 3424),
    "mpi/two-hosts": ("8 B `MPI_Send` and `MPI_Recv` between hosts", 4746),
    "mpi/one-host": ("the same on one host, over Open MPI's shared memory", 1371),
    "mpi/ob1": ("the same on one host, over the provider", 3628),
    "mpi/cm": ("the same with `--pml=cm`", 2178),
}
PACKET_REFERENCES = {"sending one packet over DPDK": 576, "receiving one packet over DPDK": 588}
PARTS = *REFERENCES, "dpdk/bulk", "python", "put"
WITHOUT_MODEL = "--toggle-collect=nic_receive", "--toggle-collect=nic_transmit", "--compress-strings=no"
TIMEOUTS = {"WEFT_PEER_TIMEOUT": "1m", "WEFT_CONNECT_TIMEOUT": "1m"}
PUTS = 10000
SETTLE_SECONDS = 5  # 250 ms on the slowed clock, in which timers run the work that the puts have deferred


def cheapest_batch(program: Path, arguments: list[str], options: Sequence[str]) -> tuple[int, str, int]:
    """Its instructions, its profile and its length. Timers only ever add instructions."""
    environment = {key: value for key, value in os.environ.items() if not key.startswith("WEFT_")}
    with tempfile.TemporaryDirectory() as directory:
        done = subprocess.run(["valgrind", "--quiet", "--tool=callgrind", "--toggle-collect=counted_batch",
                               "--dump-after=counted_batch", f"--callgrind-out-file={directory}/batch",
                               *options, str(program), *arguments],
                              env={**environment, **TIMEOUTS}, capture_output=True, text=True, timeout=300)
        totals = [(int(total), text) for text in map(Path.read_text, Path(directory).glob("batch.*"))
                  for total in re.findall(r"^totals: (\d+)", text, re.MULTILINE)]
    if done.returncode != 0 or not totals:
        raise RuntimeError(f"{program} {' '.join(arguments)} gave no counts: {done.stderr.strip()}")
    return *min(totals), int(done.stdout)


def count(program: Path, arguments: list[str], options: Sequence[str] = ()) -> int:
    """Instructions of both ends for one round trip."""
    total, _, length = cheapest_batch(program, arguments, options)
    return round(total / length)


def count_packets(program: Path) -> tuple[int, int]:
    """Of the sender and the receiver of a stream, on the model of an i40e NIC. The model's own work is not counted."""
    both, batch, packets = cheapest_batch(program, ["dpdk", "bulk"], WITHOUT_MODEL)
    receiver = sum(int(cost) for cost in re.findall(r"^cfn=receiver_turns\n.*\n\S+ (\d+)", batch, re.MULTILINE))
    if not receiver:
        raise RuntimeError(f"{program} gave no count for the receiver")
    return round((both - receiver) / packets), round(receiver / packets)


def count_mpi(build: Path, path: str) -> int:
    """Instructions of MPI_Send and MPI_Recv for 8 B, with Open MPI's. Timed work is left out: callgrind inflates it."""
    with Group(build) as group:
        program, counts, steps = (group.directory / name for name in ("mpi-bench", "trip", "steps"))
        steps.write_bytes(bytes(4096))
        group.add_hosts(2)
        group.run("mpicc.openmpi", "-O2", "-rdynamic", "-o", program, SOURCE / "perf/hpc/mpi_bench.c")
        provider = ["--provider", "--iface=lo", f"--pml={path}"] if path in ("ob1", "cm") else []
        settings = json.loads(group.run("weft", "mpi-env", "--json", *provider, host=0))
        if provider:
            settings["OMPI_MCA_btl"] = settings["OMPI_MCA_btl"].replace("vader,", "")  # count weft's shared memory
        toggles = "PMPI_Send", "PMPI_Recv", "tick*", "update_cadence*", "wake_sleeper*"
        group.run(*group.mpirun(), "--oversubscribe", "--bind-to", "none", "--mca", "mpi_yield_when_idle", "0",
                  "-H", "h0", "-n", 1, "valgrind", "--quiet", "--tool=callgrind", "--separate-threads=yes",
                  "--compress-strings=no", *(f"--toggle-collect={name}" for name in toggles),
                  "--zero-before=counted_trip", "--dump-after=counted_trip", f"--callgrind-out-file={counts}",
                  program, "count", steps, ":", "-H", address_of(1) if path == "two-hosts" else "h0", "-n", 1,
                  program, "count", steps, host=0, env=settings | TIMEOUTS)
        trips = [file.read_text() for file in group.directory.glob("trip.*-01")]
    if path == "two-hosts" and not any("fn=send_at_once" in trip for trip in trips):
        raise RuntimeError("weft's BTL did not send the messages")
    totals = [int(total) for trip in trips if "change_owner" not in trip  # else the progress thread did a part
              for total in re.findall(r"^totals: (\d+)", trip, re.MULTILINE)]
    if not totals:
        raise RuntimeError("the machine is too busy to count MPI")
    return min(totals)


def count_python(build: Path) -> int:
    """The difference between two runs leaves out the interpreter's start."""
    def total(messages: int) -> int:
        with Group(build) as group:
            counts = group.directory / "counts"
            group.run("valgrind", "--tool=callgrind", f"--callgrind-out-file={counts}", *DRIVER, "loop", "weft",
                      messages, env={"PYTHONHASHSEED": "0", "PYTHONPATH": str(build / "apps/bindings/python")})
            return int(re.findall(r"^totals: (\d+)", counts.read_text(), re.MULTILINE)[0])

    return (total(12_000) - total(2000)) // 10_000


def count_put(build: Path, overlay: str) -> int:
    """Instructions of all of weftd's threads for one put, in a cluster of one member without a disk."""
    slow_clock = build / "perf/libslow-clock.so"
    if not slow_clock.exists():  # the loader would only warn
        raise RuntimeError(f"{slow_clock} is missing: build the target slow-clock")
    env = {"LD_PRELOAD": str(slow_clock)}
    with Group(build) as group:
        counts = group.directory / "counts"
        member = group.start("valgrind", "--quiet", "--tool=callgrind", "--instr-atstart=no", "--compress-strings=no",
                             f"--callgrind-out-file={counts}", "weftd", "--name", "m0", "--founders", 1,
                             "--overlay", overlay, "--control-idle", "block", "--worker-idle", "block", host=0, env=env)
        expect([member], "weftd is ready" if overlay == "on" else "weftd is serving")
        group.run("callgrind_control", "--instr=on", member.popen.pid)
        group.run(build / "perf/control/control-bench", "put", "--block", "--window", 64, "--count", PUTS,
                  host=0, env=env)
        time.sleep(SETTLE_SECONDS)
        member.popen.terminate()
        member.wait()
        profile = counts.read_text()
    events = sum(map(int, re.findall(r"^cfn=weft_event_service_emit\ncalls=(\d+)", profile, re.MULTILINE)))
    if overlay == "on" and events < PUTS:
        raise RuntimeError(f"the count includes only {events} events for {PUTS} puts")
    return sum(int(total) for total in re.findall(r"^totals: (\d+)", profile, re.MULTILINE)) // PUTS


def measure_part(run: Run, part: str) -> None:
    def add(label: str, reference: int, counted: int) -> None:
        limit = TRACING_LIMIT if "traced" in label else LIMIT
        run.add("instructions", label, "", {WEFT: counted}, at_most=int(reference * limit))

    words, with_model = part.split("/"), run.build / "perf/round-trips-i40e"
    if part == "put":
        run.add(UNPUBLISHED, "a put", "", {WEFT: count_put(run.build, "on"), "bare": count_put(run.build, "off")},
                is_baseline=True, at_most=PUT_LIMIT)
    elif part == "dpdk/bulk":
        for (label, reference), counted in zip(PACKET_REFERENCES.items(), count_packets(with_model)):
            add(label, reference, counted)
    elif part == "dpdk/message":
        add(*REFERENCES[part], count(with_model, words, WITHOUT_MODEL))
    elif part == "python":
        run.add("instructions", "64 B sent and received in Python", "", {WEFT: count_python(run.build)})
    elif words[0] == "mpi":
        add(*REFERENCES[part], count_mpi(run.build, words[1]))
    else:
        add(*REFERENCES[part], count(run.build / "perf/round-trips", words))


def measure(run: Run) -> None:
    run.repeat(lambda part: measure_part(run, part))
