#!/usr/bin/python3
# SPDX-License-Identifier: Apache-2.0
"""CPU time of Foundation.BEAM.Messages beside Erlang's own calls, and of Mnesia over weft beside TCP, on two hosts.

The CPU time is that of all processes on both hosts. Nothing is encrypted, unless --encrypt gives weft a key and
Erlang its TLS carrier. weftd has direct ports either way. It needs Elixir, openssl, and the build target product.
"send_optimized" has the default options, and "unconfirmed" is send_optimized with `confirm: false`.
"""
import argparse
import functools
import sys
from pathlib import Path

from runner import SOURCE, Group, Process, address_of, compare, cpu_us, expect, make_parser, run_benchmark

SCRIPT = SOURCE / "perf/erlang/messages.exs"
PORT = 7100
COUNTS = {"send": 100_000, "unconfirmed": 100_000, "send_optimized": 2000, "GenServer.call": 2000,
          "Messages.call": 2000, "transaction": 1500}


def tls_options(group: Group) -> Path:
    pem, options = group.directory / "erlang.pem", group.directory / "tls.conf"
    group.run("openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-subj", "/CN=bench", "-keyout", pem,
              "-out", pem)
    options.write_text(f'[{{server, [{{certfile, "{pem}"}}]}}, {{client, [{{verify, verify_none}}]}}].')
    return options


def erlang_carrier(args: argparse.Namespace) -> str:
    return "inet_tls" if args.encrypt else "inet_tcp"


def start_pair(group: Group, name: str, carrier: str, port: int, *options: object) -> Process:
    """Returns the client."""
    flags = f"-proto_dist {carrier} -start_epmd false -erl_epmd_port {port}"
    if carrier == "inet_tls":
        flags += f" -ssl_dist_optfile {tls_options(group)}"

    def start(host: int, *arguments: object) -> Process:
        env = {"WEFT_LISTEN": f"udp:{address_of(host)}:{port}"} if carrier == "weft" else {}
        process = group.start("elixir", "--erl", flags, "--name", f"{name}@{address_of(host)}", "--cookie", "bench",
                              *options, SCRIPT, *arguments, host=host, env=env)
        expect([process], "ready")
        return process

    start(1, "server")
    return start(0, "client", f"{name}@{address_of(1)}")


def row(group: Group, rounds: int, target: float, systems: dict[str, tuple[Process, str]]) -> bool:
    runs = {label: functools.partial(cpu_us, group, client, work, COUNTS[work])
            for label, (client, work) in systems.items()}
    for client, work in systems.values():
        cpu_us(group, client, work, COUNTS[work] // 10)
    theirs, ours = compare(f"CPU time of one, target {target}x", "us", rounds, runs)
    return ours <= target * theirs


def messages(args: argparse.Namespace) -> bool:
    with Group(args.build) as group:
        group.env["PATH"] += f":{args.build}/apps/bindings/foundation/c_src"
        group.env.update(LC_ALL="C.UTF-8", MIX_ENV="prod", MIX_BUILD_ROOT=str(args.build / "perf/mix"))
        group.run("sh", "-c", 'cd "$0" && mix compile', SOURCE / "apps/bindings/foundation")
        group.add_hosts(2)
        group.start_cluster(2, *([] if args.encrypt else ["--security", "none", "--direct-ports", "62000-62999"]))
        ebin = args.build / "perf/mix/prod/lib/foundation/ebin"
        client = start_pair(group, "messages", erlang_carrier(args), PORT, "-pa", ebin)
        return all([row(group, args.rounds, 1, {work: (client, work) for work in works}) for works in (
            ("send", "send_optimized"), ("send", "unconfirmed"), ("GenServer.call", "Messages.call"))])


def mnesia(args: argparse.Namespace) -> bool:
    with Group(args.build) as group:
        group.env.update(LC_ALL="C.UTF-8", ERL_LIBS=str(args.build / "apps/bindings/erlang"))
        group.env.update({"WEFT_KEY_FILE": str(group.key_file())} if args.encrypt else {"WEFT_SECURITY": "none"})
        group.add_hosts(2)
        systems = {f"Mnesia over {carrier}": (start_pair(group, carrier, carrier, PORT + index), "transaction")
                   for index, carrier in enumerate((erlang_carrier(args), "weft"))}
        return row(group, args.rounds, 1, systems)


def main() -> int:
    parser = make_parser(__doc__, rounds=3)
    parser.add_argument("--only", choices=["messages", "mnesia"], help="one of the two comparisons")
    parser.add_argument("--encrypt", action="store_true", help="encrypt between the hosts")
    return run_benchmark(parser, lambda args: all([part(args) for part in (messages, mnesia)
                                                   if args.only in (None, part.__name__)]))


if __name__ == "__main__":
    sys.exit(main())
