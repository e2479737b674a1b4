# SPDX-License-Identifier: Apache-2.0
Code.require_file("cluster_helper.exs", __DIR__)

defmodule Foundation.NodesTest do
  # Messages, names, events and errors between named nodes. `client` and `server` are connected by Erlang distribution, and
  # `stranger` is connected to neither. Run by tests/bindings/foundation/cluster.
  use ExUnit.Case
  import Foundation.ClusterSupport
  alias Foundation.BEAM.{Messages, Processes}
  alias Foundation.Distributed.{Context, Discovery}
  alias Foundation.{Error, Events, ProcessRegistry}

  @moduletag cluster: :quick
  @moduletag timeout: 180_000
  @wait [timeout: 60_000]
  @after_compile __MODULE__

  # The peers load this module, to run its functions.
  def __after_compile__(_env, binary), do: :persistent_term.put(__MODULE__, binary)

  setup_all do
    start_cluster()
    [client, server, stranger] = for {member, n} <- [{"a", 11}, {"b", 12}, {"c", 13}], do: start_node(member, n)
    on_exit(fn -> Enum.each([client, server, stranger], &:peer.stop/1) end)
    connect(client, server)
    %{client: client, server: server, stranger: stranger}
  end

  defp start_node(member, n, extra \\ []) do
    args = ~w(-name n@127.0.0.#{n} -setcookie test -erl_epmd_port 4370 -start_epmd false -connect_all false)c

    peer =
      start_peer(
        member,
        args ++ ~w(-kernel inet_dist_use_interface {127,0,0,#{n}} -pa #{:code.lib_dir(:ex_unit, :ebin)})c ++ extra
      )

    {:module, _} = :peer.call(peer, :code, :load_binary, [__MODULE__, [], :persistent_term.get(__MODULE__)], 60_000)
    run(peer, fn -> Application.put_env(:ex_unit, :assert_receive_timeout, 60_000) end)
    peer
  end

  defp run(peer, fun), do: :peer.call(peer, :erlang, :apply, [fun, []], :infinity)
  defp connect(peer, other), do: assert(:peer.call(peer, Node, :connect, [run(other, &node/0)], 60_000))
  defp signal(os_pid, name), do: {_, 0} = System.cmd("sh", ["-c", "kill -#{name} #{os_pid}"])
  defp via(name), do: {:via, ProcessRegistry, name}

  defp start_server(peer, name \\ {:server, System.unique_integer()}) do
    assert {:ok, _pid} = run(peer, fn -> GenServer.start(__MODULE__, [], name: via(name)) end)
    via(name)
  end

  def start_link(coordinator: _pid) do
    with {:error, _} = error <- GenServer.start_link(__MODULE__, [], name: via(:named_worker)),
         do: if(:persistent_term.get(:refusal, :error) == :ignore, do: :ignore, else: error)
  end

  def init([]), do: {:ok, []}
  def handle_call({:echo, term}, _from, kept), do: {:reply, term, kept}
  def handle_call(:self, _from, kept), do: {:reply, self(), kept}

  def handle_call(:caller, from, kept),
    do: {:reply, {Context.with_caller(from, &Context.current/0), Messages.time_left(from)}, kept}

  def handle_call({:work, ms}, from, kept),
    do: Messages.with_shedding(from, kept, fn -> {:reply, Process.sleep(ms), kept} end)

  def handle_call(:wait, from, kept), do: {:noreply, [from | kept]}
  def handle_call(:waiting, _from, kept), do: {:reply, Enum.count(kept, &Messages.caller_waiting?/1), kept}
  def handle_call(:release, _from, kept), do: {:reply, Enum.each(kept, &GenServer.reply(&1, :released)), []}
  def handle_call(:kept, _from, kept), do: {:reply, Enum.reverse(kept), []}
  def handle_call(:stop, _from, kept), do: {:stop, :normal, kept}
  def handle_cast(term, kept), do: {:noreply, [term | kept]}

  def handle_info({:ping, from}, kept),
    do: with(:ok <- Messages.send_optimized(from, :pong, @wait), do: {:noreply, kept})

  def handle_info(term, kept), do: {:noreply, [term | kept]}

  for role <- [:client, :stranger] do
    test "an overloaded server sheds the calls of the #{role} early, unless they have no deadline", context do
      {peer, to} = {context[unquote(role)], start_server(context.server)}
      call = fn timeout -> Task.async(fn -> :timer.tc(Messages, :call, [to, {:work, 50}, [timeout: timeout]]) end) end

      eventually(fn ->
        timeouts = List.duplicate(400, 12) ++ [:infinity]
        results = run(peer, fn -> timeouts |> Enum.map(call) |> Task.await_many(:infinity) end)
        assert {_us, {:ok, :ok}} = List.last(results)
        Enum.any?(results, &match?({us, {:error, %{error_type: :timeout}}} when us < 390_000, &1))
      end)
    end

    test "terms, order and context reach a server from the #{role}", context do
      peer = context[unquote(role)]
      {to, terms} = {start_server(context.server), generate_terms(100)}
      {:ok, encoded} = Foundation.Cluster.Term.encode(terms)

      run(peer, fn ->
        for term <- [self(), :"new #{node()}" | :erlang.binary_to_term(encoded)],
            do: assert(Messages.call(to, {:echo, term}, @wait) === {:ok, term})

        assert [:ok, :ok] = [Messages.listen(), Messages.send_optimized(to, {:ping, self()}, @wait)]
        assert_receive :pong
        for n <- 1..500, do: :ok = Messages.send_optimized(to, n, [confirm: rem(n, 100) == 0] ++ @wait)
        assert Messages.call(to, :kept, @wait) == {:ok, Enum.to_list(1..500)}

        assert {:ok, {%{user: 7}, left}} =
                 Context.with_global_context(%{user: 7}, fn -> Messages.call(to, :caller, @wait) end)

        assert left in 1..60_000
        assert {:error, %{error_type: :timeout}} = Messages.call(to, :wait, timeout: 50)
        assert {:ok, :ok} = Messages.call(to, :release, @wait)
        assert {:error, %{error_type: :canceled}} = Messages.call(to, :stop, @wait)
        assert {:error, %{error_type: :not_found}} = Messages.call(to, :self, @wait)
        refute_received _
      end)
    end

    test "waiting and dead callers of the #{role} hold nobody up", context do
      peer = context[unquote(role)]
      to = start_server(context.server)
      call = &Messages.call(to, &1, timeout: :infinity, max_queue: 10_000)
      callers = run(peer, fn -> for _ <- 1..2500, do: spawn(fn -> exit(call.(:wait)) end) end)
      eventually(fn -> run(peer, fn -> call.(:waiting) end) == {:ok, 2500} end)
      {killed, left} = Enum.split(callers, 1200)
      run(peer, fn -> Enum.each(killed, &Process.exit(&1, :kill)) end)
      eventually(fn -> run(peer, fn -> call.(:waiting) end) == {:ok, 1300} end)

      run(peer, fn ->
        Enum.each(left, &Process.monitor/1)
        assert call.(:release) == {:ok, :ok}
        for _ <- left, do: assert_receive({:DOWN, _, _, _, {:ok, :released}})
      end)

      eventually(fn -> run(context.server, fn -> Foundation.Cluster.Counters.add(:open_calls, 0) end) == 0 end)
    end

    test "the #{role} finds a name's present owner at once", context do
      peer = context[unquote(role)]
      server = context.server
      name = %{room: unquote(role), title: "a/b c"}

      for n <- 1..20 do
        to = start_server(server, name)
        owner = run(server, fn -> GenServer.whereis(to) end)

        find = fn ->
          if rem(n, 2) == 0, do: Messages.call(to, :self, @wait), else: ProcessRegistry.lookup_global(name)
        end

        assert run(peer, find) == {:ok, owner}
        assert run(server, fn -> Discovery.register_service({name, n}, owner, @wait) end) == :ok
        assert run(peer, fn -> Messages.call({:service, {name, n}}, :self, @wait) end) == {:ok, owner}

        assert run(server, fn ->
                 if rem(n, 3) == 0, do: GenServer.stop(to), else: ProcessRegistry.unregister_global(name)
               end) == :ok
      end
    end

    test "OTP's calls take a global name in the #{role}", context do
      peer = context[unquote(role)]
      to = start_server(context.server)

      run(peer, fn ->
        assert {:error, {:already_started, pid}} = GenServer.start(__MODULE__, [], name: to)
        monitor = Process.monitor(pid)
        pairs = for n <- 1..20, do: {GenServer.cast(pid, n), :gen_server.send_request(pid, :kept)}

        for {{:ok, id}, n} <- Enum.with_index(pairs, 1),
            do: assert(:gen_server.wait_response(id, 60_000) == {:reply, [n]})

        for n <- 1..5, do: GenServer.cast(to, n)
        assert GenServer.call(to, :kept, 60_000) == [1, 2, 3, 4, 5]
        assert elem(catch_exit(GenServer.call(to, :stop, 60_000)), 0) != :timeout
        assert_receive {:DOWN, ^monitor, _, _, _}
      end)

      assert run(context.stranger, &Node.list/0) == []
    end
  end

  test "a proxy ends a call that has timed out, and ends with the name", %{server: server} do
    to = start_server(server, :proxied)
    assert {:timeout, _} = catch_exit(GenServer.call(to, :wait, 10))
    assert GenServer.call(to, {:echo, 1}, 60_000) == 1
    eventually(fn -> Messages.call(to, :waiting, @wait) == {:ok, 0} end)
    request = :gen_server.send_request(to, :wait)
    assert run(server, fn -> ProcessRegistry.unregister_global(:proxied) end) == :ok
    assert {:error, {{:shutdown, :noproc}, _}} = :gen_server.wait_response(request, 60_000)
  end

  test "a node refuses messages for its drained instance", %{client: client, server: server} do
    {pid, name} = {run(server, fn -> spawn(Process, :sleep, [:infinity]) end), "foundation.services/drained"}
    assert run(server, fn -> Discovery.register_service(:drained, pid, @wait) end) == :ok
    holds? = fn -> Foundation.Cluster.Relay.holds?(name, pid, :infinity) end
    assert run(client, holds?)
    assert {_, 0} = weft(~w(registry drain #{name} --timeout 60s))
    eventually(fn -> not run(client, holds?) end)
  end

  test "connected nodes need no port program, and keep the limits", %{client: client, server: server} do
    to = start_server(server)
    {pid, os_pid} = run(server, fn -> {GenServer.whereis(to), System.pid()} end)

    with_stopped_ports(server, Foundation.Cluster.Inbox.Bridge, fn ->
      run(client, fn ->
        assert Messages.call(to, {:echo, &abs/1}, @wait) == {:ok, &abs/1}

        assert {:error, %{error_type: :not_found}} =
                 Messages.send_optimized(Node.spawn(node(pid), Process, :sleep, [60_000]), 1, @wait)

        :sys.suspend(pid)

        assert [:ok, {:error, %{error_type: :backpressure}}] =
                 for(n <- 1..2, do: Messages.send_with_backpressure(to, n, [max_queue: 1] ++ @wait))

        :sys.resume(pid)

        # A full connection suspends no sender beyond its timeout, even when the clock offset is due for renewal.
        :sys.replace_state(Foundation.Cluster.Peer.of(pid, :infinity).pid, fn state ->
          state = put_in(state.peer.expires, Foundation.Cluster.deadline(0))
          Foundation.Cluster.OnDemand.publish(Foundation.Cluster.Peer, state.node, state.peer)
          state
        end)

        signal(os_pid, "STOP")
        # TCP's autotuning decides how much fills the connection: the receive buffer alone may have grown to 32 MiB.
        calls = Stream.map(1..200, fn _ -> Messages.call(pid, {:echo, :binary.copy("x", 4_000_000)}, timeout: 100) end)
        errors = calls |> Stream.flat_map(&for({:error, error} <- [&1], do: error.error_type)) |> Stream.uniq()
        first_errors = Enum.take(errors, 2)
        signal(os_pid, "CONT")
        assert first_errors == [:timeout, :backpressure]
        assert Messages.call(to, :kept, @wait) == {:ok, [1]}

        relay = {Foundation.Cluster.Relay, node(pid)}
        # This waits for the renewal, which would otherwise change the offset under the next call.
        %{offset: offset} = :sys.get_state(Foundation.Cluster.Peer.of(pid, :infinity).pid, :infinity).peer
        :sys.suspend(relay)
        assert {:error, %{error_type: :timeout}} = Messages.call(pid, :stop, timeout: 10)
        Process.sleep(:erpc.call(node(pid), Foundation.Cluster, :time_left, [Foundation.Cluster.deadline(0) + offset]))
        :sys.resume(relay)
        assert Messages.call(pid, :self, @wait) == {:ok, pid}
      end)
    end)
  end

  test "a lost node fails its callers, and its workers start elsewhere", %{client: client} = context do
    doomed = start_node("c", 14)
    connect(client, doomed)
    {to, {lost, os_pid}} = {start_server(doomed), run(doomed, fn -> {node(), System.pid()} end)}
    call = fn -> Messages.call(to, :wait, timeout: :infinity) end
    calls = [Task.async(fn -> run(client, call) end) | for(_ <- 1..200, do: Task.async(call))]
    eventually(fn -> Messages.call(to, :waiting, @wait) == {:ok, 201} end)
    other = run(context.server, &node/0)
    config = %{coordinator: None, workers: {None, 300}, distribution: :cluster_wide, nodes: [lost, other]}
    for peer <- [client, doomed, context.server], do: run(peer, fn -> Logger.configure(level: :error) end)
    {:ok, system} = run(client, fn -> Processes.spawn_ecosystem(config) end)
    assert Enum.any?(system.workers, &(node(&1) == lost))
    signal(os_pid, "KILL")
    assert Enum.uniq(Enum.map(Task.await_many(calls, :infinity), &failure/1)) == [:cluster_unavailable]
    nodes = fn -> Enum.frequencies_by(elem(Processes.ecosystem_info(system), 1).workers, &node(&1.pid)) end
    eventually(fn -> run(client, nodes) == %{other => 300} end)
    assert run(client, fn -> Processes.shutdown_ecosystem(system) end) == :ok
  end

  for {refusal, n} <- [error: 16, ignore: 17] do
    test "a worker that returns #{refusal} for a taken name starts elsewhere once that is free", %{client: client} do
      doomed = start_node("c", unquote(n))
      run(client, fn -> :persistent_term.put(:refusal, unquote(refusal)) end)
      connect(client, doomed)
      lost = run(doomed, &node/0)
      config = %{coordinator: None, workers: {__MODULE__, 1}, distribution: :cluster_wide, nodes: [lost]}
      run(client, fn -> Logger.configure(level: :error) end)
      {:ok, system} = run(client, fn -> Processes.spawn_ecosystem(config) end)
      children = fn -> run(client, fn -> Supervisor.which_children(system.owner) end) end
      before = children.()

      # A stopped port program keeps the name, as a host without power does until its lease ends.
      with_stopped_ports(doomed, Foundation.Cluster.Bridge, fn ->
        assert run(client, fn -> Node.disconnect(lost) end)
        eventually(fn -> children.() != before end)
      end)

      :peer.stop(doomed)
      workers = fn -> for worker <- elem(Processes.ecosystem_info(system), 1).workers, do: node(worker.pid) end
      eventually(fn -> run(client, workers) == [run(client, &node/0)] end)
      assert {:ok, 1} = Messages.call(via(:named_worker), {:echo, 1}, @wait)
      assert run(client, fn -> Processes.shutdown_ecosystem(system) end) == :ok
      eventually(fn -> failure(ProcessRegistry.lookup_global(:named_worker)) == :not_found end)
    end
  end

  test "a peer cannot fill the atom table, and functions need a setting" do
    small = start_node("c", 15, ~w(+t 80000)c)
    to = start_server(small)
    flood = &failure(Messages.send_optimized(to, for(n <- 1..5000, do: :"flood #{&1} #{n}"), @wait))
    on_exit(fn -> Application.delete_env(:foundation, :allow_functions) end)
    Application.put_env(:foundation, :allow_functions, true)
    captured = :"captured #{System.unique_integer()}"
    functions = [fn -> captured end, &:digraph.new/0]
    assert failure(Messages.call(to, {:echo, functions}, @wait)) == :unsafe_term
    run(small, fn -> Application.put_env(:foundation, :allow_functions, true) end)
    assert Messages.call(to, {:echo, functions}, @wait) == {:ok, functions}
    assert Enum.dedup(Enum.map(1..16, flood)) == [:ok, :unsafe_term]
    assert run(small, fn -> :erlang.system_info(:atom_count) end) < 42_000
    assert Messages.call(to, {:echo, :ok}, @wait) == {:ok, :ok}
    :peer.stop(small)
  end

  @tag cluster: :full
  test "a service in the caller's BEAM works without a leader" do
    assert Discovery.register_service({:own, 1}, self(), @wait) == :ok
    for member <- ~w(b c), do: signal_weftd(member, "STOP")
    eventually(fn -> failure(Discovery.discover_services()) == :cluster_unavailable end)
    results = for n <- 1..2, do: failure(Messages.send_optimized({:service, {:own, n}}, :hello, timeout: 3_000))
    for member <- ~w(b c), do: signal_weftd(member, "CONT")
    await_members()
    assert results == [:ok, :cluster_unavailable]
    assert_received :hello
  end

  test "a correlation query has stored and distributed events, each once", %{stranger: peer} do
    assert Events.subscribe_cluster_wide([:step]) == :ok
    emit = &run(peer, fn -> :ok = Events.emit_distributed(:step, &1, [correlation_id: "c-1"] ++ @wait) end)
    emit.(1)
    {:ok, _} = Events.store(Events.new_event(:local, 2, correlation_id: "c-1"))
    emit.(3)
    data = fn {:ok, events} -> Enum.map(events, & &1.data) end
    eventually(fn -> data.(Events.get_correlation_chain("c-1")) == [1, 2, 3] end)

    eventually(fn ->
      data.(Events.query(correlation_id: "c-1", event_type: :step, order_by: :timestamp, offset: 1)) == [3]
    end)

    assert_receive {:cluster_event, %{data: 3} = event}
    {:ok, _} = Events.store(%{event | pid: self()})
    eventually(fn -> data.(Events.get_by_correlation("c-1")) == [1, 2, 3] end)
    assert {:ok, %{events: [_, _], missing: [], truncated: false}} = Events.correlate("c-1", @wait)
  end

  test "patterns match across BEAMs, beside the operator's rules", %{stranger: peer} do
    assert {_, 0} = weft(~w(config set -n weft events/rules) ++ ["{own: {type: a.*, count: 2, within: 1m, emit: b}}"])
    assert Events.define_pattern(:undone, type: :paid, followed_by: :refunded, within: 60_000, per: :correlation) == :ok
    assert Events.define_pattern(:busy, type: [:paid, :refunded], count: 2, within: 60_000) == :ok

    eventually(fn ->
      :ok = Events.emit_distributed(:paid, 1, correlation_id: "o-1")
      :ok = run(peer, fn -> Events.emit_distributed(:refunded, 1, correlation_id: "o-1") end)
      {:ok, %{matches: matches}} = Events.detect_patterns(@wait)
      Map.new(matches, &{&1.pattern, &1.correlation_id}) == %{"undone" => "o-1", "busy" => nil}
    end)

    for bad <- [[type: :a], [type: "a b", count: 1], [type: :a, count: 1001], [type: :a, count: 1, followed_by: :b]],
        do: assert(failure(Events.define_pattern(:bad, [within: 1] ++ bad)) == :invalid_argument)

    assert failure(Events.define_pattern(:wide, type: Enum.map(1..99, &"t#{&1}"), count: 1, within: 1)) ==
             :limit_exceeded

    assert Enum.map([:undone, :busy], &Events.delete_pattern/1) == [:ok, :ok]
    assert {:ok, rules, _} = Foundation.Distributed.Consensus.fetch("weft", "events/rules", @wait)
    assert rules == %{"own" => %{"type" => "a.*", "count" => 2, "within" => "1m", "emit" => "b"}}
  end

  test "routed events avoid a subscriber that is behind", %{stranger: peer} do
    assert failure(Events.emit_routed(:job, 0, @wait)) == :not_found
    subscribe = fn -> Agent.start(fn -> :ok = Events.subscribe_routed(:job) end) end
    {:ok, stuck} = run(peer, subscribe)
    run(peer, fn -> :sys.suspend(stuck) end)
    assert Events.subscribe_routed(:job) == :ok

    taken =
      Enum.count(1..100, fn n ->
        :ok = Events.emit_routed(:job, n, @wait)
        receive do: ({:routed_event, %{data: ^n}} -> true), after: (0 -> false)
      end)

    assert taken in 98..99
    assert run(peer, fn -> Process.info(stuck, :message_queue_len) end) == {:message_queue_len, 100 - taken}
    assert Events.unsubscribe_routed(:job) == :ok
    assert failure(Events.emit_routed(:job, 0, max_queue: 1, timeout: 300)) in [:backpressure, :timeout]
    run(peer, fn -> Process.exit(stuck, :kill) end)
    assert failure(Events.emit_routed(:job, 0, @wait)) == :not_found
  end

  test "errors are grouped", %{stranger: peer} do
    report =
      &({:ok, _} =
          Error.report(Error.new(:timeout, "order #{&1} is late"),
            service: :shop,
            cause: {:bank, Error.new(:network_error)}
          ))

    report.(1)
    run(peer, fn -> report.(22) end)
    assert {:ok, %{groups: groups, missing: []}} = Error.groups(@wait)

    assert [%{count: 2, origin: "bank", message: "timeout: order 22 is late"}] =
             Enum.filter(groups, &(&1.service == "shop"))

    assert failure(Error.report(Error.new(:timeout), cause: :bank)) == :invalid_argument
  end

  test "a name does not reach the owner of another term with the same text", context do
    {mine, other} = {["t1", "23"], ["t12", "3"]}
    start_server(context.server, mine)

    for peer <- [context.server, context.client, context.stranger] do
      run(peer, fn ->
        assert ProcessRegistry.whereis_name(other) == :undefined
        assert {:error, %{error_type: :not_found}} = Messages.call(via(other), :self, @wait)

        for name <- [mine, "t123"],
            do: assert({:error, %{error_type: :conflict}} = ProcessRegistry.register_global(name, self()))

        assert ProcessRegistry.unregister_global(other) == :ok
        for name <- [mine, "t123"], do: assert(Messages.call(via(name), {:echo, 1}, @wait) == {:ok, 1})
      end)
    end

    start_server(context.server, other)
    [first, second] = for name <- [mine, other], do: run(context.server, fn -> GenServer.whereis(via(name)) end)

    for peer <- [context.client, context.stranger], {name, pid} <- [{mine, first}, {other, second}] do
      run(peer, fn ->
        assert Messages.call(via(name), :self, @wait) == {:ok, pid}
        assert GenServer.call(via(name), :self, 60_000) == pid
      end)
    end

    assert run(context.server, fn -> ProcessRegistry.unregister_global(mine) end) == :ok
    assert ProcessRegistry.register_global(mine, self()) == :ok
    assert ProcessRegistry.lookup_global(other) == {:ok, second}
  end

  test "a process can have two names with the same text, and frees each by itself" do
    [one, other] = names = [["u1", "2"], ["u", "12"]]

    for name <- names do
      assert ProcessRegistry.register_global(name, self()) == :ok
      assert Discovery.register_service(name, self()) == :ok
    end

    assert ProcessRegistry.unregister_global(other) == :ok
    assert Foundation.Cluster.ServiceMesh.unregister_mesh_service(other, self()) == :ok
    assert {ProcessRegistry.whereis_name(one), ProcessRegistry.whereis_name(other)} == {self(), :undefined}
    assert [{:ok, [_]}, {:ok, []}] = for(name <- names, do: Discovery.discover_services(service_type: name))
    assert ProcessRegistry.unregister_global("u12") == :ok
    assert ProcessRegistry.register_global("u12", self()) == :ok
  end

  test "a name that has moved does not reach a process that keeps another with the same text", context do
    {kept, moved} = {["m1", "2"], ["m", "12"]}
    start_server(context.server, kept)
    first = run(context.server, fn -> GenServer.whereis(via(kept)) end)
    full = Foundation.Cluster.registry_name("processes", kept)

    run(context.client, fn ->
      holds? = &Foundation.Cluster.Relay.holds?(full, first, :infinity, Foundation.Cluster.Name.digest(&1))
      assert {holds?.(kept), holds?.(moved)} == {true, false}
    end)

    assert run(context.server, fn -> ProcessRegistry.register_global(moved, first) end) == :ok
    peers = [context.server, context.client, context.stranger]
    owners = fn -> for peer <- peers, do: run(peer, fn -> Messages.call(via(moved), :self, @wait) end) end
    assert Enum.uniq(owners.()) == [{:ok, first}]
    assert run(context.server, fn -> ProcessRegistry.unregister_global(moved) end) == :ok
    start_server(context.server, moved)
    assert [{:ok, second}] = Enum.uniq(owners.())
    assert second != first
  end

  test "a term whose text is another term's unique name is refused with a warning" do
    full = Foundation.Cluster.registry_name("processes", "w12")
    # With a capability in front of the digest, the port program registers the name as those before 0.5.0 do.
    capabilities =
      "old," <> Foundation.Cluster.Instance.encode_capabilities([], Foundation.Cluster.Name.digest(["w1", "2"]))

    args = [full, :unique, Foundation.Cluster.Instance.endpoint(self()), capabilities, 100]
    assert {:ok, _} = Foundation.Cluster.Bridge.open(:register, args, name: full)

    assert ExUnit.CaptureLog.capture_log(fn -> :no = ProcessRegistry.register_name(["w", "12"], self()) end) =~
             "same text"
  end

  test "of several BEAMs that start a server under one list, all but one find the winner", context do
    start = fn -> GenServer.start(__MODULE__, [], name: via(["race-", "1"])) end
    tasks = for peer <- [context.server, context.client, context.stranger], do: Task.async(fn -> run(peer, start) end)
    results = tasks |> Task.await_many(:infinity) |> Enum.sort()
    assert [{:error, {:already_started, one}}, {:error, {:already_started, other}}, {:ok, _pid}] = results
    assert is_pid(one) and is_pid(other)
  end

  test "a list finds a name that is registered as its text, as BEAMs before 0.5.0 do it", context do
    start_server(context.server, "room-7")
    assert Messages.call(via(["room-", "7"]), {:echo, 1}, @wait) == {:ok, 1}
    assert failure(ProcessRegistry.register_global(["room-", "7"], self())) == :conflict
  end

  test "services with the same text keep their own instances", context do
    services =
      for name <- [["s1", "23"], ["s12", "3"], %URI{path: "s123"}] do
        to = start_server(context.server)
        pid = run(context.server, fn -> GenServer.whereis(to) end)
        assert run(context.server, fn -> Discovery.register_service(name, pid, capabilities: [:gpu]) end) == :ok
        {name, pid}
      end

    for {name, pid} <- services, peer <- [context.client, context.stranger], _turn <- 1..3 do
      run(peer, fn ->
        assert {:ok, [%{pid: ^pid, capabilities: ["gpu"]}]} = Discovery.discover_services(service_type: name)
        assert Messages.call({:service, name}, :self, @wait) == {:ok, pid}
      end)
    end

    assert Discovery.register_service(["no", "room"], self(), capabilities: [String.duplicate("a", 255)]) == :ok
  end

  test "a storm of one error hides no other" do
    {:ok, _} = Error.report(Error.new(:data_corruption), [service: :rare] ++ @wait)
    for _ <- 1..1100, do: {:ok, _} = Error.report(Error.new(:timeout), [service: :storm] ++ @wait)
    assert {:ok, %{groups: groups, truncated: false}} = Error.groups(@wait)
    assert %{"rare" => 1, "storm" => 1100} = Map.new(groups, &{&1.service, &1.count})
  end

  test "a lost name is taken again, unless it was given up or another process has it", %{stranger: peer} do
    {bridge, registry} = {Foundation.Cluster.Bridge, Foundation.ProcessRegistry}
    start = &Agent.start(Process, :flag, [:trap_exit, true], name: {:via, registry, &1})
    [ok: kept, ok: taken, ok: resigned] = Enum.map([:kept, :taken, :resigned], start)
    monitor = Process.monitor(taken)
    ports = :sys.get_state(bridge).ports
    :sys.suspend(bridge)
    Enum.each(ports, &Process.exit(&1, :kill))

    for name <- [:taken, :resigned],
        do: eventually(fn -> run(peer, fn -> registry.whereis_name(name) end) == :undefined end)

    assert run(peer, fn -> elem(start.(:taken), 0) end) == :ok
    :sys.resume(bridge)
    assert registry.unregister_name(:resigned) == :ok
    assert_receive {:DOWN, ^monitor, :process, _, :killed}
    eventually(fn -> registry.whereis_name(:kept) == kept end)
    eventually(fn -> registry.whereis_name(:resigned) == :undefined end)
    Enum.each([kept, resigned], &Agent.stop/1)
  end

  @tag cluster: :full
  test "a cascade is predicted after a few outages" do
    assert {_, 0} = weft(~w(config set -n weft adaptive/interval_ms 300))
    error = Error.new(:timeout)

    cascade =
      Enum.find_value(1..20, fn _ ->
        Process.sleep(3_000)
        for _ <- 1..40, do: Error.report(error, service: :orders, cause: {:database, error})
        Process.sleep(400)
        List.first(elem(Error.predicted_cascades(@wait), 1).cascades)
      end)

    assert %{service: "orders", cause: "database", probability: 1.0} = cascade
    eventually(fn -> match?({:ok, %{cascades: []}}, Error.predicted_cascades(@wait)) end)
  end

  @tag cluster: :full
  test "a surge of events is an anomaly" do
    assert {_, 0} = weft(~w(config set -n weft adaptive/interval_ms 50))
    assert [:ok, :ok] = [Events.enable_anomaly_detection(), Events.emit_distributed(:login_failed, 0, @wait)]

    assert Enum.any?([9, 20, 60], fn calm ->
             Process.sleep(calm * 1000)
             for n <- 1..(10 * calm), do: :ok = Events.emit_distributed(:login_failed, n, @wait)
             Process.sleep(2000)
             match?({:ok, %{anomalies: [%{event_type: "login_failed"} | _]}}, Events.detect_anomalies(@wait))
           end)
  end
end
