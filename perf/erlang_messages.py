#!/usr/bin/python3
# SPDX-License-Identifier: Apache-2.0
"""CPU time of Foundation.BEAM.Messages beside Erlang's own calls, and of Mnesia over weft beside TCP, on two hosts.

The CPU time is that of all processes on both hosts. Nothing is encrypted. It needs Elixir, and the build target
product. "unconfirmed" is send_optimized with `confirm: false`.
"""
import argparse
import functools
import sys

from runner import SOURCE, Group, Process, address_of, compare, cpu_us, expect, make_parser, run_benchmark

SCRIPT = SOURCE / "perf/erlang/messages.exs"
PORT = 7100


def start_pair(group: Group, name: str, carrier: str, port: int, *options: object) -> Process:
    """Returns the client."""
    def start(host: int, *arguments: object) -> Process:
        env = {"WEFT_LISTEN": f"udp:{address_of(host)}:{port}", "WEFT_SECURITY": "none"} if carrier == "weft" else {}
        process = group.start("elixir", "--erl", f"-proto_dist {carrier} -start_epmd false -erl_epmd_port {port}",
                              "--name", f"{name}@{address_of(host)}", "--cookie", "bench", *options, SCRIPT,
                              *arguments, host=host, env=env)
        expect([process], "ready")
        return process

    start(1, "server")
    return start(0, "client", f"{name}@{address_of(1)}")


def row(group: Group, rounds: int, count: int, target: float, systems: dict[str, tuple[Process, str]]) -> bool:
    runs = {label: functools.partial(cpu_us, group, client, work, count) for label, (client, work) in systems.items()}
    for client, work in systems.values():
        cpu_us(group, client, work, count // 10)
    theirs, ours = compare(f"CPU time of one, target {target}x", "us", rounds, runs)
    return ours <= target * theirs


def messages(args: argparse.Namespace) -> bool:
    with Group(args.build) as group:
        group.env["PATH"] += f":{args.build}/apps/bindings/foundation/c_src"
        group.env.update(LC_ALL="C.UTF-8", MIX_ENV="prod", MIX_BUILD_ROOT=str(args.build / "perf/mix"))
        group.run("sh", "-c", 'cd "$0" && mix compile', SOURCE / "apps/bindings/foundation")
        group.add_hosts(2)
        group.start_cluster(2, "--security", "none")
        ebin = args.build / "perf/mix/prod/lib/foundation/ebin"
        client = start_pair(group, "messages", "inet_tcp", PORT, "-pa", ebin)
        return all([row(group, args.rounds, count, 1, {work: (client, work) for work in works}) for count, works in (
            (200_000, ("send", "unconfirmed")), (5000, ("send", "send_optimized")),
            (5000, ("GenServer.call", "Messages.call")))])


def mnesia(args: argparse.Namespace) -> bool:
    with Group(args.build) as group:
        group.env.update(LC_ALL="C.UTF-8", ERL_LIBS=str(args.build / "apps/bindings/erlang"))
        group.add_hosts(2)
        systems = {f"Mnesia over {carrier}": (start_pair(group, carrier, carrier, PORT + index), "transaction")
                   for index, carrier in enumerate(("inet_tcp", "weft"))}
        return row(group, args.rounds, 3000, 1, systems)


def main() -> int:
    parser = make_parser(__doc__, rounds=3)
    parser.add_argument("--only", choices=["messages", "mnesia"], help="one of the two comparisons")
    return run_benchmark(parser, lambda args: all([part(args) for part in (messages, mnesia)
                                                   if args.only in (None, part.__name__)]))


if __name__ == "__main__":
    sys.exit(main())
