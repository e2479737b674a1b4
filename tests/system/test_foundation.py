# SPDX-License-Identifier: Apache-2.0
"""The Elixir package foundation between hosts."""
import os
import re
import shutil
import signal
import subprocess

import pytest

from access_helpers import NOBODY, USER
from harness import BUILD, SOURCE, eventually
from sync_helpers import trace_syncs

pytestmark = [pytest.mark.full, pytest.mark.skipif(not shutil.which("mix"), reason="needs Elixir")]

PRELUDE = """
{:ok, _} = Application.ensure_all_started(:foundation)
alias Foundation.{BEAM.Channels, BEAM.Memory, BEAM.Messages, Cluster.Rollout, Config, Distributed.Coordination}
patient = [timeout: 60_000]
meet = fn -> {:ok, _} = Coordination.barrier(:both, 2, patient) end
until = fn done? -> Enum.find(Stream.interval(50), fn _ -> done?.() end) end
"""


@pytest.fixture(scope="module")
def elixir(tmp_path_factory):
    """A function that starts a script on a host."""
    root = tmp_path_factory.mktemp("foundation")
    env = {"HOME": str(root), "MIX_BUILD_PATH": str(root), "LC_ALL": "C.UTF-8",
           "ERL_FLAGS": "+sbwt none +sbwtdcpu none +sbwtdio none",
           "WEFT_FOUNDATION_PORT": str(BUILD / "apps/bindings/foundation/c_src/weft-foundation-port")}
    subprocess.run(["mix", "compile"], cwd=SOURCE / "apps/bindings/foundation", env=os.environ | env, check=True)
    command = ["env", *map("=".join, env.items()), "elixir", "-pa", root / "lib/foundation/ebin"]
    return lambda host, script, *options, user=(): host.start(*user, *command, *options, "-e", PRELUDE + script)


@pytest.mark.skipif(os.geteuid() != 0, reason="only root can be a second user")
def test_adaptive_config_warns_and_goes_on_without_access_to_policies(host, elixir):
    rules = host.directory / "rules.yaml"
    rules.write_text(f'rules: [{{users: [{USER}], write: [config:foundation, "registry:*", "topic:>"]}}]')
    host.weftd("--rules", rules, "--allowed-uids", USER, "--founders", 1)
    host.await_cluster()
    beam = elixir(host, """
        :ok = Config.enable_adaptive_config([:auto_optimize, :predict_needs] ++ patient)
        Logger.flush()""", user=NOBODY[:-1])
    assert beam.wait() == 0, beam.stderr
    assert "without :auto_optimize" in beam.stdout and "without :predict_needs" in beam.stdout


def test_events_are_written_without_a_sync(host, elixir, scratch):
    weftd = host.weftd("--founders", 1, "--event-dir", "events")
    host.await_cluster()
    tracer = trace_syncs(host, weftd, scratch / "events", "--inject=fsync:error=EIO")
    beam = elixir(host, ":ok = Foundation.Events.emit_distributed(:step, 1, patient)")
    assert beam.wait() == 0, beam.stderr
    assert b"foundation.step" in (scratch / "events/application.log").read_bytes()
    assert "fsync" not in tracer.stderr
    tracer.stop(signal.SIGINT)


def test_coordination_overtakes_data_on_a_slow_link(cluster, elixir):
    first, second = cluster.up(2, voters=1)
    first.run(*"tc qdisc add dev eth0 root tbf rate 1mbit burst 16k limit 32k".split())
    receiver = elixir(second, """
        for channel <- [:data, :coordination], do: :ok = Channels.subscribe(channel)
        for channel <- [:data, :coordination], do: (receive do: ({_, ^channel, :ready, _} -> :ok))
        :ok = Config.set_cluster_wide([:ready], true, patient)
        receive do: ({_, _, :urgent, _} -> :ok)
        {:messages, early} = Process.info(self(), :messages)
        IO.puts("overtaken #{100 - Enum.count(early, &is_binary(elem(&1, 2)))}")""")
    elixir(first, """
        :ok = Foundation.Distributed.Consensus.start_cluster()
        until.(fn ->
          for channel <- [:data, :coordination], do: :ok = Channels.broadcast(channel, :ready, patient)
          Config.get([:ready]) == {:ok, true}
        end)
        for _ <- 1..100, do: :ok = Channels.broadcast(:data, :binary.copy("x", 9000), patient)
        :ok = Channels.broadcast(:coordination, :urgent, patient)
        Process.sleep(:infinity)""")
    assert receiver.wait() == 0
    assert int(receiver.stdout.split()[-1]) > 10


