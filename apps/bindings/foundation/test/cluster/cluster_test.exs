# SPDX-License-Identifier: Apache-2.0
Code.require_file("cluster_helper.exs", __DIR__)

defmodule Foundation.ClusterTest do
  # Three weftd, this BEAM on the first, and a second BEAM on another. Run by tests/bindings/foundation/cluster.
  use ExUnit.Case
  import Foundation.ClusterSupport
  alias Foundation.BEAM.{Channels, Distribution, Memory, Messages, Schedulers}
  alias Foundation.{Cluster.Rollout, Ecosystems.Supervision, Intelligence}
  alias Foundation.Distributed.{Consensus, Context, Coordination, Discovery, Routing, State, Topology}
  alias Foundation.{Config, Events, ProcessRegistry, ServiceRegistry, Telemetry}

  @moduletag cluster: :quick
  @moduletag timeout: 180_000
  @wait [timeout: 60_000]
  @burst [confirm: false, timeout: 60_000]
  @patient [timeout: 60_000, doubt: 60_000]

  setup_all do
    directory = start_cluster()
    %{peer: start_peer("b"), directory: directory}
  end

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

  test "events cross BEAMs, with their atoms, and a malformed one is reported as a gap", %{peer: peer} do
    assert Events.subscribe_cluster_wide([:order_paid]) == :ok
    assert on(peer, ~s[Events.emit_distributed(:order_paid, %{total: 30}, correlation_id: "order-17")]) == :ok
    assert_receive {:cluster_event, %{event_type: :order_paid, data: %{total: 30}, correlation_id: "order-17"}}
    assert on(peer, "Events.emit_distributed(:order_paid, :known_only_to_the_peer)") == :ok
    assert_receive {:cluster_event, %{data: atom}}
    assert Atom.to_string(atom) == "known_only_to_the_peer"
    assert {_, 0} = weft(~w(events emit foundation.order_paid text --member b))
    assert_receive {:cluster_event_gap, "b"}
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
    assert failure(ServiceRegistry.register_mesh_service(:zero, second, capabilities: "a\0b")) == :invalid_argument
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
    assert failure(Distribution.switch_topology(:client_server, :hyparview)) == :conflict
    assert Distribution.switch_topology(:full_mesh, :hyparview) == :ok
    assert {:ok, %{topology: :hyparview, member: "a"}} = Topology.analyze_performance()
    assert Topology.optimize_for_workload(:low_latency) == {:ok, :full_mesh}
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
  test "messages that are still queued when their BEAM exits arrive, even if a later send is blocked" do
    sender = start_peer("c")
    subscribe_to(sender, :events)
    monitor = Process.monitor(sender)
    on_exit(fn -> signal_weftd("c", "CONT") end)
    signal_weftd("c", "STOP")
    on(sender, "for n <- 1..100, do: :ok = Channels.broadcast(:events, {n, <<0::800_000>>})")
    on(sender, "spawn(fn -> for _ <- 1..99, do: Channels.broadcast(:events, <<0::800_000>>, timeout: :infinity) end)")
    eventually(fn -> failure(on(sender, "Channels.flush(timeout: 100)")) == :timeout end)
    eventually(fn -> on(sender, "elem(Channels.get_channel_metrics(), 1).events.messages_sent") >= 128 end)
    :peer.cast(sender, System, :halt, [])
    assert_receive {:DOWN, ^monitor, :process, _, _}
    signal_weftd("c", "CONT")
    for n <- 1..100, do: assert_receive({:channel_message, :events, {^n, _}, _})
    await_members()
  end

  @tag cluster: :full
  test "a stopped subscriber gets its messages later, and does not keep the sender's standard error open" do
    exit_with_stopped_subscriber([], fn _output, mailbox -> "last\n" in mailbox end)
  end

  @tag cluster: :full
  test "the port program gives up on a stopped subscriber, and both sides are told" do
    exit_with_stopped_subscriber([{~c"WEFT_LINGER", ~c"100ms"}], fn output, mailbox ->
      assert output =~ "messages may be lost"
      "last\n" in mailbox or :gap in mailbox
    end)
  end

  defp exit_with_stopped_subscriber(env, done?) do
    receiver = start_peer("c")

    on(receiver, """
    Process.register(spawn(fn -> Channels.subscribe(:data); Process.sleep(:infinity) end), :sink)
    """)

    script = """
    Application.put_env(:foundation, :cluster, member: "c")
    {:ok, _} = Application.ensure_all_started(:foundation)
    Enum.find(IO.stream(), fn line -> Foundation.BEAM.Channels.broadcast(:data, line) && line == "last\\n" end)
    """

    paths = Enum.flat_map(elixir_paths(), &["-pa", to_string(&1)])
    options = [:eof, :binary, :stderr_to_stdout, env: env, args: paths ++ ["-e", script]]
    sender = Port.open({:spawn_executable, System.find_executable("elixir")}, options)

    mailbox = """
    {:messages, messages} = Process.info(Process.whereis(:sink), :messages)
    # The sink may still be subscribing, and have a reply in its mailbox.
    Enum.flat_map(messages, fn {_, :data, line, _} -> [line]; {:channel_gap, :data} -> [:gap]; _reply -> [] end)
    """

    eventually(fn -> Port.command(sender, "ready\n") && on(receiver, mailbox) != [] end)

    with_stopped_ports(receiver, Module.concat(Foundation.Cluster.Bridge, :data), fn ->
      Port.command(sender, "last\n")
      assert_receive {^sender, :eof}
    end)

    output = for {^sender, {:data, text}} <- elem(Process.info(self(), :messages), 1), into: "", do: text
    eventually(fn -> done?.(output, on(receiver, mailbox)) end)
    :peer.stop(receiver)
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
    assert Config.enable_adaptive_config([:auto_optimize, :predict_needs, :detect_conflicts]) == :ok
    assert Intelligence.AdaptiveTopology.mode(@wait) == {:ok, :act}
    assert Config.set_cluster_wide([:dev, :verbose_logging], false, @wait) == :ok
    assert Config.update([:dev, :verbose_logging], true) == :ok
    eventually(fn -> match?({:ok, %{foundation: %{config: %{conflicts: _}}}}, Telemetry.get_metrics()) end)
    assert Consensus.fetch("foundation", "config/capture/processing/batch_size", @patient) |> elem(1) == 100
    eventually(fn -> elem(weft(~w(stats foundation_batches_total)), 0) =~ "foundation_batches_total" end)
    assert failure(Config.enable_adaptive_config(tune: path, range: {10, 500})) == :invalid_argument
    assert Config.enable_adaptive_config(tune: path, range: {10, 500}, maximize: "foundation_batches_total") == :ok
    assert elem(weft(~w(config rollout status)), 0) =~ "batch_size"
    assert failure(Rollout.start(path, 7, minimize: "cost")) == :conflict
    assert Rollout.abort() == :ok
    eventually(fn -> match?({:ok, %{phase: :reverted, reason: "it was aborted"}}, Rollout.status()) end)

    for bad <- [[steps: [50, 5]], [hold: 1], [tolerance: -1], [maximize: "No"], [trials: 3]],
        do: assert(failure(Rollout.start(path, 7, [minimize: "cost"] ++ bad)) == :invalid_argument)
  end

  test "a program shares settings of its own", %{peer: peer} do
    assert Config.subscribe() == :ok

    for value <- [true, nil, 1.0e20, 2 ** 70, "", "no", "\"é\\ \#{x}\n", <<131, 0>>, %{ok: [{1}]}] do
      assert Config.set_cluster_wide([:shop, :banner], value, @wait) == :ok
      assert Config.get([:shop, :banner]) === {:ok, value}
      assert_receive {:config_notification, {:config_updated, [:shop, :banner], ^value}}
      assert on(peer, "Config.get_with_consensus([:shop, :banner], timeout: 60_000)") === {:ok, value}
    end

    assert {_, 0} = weft(~w(config delete -n foundation config/shop/banner))
    eventually(fn -> failure(Config.get([:shop, :banner])) == :config_path_not_found end)
    assert failure(Config.set_cluster_wide([:dev, :debug_mod], true)) == :config_update_forbidden
  end

  test "a setting that is deleted while the port program is down goes too" do
    for key <- [:kept, :gone], do: :ok = Config.set_cluster_wide([:shop, key], 1, @wait)
    bridge = Foundation.Cluster.Bridge
    ports = :sys.get_state(bridge).ports
    :sys.suspend(bridge)
    Enum.each(ports, &Process.exit(&1, :kill))
    deleted = weft(~w(config delete -n foundation config/shop/gone --timeout 60s))
    :sys.resume(bridge)
    assert {_, 0} = deleted
    eventually(fn -> failure(Config.get([:shop, :gone])) == :config_path_not_found end)
    assert Config.get([:shop, :kept]) == {:ok, 1}
  end

  @tag cluster: :full
  test "a send without a link or with a full one returns, even with an infinite timeout" do
    receiver = start_peer("c")

    on(
      receiver,
      "pid = spawn(Process, :sleep, [:infinity]); Messages.listen(pid); Discovery.register_service(:jam, pid)"
    )

    Consensus.start_cluster()
    {:ok, target} = ServiceRegistry.route_to_best_instance(:jam)
    post = &failure(Messages.send_with_backpressure(target, <<0::8000>>, &1))
    stopped = &with_stopped_ports(receiver, Foundation.Cluster.Inbox.Bridge, &1)
    stopped.(fn -> assert post.(timeout: :infinity) == :cluster_unavailable end)
    assert post.(@wait) == :ok

    stopped.(fn ->
      # Requests that wait for their answers fill the link.
      test = self()
      for _ <- 1..5000, do: spawn(fn -> send(test, {:sent, post.(timeout: :infinity)}) end)
      assert_receive {:sent, :backpressure}
      assert post.(timeout: :infinity, strategy: {:redirect, idle_process()}) == :ok
    end)

    :peer.stop(receiver)
  end

  @tag cluster: :full
  test "a message to a name waits for a leader, for as long as its timeout" do
    assert ProcessRegistry.register_global(:patient, self()) == :ok
    for member <- ~w(b c), do: signal_weftd(member, "STOP")
    eventually(fn -> failure(ProcessRegistry.lookup_global(:patient)) == :cluster_unavailable end)
    sender = Task.async(fn -> Messages.send_optimized({:global, :patient}, :hello, @wait) end)
    early = Task.yield(sender, 200)
    for member <- ~w(b c), do: signal_weftd(member, "CONT")
    await_members()
    assert {early, Task.await(sender, :infinity)} == {nil, :ok}
    assert_received :hello
    assert failure(Messages.send_optimized(:patient, :hello)) == :invalid_argument
  end

  @tag cluster: :full
  test "the lookup of a message's destination has the message's timeout" do
    assert Discovery.register_service(:paused_lookup, self(), @wait) == :ok
    ports = for port <- :sys.get_state(Foundation.Cluster.Bridge).ports, do: elem(Port.info(port, :os_pid), 1)
    signal = &({_, 0} = System.cmd("sh", ["-c", "kill -#{&1} #{Enum.join(ports, " ")}"]))
    signal.("STOP")
    sender = Task.async(fn -> Messages.send_optimized({:service, :paused_lookup}, :hello, @wait) end)
    eventually(fn -> Enum.any?(:sys.get_state(Foundation.Cluster.Bridge).requests, &(elem(&1, 1).op == :instances)) end)
    # This later lookup has the default timeout.
    default = ServiceRegistry.route_to_best_instance(:paused_lookup)
    signal.("CONT")
    assert {failure(default), Task.await(sender, :infinity)} == {:timeout, :ok}
  end

  @tag cluster: :full
  test "the cost of a registration does not grow with their number" do
    register = fn numbers ->
      {_, before} = Process.info(Process.whereis(Foundation.Cluster.Bridge), :reductions)
      owner = self()

      stream =
        Task.async_stream(numbers, &Discovery.register_service("many#{&1}", owner, @wait),
          max_concurrency: 50,
          timeout: :infinity
        )

      assert Enum.uniq(stream) == [ok: :ok]
      elem(Process.info(Process.whereis(Foundation.Cluster.Bridge), :reductions), 1) - before
    end

    [first, _, last] = Enum.map([1..200, 201..1100, 1101..1300], register)
    assert last < 4 * first
    assert {:ok, [%{name: "many1300"}]} = Discovery.discover_services(service_type: :many1300)
  end

  test "only a listener gets messages, and its mailbox is bounded", %{peer: peer} do
    [slow, other] = [idle_process(), idle_process()]
    for {name, pid} <- [slow: slow, other: other], do: :ok = ProcessRegistry.register_global(name, pid)
    on(peer, "Consensus.start_cluster()")
    post = &failure(on(peer, "Messages.send_with_backpressure({:global, :slow}, #{&1}, max_queue: 2, timeout: 60_000)"))
    assert post.(0) == :not_found
    assert Messages.listen(other) == :ok
    assert post.(0) == :not_found
    assert Messages.listen(slow) == :ok
    assert Enum.map(["&abs/1", 1, 2, 3], post) == [:unsafe_term, :ok, :ok, :backpressure]
    assert post.("4, strategy: {:redirect, {:global, :other}}") == :ok
    assert Enum.map([slow, other], &Process.info(&1, :messages)) == [messages: [1, 2], messages: [4]]
    assert failure(Messages.send_optimized(slow, 5, max_queue: 2, timeout: 10)) == :backpressure
  end

  test "a reply to a pid of an unnamed BEAM reaches that BEAM", %{peer: peer} do
    on(peer, """
    echo = fn -> for _ <- 1..2, do: receive(do: ({:ping, from, ref, reply} -> apply(elem(reply, 0), elem(reply, 1), elem(reply, 2) ++ [from, {:pong, ref}]))) end
    pid = spawn(echo)
    [:ok, :ok] = [Messages.listen(pid), Discovery.register_service(:echo, pid, timeout: 60_000)]
    """)

    assert Messages.listen() == :ok
    subscribe_to(peer, :data)
    Consensus.start_cluster()
    ref = make_ref()

    assert Messages.send_optimized({:service, :echo}, {:ping, self(), ref, {Messages, :send_optimized, []}}, @wait) ==
             :ok

    assert_receive {:pong, ^ref}

    assert Messages.send_optimized({:service, :echo}, {:ping, self(), ref, {Channels, :send_message, [:data]}}, @wait) ==
             :ok

    assert_receive {:channel_message, :data, {:pong, ^ref}, _}
  end

  test "by default each send is confirmed, and a name leads to its present holder", %{peer: peer} do
    on(peer, """
    pid = spawn(fn -> for _ <- 1..100, do: receive(do: (_ -> :ok)) end)
    [:ok, :ok] = [Messages.listen(pid), Discovery.register_service(:hundred, pid, timeout: 60_000)]
    """)

    Consensus.start_cluster()
    {:ok, target} = ServiceRegistry.route_to_best_instance(:hundred)
    for _ <- 1..100, do: :ok = Messages.send_optimized(target, 1, @wait)
    refute Process.get(Foundation.Cluster.Pipeline)
    assert failure(Messages.send_optimized(target, 1, confirm: :maybe)) == :invalid_argument
    start_counter(peer, "Discovery.register_service(:configured, pid, timeout: 60_000)")
    on_exit(fn -> Application.delete_env(:foundation, :confirm_sends) end)
    Application.put_env(:foundation, :confirm_sends, false)
    assert Messages.send_optimized({:service, :configured}, 1, [confirm: true] ++ @wait) == :ok
    refute Process.get(Foundation.Cluster.Pipeline)
    assert Messages.send_optimized({:service, :configured}, 1, @wait) == :ok
    assert Process.get(Foundation.Cluster.Pipeline)
    Application.delete_env(:foundation, :confirm_sends)

    for n <- 1..3 do
      {:ok, agent} = Agent.start_link(fn -> n end)
      assert [:ok, :ok] = [Messages.listen(agent), ProcessRegistry.register_global(:moving, agent)]
      for _ <- 1..20, do: assert(Messages.call({:global, :moving}, {:get, & &1}, @wait) == {:ok, n})
      assert ProcessRegistry.unregister_global(:moving) == :ok
      assert failure(Messages.call({:global, :moving}, {:get, & &1}, @wait)) == :not_found
    end

    for _ <- 1..3 do
      start_counter(peer, "Foundation.ProcessRegistry.register_global(:moving, pid)")
      for _ <- 1..200, do: :ok = Messages.send_optimized({:global, :moving}, 1, @burst)
      assert Messages.call({:global, :moving}, 0, @wait) == {:ok, 200}
      assert on(peer, "Foundation.ProcessRegistry.unregister_global(:moving)") == :ok
    end

    Consensus.start_cluster()
    assert failure(Messages.send_optimized({:global, :moving}, 1, @burst)) == :not_found
  end

  # A listener that counts its messages, and answers any call with the count.
  defp start_counter(peer, register) do
    on(peer, """
    count = fn count, n -> receive do
      {:"$gen_call", from, _} -> GenServer.reply(from, n); count.(count, n)
      _ -> count.(count, n + 1)
    end end
    pid = spawn(fn -> count.(count, 0) end)
    [:ok, :ok] = [Messages.listen(pid), #{register}]
    """)

    Consensus.start_cluster()
  end

  # Sends until one more message leaves without a confirmation, and returns how many it has sent.
  defp send_into_burst(destination, sent \\ 0) do
    assert Messages.send_optimized(destination, 1, @burst) == :ok
    if :ets.info(Foundation.Cluster.Pipeline, :size) > 0, do: sent + 1, else: send_into_burst(destination, sent + 1)
  end

  test "instances take turns in a burst, and no process overtakes the bursts of others", %{peer: peer} do
    for _ <- 1..2, do: start_counter(peer, "Discovery.register_service(:pair, pid, timeout: 60_000)")
    {:ok, instances} = Discovery.discover_services(service_type: :pair)
    burst = fn _ -> for _ <- 1..1500, do: :ok = Messages.send_optimized({:service, :pair}, 1, @burst) end
    Stream.run(Task.async_stream(1..4, burst, max_concurrency: 4, timeout: :infinity))
    assert Enum.map(instances, &Messages.call(&1, 0, @wait)) == [ok: 3000, ok: 3000]
  end

  test "a cluster-wide call does not overtake a burst", %{peer: peer} do
    start_counter(peer, "Discovery.register_service(:fenced, pid, timeout: 60_000)")
    start = System.monotonic_time(:millisecond)
    send_into_burst({:service, :fenced})
    assert State.increment(:fenced) == :ok
    # The call waits for a stalled receiver for only a second.
    assert :ets.info(Foundation.Cluster.Pipeline, :size) == 0 or System.monotonic_time(:millisecond) - start >= 1000
  end

  test "a burst arrives although its BEAM halts" do
    assert [:ok, :ok] = [Messages.listen(), ProcessRegistry.register_global(:last_words, self())]
    sender = start_peer("c")

    on(sender, """
    Consensus.start_cluster()
    spawn(fn ->
      for n <- 1..3000, do: :ok = Messages.send_optimized({:global, :last_words}, n, #{inspect([max_queue: 9000] ++ @burst)})
      System.halt()
    end)
    """)

    for n <- 1..3000, do: assert(receive(do: (got when is_integer(got) -> got), after: (60_000 -> nil)) == n)
  end

  @tag cluster: :full
  @tag :capture_log
  test "a sender learns that a burst has ended with its port program or the receiver's" do
    receiver = start_peer("c")
    start_counter(receiver, "Discovery.register_service(:doomed, pid, timeout: 60_000)")
    bridge = Foundation.Cluster.Inbox.Bridge
    kill = &({_, 0} = System.cmd("sh", ["-c", "kill -KILL #{&1}"]))
    program = "elem(Port.info(hd(:sys.get_state(#{inspect(bridge)}).ports), :os_pid), 1)"

    for victim <- [fn -> elem(Code.eval_string(program), 0) end, fn -> on(receiver, program) end] do
      # The receiver's BEAM holds up the next batch.
      on(receiver, """
      :sys.install(Foundation.Cluster.Inbox, {fn
        _, {:in, {:request, [_, <<?B, _::binary>>, _]}}, _ -> :persistent_term.put(:held, true); receive do: (:go -> :done)
        state, _, _ -> state
      end, nil})
      """)

      send_into_burst({:service, :doomed})
      assert failure(Messages.flush(timeout: 50)) in [:backpressure, :timeout]
      eventually(fn -> on(receiver, ":persistent_term.erase(:held)") end)
      kill.(victim.())
      eventually(fn -> :ets.info(Foundation.Cluster.Pipeline, :size) == 0 end)
      assert {:error, %{context: %{unconfirmed: 1}}} = Messages.send_optimized({:service, :doomed}, 1, @wait)
      assert Messages.flush(@wait) == :ok
      on(receiver, "send(Foundation.Cluster.Inbox, :go)")
    end

    :peer.stop(receiver)
  end

  test "a server learns that its caller has gone, and gets no expired call", %{peer: peer} do
    assert [:ok, :ok] = [Messages.listen(), ProcessRegistry.register_global(:abandoned, self())]
    call = &"Consensus.start_cluster(); Messages.call({:global, :abandoned}, #{&1}, timeout: #{&2})"
    on(peer, "Process.register(spawn(fn -> #{call.(1, ":infinity")} end), :caller)")
    assert_receive {:"$gen_call", from, 1}
    assert Messages.caller_waiting?(from)
    on(peer, "Process.exit(Process.whereis(:caller), :kill)")
    eventually(fn -> not Messages.caller_waiting?(from) end)
    GenServer.reply(from, :late)

    :sys.suspend(Foundation.Cluster.Inbox)
    outcome = on(peer, call.(2, 200))
    Process.sleep(100)
    :sys.resume(Foundation.Cluster.Inbox)
    assert failure(outcome) == :timeout
    on(peer, "spawn(fn -> #{call.(3, 60_000)} end)")
    assert_receive {:"$gen_call", from, 3}
    GenServer.reply(from, :ok)
    refute_received {:"$gen_call", _from, 2}
  end

  test "a channel is replayed from a recorder, and a publisher's limits apply", %{directory: directory} do
    record =
      "weft topics record foundation.gossip.all --dir #{directory}/gossip --name gossip --member a & read line; kill $!"

    recorder = Port.open({:spawn_executable, "/bin/sh"}, [:stderr_to_stdout, args: ["-c", record]])
    sender = start_peer("c")
    assert failure(on(sender, "Channels.set_limits(:gossip, block_limit: 0)")) == :invalid_argument
    assert on(sender, "Channels.set_limits(:gossip, history: 1, block_limit: 60_000)") == :ok
    assert failure(Channels.replay(:gossip, cursor: "?")) == :invalid_argument
    assert failure(Channels.replay(:gossip, since: 5)) == :invalid_argument
    assert Channels.replay(:gossip) == :ok
    assert failure(Channels.replay(:gossip, since: :last)) == :conflict

    eventually(fn ->
      on(sender, "Channels.broadcast(:gossip, :ready)")
      receive do: ({:channel_message, :gossip, :ready, _} -> true), after: (50 -> false)
    end)

    on(sender, "for n <- 1..3, do: :ok = Channels.broadcast(:gossip, n, timeout: 60_000)")
    assert_receive {:channel_message, :gossip, 1, %{cursor: cursor}}
    for n <- 2..3, do: assert_receive({:channel_message, :gossip, ^n, _})
    assert Channels.unsubscribe(:gossip) == :ok

    eventually(fn ->
      assert Channels.replay(:gossip, cursor: cursor, recording: "gossip", until_caught_up: true) == :ok
      assert_receive {:channel_replay_ended, :gossip, :caught_up}
      receive do: ({:channel_message, :gossip, 3, _} -> true), after: (0 -> false)
    end)

    assert_received {:channel_message, :gossip, 2, _}
    refute_received {:channel_message, :gossip, 1, _}
    assert {_, 0} = weft(~w(topics recordings end gossip --member a))
    Port.close(recorder)

    assert failure(on(sender, "Channels.set_limits(:gossip, history: 2)")) == :conflict

    late =
      Task.async(fn ->
        :ok = Channels.subscribe(:gossip, history: 3)
        receive do: ({:channel_message, :gossip, n, _} when n in 1..3 -> n)
      end)

    assert Task.await(late, 60_000) == 3
    :peer.stop(sender)
  end

  test "a subscriber gets the history once, and its policy applies", %{peer: peer} do
    assert failure(Channels.subscribe(:events, depth: 0)) == :invalid_argument
    assert failure(Channels.subscribe(:events, policy: :drop)) == :invalid_argument
    on(peer, "for n <- 1..3, do: :ok = Channels.broadcast(:events, n, timeout: 60_000)")
    assert Channels.subscribe(:events, history: 2, policy: :drop_oldest, depth: 8) == :ok
    for n <- 2..3, do: assert_receive({:channel_message, :events, ^n, _})

    bridge = Module.concat(Foundation.Cluster.Bridge, :events)
    {:os_pid, program} = Port.info(hd(:sys.get_state(bridge).ports), :os_pid)
    signal = &({_, 0} = System.cmd("sh", ["-c", "kill -#{&1} #{program}"]))
    signal.("STOP")
    on(peer, "for n <- 4..9000, do: :ok = Channels.broadcast(:events, -n, timeout: 60_000)")
    on(peer, "for n <- 2..3, do: :ok = Channels.broadcast(:events, n, timeout: 60_000)")
    signal.("CONT")
    assert_receive {:channel_message, :events, 3, _}
    signal.("KILL")

    eventually(fn ->
      Process.sleep(1000)
      on(peer, "Channels.broadcast(:events, :ready)")
      receive do: ({:channel_message, :events, :ready, _} -> true), after: (50 -> false)
    end)

    for n <- [1, 3], do: refute_received({:channel_message, :events, ^n, _})
  end

  test "a burst keeps its order and its limit, and its errors are reported", %{peer: peer} do
    assert [:ok, :ok] = [Messages.listen(), ProcessRegistry.register_global(:burst, self())]

    start =
      "Consensus.start_cluster(); post = &Messages.send_optimized({:global, :burst}, &1, [max_queue: 5000, confirm: false] ++ &2); "

    assert [[:ok], refused, :ok] =
             on(
               peer,
               (start <>
                  """
                  sent = Enum.uniq(for n <- 1..4000, do: post.({:n, n}, timeout: 60_000))
                  [sent, post.(&abs/1, timeout: 60_000), Messages.flush(timeout: 60_000)]
                  """)
               |> String.replace(":n,", ":ok,")
             )

    assert failure(refused) == :unsafe_term

    accepted =
      on(
        peer,
        start <>
          "n = Enum.find(4001..9999, &(post.({:ok, &1}, timeout: 2000) != :ok)); Messages.flush(timeout: 60_000); n - 1"
      )

    assert accepted == 5000
    assert Process.info(self(), :messages) == {:messages, Enum.map(1..5000, &{:ok, &1})}
  end

  test "a sender learns that messages of a burst are lost", %{peer: peer} do
    on(peer, """
    pid = spawn(fn -> for _ <- 1..2000, do: receive(do: (_ -> :ok)) end)
    [:ok, :ok] = [Messages.listen(pid), Discovery.register_service(:brief, pid, timeout: 60_000)]
    """)

    Consensus.start_cluster()
    {:ok, target} = ServiceRegistry.route_to_best_instance(:brief)

    ExUnit.CaptureLog.capture_log(fn ->
      results = Stream.repeatedly(fn -> Messages.send_optimized(target, 1, @burst) end)
      assert failure(Enum.find(results, &(&1 != :ok))) == :not_found
      # A batch that was still in flight is lost too, and is reported once.
      flushed = Messages.flush(@wait)
      assert flushed == :ok or failure(flushed) == :not_found
      assert Messages.flush(@wait) == :ok
    end)
  end

  test "a call carries the context and the time left, and its reply may have new atoms", %{peer: peer} do
    on(peer, """
    pid = spawn(fn -> receive do {:"$gen_call", from, _} ->
      context = Foundation.Distributed.Context.with_caller(from, &Foundation.Distributed.Context.current/0)
      GenServer.reply(from, {context, Messages.time_left(from), String.to_atom("made_by" <> "_the_server")})
    end end)
    [:ok, :ok] = [Messages.listen(pid), Discovery.register_service(:context, pid, timeout: 60_000)]
    """)

    Consensus.start_cluster()
    context = %{:correlation_id => "c-1", "user" => 7, "callback" => &self/0}
    call = fn -> Messages.call({:service, :context}, 1, @wait) end
    assert {:ok, {seen, left, atom}} = Context.with_global_context(context, call)
    assert {seen, "#{atom}"} == {Map.delete(context, "callback"), "made_by_the_server"}
    assert left in 1..60_000

    on(peer, """
    pid = spawn(fn -> receive do {:"$gen_call", from, _} -> GenServer.reply(from, &String.upcase/1) end end)
    [:ok, :ok] = [Messages.listen(pid), Discovery.register_service(:function, pid, timeout: 60_000)]
    """)

    Consensus.start_cluster()
    assert {:error, error} = Messages.call({:service, :function}, 1, @wait)
    assert {error.error_type, error.message} == {:unsafe_term, "the call has run, but its reply has a function"}
  end

  test "generated terms come back unchanged from a call", %{peer: peer} do
    on(peer, """
    echo = fn _ -> receive do: ({:"$gen_call", from, term} -> GenServer.reply(from, term)) end
    pid = spawn(fn -> Enum.each(Stream.cycle([1]), echo) end)
    [:ok, :ok] = [Messages.listen(pid), Discovery.register_service(:mirror, pid, timeout: 60_000)]
    """)

    Consensus.start_cluster()
    for term <- generate_terms(300), do: assert(Messages.call({:service, :mirror}, term, @wait) === {:ok, term})
  end

  test "errors are correlated across BEAMs", %{peer: peer} do
    report =
      ~s[Foundation.Error.new(:peers_own_error_type, "disk", correlation_id: "r-9") |> Foundation.Error.report(timeout: 60_000)]

    assert on(peer, report) == {:ok, "r-9"}
    error = Foundation.Error.new(:timeout, nil, context: %{order: 7})

    assert Context.with_global_context(%{correlation_id: "r-9"}, fn -> Foundation.Error.report(error, @wait) end) ==
             {:ok, "r-9"}

    assert {:ok, _another} = Foundation.Error.report(error, @wait)
    assert {:ok, %{errors: [first, second], missing: [], truncated: false}} = Foundation.Error.correlate("r-9", @wait)
    assert %{member: "b", error: %{error_type: "peers_own_error_type", message: "disk"}} = first
    assert %{member: "a", error: %Foundation.Error{error_type: :timeout, code: 4301, context: %{order: 7}}} = second
  end

  test "predictive monitoring measures the CPU", %{peer: peer} do
    on(
      peer,
      "Process.register(spawn(Stream, :run, [Stream.cycle([1])]), :spinner); :ok = Telemetry.enable_predictive_monitoring([:cpu])"
    )

    eventually(fn -> elem(weft(~w(stats foundation_cpu_percent)), 0) =~ ~r/^foundation_cpu_percent +[1-9]/m end)
    on(peer, "Process.exit(Process.whereis(:spinner), :kill)")
  end

  test "a call carries large binaries, and ends with its server", %{peer: peer} do
    server =
      spawn(fn ->
        receive do: ({:"$gen_call", from, data} -> GenServer.reply(from, data <> data))
        receive do: (_call -> :ok)
      end)

    assert [:ok, :ok] = [Messages.listen(server), Discovery.register_service(:double, server, @wait)]
    call = &on(peer, "Consensus.start_cluster(); Messages.call({:service, :double}, #{&1}, timeout: 60_000)#{&2}")
    assert call.("<<1::16_000_000>>", " == {:ok, <<1::16_000_000, 1::16_000_000>>}")
    assert failure(call.(1, "")) == :canceled
  end

  test "binaries are shared, and other BEAMs report and free memory", %{peer: peer} do
    assert {:ok, id} = Memory.share_binary(["mo", "del"], pin: true)
    assert on(peer, "Memory.fetch_binary(#{inspect(id)})") == {:ok, "model"}
    assert Memory.release_binary(id) == :ok
    assert failure(Memory.fetch_binary("model")) == :invalid_argument
    on(peer, "{:ok, _} = Agent.start(fn -> byte_size(:binary.copy(<<0::8000>>, 50_000)) end, name: :litter); :ok")
    of_peer = fn {:ok, %{beams: beams}} -> hd(for {%{member: "b"}, result} <- beams, do: result) end
    assert of_peer.(Memory.cluster_usage(timeout: :infinity)).process_count > 0
    assert is_integer(of_peer.(Memory.collect_cluster_garbage(timeout: :infinity)))
    assert on(peer, "Process.info(Process.whereis(:litter), :binary)") == {:binary, []}
    assert of_peer.(Schedulers.cluster_load(timeout: :infinity)).utilization <= 1
  end

  test "an instance is chosen by latency or by load", %{peer: peer} do
    on(peer, "Discovery.register_service(:render, spawn(Process, :sleep, [:infinity]), timeout: 60_000)")
    assert Discovery.register_service(:render, self(), @wait) == :ok
    eventually(fn -> match?({:ok, %{route: ["b"], rtt_ns: rtt}} when rtt > 0, Routing.best_path("b")) end)
    assert failure(Routing.best_path("nobody", @wait)) == :not_found
    assert {:ok, %{member: "a"}} = Routing.best_instance(:render, [by: :latency] ++ @wait)
    for _ <- 1..(10 * System.schedulers_online()), do: spawn_link(Stream, :run, [Stream.cycle([1])])
    assert {:ok, %{member: "b"}} = Routing.best_instance(:render, [by: :load] ++ @wait)
  end

  test "a singleton restarts in place, and moves on request or when its supervisor stops", %{peer: peer} do
    child = %{id: Counter, start: {Agent, :start_link, [Map, :new, [], [name: :counter]]}}
    supervisor = start_supervised!({Supervision, name: :shop, children: [child], doubt: 60_000})
    first = eventually(fn -> Process.whereis(:counter) end)
    [{Counter, singleton, _, _}] = Supervisor.which_children(supervisor)
    send(singleton, :stray)
    assert is_pid(:sys.get_state(singleton).supervisor)
    assert Process.whereis(:counter) == first
    spec = inspect({Supervision, name: :shop, children: [child], doubt: 60_000})
    assert {:ok, _} = on(peer, "Supervisor.start_child(Foundation.Supervisor, #{spec})")
    Process.exit(first, :kill)
    eventually(fn -> Process.whereis(:counter) not in [nil, first] end)
    assert on(peer, "Process.whereis(:counter)") == nil
    eventually(fn -> Supervision.migrate(:shop, Counter) && on(peer, "Process.whereis(:counter)") end)
    assert Process.whereis(:counter) == nil
    eventually(fn -> match?({:ok, %{member: "b"}}, Supervision.whereis(:shop, Counter)) end)
    assert on(peer, "Supervisor.terminate_child(Foundation.Supervisor, {#{inspect(Supervision)}, :shop})") == :ok
    eventually(fn -> Process.whereis(:counter) end)
  end

  @tag cluster: :full
  test "work goes mostly to the node with less load" do
    named = &~w(-name #{&1}@127.0.0.#{&2} -setcookie test -erl_epmd_port 4370 -start_epmd false)c
    bound = &~w(-kernel inet_dist_use_interface {127,0,0,#{&1}})c
    [busy, idle] = for {name, n} <- [busy: 1, idle: 2], do: start_peer("c", named.(name, n) ++ bound.(n))
    on(idle, "Process.register(spawn(Process, :sleep, [:infinity]), :sink); Messages.listen(Process.whereis(:sink))")

    {:ok, results} =
      on(busy, """
      sink = :erpc.call(:"idle@127.0.0.2", Process, :whereis, [:sink])
      Enum.find(Stream.interval(50), fn _ -> Messages.send_optimized(sink, 1) == :ok end)
      for _ <- 1..(10 * System.schedulers_online()), do: spawn(Stream, :run, [Stream.cycle([1])])
      Foundation.BEAM.Schedulers.balance_work_across_schedulers(1..40, &{&1, node()})
      """)

    {nodes, total, left} =
      on(busy, """
      alias Foundation.BEAM.Processes
      {:ok, system} = Processes.spawn_ecosystem(%{coordinator: None, workers: {None, count: 4}, distribution: :cluster_wide})
      {:ok, info} = Processes.ecosystem_info(system)
      :ok = Processes.shutdown_ecosystem(system)
      {Enum.map(system.workers, &node/1), info.total_processes, elem(Processes.ecosystem_info(system), 1).total_processes}
      """)

    assert {:"idle@127.0.0.2" in nodes, total, left} == {true, 5, 0}

    Enum.each([busy, idle], &:peer.stop/1)
    assert Enum.map(results, &elem(&1, 0)) == Enum.to_list(1..40)
    assert Enum.count(results, &(elem(&1, 1) == :"idle@127.0.0.2")) > 20
  end

  @tag cluster: :full
  test "a policy has a mode, findings and events" do
    assert Intelligence.Healing.set_mode(:off, @wait) == :ok
    assert elem(weft(~w(advise)), 0) =~ "health=off"
    assert Intelligence.FailurePrediction.mode(@wait) == {:ok, :advise}
    assert failure(Intelligence.Healing.set_mode(:on)) == :invalid_argument
    assert Intelligence.PredictiveScaling.subscribe() == :ok
    assert {_, 0} = weft(~w(config set -n weft adaptive/interval_ms 50))
    assert {_, 0} = weft(~w(config set -n weft.services autoscale) ++ ["{shop/web: {target: 1}}"])
    assert_receive {:policy_decision, %{policy: :scale, action: "check", subject: "shop/web"}}
    assert {:ok, %{decisions: [%{subject: "shop/web"}]}} = Intelligence.PredictiveScaling.findings(@wait)
  end
end
