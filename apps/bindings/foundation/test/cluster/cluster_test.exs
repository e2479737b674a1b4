# SPDX-License-Identifier: Apache-2.0
defmodule Foundation.ClusterTest do
  # Three weftd, this BEAM on the first, and a second BEAM on another. Run by tests/bindings/foundation/cluster.
  use ExUnit.Case
  alias Foundation.BEAM.{Channels, Distribution}
  alias Foundation.Distributed.{Consensus, Context, Coordination, Discovery, State}
  alias Foundation.{Config, Events, ProcessRegistry, ServiceRegistry, Telemetry}

  @moduletag cluster: :quick
  @moduletag timeout: 180_000
  @patient [timeout: 60_000, doubt: 60_000]

  setup_all do
    directory = Path.join(System.tmp_dir!(), "foundation-#{System.pid()}")
    File.mkdir_p!(directory)
    {:ok, _} = Agent.start_link(fn -> Map.new(~w(a b c), &{&1, start_weftd(&1, directory)}) end, name: :members)
    for member <- ~w(a b c), do: eventually(fn -> match?({_, 0}, weft(~w(config ls --member #{member}))) end)
    restart_application(member: "a")

    on_exit(fn ->
      restart_application(nil)
      eventually(fn -> match?({:ok, _}, File.rm_rf(directory)) end)
    end)

    await_members()
    %{peer: start_peer("b"), directory: directory}
  end

  # The shell sends weftd each signal named on its input. It kills weftd when its port closes, so none outlives the test.
  defp start_weftd(name, directory) do
    args = ~w(--name #{name} --founders 3 --data-dir #{directory}/#{name} --discovery) ++ ["static a b c"]

    script = """
    weftd "$@" 2>>#{directory}/log &
    while read -r signal; do
      kill -$signal $!
      case $signal in TERM | KILL) wait; echo; exit; esac
      echo
    done
    kill -KILL $!
    """

    Port.open({:spawn_executable, "/bin/sh"}, [:binary, args: ["-c", script, "sh" | args]])
  end

  defp signal_weftd(name, signal) do
    send_signal = fn %{^name => port} ->
      Port.command(port, signal <> "\n")
      receive do: ({^port, {:data, _}} -> :ok)
    end

    Agent.get(:members, send_signal, :infinity)
  end

  defp restart_weftd(name, signal, directory) do
    signal_weftd(name, signal)
    Agent.update(:members, &%{&1 | name => start_weftd(name, directory)}, :infinity)
    eventually(fn -> match?({:ok, %{operational: true, quorum: true}}, Coordination.cluster_status()) end)
    await_members()
  end

  defp await_members do
    eventually(fn -> match?({:ok, [%{state: "alive"}, %{state: "alive"}, %{state: "alive"}]}, Discovery.members()) end)
  end

  defp start_peer(member) do
    {:ok, peer, _node} =
      :peer.start_link(%{connection: :standard_io, wait_boot: 60_000, args: [~c"-pa" | elixir_paths()]})

    Process.unlink(peer)

    :ok =
      :peer.call(peer, :application, :set_env, [:foundation, :cluster, [member: member], [persistent: true]], 60_000)

    {:ok, _} = :peer.call(peer, :application, :ensure_all_started, [:foundation], 60_000)
    peer
  end

  defp elixir_paths, do: Enum.map([:elixir, :logger, :foundation], &:code.lib_dir(&1, :ebin))

  defp on(peer, code) do
    aliases =
      "alias Foundation.{Config, Events, Telemetry, BEAM.Channels}; alias Foundation.Distributed.{Consensus, Coordination, Discovery, State}; "

    elem(:peer.call(peer, Code, :eval_string, [aliases <> code], 120_000), 0)
  end

  # Returns once the subscription has reached the peer's host.
  defp subscribe_to(peer, channel) do
    assert Channels.subscribe(channel) == :ok

    eventually(fn ->
      on(peer, "Channels.broadcast(:#{channel}, :ready)")
      receive do: ({:channel_message, ^channel, :ready, _} -> true), after: (50 -> false)
    end)
  end

  defp restart_application(cluster) do
    ExUnit.CaptureLog.capture_log(fn -> Application.stop(:foundation) end)
    Application.put_env(:foundation, :cluster, cluster)
    {:ok, _} = Application.ensure_all_started(:foundation)
  end

  defp weft(args), do: System.cmd("weft", args, stderr_to_stdout: true)
  defp idle_process, do: spawn(fn -> Process.sleep(:infinity) end)

  defp eventually(fun, tries \\ 1200) do
    fun.() || (assert(tries > 0, "the condition never held") && Process.sleep(50) && eventually(fun, tries - 1))
  end

  defp failure({:error, %Foundation.Types.Error{error_type: type}}), do: type
  defp failure(other), do: other

  test "a setting is checked, then reaches every BEAM", %{peer: peer} do
    path = [:ai, :planning, :sampling_rate]
    assert failure(Config.set_cluster_wide(path, 7.0)) == :range_error
    assert failure(Config.set_cluster_wide([:ai, :provider], :mock)) == :config_update_forbidden
    assert Config.set_cluster_wide(path, 0.25, @patient) == :ok
    assert Config.get(path) == {:ok, 0.25}
    assert on(peer, "Config.get_with_consensus(#{inspect(path)}, timeout: 60_000)") == {:ok, 0.25}
    eventually(fn -> on(peer, "Config.get(#{inspect(path)})") == {:ok, 0.25} end)
    assert {_, 0} = weft(~w(config set -n foundation config/dev/debug_mode true))
    eventually(fn -> Config.get([:dev, :debug_mode]) == {:ok, true} end)
  end

  test "events cross BEAMs, and one with an unknown atom is reported as a gap", %{peer: peer} do
    assert Events.subscribe_cluster_wide([:order_paid]) == :ok
    assert on(peer, ~s[Events.emit_distributed(:order_paid, %{total: 30}, correlation_id: "order-17")]) == :ok
    assert_receive {:cluster_event, %{event_type: :order_paid, data: %{total: 30}, correlation_id: "order-17"}}
    assert on(peer, "Events.emit_distributed(:order_paid, :known_only_to_the_peer)") == :ok
    assert_receive {:cluster_event_gap, "b"}
    assert_raise ArgumentError, fn -> String.to_existing_atom("known_only_to_the_peer") end
    assert Events.unsubscribe_cluster_wide([:order_paid]) == :ok
  end

  test "metrics are combined over BEAMs", %{peer: peer} do
    Telemetry.emit_gauge([:web, :queue], 3, %{})
    on(peer, "Telemetry.emit_gauge([:web, :queue], 4, %{})")
    eventually(fn -> match?({:ok, %{metrics: %{"web.queue" => %{"gauge" => 7}}}}, Telemetry.get_cluster_metrics()) end)
    assert {:ok, %{metrics: metrics, missing: []}} = Telemetry.get_cluster_metrics(aggregation: :max, timeout: 60_000)
    assert metrics["web.queue"] == %{"gauge" => 4}
  end

  test "instances are found, picked in turn, and end with their processes" do
    [first, second] = pids = [idle_process(), idle_process()]
    assert Discovery.subscribe(service_type: :thumbnails) == :ok
    assert ServiceRegistry.register_mesh_service(:thumbnails, first, [capabilities: [:png, :gif]] ++ @patient) == :ok
    assert ServiceRegistry.register_mesh_service(:thumbnails, second, [capabilities: [:png]] ++ @patient) == :ok
    assert_receive {:service_event, :added, %{pid: ^second}}
    assert {:ok, [%{pid: ^first, name: "thumbnails"}]} = ServiceRegistry.discover_services(capability: :gif)
    assert Enum.sort(for _ <- pids, do: elem(ServiceRegistry.route_to_best_instance(:thumbnails), 1).pid) == pids
    Process.exit(first, :kill)
    assert_receive {:service_event, :removed, %{pid: ^first}}
    assert {:ok, %{pid: ^second}} = ServiceRegistry.route_to_best_instance(:thumbnails, strategy: :weighted)
    assert failure(ServiceRegistry.register_mesh_service("no spaces", second)) == :invalid_argument
    assert failure(ServiceRegistry.register_mesh_service("a\0b", second)) == :invalid_argument
  end

  test "a global name has one owner", %{peer: peer} do
    assert ProcessRegistry.register_global(:scheduler, self()) == :ok
    assert ProcessRegistry.lookup_global(:scheduler) == {:ok, self()}
    assert failure(ProcessRegistry.register_global(:scheduler, idle_process())) == :conflict
    assert failure(on(peer, "Foundation.ProcessRegistry.register_global(:scheduler, self())")) == :conflict
    assert failure(on(peer, "Foundation.ProcessRegistry.lookup_global(:scheduler)")) == :not_found
    assert ProcessRegistry.unregister_global(:scheduler) == :ok
    assert failure(ProcessRegistry.lookup_global(:scheduler)) == :not_found
  end

  test "a lock passes on when its process is killed" do
    test = self()
    holder = spawn(fn -> send(test, Coordination.acquire_lock(:migration, @patient)) && Process.sleep(:infinity) end)
    assert_receive {:ok, first}
    assert failure(Coordination.acquire_lock(:migration, [wait: false] ++ @patient)) == :conflict
    Process.exit(holder, :kill)
    assert {:ok, second} = Coordination.acquire_lock(:migration, @patient)
    assert second > first
    assert failure(Coordination.acquire_lock(:migration)) == :conflict
    assert Coordination.release_lock(:migration) == :ok
    assert Coordination.with_lock(:migration, @patient, fn -> :done end) == {:ok, :done}
  end

  test "leadership passes on when its BEAM is killed" do
    peer = start_peer("c")
    on(peer, "spawn(fn -> Coordination.campaign(:cron, #{inspect(@patient)}); Process.sleep(:infinity) end); :ok")
    eventually(fn -> match?({:ok, %{member: "c"}}, Coordination.leader(:cron)) end)
    {_, 0} = System.cmd("sh", ["-c", "kill -9 #{on(peer, "System.pid()")}"])
    assert {:ok, _token} = Coordination.campaign(:cron, @patient)
    test = self()
    eventually(fn -> match?({:ok, %{pid: ^test}}, Coordination.leader(:cron)) end)
  end

  test "a barrier releases its processes together", %{peer: peer} do
    other = Task.async(fn -> on(peer, "Coordination.barrier(:loaded, 2, timeout: 60_000)") end)
    assert {:ok, round} = Coordination.barrier(:loaded, 2, @patient)
    assert Task.await(other, :infinity) == {:ok, round}
  end

  test "the first proposal wins", %{peer: peer} do
    assert Consensus.start_cluster(%{algorithm: :raft}) == :ok
    assert {:ok, %{committed: true, value: {:ok, 1}}} = Consensus.reach_consensus(:plan, {:ok, 1})
    assert {:ok, %{committed: false, value: {:ok, 1}}} = on(peer, "Consensus.reach_consensus(:plan, 2)")
    assert {:ok, _revision} = Consensus.propose(:planet, 3, @patient)
    assert Consensus.delete(:plan, @patient) == :ok
    assert failure(Consensus.get_value(:plan, @patient)) == :not_found
    eventually(fn -> elem(Consensus.get_leader(), 1) in ~w(a b c) end)
  end

  test "replicated state converges", %{peer: peer} do
    assert [:ok, :ok, :ok] = [State.increment(:visits, 2), State.add(:seen, "x"), State.put(:limits, :rate, [1])]
    assert [:ok, :ok] = on(peer, "[State.increment(:visits, -5), State.put(:motd, {1, 2})]")
    eventually(fn -> State.get(:visits) == {:ok, -3} and State.get(:motd) == {:ok, {1, 2}} end)
    eventually(fn -> on(peer, "State.get(:limits)") == {:ok, %{"rate" => [1]}} end)
    assert State.get(:seen) == {:ok, MapSet.new(["x"])}
    assert State.remove(:seen, "x") == :ok
    assert failure(State.get(:seen)) == :not_found
  end

  test "a channel carries a large message and its context to a service", %{peer: peer} do
    assert Channels.subscribe(:data) == :ok
    assert Discovery.register_service(:sink, self(), @patient) == :ok

    eventually(fn ->
      on(peer, "Channels.send_message(:data, {:service, :sink}, 1)")
      receive do: ({:channel_message, :data, 1, _} -> true), after: (50 -> false)
    end)

    send_large = "fn -> Channels.send_message(:data, {:service, :sink}, :binary.copy(<<7>>, 1_000_000)) end"
    assert on(peer, "Foundation.Distributed.Context.with_global_context(%{user: 5}, #{send_large})") == :ok
    assert_receive {:channel_message, :data, <<7, _::binary-size(999_999)>>, %{context: %{user: 5} = context}}
    assert Context.with_global_context(context, &Context.current/0) == context
    assert Channels.send_message(:data, idle_process(), :for_another) == :ok
    assert Channels.route(self(), :for_me) == :ok
    assert_receive {:channel_message, :data, :for_me, _}
    refute_received {:channel_message, :data, :for_another, _}
  end

  test "the topology is switched, but not to unknown servers" do
    assert failure(Distribution.switch_topology(:client_server, servers: ["z"])) == :not_found
    assert Distribution.switch_topology(:full_mesh, timeout: :infinity) == :ok
    assert Distribution.current_topology() == {:ok, :full_mesh}
  end

  test "services and settings survive a restart of weftd and of the port program", %{directory: directory} = context do
    assert Discovery.register_service(:survivor, self(), @patient) == :ok
    restart_weftd("a", "KILL", directory)
    assert {:ok, _token} = Coordination.acquire_lock(:fragile, @patient)
    for port <- :sys.get_state(Foundation.Cluster.Bridge).ports, do: Process.exit(port, :kill)
    assert_receive {:lock_lost, :fragile, _error}
    assert on(context.peer, "Config.set_cluster_wide([:interface, :max_results], 17, timeout: 60_000)") == :ok
    eventually(fn -> Config.get([:interface, :max_results]) == {:ok, 17} end)
    test = self()
    eventually(fn -> match?({:ok, [%{pid: ^test}]}, Discovery.discover_services(service_type: :survivor)) end)
    eventually(fn -> match?({:ok, [_, _, _]}, Discovery.members()) end)
  end

  test "replicated state is writable after weftd has exited in order and returned", %{directory: directory} do
    assert State.increment(:restarts) == :ok
    restart_weftd("a", "TERM", directory)
    assert State.increment(:restarts) == :ok
  end

  test "a burst larger than a publisher's history arrives", %{peer: peer} do
    subscribe_to(peer, :coordination)
    on(peer, "for n <- 1..24, do: :ok = Channels.broadcast(:coordination, {n, <<0::8_000_000>>}, timeout: 60_000)")
    for n <- 1..24, do: assert_receive({:channel_message, :coordination, {^n, _}, _})
  end

  @tag cluster: :full
  test "messages that are still queued when their BEAM exits arrive" do
    sender = start_peer("c")
    subscribe_to(sender, :events)
    monitor = Process.monitor(sender)
    signal_weftd("c", "STOP")
    on(sender, "for n <- 1..100, do: :ok = Channels.broadcast(:events, {n, <<0::800_000>>})")
    :peer.cast(sender, System, :halt, [])
    assert_receive {:DOWN, ^monitor, :process, _, _}
    signal_weftd("c", "CONT")
    for n <- 1..100, do: assert_receive({:channel_message, :events, {^n, _}, _})
    await_members()
  end

  test "an empty name matches nothing" do
    assert ProcessRegistry.register_global(:someone, self()) == :ok
    assert ServiceRegistry.register_mesh_service(:something, self(), [capabilities: :one] ++ @patient) == :ok
    assert failure(ProcessRegistry.lookup_global("")) == :not_found
    assert failure(ServiceRegistry.route_to_best_instance("")) == :not_found
    assert failure(ServiceRegistry.route_to_best_instance(nil)) == :not_found
  end

  @tag cluster: :full
  test "a call times out while a paused weftd blocks an earlier one" do
    signal_weftd("a", "STOP")
    blocked = Task.async(fn -> Events.emit_distributed(:paused, 1, timeout: :infinity) end)
    eventually(fn -> Enum.any?(:sys.get_state(Foundation.Cluster.Bridge).requests, &(elem(&1, 1).op == :emit)) end)
    result = Coordination.acquire_lock(:paused, timeout: 10)
    signal_weftd("a", "CONT")
    assert failure(result) == :timeout
    assert Task.await(blocked, :infinity) == :ok
    await_members()
    assert {:ok, _token} = Coordination.acquire_lock(:paused, @patient)
  end

  @tag cluster: :full
  test "weftd reports a jump in an exported gauge" do
    assert {_, 0} = weft(~w(config set -n weft adaptive/interval_ms 50))
    assert {_, 0} = weft(~w(config set -n weft adaptive/anomaly_metrics weft_raft_term))
    assert Telemetry.enable_predictive_monitoring([:jobs]) == :ok
    assert Consensus.fetch("weft", "adaptive/anomaly_metrics", @patient) |> elem(1) == "weft_raft_term,foundation_*"

    # The detector learns for 100 ticks, so the gauge jumps after ever longer calm periods.
    assert Enum.any?([7, 15, 60], fn calm ->
             Telemetry.emit_gauge([:jobs, :waiting], 10, %{})
             Process.sleep(calm * 1000)
             Telemetry.emit_gauge([:jobs, :waiting], calm * 1000, %{})
             Process.sleep(2000)
             {:ok, %{anomalies: anomalies}} = Telemetry.detect_performance_anomalies(@patient)
             Enum.any?(anomalies, &(&1.kind == :anomaly and &1.subject =~ "foundation_jobs_waiting"))
           end)
  end

  @tag cluster: :full
  test "adaptive configuration stores the defaults, exports metrics and starts a search" do
    path = [:capture, :processing, :batch_size]
    Telemetry.emit_counter([:batches], %{})
    assert Config.enable_adaptive_config([:auto_optimize]) == :ok
    assert Consensus.fetch("foundation", "config/capture/processing/batch_size", @patient) |> elem(1) == 100
    eventually(fn -> elem(weft(~w(stats foundation_batches_total)), 0) =~ "foundation_batches_total" end)
    assert failure(Config.enable_adaptive_config(tune: path, range: {10, 500})) == :invalid_argument
    assert Config.enable_adaptive_config(tune: path, range: {10, 500}, maximize: "foundation_batches_total") == :ok
    assert elem(weft(~w(config rollout status)), 0) =~ "batch_size"
  end
end
