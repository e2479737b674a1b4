# SPDX-License-Identifier: Apache-2.0
defmodule Foundation.BEAM.Processes do
  @moduledoc "Ecosystems (a coordinator and its workers under one supervisor), and work on a heap of its own."
  require Logger
  alias Foundation.{BEAM.Schedulers, Types.Error, Utils}

  @shutdown_ms 500
  @name_retry_ms 1_000
  @details [:status, :memory, :message_queue_len]

  @type ecosystem_config :: %{:coordinator => module, :workers => {module, keyword | integer}, optional(atom) => term}
  @type ecosystem :: %{
          owner: pid,
          supervisor: pid | nil,
          coordinator: pid,
          workers: [pid],
          monitors: [reference],
          topology: atom,
          config: ecosystem_config
        }

  @doc """
  Starts `coordinator: module` by `start_link([])`, and `workers: {module, count: n}` by `start_link(coordinator: pid)`;
  `start_link/0` also works. A module without either is replaced by an idle process, with a warning. The caller monitors
  all members and is not linked to them. With `fault_tolerance: :self_healing` the coordinator is restarted.

  With `distribution: :cluster_wide` the workers are spread by load over this node and those connected to it, or over
  `:nodes`. That needs Erlang distribution, and a warning says so if they can only stay local. When a node is lost, its
  workers exit, and start again on the others, or on this node if none is left. `ecosystem_info/1` has their new pids.
  """
  @spec spawn_ecosystem(map) :: {:ok, ecosystem} | {:error, term}
  def spawn_ecosystem(config) do
    with {:ok, count} <- worker_count(config),
         {:ok, nodes} <- place(config, count),
         {:ok, owner} <- DynamicSupervisor.start_child(__MODULE__, supervisor_spec(nodes)) do
      with {:error, _reason} = error <- populate(owner, config, nodes) do
        Supervisor.stop(owner)
        error
      end
    end
  end

  # Each worker may move once for each node that is lost, and try its name 7 times in a restart period. That is no crash loop.
  defp supervisor_spec(nodes) do
    moves = if Enum.all?(nodes, &(&1 == node())), do: 0, else: length(nodes) * (length(Node.list(:connected)) + 7)
    start = {Supervisor, :start_link, [[], [strategy: :one_for_one, max_restarts: 100 + moves]]}
    %{id: :ecosystem, start: start, restart: :temporary, type: :supervisor}
  end

  @doc "Describes the current coordinator and the live workers."
  @spec ecosystem_info(ecosystem) :: {:ok, map}
  def ecosystem_info(ecosystem) do
    [coordinator | workers] = all = Enum.map(members(ecosystem), &describe/1)

    {:ok,
     %{
       coordinator: coordinator,
       workers: Enum.reject(workers, &(&1.status == :dead)),
       total_processes: Enum.count(all, &(&1.status != :dead)),
       total_memory: all |> Enum.map(& &1.memory) |> Enum.sum(),
       topology: ecosystem.topology
     }}
  end

  @doc "Sends each member the message `:shutdown`, and kills those that are left after 500 ms."
  @spec shutdown_ecosystem(ecosystem) :: :ok
  def shutdown_ecosystem(ecosystem) do
    # In a process of its own, because the caller may be a member, or linked to one.
    {_pid, monitor} = spawn_monitor(fn -> stop_members(ecosystem) end)

    receive do
      {:DOWN, ^monitor, :process, _pid, :normal} -> :ok
      {:DOWN, ^monitor, :process, _pid, reason} -> exit(reason)
    end
  end

  defp stop_members(ecosystem) do
    pids = members(ecosystem)
    # Otherwise it would restart the coordinator.
    :sys.suspend(ecosystem.owner)
    Enum.each(pids, &send(&1, :shutdown))
    deadline = Utils.monotonic_timestamp() + @shutdown_ms

    for pid <- pids, monitor = Process.monitor(pid) do
      receive do
        {:DOWN, ^monitor, :process, _pid, _reason} -> true
      after
        max(deadline - Utils.monotonic_timestamp(), 0) ->
          Process.demonitor(monitor, [:flush])
          Process.exit(pid, :kill)
      end
    end

    Supervisor.stop(ecosystem.owner)
  catch
    :exit, _already_stopped -> :ok
  end

  @doc """
  Runs `fun` in a new process, whose memory is freed when it ends. `receiver` gets `{:work_complete, result}` or
  `{:work_error, reason}`.
  """
  @spec isolate_memory_intensive_work((() -> term), pid) :: {:ok, pid}
  def isolate_memory_intensive_work(fun, receiver \\ self()) when is_function(fun, 0) do
    Task.start(fn ->
      try do
        send(receiver, {:work_complete, fun.()})
      catch
        kind, reason -> send(receiver, {:work_error, Exception.normalize(kind, reason, __STACKTRACE__)})
      end
    end)
  end

  # The start functions run in the supervisor. Its dictionary has the current pid of each member, because a remote worker's
  # child process is only its parent.
  @doc false
  @spec start_coordinator(module) :: term
  def start_coordinator(module), do: record(:coordinator, start_member(module, [], :coordinator))

  @doc false
  @spec start_worker(pos_integer, node, map) :: term
  def start_worker(id, node, %{workers: {module, _options}} = config) do
    options = [coordinator: Process.get({__MODULE__, :coordinator})]

    cond do
      Process.get({__MODULE__, id}) -> move(id, module, options, config)
      node == node() -> record(id, start_member(module, options, :worker))
      true -> record(id, start_on(node, module, options))
    end
  end

  defp record(id, result) do
    if is_tuple(result) and elem(result, 0) == :ok, do: Process.put({__MODULE__, id}, worker_pid(result))
    result
  end

  defp move(id, module, options, config) do
    node = next_node(config)

    case start_on(node, module, options) do
      {:error, {:already_started, _owner}} ->
        retry_later(id, module, node)

      # Many workers with a global name return this when the name is taken.
      :ignore ->
        retry_later(id, module, node)

      {:error, reason} when reason != :noconnection ->
        Logger.error("Foundation cannot restart the worker #{inspect(module)} on #{node}: #{inspect(reason)}")
        :ignore

      result ->
        Process.delete({:waiting, id})
        record(id, result)
    end
  end

  # A lost host keeps its global names until their lease ends. The placeholder's exit makes the supervisor try again.
  defp retry_later(id, module, node) do
    unless Process.put({:waiting, id}, true),
      do: Logger.warning("Foundation restarts the worker #{inspect(module)} once its name is free")

    {connected, nodes} = Process.get(:placement)
    Process.put(:placement, {connected, [node | nodes]})
    placeholder = spawn_link(Process, :sleep, [:infinity])
    {:ok, _timer} = :timer.kill_after(@name_retry_ms, placeholder)
    {:ok, placeholder}
  end

  # Measuring the load takes 100 ms, so the workers of a lost node share one placement.
  defp next_node(config) do
    connected = [node() | Node.list(:connected)]

    [next | rest] =
      case Process.get(:placement) do
        {^connected, [_ | _] = nodes} -> nodes
        _ -> place_again(config, config[:nodes] && Enum.filter(List.wrap(config.nodes), &(&1 in connected)))
      end

    Process.put(:placement, {connected, rest})
    next
  end

  defp place_again(config, allowed) do
    {:ok, count} = worker_count(config)

    nodes =
      with {:ok, nodes} <- Schedulers.spread(count, allowed), do: nodes, else: (_ -> List.duplicate(node(), count))

    Logger.warning("Foundation restarts the workers of a lost node on #{inspect(Enum.uniq(nodes))}")
    nodes
  end

  defp start_on(node, module, options) do
    parent = Node.spawn_link(node, __MODULE__, :run_parent, [self(), module, options, :worker])

    receive do
      {^parent, started} when elem(started, 0) == :ok -> {:ok, parent, {__MODULE__, elem(started, 1)}}
      {^parent, other} -> other
      {:EXIT, ^parent, reason} -> {:error, reason}
    end
  end

  # A member needs a parent on its own node. The two end together, with a reason for which there is no restart.
  @doc false
  @spec run_parent(pid, module, keyword, :coordinator | :worker) :: no_return
  def run_parent(owner, module, options, role) do
    Process.flag(:trap_exit, true)
    started = start_member(module, options, role)
    send(owner, {self(), started})
    unless is_tuple(started) and elem(started, 0) == :ok, do: exit(:normal)

    receive do
      {:EXIT, ^owner, _reason} ->
        member = elem(started, 1)
        Process.exit(member, :shutdown)
        receive do: ({:EXIT, ^member, _reason} -> true), after: (div(@shutdown_ms, 2) -> Process.exit(member, :kill))
        exit(:shutdown)

      {:EXIT, _member, _reason} ->
        exit(:shutdown)
    end
  end

  @doc false
  @spec start_member(module, keyword, :coordinator | :worker) :: term
  def start_member(module, options, role) do
    if arity = Enum.find([1, 0], &(Code.ensure_loaded?(module) and function_exported?(module, :start_link, &1))) do
      with pid when is_pid(pid) <- apply(module, :start_link, Enum.take([options], arity)) do
        Process.link(pid)
        {:ok, pid}
      end
    else
      Logger.warning("#{inspect(module)} has no start_link/1, so this #{role} is an idle process")
      Task.start_link(fn -> idle(role) end)
    end
  end

  defp idle(role) do
    message = receive do: (message -> message)
    _ = with {:test_message, _data, pid} <- message, do: send(pid, {:message_processed, role})
    if message != :shutdown, do: idle(role)
  end

  defp worker_count(%{coordinator: coordinator, workers: {worker, options}})
       when is_atom(coordinator) and is_atom(worker) do
    case if(Keyword.keyword?(options), do: options[:count] || 1, else: options) do
      :cpu_count -> {:ok, System.schedulers_online()}
      count when is_integer(count) and count >= 0 -> {:ok, count}
      _other -> invalid("a non-negative :count for its :workers")
    end
  end

  defp worker_count(%{coordinator: module}) when is_atom(module), do: invalid(":workers, as {module, options}")
  defp worker_count(_config), do: invalid(":coordinator, as a module")

  defp invalid(what), do: Error.result({3001, :validation_error, :high, nil, nil}, "An ecosystem must include #{what}")

  defp populate(owner, config, nodes) do
    healing = config[:fault_tolerance] == :self_healing
    restart = if healing, do: :permanent, else: :temporary

    start =
      &Supervisor.start_child(owner, %{
        id: &1,
        start: {__MODULE__, &2, &3},
        restart: &4,
        shutdown: @shutdown_ms
      })

    with {:ok, coordinator} <- start.(:coordinator, :start_coordinator, [config.coordinator], restart),
         results =
           for(
             {node, id} <- Enum.with_index(nodes, 1),
             do: start.(id, :start_worker, [id, node, config], if(node == node(), do: :temporary, else: :transient))
           ),
         nil <- List.keyfind(results, :error, 0) do
      workers = for result <- results, pid = worker_pid(result), is_pid(pid), do: pid

      {:ok,
       %{
         owner: owner,
         supervisor: if(healing, do: owner),
         coordinator: coordinator,
         workers: workers,
         monitors: Enum.map([coordinator | workers], &Process.monitor/1),
         topology: config[:topology] || :tree,
         config: config
       }}
    end
  end

  defp worker_pid({:ok, _parent, {__MODULE__, pid}}), do: pid
  defp worker_pid(result), do: elem(result, 1)

  defp place(%{distribution: :cluster_wide} = config, count),
    do: Schedulers.spread(count, config[:nodes])

  defp place(_config, count), do: {:ok, List.duplicate(node(), count)}

  defp members(ecosystem) do
    current =
      for {:coordinator, pid, _type, _modules} <- Supervisor.which_children(ecosystem.owner), is_pid(pid), do: pid

    {_, entries} = :erpc.call(node(ecosystem.owner), Process, :info, [ecosystem.owner, :dictionary]) || exit(:noproc)
    workers = for {{__MODULE__, id}, pid} when is_integer(id) <- Enum.sort(entries), do: pid
    [List.first(current, ecosystem.coordinator) | workers]
  catch
    :exit, _stopped -> [ecosystem.coordinator | ecosystem.workers]
  end

  defp describe(pid) when is_pid(pid) and node(pid) != node() do
    summarize(pid, :erpc.call(node(pid), Process, :info, [pid, @details], 5_000))
  catch
    :error, {:erpc, _unreachable} -> summarize(pid, nil)
  end

  defp describe(pid), do: summarize(pid, is_pid(pid) && Process.info(pid, @details))

  defp summarize(pid, info) do
    Enum.into(info || [], %{pid: pid, status: :dead, memory: 0, message_queue_len: 0})
  end
end
