# SPDX-License-Identifier: Apache-2.0
"""Measures the CPU time of Erlang distribution over weft, TCP and TLS, and of Foundation.BEAM.Messages.

The time is that of all processes on two hosts, and weft encrypts. It needs Elixir and Erlang's ssl application.
The part mesh measures elapsed time instead, once.
"""
from pathlib import Path

from groups import SOURCE, Group, Process, address_of, cpu_us, expect
from runner import WEFT, Run

SCRIPT = Path(__file__).with_name("messages.exs")
PARTS = "carriers", "foundation", "mesh"
PORT = 7100
MESH_NODES = 40
# The first node connects to the others, and global connects those to each other.
FORM_MESH = """
    {ok, Others} = io:read(''),
    Await = fun Wait() -> length(nodes()) =:= length(Others) orelse (timer:sleep(20) =:= ok andalso Wait()) end,
    {Us, _} = timer:tc(fun() ->
        [true = net_kernel:connect_node(Node) || Node <- Others],
        [true = erpc:call(Node, Await) || Node <- Others]
    end),
    io:format("took ~b us~n", [Us])"""
COUNTS = {"send": 100_000, "unconfirmed": 100_000, "send_optimized": 2000, "GenServer.call": 2000,
          "Messages.call": 2000, "transaction": 1500, "callers": 64_000, "large": 200}


def tls_options(group: Group) -> Path:
    pem, options = group.directory / "erlang.pem", group.directory / "tls.conf"
    group.run("openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-subj", "/CN=bench", "-keyout", pem,
              "-out", pem)
    options.write_text(f'[{{server, [{{certfile, "{pem}"}}]}}, {{client, [{{verify, verify_none}}]}}].')
    return options


def start_pair(group: Group, name: str, carrier: str, port: int, *options: object) -> Process:
    """Returns the client."""
    flags = f"-proto_dist {carrier} -start_epmd false -erl_epmd_port {port}"
    key = str(group.key_file())
    if carrier == "inet_tls":
        flags += f" -ssl_dist_optfile {tls_options(group)}"

    def start(host: int, *arguments: object) -> Process:
        env = {"WEFT_LISTEN": f"udp:{address_of(host)}:{port}", "WEFT_KEY_FILE": key} if carrier == "weft" else {}
        process = group.start("elixir", "--erl", flags, "--name", f"{name}@{address_of(host)}", "--cookie", "bench",
                              *options, SCRIPT, *arguments, host=host, env=env)
        expect([process], "ready")
        return process

    start(1, "server")
    return start(0, "client", f"{name}@{address_of(1)}")


def start_foundation(group: Group) -> dict[str, Process]:
    group.env["PATH"] += f":{group.build}/apps/bindings/foundation/c_src"
    group.env.update(LC_ALL="C.UTF-8", MIX_ENV="prod", MIX_BUILD_ROOT=str(group.build / "perf/mix"))
    group.run("sh", "-c", 'cd "$0" && mix compile', SOURCE / "apps/bindings/foundation")
    group.env["ERL_LIBS"] = str(group.build / "apps/bindings/erlang")
    group.add_members(2)
    ebin = group.build / "perf/mix/prod/lib/foundation/ebin"
    return {name: start_pair(group, name, carrier, PORT + index, "-pa", ebin) for index, (name, carrier)
            in enumerate([("tcp", "inet_tcp"), ("weft", "weft"), ("unconnected", "inet_tcp")])}


def start_carriers(group: Group) -> list[Process]:
    group.env.update(LC_ALL="C.UTF-8", ERL_LIBS=str(group.build / "apps/bindings/erlang"))
    group.add_hosts(2)
    return [start_pair(group, carrier, carrier, PORT + index)
            for index, carrier in enumerate(("inet_tcp", "inet_tls", "weft"))]


def cost_us(run: Run, group: Group, client: Process, work: str) -> float:
    count = COUNTS[work] // (100 if run.is_smoke else 1)
    if run.round == 0:
        cpu_us(group, client, work, max(count // 10, 1))  # warms up
    return cpu_us(group, client, work, count)


def measure_carriers(run: Run, group: Group, clients: list[Process]) -> dict[str, float]:
    """Returns the cost of each kind of work over TCP."""
    over_tcp = {}
    for label, work, of_tcp, of_tls in (("`GenServer.call`", "GenServer.call", 1.1, 0.8),
                                        ("Mnesia transaction", "transaction", 1.2, 0.9), ("`send`", "send", 0.333, 1),
                                        ("64 concurrent callers", "callers", None, 0.7),
                                        ("`send` of 1 MiB", "large", 1.5, None)):
        tcp, tls, weft = (cost_us(run, group, client, work) for client in clients)
        over_tcp[work] = tcp
        for peer, theirs, most in ("TCP", tcp, of_tcp), ("TLS", tls, of_tls):
            run.add("erlang", label, "µs", {WEFT: weft, peer: theirs}, variant=f"against {peer}", at_most=most)
    return over_tcp


def measure_foundation(run: Run, group: Group, clients: dict[str, Process], over_tcp: dict[str, float]) -> None:
    theirs = over_tcp or {work: cost_us(run, group, clients["tcp"], work) for work in ("GenServer.call", "send")}
    for label, variant, client, work, peer, most in (
            ("`Messages.call`", "TCP distribution", "tcp", "Messages.call", "GenServer.call", 1.3),
            ("`Messages.call`", "weft's carrier", "weft", "Messages.call", "GenServer.call", 1.3),
            ("`Messages.call`", "no distribution", "unconnected", "Messages.call", "GenServer.call", None),
            ("`send_optimized`", "confirmed", "tcp", "send_optimized", "send", None),
            ("`send_optimized`", "unconfirmed", "tcp", "unconfirmed", "send", None)):
        run.add("erlang", label, "µs", {WEFT: cost_us(run, group, clients[client], work), f"`{peer}`": theirs[peer]},
                variant=variant, at_most=most)


def mesh_ms(run: Run, carrier: str, count: int) -> float:
    """The elapsed time until running nodes, one on each host, are all connected to each other."""
    with Group(run.build) as group:
        group.env.update(ERL_LIBS=str(run.build / "apps/bindings/erlang"), WEFT_KEY_FILE=str(group.key_file()))
        group.add_hosts(count)
        flags = f"-proto_dist {carrier} -noshell -setcookie bench +sbwt none +sbwtdcpu none +sbwtdio none".split()
        nodes = []
        for host in range(count):
            nodes.append(group.start("erl", *flags, "-name", f"n@{address_of(host)}",
                                     "-eval", f'io:format("ready~n"), {"ok" if host else FORM_MESH}', host=host))
        expect(nodes, "ready")
        nodes[0].write(f"{[f'n@{address_of(host)}' for host in range(1, count)]}.\n")
        expect(nodes[:1], " us\n")
        return nodes[0].figure("took") / 1000


def measure(run: Run) -> None:
    with Group(run.build) as plain, Group(run.build) as cluster:
        carriers = start_carriers(plain) if "carriers" in run.parts else []
        foundation = start_foundation(cluster) if "foundation" in run.parts else {}
        for _ in run.rounds():
            over_tcp = measure_carriers(run, plain, carriers) if carriers else {}
            if foundation:
                measure_foundation(run, cluster, foundation, over_tcp)
    if "mesh" in run.parts:
        count = 3 if run.is_smoke else MESH_NODES
        run.add("erlang", f"{count} nodes form a mesh", "ms",
                {WEFT: mesh_ms(run, "weft", count), "TCP": mesh_ms(run, "inet_tcp", count)})
