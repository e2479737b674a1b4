# SPDX-License-Identifier: Apache-2.0
Code.require_file("cluster_helper.exs", __DIR__)

defmodule Foundation.Cluster.StandaloneTest do
  use ExUnit.Case
  alias Foundation.Cluster.{Term, Topologies}
  alias Foundation.Distributed.{Consensus, Context, Coordination}

  test "without weft, a cluster-wide call says what is missing" do
    Application.put_env(:foundation, :cluster, program: "/nonexistent/weft-foundation-port")
    on_exit(fn -> Application.delete_env(:foundation, :cluster) end)

    for result <- [
          Foundation.Config.set_cluster_wide([:dev, :debug_mode], true),
          Foundation.Events.emit_distributed(:started, %{}),
          Foundation.Telemetry.get_cluster_metrics(),
          Foundation.Telemetry.enable_predictive_monitoring(),
          Foundation.ServiceRegistry.register_mesh_service(:web, self()),
          Foundation.BEAM.Channels.broadcast(:gossip, 1),
          Foundation.Distributed.Coordination.barrier(:start, 2)
        ] do
      assert {:error, %{error_type: :cluster_unavailable, message: message}} = result
      assert message =~ "install weft"
    end
  end

  test "an option out of range is named in the error" do
    for {option, result} <- [
          timeout: Consensus.get_value(:key, timeout: -1),
          timeout: Foundation.BEAM.Distribution.switch_topology(:full_mesh, timeout: "1s"),
          timeout: Foundation.Telemetry.get_cluster_metrics(timeout: -1),
          if_revision: Consensus.propose(:key, 1, if_revision: :latest),
          permits: Coordination.acquire_lock(:lock, permits: 1.5),
          doubt: Coordination.campaign(:election, doubt: -1),
          weight: Foundation.ServiceRegistry.register_mesh_service(:web, self(), weight: 0),
          health_status: Foundation.ServiceRegistry.discover_services(health_status: :up),
          window: Foundation.Telemetry.detect_performance_anomalies(window: :hour)
        ] do
      assert {:error, %{error_type: :invalid_argument, message: message}} = result
      assert message =~ "#{option} must be"
    end
  end

  test "an unknown option is refused or logged" do
    assert {:error, %{message: "the option :pinned" <> _}} = Foundation.BEAM.Memory.share_binary("", pinned: true)
    assert ExUnit.CaptureLog.capture_log(fn -> Consensus.start_cluster(nodes: [], timeout: -1) end) =~ ":nodes"
  end

  test "a routing criterion or a libcluster key that has no effect is logged" do
    route = fn -> Foundation.ServiceRegistry.route_to_best_instance(:web, health_status: :draining) end
    Application.put_env(:foundation, :cluster, program: "/nonexistent/weft-foundation-port")
    on_exit(fn -> Application.delete_env(:foundation, :cluster) end)
    assert ExUnit.CaptureLog.capture_log(route) =~ "option :health_status"

    for {strategy, config} <- [
          {Cluster.Strategy.Epmd, [hosts: []]},
          {Cluster.Strategy.DNSPoll, [query: "app.example", node_basename: "app", resolver: fn _ -> [] end]}
        ] do
      log = fn config ->
        ExUnit.CaptureLog.capture_log(fn -> Topologies.nodes(strategy: strategy, config: config) end)
      end

      refute log.([polling_interval: 1] ++ config) =~ "does not support"
      assert log.([prune: true] ++ config) =~ "option :prune"
    end
  end

  test "a node that does not run the application gets no work" do
    on_exit(&restart/0)
    assert Foundation.BEAM.Schedulers.balance_work_across_schedulers([1], &(-&1)) == {:ok, [-1]}
    :ok = Foundation.shutdown()
    assert {:error, %{error_type: :not_found}} = Foundation.BEAM.Schedulers.balance_work_across_schedulers([1], &(-&1))
  end

  test "a wrong :cluster setting stops the application from starting" do
    on_exit(fn ->
      Application.delete_env(:foundation, :cluster)
      restart()
    end)

    :ok = Foundation.shutdown()

    for setting <- [:kubernetes, [membr: "a"]] do
      Application.put_env(:foundation, :cluster, setting)
      assert {:error, error} = Foundation.initialize()
      assert inspect(error.context.reason) =~ "ArgumentError"
    end
  end

  test "decoding refuses functions, new atoms, compressed terms and garbage" do
    assert {:ok, binary} = Term.encode(%{list: [1 | 2.5]})
    assert Term.decode(binary) == {:ok, %{list: [1 | 2.5]}}
    assert {:error, %{error_type: :unsafe_term}} = Term.encode([%{callback: {&is_atom/1}}])
    compressed = :erlang.term_to_binary(:binary.copy("a", 1000), [:compressed])

    for bad <- [:erlang.term_to_binary([&System.halt/0]), <<131, 119, 5, "zq9zq">>, compressed, <<131, 108>>, "", 7] do
      assert {:error, %{error_type: :unsafe_term}} = Term.decode(bad)
    end
  end

  test "new atoms are found anywhere in a term, and damaged terms are refused" do
    pid = :erlang.binary_to_term(<<131, 88, 119, 8, "n@######", 1::96>>)

    for {term, n} <- Enum.with_index(Foundation.ClusterSupport.generate_terms(300, [pid, :"######"]), 100_000) do
      {:ok, binary} = Term.encode({term, :"last######"})
      binary = String.replace(binary, "######", "#{n}")
      assert {:error, _} = Term.decode(binary)
      assert {:ok, decoded, "trailer"} = Term.split(binary <> "trailer")
      assert Term.decode(binary) === {:ok, decoded}
      cut = :rand.uniform(byte_size(binary) - 1)
      <<head::binary-size(cut), _, tail::binary>> = binary
      assert {:error, _} = Term.accept(head)
      assert is_boolean(Foundation.Cluster.Atoms.create(head <> :rand.bytes(1) <> tail))
    end
  end

  test "a name's encoding is the same in all releases" do
    encode = &Foundation.Cluster.Name.encode/1
    assert Enum.map([:a, "a", ~c"a", 7, Shop.Cart], encode) == ~w(a a a 7 Elixir.Shop.Cart)
    assert encode.({:room, %{"id" => [7], b: 1.5}}) == "term-jjnbvqvdsgvqp56xvvplcjq77e6rtq5q2twkhytaonwcug3dcbrq"
    assert Enum.map([["room-", "7"], ~D[2020-01-02]], encode) == ~w(room-7 2020-01-02)
    on_exit(fn -> Application.delete_env(:foundation, :names) end)
    Application.put_env(:foundation, :names, :exact)
    assert length(Enum.uniq_by([7, "7", :"7", ~c"7", ["7"], ["", "7"]], encode)) == 6
    Application.delete_env(:foundation, :names)

    names = [
      [:a],
      [-1],
      <<1::3>>,
      <<255>>,
      "",
      "a/b",
      "a b",
      {},
      [],
      %{},
      {1, 2},
      [1, 2],
      [1 | 2],
      {1, 2.0},
      %{1 => 2},
      String.duplicate("a", 65)
    ]

    assert Enum.uniq_by(names, encode) == names
  end

  test "an error under an ErrorContext carries the request's id" do
    alias Foundation.{Error, ErrorContext}
    operation = &ErrorContext.with_context(ErrorContext.new(Shop, :pay), &1)
    request = &Context.with_global_context(%{correlation_id: "r-1"}, &1)

    for fail <- [fn -> raise "no" end, fn -> Error.error_result(:timeout) end, fn -> Foundation.Config.get([:no]) end],
        do: assert({:error, %{correlation_id: "r-1"}} = request.(fn -> operation.(fail) end))

    assert operation.(fn -> request.(fn -> Error.new(:timeout) end) end).correlation_id == "r-1"
    assert Error.new(:timeout).correlation_id == nil
  end

  test "work that can only stay local is reported" do
    alias Foundation.BEAM.{Processes, Schedulers}
    log = &ExUnit.CaptureLog.capture_log(fn -> Task.await(Task.async(&1), :infinity) end)
    config = %{coordinator: None, workers: {None, 1}, distribution: :cluster_wide}

    assert log.(fn -> Processes.shutdown_ecosystem(elem(Processes.spawn_ecosystem(config), 1)) end) =~
             "distribution is not started"

    assert log.(fn -> Schedulers.balance_work_across_schedulers([1], & &1) end) =~ "on the local node"
    refute log.(fn -> Schedulers.balance_work_across_schedulers([1], & &1, nodes: [node()]) end) =~ "local node"
  end

  test "an identifier comes home, and another unnamed BEAM's is not taken for a local one" do
    own = %{self() => [make_ref() | hd(Port.list())]}
    assert {:ok, binary} = Term.encode(own)
    assert Term.decode(binary) == {:ok, own}
    [{pid, [ref | port]}] = Map.to_list(:erlang.binary_to_term(binary))
    assert pid != self() and ref != hd(own[self()]) and port != hd(Port.list())

    # weft 0.2.0 does not mark them.
    older = :erlang.term_to_binary(self(), minor_version: 2)
    assert {:ok, foreign} = Term.decode(older)
    assert foreign != self() and Term.encode(foreign) == {:ok, older}
  end

  test "a context nests, follows a task and is restored" do
    Context.with_global_context(%{user: 1}, fn ->
      outer = Context.current()

      inner =
        Context.with_global_context(%{step: 2}, fn -> Task.await(Task.async(Context.wrap(&Context.current/0))) end)

      assert inner == Map.put(outer, :step, 2)
      assert Context.call(node(), Context, :current, [], 60_000) == outer
    end)

    assert Context.current() == %{}
  end

  test "libcluster topologies name the nodes to connect" do
    dns = [query: "app.example", node_basename: "app", resolver: fn ~c"app.example" -> [{192, 0, 2, 1}] end]
    assert Topologies.nodes(strategy: Cluster.Strategy.DNSPoll, config: dns) == [:"app@192.0.2.1"]
    assert_raise ArgumentError, fn -> Topologies.nodes(strategy: Cluster.Strategy.Rancher) end

    static = [strategy: Cluster.Strategy.Epmd, config: [hosts: [:a@h]], connect: {:erlang, :send, [self()]}]
    Application.put_env(:foundation, :libcluster_topologies, app: static)
    Application.put_env(:foundation, :cluster, false)

    on_exit(fn ->
      Enum.each([:libcluster_topologies, :cluster], &Application.delete_env(:foundation, &1))
      restart()
    end)

    restart()
    assert_receive :a@h
  end

  defp restart do
    :ok = Foundation.shutdown()
    :ok = Foundation.initialize()
  end
end