def test_coordination_keeps_its_order_when_the_direct_link_is_cut(cluster, elixir):
    _, first, second = cluster.up(3, voters=1)
    receiver = elixir(second, """
        :ok = Channels.subscribe(:coordination)
        receive do: ({_, _, :ready, _} -> :ok = Config.set_cluster_wide([:ready], true, patient))
        for n <- 1..2000 do
          {^n, _} = receive do: ({_, _, {_, _} = message, _} -> message)
          if n == 100, do: IO.puts("flowing")
        end""")
    first.run(*"tc qdisc add dev eth0 root tbf rate 20mbit burst 32k limit 64k".split())
    elixir(first, """
        :ok = Foundation.Distributed.Consensus.start_cluster()
        until.(fn -> Channels.broadcast(:coordination, :ready) && Config.get([:ready]) == {:ok, true} end)
        for n <- 1..2000, do: :ok = Channels.broadcast(:coordination, {n, :binary.copy("xyz", n)}, patient)""")
    receiver.expect("flowing")
    cluster.network.block((first, second))
    assert receiver.wait() == 0


def test_calls_blobs_and_a_rollout_cross_the_network(cluster, elixir):
    first, second = cluster.up(2, voters=1)
    export = """
        Foundation.Telemetry.emit_gauge([:cost], 5, %{})
        :ok = Config.enable_adaptive_config(patient)
    """
    server = elixir(second, export + """
        :ok = Messages.listen()
        :ok = Foundation.ProcessRegistry.register_global(:store, self())
        meet.()
        receive do: ({:"$gen_call", from, data} -> GenServer.reply(from, {Memory.share_binary(data), data}))
        until.(fn -> Config.get([:shop, :mode]) == {:ok, "new"} end)
        meet.()""")
    client = elixir(first, export + """
        meet.()
        data = :crypto.strong_rand_bytes(3_000_000)
        {:ok, {{:ok, id}, ^data}} = Messages.call({:global, :store}, data, patient)
        {:ok, ^data} = Memory.fetch_binary(id)
        true = File.read!("/proc/self/maps") =~ "memfd:weft"
        :ok = Config.set_cluster_wide([:shop, :mode], "old", patient)
        :ok = Rollout.start([:shop, :mode], "new", [minimize: "foundation_cost", hold: 2000, steps: [50]] ++ patient)
        until.(fn -> match?({:ok, %{phase: phase}} when phase in [:completed, :reverted], Rollout.status()) end)
        {:ok, %{phase: :completed, from: "old", to: "new"}} = Rollout.status()
        meet.()""", "-pa", BUILD / "apps/bindings/erlang/weft/ebin")
    assert (client.wait(), server.wait()) == (0, 0)


def test_a_burst_that_an_outage_cuts_short_is_reported(cluster, elixir):
    _, first, second = cluster.up(3, voters=1)
    receiver = elixir(second, """
        :ok = Messages.listen()
        :ok = Foundation.ProcessRegistry.register_global(:sink, self())
        meet.()
        for n <- Stream.iterate(1, &(&1 + 1)) do
          ^n = receive do: (got -> got), after: (3000 -> IO.puts("got #{n - 1}"); System.halt())
          if n == 5000, do: IO.puts("flowing")
        end""")
    sender = elixir(first, """
        meet.()
        Application.put_env(:foundation, :confirm_sends, false)
        results = Stream.map(Stream.iterate(1, &(&1 + 1)), &{&1, Messages.send_optimized({:global, :sink}, &1)})
        {n, {:error, error}} = Enum.find(results, &(elem(&1, 1) != :ok))
        errors = [error | for({:error, later} <- [Messages.flush(patient)], do: later)]
        IO.puts("delivered #{n - 1 - Enum.sum(for it <- errors, do: it.context[:unconfirmed] || 0)} of #{n}")""")
    receiver.expect("flowing")
    second.run(*"ip link set eth0 down".split())
    assert (sender.wait(), receiver.wait()) == (0, 0)
    delivered, tried = map(int, re.findall(r"delivered (\d+) of (\d+)", sender.stdout)[0])
    assert 4000 < delivered <= int(re.findall(r"got (\d+)", receiver.stdout)[0]) <= tried


