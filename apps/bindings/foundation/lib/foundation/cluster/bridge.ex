# SPDX-License-Identifier: Apache-2.0
defmodule Foundation.Cluster.Bridge do
  @moduledoc false
  # Runs operations in `weft-foundation-port` (see c_src/bridge.h), where each port is one connection to weftd.
  #
  # A handle (a registration, lock or subscription) is closed when its owner exits. A connection can hold a registry name
  # only once, so further local holders of a name get further ports. An operation that blocks its port for long gets one
  # of its own.
  use GenServer
  require Logger
  alias Foundation.Cluster

  @program "weft-foundation-port"
  @registrations __MODULE__.Registrations
  @timeout 5_000
  @retry_ms 1_000
  @grace_ms 250
  @frame_max 0x40001000
  @names_per_port 1_000
  # As in c_src/bridge.h.
  @no_reply_id 0x100000000000000

  @type result :: {:ok, [list()]} | Cluster.error()
  @type argument :: iodata() | atom() | integer()

  @doc """
  Returns the rows of an operation. Options: `:timeout`, `:bridge`, `:dedicated` for a port of its own, and `:cancel` to
  cancel a request to another BEAM if the caller exits.
  """
  @spec call(atom(), [argument()], keyword()) :: result()
  def call(op, args, opts \\ []) do
    with {:ok, _id, rows} <- submit(op, args, opts, %{cancel: opts[:cancel]}), do: {:ok, rows}
  end

  @doc "Like `call/3`, for an operation that has no rows."
  @spec run(atom(), [argument()], keyword()) :: :ok | Cluster.error()
  def run(op, args, opts \\ []) do
    with {:ok, _rows} <- call(op, args, opts), do: :ok
  end

  @doc "Runs an operation on the bridge's main port, without waiting for its result."
  @spec cast(atom(), [argument()], atom()) :: :ok | Cluster.error()
  def cast(op, args, bridge) do
    frame = encode([@no_reply_id, op, deadline(@timeout) | args])
    with :ok <- check_size(frame), do: GenServer.cast(bridge, {:command, frame})
  end

  @doc "The start of a frame that has no reply, for a caller that writes to the port itself."
  @spec command(atom(), [argument()], timeout()) :: binary()
  def command(op, args, timeout), do: IO.iodata_to_binary(encode([@no_reply_id, op, deadline(timeout) | args]))

  @doc """
  Opens a handle. Besides those of `call/3`, the options are:

    * `:owner`, by default the caller, and `:key`, under which `close/2` finds it. Opening a key twice has no effect.
    * `:exclusive`: opening a key twice gives `:conflict` instead.
    * `:name`, the registry name that it holds, and `:digest`, that of the term behind the name. Handles whose digests
      differ can have the same key.
    * `:on_open`, `:on_event` and `:on_lost`, which run in the bridge and must not block.
    * `:reopen`: open it again when it is lost. `args` may be a function, which is then called again.
    * `:on_conflict`, for a unique name: take it again when it is lost, and call this with each conflict.
    * `:passive`: return at once, and open it whenever the bridge is connected.
  """
  @spec open(atom(), [argument()] | (() -> [argument()]), keyword()) :: result()
  def open(op, args, opts) do
    keys = [:owner, :key, :exclusive, :name, :digest, :on_open, :on_event, :on_lost, :on_conflict, :reopen, :passive]
    handle = opts |> Keyword.take(keys) |> Map.new()
    with {:ok, _id, rows} <- submit(op, args, opts, Map.put(handle, :handle, true)), do: {:ok, rows}
  end

  @doc "The options are `:bridge` and `:digest`."
  @spec close(term(), keyword()) :: :ok | Cluster.error()
  def close(key, opts \\ []) do
    Cluster.Pipeline.fence()
    with {:ok, _id, _rows} <- request(opts[:bridge] || __MODULE__, {:close, key, opts[:digest]}), do: :ok
  end

  @doc "Stops trying to take a lost unique name again."
  @spec abandon(String.t(), String.t() | nil) :: :ok | Cluster.error()
  def abandon(name, digest), do: request(__MODULE__, {:abandon, name, digest})

  @doc "Whether a local process has this registry name, as far as this BEAM knows. An instance must also be healthy."
  @spec holds?(String.t(), pid(), String.t() | nil) :: boolean()
  def holds?(name, pid, digest) do
    entries =
      with [] <- :ets.lookup(@registrations, {{name, pid}, nil}),
           do: :ets.match_object(@registrations, {{{name, pid}, digest || :_}, :_})

    Enum.any?(entries, fn {_key, rows} ->
      not match?([[_change, "foundation.services/" <> _, _, _, _, _, conditions | _]] when conditions != 0, rows)
    end)
  rescue
    ArgumentError -> false
  end

  @doc "This BEAM's instances of a registry name, as weftd last reported them."
  @spec registrations(String.t()) :: [list()]
  def registrations(name) do
    :ets.select(@registrations, [{{{{name, :_}, :_}, [:"$1"]}, [], [:"$1"]}])
  rescue
    ArgumentError -> []
  end

  @doc "Whether this BEAM is set to join the cluster, or has reached weftd."
  @spec joined?() :: boolean()
  def joined?, do: request(__MODULE__, :joined?) == true

  defp submit(op, args, opts, fields) do
    # Encoding here makes a bad argument raise in the caller.
    with :ok <- Cluster.check_options(opts),
         encode = if(is_function(args), do: fn -> encode(args.()) end, else: constant(encode(args))),
         :ok <- if(is_list(args), do: check_size(encode.()), else: :ok) do
      # Lookups tell nobody of earlier messages, and Foundation.BEAM.Messages keeps its own order.
      if op != :instances and opts[:bridge] != Cluster.Inbox.Bridge, do: Cluster.Pipeline.fence()
      defaults = %{op: op, args: encode, owner: self(), dedicated: opts[:dedicated], from: nil, rows: [], port: nil}
      defaults = Map.merge(defaults, %{handle: false, key: nil, name: nil, digest: nil, reopen: false, passive: false})
      deadline = deadline(Keyword.get(opts, :timeout, @timeout))
      request(opts[:bridge] || __MODULE__, {:submit, defaults |> Map.merge(fields) |> Map.put(:deadline, deadline)})
    end
  end

  # A frame's length has 32 bits.
  defp check_size(encoded) do
    if IO.iodata_length(encoded) > @frame_max,
      do: Cluster.error(:limit_exceeded, "a call takes at most 1 GiB"),
      else: :ok
  end

  defp constant(value), do: fn -> value end

  @doc "Calls a server of `Foundation.Cluster.Supervisor`."
  @spec request(atom(), term()) :: term()
  def request(server, message) do
    GenServer.call(server, message, :infinity)
  catch
    :exit, _ -> Cluster.error(:cluster_unavailable, "the application :foundation is stopped, or has `cluster: false`")
  end

  defp deadline(:infinity), do: 0
  defp deadline(ms), do: System.os_time(:millisecond) + ms

  defp encode(strings) do
    for string <- strings do
      data = if is_atom(string) or is_integer(string), do: to_string(string), else: string
      [<<IO.iodata_length(data)::32>>, data, 0]
    end
  end

  @impl true
  def init([]) do
    Process.flag(:trap_exit, true)
    _ = if Process.whereis(__MODULE__) == self(), do: :ets.new(@registrations, [:named_table, :ordered_set])
    :timer.send_interval(@retry_ms, :retry)
    if Cluster.settings() != nil, do: send(self(), :retry)
    # ports: those that requests share, the main one first. active: whether handles without a port are retried.
    # keys: the ids of each key. names: the set of registry names that each port holds.
    # lost: the unique names that are to be taken again, by id.
    active = Cluster.settings() != nil
    {:ok, %{ports: [], requests: %{}, monitors: %{}, keys: %{}, names: %{}, lost: %{}, next_id: 1, active: active}}
  end

  @impl true
  def handle_call({:submit, request}, from, state) do
    case find(state, request.key, request.digest) do
      {id, _request} when is_map_key(state.lost, id) ->
        handle_call({:submit, request}, from, remove(state, id, nil))

      {id, %{from: nil}} when not is_map_key(request, :exclusive) ->
        {:reply, {:ok, id, []}, state}

      {_id, _opening} ->
        {:reply, Cluster.error(:conflict, "the same call is already in progress"), state}

      nil when request.passive ->
        {id, state} = add(state, request)
        {:reply, {:ok, id, []}, resume(state)}

      nil ->
        {id, state} = state |> activate() |> add(%{request | from: from})
        {:noreply, start(state, id, request.deadline)}
    end
  end

  def handle_call(:joined?, _from, state), do: {:reply, state.active, state}

  def handle_call({:port, key}, _from, state),
    do: {:reply, with({_id, request} <- find(state, key, nil), do: request.port), state}

  def handle_call({:abandon, name, digest}, _from, state) do
    ids = for {id, ^name} <- state.lost, Cluster.Name.digests_match?(state.requests[id].digest, digest), do: id
    {:reply, :ok, Enum.reduce(ids, state, &remove(&2, &1, nil))}
  end

  def handle_call({:close, key, digest}, from, state) do
    case find(state, key, digest) do
      {id, %{port: port}} when port != nil -> {:noreply, remove(state, id, from)}
      {id, _request} -> {:reply, {:ok, id, []}, remove(state, id, nil)}
      nil -> {:reply, {:ok, 0, []}, state}
    end
  end

  @impl true
  def handle_cast({:command, frame}, state) do
    for port <- Enum.take(state.ports, 1), do: send(port, {self(), {:command, frame}})
    {:noreply, state}
  end

  @impl true
  def handle_info({port, {:data, frame}}, state) do
    case :erlang.binary_to_term(frame) do
      {0, :error, [code, text]} -> {:noreply, fail_port(state, port, Cluster.weft_error(code, text))}
      {id, kind, fields} -> {:noreply, dispatch(state, id, state.requests[id], port, kind, fields)}
    end
  end

  def handle_info({:EXIT, port, _reason}, state) when is_port(port) do
    {:noreply, fail_port(state, port, Cluster.error(:cluster_unavailable, "#{@program} has exited"))}
  end

  def handle_info({:DOWN, monitor, :process, _pid, _reason}, state) do
    id = state.monitors[monitor]

    with %{cancel: true, port: port} when port != nil <- state.requests[id],
         do: send(port, {self(), {:command, command(:cancel, [id], :infinity)}})

    {:noreply, remove(state, id, nil)}
  end

  def handle_info(:retry, state) do
    state = expire(state)
    used = MapSet.new(state.requests, fn {_id, request} -> request.port end)
    idle = state.ports |> Enum.drop(1) |> Enum.reject(&(&1 in used))
    Enum.each(idle, &close_port/1)
    {:noreply, resume(%{state | ports: state.ports -- idle})}
  end

  defp dispatch(state, _id, request, port, _kind, _fields) when request == nil or request.port != port, do: state
  defp dispatch(state, id, request, _port, :row, row), do: put_in(state.requests[id].rows, [row | request.rows])
  defp dispatch(state, id, _request, _port, :error, [code, text]), do: fail(state, id, Cluster.weft_error(code, text))

  defp dispatch(state, _id, %{op: :register} = request, _port, :event, row) do
    :ets.update_element(@registrations, entry(request), {2, [row]})
    state
  end

  defp dispatch(state, _id, request, _port, :event, fields) do
    request.on_event.(fields)
    state
  end

  defp dispatch(state, id, request, _port, :ok, []) do
    if request.op == :register and request.key != nil, do: :ets.insert(@registrations, {entry(request), request.rows})
    if request.from, do: GenServer.reply(request.from, {:ok, id, Enum.reverse(request.rows)})
    if request.handle and request[:on_open] != nil, do: request.on_open.()
    state = put_in(state.requests[id], %{request | from: nil, rows: []})
    state = %{state | lost: Map.delete(state.lost, id)}
    # A reply shows that weftd is there, so from now on it is worth retrying.
    if request.handle, do: %{state | active: true}, else: remove(%{state | active: true}, id, nil)
  end

  # The port program cannot time a request out while it connects, or while an earlier operation blocks it.
  defp expire(state) do
    cutoff = deadline(-@grace_ms)

    for {id, %{from: from, deadline: deadline}} when from != nil and deadline in 1..cutoff <- state.requests,
        reduce: state do
      state -> fail(state, id, Cluster.error(:timeout, "weftd has not answered in time: see `weft status`"))
    end
  end

  defp find(state, key, digest) do
    id = Enum.find(Map.get(state.keys, key, []), &Cluster.Name.digests_match?(state.requests[&1].digest, digest))
    if id, do: {id, state.requests[id]}
  end

  defp entry(request), do: {request.key, request.digest}

  defp add(%{next_id: id} = state, request) do
    monitor = if request.handle || request.dedicated || request[:cancel], do: Process.monitor(request.owner)
    monitors = if monitor, do: Map.put(state.monitors, monitor, id), else: state.monitors
    requests = Map.put(state.requests, id, Map.put(request, :monitor, monitor))
    keys = if request.key, do: Map.update(state.keys, request.key, [id], &(&1 ++ [id])), else: state.keys
    {id, %{state | requests: requests, monitors: monitors, keys: keys, next_id: id + 1}}
  end

  defp assign(state, id, port) do
    %{name: name} = request = state.requests[id]
    names = free_name(state.names, request)

    names =
      if name && port, do: Map.put(names, port, Enum.into(held(request), names[port] || MapSet.new())), else: names

    %{state | names: names, requests: %{state.requests | id => %{request | port: port}}}
  end

  defp free_name(names, %{port: port, name: name}) when port == nil or name == nil, do: names

  defp free_name(names, %{port: port} = request) do
    left = Enum.reduce(held(request), names[port], &MapSet.delete(&2, &1))
    if MapSet.size(left) == 0, do: Map.delete(names, port), else: %{names | port => left}
  end

  # A global name with a digest takes two of a connection's registrations (see c_src/term_name.c).
  defp held(%{name: "foundation.processes/" <> _ = name, digest: digest}) when digest != nil, do: [name, {:lock, name}]
  defp held(%{name: name}), do: [name]

  # Passive handles are opened before the first request, which may depend on them.
  defp activate(%{ports: []} = state), do: %{resume(%{state | active: true}) | active: state.active}
  defp activate(state), do: state

  defp resume(%{active: false} = state), do: state

  defp resume(state) do
    for {id, %{port: nil}} <- state.requests, reduce: state, do: (state -> start(state, id, deadline(@timeout)))
  end

  defp start(state, id, deadline) do
    request = state.requests[id]

    case choose_port(state, request) do
      {:ok, port, state} ->
        # A port that has just exited ignores a message, whereas Port.command/2 would raise.
        send(port, {self(), {:command, [encode([id, request.op, deadline]), request.args.()]}})
        assign(state, id, port)

      error ->
        fail(state, id, error)
    end
  end

  defp choose_port(state, %{dedicated: true}), do: with({:ok, port} <- open_port(), do: {:ok, port, state})

  defp choose_port(state, %{name: name}) do
    if port = Enum.find(state.ports, &(name == nil or can_hold?(state, &1, name))) do
      {:ok, port, state}
    else
      with {:ok, port} <- open_port(), do: {:ok, port, %{state | ports: state.ports ++ [port]}}
    end
  end

  defp can_hold?(state, port, name) do
    names = Map.get(state.names, port, MapSet.new())
    not MapSet.member?(names, name) and MapSet.size(names) < @names_per_port
  end

  defp open_port do
    settings = Cluster.settings() || []
    program = to_string(settings[:program] || System.get_env("WEFT_FOUNDATION_PORT") || @program)
    args = [to_string(settings[:name]), to_string(settings[:member])]

    case System.find_executable(program) do
      nil -> Cluster.error(:cluster_unavailable, "#{program} was not found: install weft, or set WEFT_FOUNDATION_PORT")
      path -> {:ok, Port.open({:spawn_executable, path}, [:binary, packet: 4, args: args])}
    end
  rescue
    error in [ErlangError, SystemLimitError] ->
      Cluster.error(:cluster_unavailable, "cannot start #{@program}: #{Exception.message(error)}")
  end

  defp close_port(port), do: Process.exit(port, :kill)

  defp fail_port(state, port, error) do
    close_port(port)
    ids = for {id, %{port: ^port}} <- state.requests, do: id
    state = Enum.reduce(ids, %{state | ports: state.ports -- [port]}, &assign(&2, &1, nil))
    Enum.reduce(ids, state, &fail(&2, &1, error))
  end

  defp fail(state, id, error), do: fail(state, id, state.requests[id], error)

  defp fail(state, id, %{from: nil, handle: true, on_conflict: on_conflict} = request, {:error, reason}) do
    :ets.delete(@registrations, entry(request))
    unless is_map_key(state.lost, id), do: request.on_lost.(reason)
    if reason.error_type == :conflict, do: on_conflict.(reason)
    put_in(state.lost[id], request.name) |> release(id, request, nil) |> assign(id, nil)
  end

  defp fail(state, id, request, {:error, reason} = error) do
    if request.from == nil and request[:on_lost], do: request.on_lost.(reason)

    if request.from == nil and request.reopen do
      if request.port, do: Logger.warning("Foundation reopens #{request.op}: #{reason.message}")
      state |> release(id, request, nil) |> assign(id, nil)
    else
      if request.from, do: GenServer.reply(request.from, error)
      remove(put_in(state.requests[id].from, nil), id, nil)
    end
  end

  defp remove(state, id, closer) do
    {request, state} = pop_in(state.requests[id])
    state = %{state | lost: Map.delete(state.lost, id)}
    if request.op == :register, do: :ets.delete(@registrations, entry(request))
    if request.monitor, do: Process.demonitor(request.monitor, [:flush])
    if request.from, do: GenServer.reply(request.from, Cluster.error(:canceled, "its owner has exited or closed it"))
    {ids, keys} = Map.pop(state.keys, request.key, [id])
    keys = if ids == [id], do: keys, else: Map.put(keys, request.key, ids -- [id])
    state = %{state | keys: keys, names: free_name(state.names, request)}
    release(%{state | monitors: Map.delete(state.monitors, request.monitor)}, id, request, closer)
  end

  defp release(state, _id, %{port: nil}, _closer), do: state

  defp release(state, _id, %{dedicated: true, port: port}, _closer) do
    close_port(port)
    state
  end

  defp release(state, id, %{handle: true, port: port} = request, closer) do
    close = %{request | handle: false, key: nil, name: nil, reopen: false, from: closer, rows: []}
    deadline = deadline(@timeout)
    {close_id, state} = add(state, Map.delete(%{close | deadline: deadline}, :on_lost))
    send(port, {self(), {:command, encode([close_id, :close, deadline, id])}})
    state
  end

  defp release(state, _id, _request, _closer), do: state
end
