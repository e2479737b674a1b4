# SPDX-License-Identifier: Apache-2.0
defmodule Foundation.ClusterSupport do
  # Starts and stops weftd and other BEAMs.
  import ExUnit.Assertions
  alias Foundation.BEAM.Channels
  alias Foundation.Distributed.{Coordination, Discovery}

  # For setup_all: starts the members a, b and c, with this BEAM on the first. Returns their directory.
  def start_cluster do
    directory = Path.join(System.tmp_dir!(), "foundation-#{System.pid()}")
    File.mkdir_p!(directory)
    {:ok, agent} = Agent.start_link(fn -> Map.new(~w(a b c), &{&1, start_weftd(&1, directory)}) end, name: :members)
    for member <- ~w(a b c), do: eventually(fn -> match?({_, 0}, weft(~w(config ls --member #{member}))) end)
    restart_application(member: "a")

    ExUnit.Callbacks.on_exit(fn ->
      restart_application(nil)
      stop_members(agent)
      eventually(fn -> match?({:ok, _}, File.rm_rf(directory)) end)
    end)

    await_members()
    directory
  end

  # The shell sends weftd each signal named on its input. It kills weftd when its port closes, so none outlives the test.
  def start_weftd(name, directory, founders \\ 3) do
    args = ~w(--name #{name} --founders #{founders} --data-dir #{directory}/#{name} --discovery) ++ ["static a b c"]

    # Publishers must keep waiting for a paused weftd, however long a test takes to resume it.
    script = """
    weftd --grace 2m "$@" 2>>#{directory}/log &
    while read -r signal; do
      kill -$signal $!
      case $signal in TERM | KILL) wait; echo; exit; esac
      echo
    done
    kill -KILL $!
    """

    Port.open({:spawn_executable, "/bin/sh"}, [:binary, args: ["-c", script, "sh" | args]])
  end

  # The agent that owns the ports can outlive setup_all, and the next module's members have the same names.
  def stop_members(agent) do
    Process.exit(agent, :kill)
    eventually(fn -> Enum.all?(Path.wildcard("/proc/[0-9]*/comm"), &(File.read(&1) != {:ok, "weftd\n"})) end)
  end

  def signal_weftd(name, signal) do
    send_signal = fn %{^name => port} ->
      Port.command(port, signal <> "\n")
      receive do: ({^port, {:data, _}} -> :ok)
    end

    Agent.get(:members, send_signal, :infinity)
  end

  def restart_weftd(name, signal, directory) do
    signal_weftd(name, signal)
    Agent.update(:members, &%{&1 | name => start_weftd(name, directory)}, :infinity)
    eventually(fn -> match?({:ok, %{operational: true, quorum: true}}, Coordination.cluster_status()) end)
    await_members()
  end

  def await_members do
    eventually(fn -> match?({:ok, [%{state: "alive"}, %{state: "alive"}, %{state: "alive"}]}, Discovery.members()) end)
  end

  def start_peer(member, extra \\ []) do
    {:ok, peer, _node} =
      :peer.start_link(%{connection: :standard_io, wait_boot: 60_000, args: [~c"-pa" | elixir_paths()] ++ extra})

    Process.unlink(peer)

    :ok =
      :peer.call(peer, :application, :set_env, [:foundation, :cluster, [member: member], [persistent: true]], 60_000)

    {:ok, _} = :peer.call(peer, :application, :ensure_all_started, [:foundation], 60_000)
    peer
  end

  def elixir_paths, do: Enum.map([:elixir, :logger, :foundation], &:code.lib_dir(&1, :ebin))

  def on(peer, code) do
    aliases =
      "alias Foundation.{Config, Events, Telemetry, BEAM.Channels, BEAM.Memory, BEAM.Messages}; " <>
        " alias Foundation.Distributed.{Consensus, Coordination, Discovery, State}; "

    elem(:peer.call(peer, Code, :eval_string, [aliases <> code], 120_000), 0)
  end

  # Returns once the subscription has reached the peer's host.
  def subscribe_to(peer, channel) do
    assert Channels.subscribe(channel) == :ok

    eventually(fn ->
      on(peer, "Channels.broadcast(:#{channel}, :ready)")
      receive do: ({:channel_message, ^channel, :ready, _} -> true), after: (50 -> false)
    end)
  end

  def restart_application(cluster) do
    ExUnit.CaptureLog.capture_log(fn -> Application.stop(:foundation) end)
    Application.put_env(:foundation, :cluster, cluster)
    {:ok, _} = Application.ensure_all_started(:foundation)
  end

  # Runs `fun` while the port programs of one of a peer's bridges are stopped.
  def with_stopped_ports(peer, bridge, fun) do
    pids = on(peer, "for port <- :sys.get_state(#{inspect(bridge)}).ports, do: elem(Port.info(port, :os_pid), 1)")
    signal = &({_, 0} = System.cmd("sh", ["-c", "kill -#{&1} #{Enum.join(pids, " ")}"]))
    signal.("STOP")

    try do
      fun.()
    after
      signal.("CONT")
    end
  end

  # The same terms in each run, unless WEFT_TEST_SEED is set. `leaves` are further terms to draw from.
  def generate_terms(count, leaves \\ []) do
    :rand.seed(:exsss, :erlang.phash2(System.get_env("WEFT_TEST_SEED", "1")))
    fixed = [nil, :__struct__, :é, self(), make_ref(), hd(Port.list()), ~U[2020-09-13 12:26:40Z], 1..9, ~c"text"]
    for _ <- 1..count, do: generate_term(3, leaves ++ fixed)
  end

  defp generate_term(depth, leaves) do
    child = fn -> generate_term(depth - 1, leaves) end
    children = fn -> Enum.take(Stream.repeatedly(child), Enum.random([0, 1, 2, 3, if(depth == 1, do: 40, else: 4)])) end

    case :rand.uniform(if depth == 0, do: 6, else: 13) do
      1 -> Enum.random([-1, 1]) * :rand.uniform(2 ** Enum.random([7, 31, 64, 2100]))
      2 -> :rand.normal()
      3 -> :rand.bytes(:rand.uniform(100) - 1)
      4 -> <<:rand.uniform(1000)::size(:rand.uniform(20))>>
      n when n in 5..6 -> Enum.random(leaves)
      7 -> children.()
      8 -> [child.() | child.()]
      9 -> List.to_tuple(children.())
      10 -> Map.new(children.(), &{&1, child.()})
      11 -> MapSet.new(children.())
      12 -> %ArgumentError{message: child.()}
      13 -> %{__struct__: child.()}
    end
  end

  def weft(args), do: System.cmd("weft", args, stderr_to_stdout: true)
  def idle_process, do: spawn(fn -> Process.sleep(:infinity) end)

  def eventually(fun, tries \\ 1200) do
    fun.() || (assert(tries > 0, "the condition never held") && Process.sleep(50) && eventually(fun, tries - 1))
  end

  def failure({:error, %Foundation.Types.Error{error_type: type}}), do: type
  def failure(other), do: other
end