def test_a_singleton_is_killed_before_it_starts_elsewhere(cluster, elixir):
    first, second = cluster.up(2, voters=1)
    script = """
        main = self()
        run = fn -> Process.flag(:trap_exit, true); send(main, self()); Process.sleep(:infinity) end
        {:ok, _} = Foundation.Ecosystems.Supervision.start_link([{Task, run}], name: :shop)
        receive do: (child -> Process.monitor(child))
        IO.puts("started")
        receive do: ({:DOWN, _, _, _, :killed} -> IO.puts("killed"))
        Process.sleep(:infinity)"""
    holder = elixir(second, script)
    holder.expect("started")
    standby = elixir(first, script)
    second.run(*"ip link set eth0 down".split())
    standby.expect("started")
    assert "killed" in holder.stdout


def test_a_lost_name_is_taken_again_or_its_process_is_killed(cluster, elixir):
    first, second = cluster.up(2, voters=1)
    script = """
        via = &{:via, Foundation.ProcessRegistry, &1}
        {kept, taken} = {[:kept, ["t1", "23"]], [:taken, ["t12", "3"]]}
    """
    holder = elixir(second, script + """
        pids = for name <- kept ++ taken, do: elem(Agent.start(fn -> name end, name: via.(name)), 1)
        for pid <- pids, do: Process.monitor(pid)
        IO.puts("started")
        for pid <- Enum.drop(pids, 2), do: (receive do: ({:DOWN, _, _, ^pid, :killed} -> :ok))
        until.(fn -> Enum.map(kept, &GenServer.whereis(via.(&1))) == Enum.take(pids, 2) end)
        meet.()
        meet.()""")
    holder.expect("started")
    second.run(*"ip link set eth0 down".split())
    rival = elixir(first, script + """
        for name <- taken, do: until.(fn -> match?({:ok, _}, Agent.start(fn -> :rival end, name: via.(name))) end)
        IO.puts("taken")
        meet.()
        states = Enum.map(kept ++ taken, &Agent.get(via.(&1), Function, :identity, [], 60_000))
        true = states == kept ++ [:rival, :rival]
        meet.()""")
    rival.expect("taken")
    second.run(*"ip link set eth0 up".split())
    assert (holder.wait(), rival.wait()) == (0, 0)


@pytest.mark.parametrize("has_epmd", [False, True])
def test_local_epmd_finds_the_nodes_of_wefts_carrier(host, elixir, has_epmd):
    if has_epmd:
        host.start("epmd")
        eventually(lambda: host.run("epmd", "-names", check=False).returncode == 0)
    flags = (f"-pa {BUILD}/apps/bindings/erlang/weft/ebin -proto_dist weft -setcookie test "
             + ("-start_epmd false" if has_epmd else "-no_epmd"))
    elixir(host, 'IO.puts("ready"); Process.sleep(:infinity)', "--erl", flags, "--sname", "a@localhost").expect("ready")
    beam = elixir(host, """
        :ok = Foundation.shutdown()
        Application.put_env(:foundation, :libcluster_topologies, local: [strategy: Cluster.Strategy.LocalEpmd])
        :ok = Foundation.initialize()
        until.(fn -> Node.list() == [:a@localhost] end)
        with {:ok, names} <- :erl_epmd.names(~c"localhost"), do: IO.puts("epmd has #{length(names)}")
        """, "--erl", flags, "--sname", "b@localhost")
    assert beam.wait() == 0, beam.stderr
    assert ("epmd has 2" in beam.stdout) == has_epmd
