# SPDX-License-Identifier: Apache-2.0
defmodule Foundation.Cluster.Inbox do
  @moduledoc false
  # The receiving side of Foundation.BEAM.Messages. Only listeners are reachable: a message to a system process could
  # run any code.
  #
  # A request is {address, {:send | :call, content}, max_queue, timeout}. Its trailer (see Term.split/1) is the
  # id of a sender that wants credit, or the entries of a caller's context. The trailer of an answer is the credit, or the
  # names of the atoms in a reply, for weft 0.3.0. A request's trailer may end with an extension (see trailer/3).
  #
  # A sender with credit sends batches: each message follows its batch_header/2 and its 32-bit size. The answer is empty, or
  # has what was not delivered, as %{pipeline => {messages, reason}}.
  use GenServer
  alias Foundation.Cluster
  alias Foundation.Cluster.{Bridge, Cache, Counters, Instance, ReplyQueue, Term}
  alias Foundation.Distributed.Context

  @dialyzer :no_improper_lists
  @bridge __MODULE__.Bridge
  @credit_max 4_096
  # Further calls must come in a session (see Foundation.Cluster.ReplyPoller).
  @open_calls_max 128
  @check_caller_ms 2_000
  # No sender's id is longer, so weft 0.3.0 ignores a trailer that begins with this.
  @no_sender <<0::512>>

  @typedoc "A BEAM's id, and the address of a process there."
  @type target :: {String.t(), String.t()}

  @doc "How long credit lasts."
  @spec credit_ms() :: pos_integer()
  def credit_ms, do: 50

  @spec name(String.t()) :: String.t()
  def name(beam), do: Cluster.registry_name("cluster", "inbox-#{beam}")

  @spec batch_header(pos_integer(), String.t()) :: binary()
  def batch_header(pipeline, address), do: <<?B, pipeline::64, byte_size(address)::16, address::binary>>

  @doc "The extension has the registry `:name` that the receiver must hold, its `:digest`, and a call's `:session`."
  @spec trailer(:send | :call, map(), map()) :: iodata()
  def trailer(:send, _context, extension), do: [@no_sender, :erlang.term_to_binary(extension)]

  def trailer(:call, context, extension) do
    entries = for entry <- Map.to_list(context), {:ok, binary} <- [Term.encode(entry)], do: binary
    [:erlang.term_to_binary(entries), :erlang.term_to_binary(extension)]
  end

  @doc "The error for an outcome of a delivery."
  @spec error(term()) :: Cluster.error()
  def error(:full), do: Cluster.error(:backpressure, "the receiver's mailbox is full, so nothing was sent")
  def error(:noproc), do: Cluster.error(:not_found, "the receiver has exited, or has not called Messages.listen/1")
  def error(:timeout), do: Cluster.error(:timeout, "the server has not replied in time")
  def error(:exit), do: Cluster.error(:canceled, "the server has exited during the call")
  def error(:unsafe_reply), do: Cluster.error(:unsafe_term, "the call has run, but its reply has a function")
  def error(:reply_too_large), do: Cluster.error(:limit_exceeded, "the call has run, but its reply exceeds 64 MiB")
  def error(_other), do: Cluster.error(:unsafe_term, "the receiver does not allow functions, or cannot create an atom")

  @doc "Whether the caller of a call may still be waiting. `number` is `nil` if `pid` lives for as long as that."
  @spec waiting?(pid(), integer() | nil) :: boolean()
  def waiting?(pid, nil) when node(pid) == node(), do: Process.alive?(pid)

  def waiting?(pid, nil), do: node(pid) in Node.list(:connected) and may_be_alive?(pid)
  def waiting?(_pid, number), do: Bridge.call(:check_call, [number], bridge: @bridge) != {:ok, [[0]]}

  # A silent node holds the server up once in a while, not once for each of its callers.
  defp may_be_alive?(pid) do
    silent_until = Cache.get({:silent, node(pid)})

    case (silent_until != nil and Cluster.time_left(silent_until) > 0) or
           :rpc.call(node(pid), Process, :alive?, [pid], 500) do
      {:badrpc, :timeout} ->
        _ = Cache.put({:silent, node(pid)}, Cluster.deadline(5_000))
        true

      answer ->
        answer == true
    end
  end

  @spec listen(pid()) :: :ok | Cluster.error()
  def listen(pid), do: Bridge.request(__MODULE__, {:listen, pid})

  @spec listener?(pid()) :: boolean()
  def listener?(pid), do: :ets.member(__MODULE__, pid)

  @spec post(pid(), term(), pos_integer()) :: {:ok, term()} | atom()
  def post(pid, message, max_queue), do: deliver(pid, {:send, message}, max_queue, 0, %{})

  @doc "A call from another BEAM has its `number` in the port program, or in a session a function to run once it is posted."
  @spec deliver(pid(), {:send | :call, term()}, pos_integer(), timeout(), map(), integer() | (() -> term()) | nil) ::
          {:ok, term()} | atom()
  def deliver(pid, {kind, message}, max_queue, timeout, context, number \\ nil) do
    case Process.info(pid, :message_queue_len) do
      nil ->
        :noproc

      {_, length} when length >= max_queue ->
        :full

      _ when kind == :call ->
        call(pid, message, context, Cluster.deadline(timeout), number)

      _ ->
        send(pid, message)
        {:ok, nil}
    end
  end

  defp call(pid, _message, _context, _deadline, _number) when pid == self(), do: :exit

  # As GenServer.call/3, with more in the tag. OTP's behaviours reply to the alias at its head.
  defp call(pid, message, context, deadline, number) do
    {number, posted} = if is_function(number), do: {nil, number}, else: {number, fn -> :ok end}
    monitor = :erlang.monitor(:process, pid, alias: :demonitor)
    send(pid, {:"$gen_call", {self(), [[:alias | monitor], Context, context, deadline, number]}, message})
    posted.()
    outcome = await_reply(monitor, deadline, number)
    Process.demonitor(monitor, [:flush])
    with :timeout <- outcome, do: await_reply(monitor, Cluster.deadline(0), nil)
  end

  # The port program keeps a call until it is answered, even if its caller has gone.
  defp await_reply(monitor, deadline, number) do
    receive do
      {[[:alias | ^monitor] | _], reply} -> {:ok, reply}
      {^monitor, :shed} -> :timeout
      {:DOWN, ^monitor, :process, _pid, _reason} -> :exit
    after
      min(Cluster.time_left(deadline), if(number, do: @check_caller_ms, else: :infinity)) ->
        if Cluster.time_left(deadline) != 0 and waiting?(self(), number),
          do: await_reply(monitor, deadline, number),
          else: :timeout
    end
  end

  # The state has the unexpired credit of each listener: %{pid => %{sender => {messages, expires}}}.
  @impl true
  def init([]) do
    _ = :ets.new(__MODULE__, [:named_table])
    {:ok, %{}}
  end

  @impl true
  def handle_call({:listen, pid}, _from, listeners) do
    server = self()
    opts = [bridge: @bridge, key: :serve, reopen: true, on_event: &send(server, {:request, &1})]

    case Bridge.open(:serve_with_deadlines, [name(Cluster.id())], opts) do
      {:ok, _} ->
        unless Map.has_key?(listeners, pid), do: Process.monitor(pid)
        :ets.insert(__MODULE__, {pid})
        {:reply, :ok, Map.put_new(listeners, pid, %{})}

      error ->
        {:reply, error, listeners}
    end
  end

  @impl true
  def handle_info({:request, [number, <<?B, _::binary>> = batch, _deadline]}, listeners) do
    lost = deliver_batch(batch, {nil, nil}, listeners, %{})
    :ok = Bridge.cast(:answer, [number, if(lost == %{}, do: "", else: :erlang.term_to_binary(lost))], @bridge)
    {:noreply, listeners}
  end

  def handle_info({:request, [number, binary, deadline]}, listeners) do
    with {:ok, {address, {kind, content}, max_queue, timeout}, trailer}
         when is_binary(address) and kind in [:send, :call] and is_integer(max_queue) and
                (timeout in 0..0xFFFFFFFF or timeout == :infinity) <- Term.split(binary),
         pid = Instance.decode_pid(address),
         {:ok, grants} <- Map.fetch(listeners, pid),
         {context, extension} = parse_trailer(kind, trailer),
         true <- extension[:name] == nil or Bridge.holds?(extension.name, pid, digest(extension)) do
      timeout = if deadline == 0, do: timeout, else: min(timeout, max(deadline - System.os_time(:millisecond), 0))
      request = %{number: number, pid: pid, max_queue: max_queue, timeout: timeout, trailer: trailer}
      request = Map.merge(request, %{context: context, extension: extension})
      {:noreply, %{listeners | pid => accept(kind, content, request, grants)}}
    else
      {:ok, {kind, session, argument}, _trailer} when kind == :poll or (kind == :cancel and length(argument) > 0) ->
        ReplyQueue.cast(session, {kind, argument, number})
        {:noreply, listeners}

      false ->
        answer(number, :moved, "")
        {:noreply, listeners}

      :error ->
        answer(number, :noproc, "")
        {:noreply, listeners}

      _malformed ->
        answer(number, :unsafe_term, "")
        {:noreply, listeners}
    end
  end

  def handle_info({:DOWN, _monitor, :process, pid, _reason}, listeners) do
    :ets.delete(__MODULE__, pid)
    {:noreply, Map.delete(listeners, pid)}
  end

  # Messages are delivered here, to keep their order. Each call waits in a process of its own.
  defp accept(:send, message, %{pid: pid, trailer: sender} = request, grants) do
    outcome = post(pid, message, request.max_queue)
    now = Cluster.deadline(0)
    others = Map.filter(grants, fn {holder, {_messages, expires}} -> holder != sender and expires > now end)
    wants_credit? = outcome == {:ok, nil} and byte_size(sender) in 1..64
    credit = if wants_credit?, do: credit(request, others), else: 0
    answer(request.number, outcome, <<credit::32>>)
    if wants_credit?, do: Map.put(others, :binary.copy(sender), {credit, now + 2 * credit_ms()}), else: others
  end

  defp accept(:call, _message, %{timeout: 0} = request, grants) do
    answer(request.number, :timeout, "")
    grants
  end

  defp accept(:call, message, %{extension: %{session: {session, id}}} = request, grants) do
    ReplyQueue.cast(session, {:call, id, &run_call(message, request, &1), request.number})
    grants
  end

  defp accept(:call, message, request, grants) do
    if request.extension != nil and Counters.add(:open_calls, 0) >= @open_calls_max do
      answer(request.number, :needs_session, "")
    else
      Counters.add(:open_calls, 1)

      spawn(fn ->
        reply = run_call(message, request, request.number)
        Counters.add(:open_calls, -1)
        Bridge.cast(:answer, [request.number, reply], @bridge)
      end)
    end

    grants
  end

  defp run_call(message, request, number) do
    outcome = deliver(request.pid, {:call, message}, request.max_queue, request.timeout, request.context, number)

    case if(request.extension, do: Term.encode(outcome), else: Term.encode(outcome, %{})) do
      {:ok, binary} ->
        binary

      {:ok, binary, atoms} ->
        names = :erlang.term_to_binary(for atom <- Map.keys(atoms), do: Atom.to_string(atom))
        [binary, names, <<byte_size(names)::32>>]

      {:error, _} ->
        :erlang.term_to_binary(:unsafe_reply)
    end
  end

  # Senders get equal shares, and a part of the room is left for those that have no credit yet.
  defp credit(request, others) do
    {_, length} = Process.info(request.pid, :message_queue_len) || {nil, request.max_queue}
    room = request.max_queue - length - Enum.sum(for {_sender, {messages, _expires}} <- others, do: messages)
    div(min(room, div(request.max_queue, map_size(others) + 1)) * 3, 4) |> min(@credit_max) |> max(0)
  end

  defp deliver_batch("", _receiver, _listeners, lost), do: lost

  defp deliver_batch(
         <<?B, id::64, n::16, address::binary-size(n), size::32, binary::binary-size(size), rest::binary>>,
         receiver,
         listeners,
         lost
       ) do
    receiver = if elem(receiver, 0) == address, do: receiver, else: {address, listener(address, listeners)}

    # The copy keeps a message's binaries from holding the whole batch in memory.
    with {_address, pid} when pid != nil and not is_map_key(lost, id) <- receiver,
         {:ok, message} <- Term.accept(:binary.copy(binary)) do
      send(pid, message)
      deliver_batch(rest, receiver, listeners, lost)
    else
      failure ->
        first = {1, reason(failure)}
        deliver_batch(rest, receiver, listeners, Map.update(lost, id, first, &put_elem(&1, 0, elem(&1, 0) + 1)))
    end
  end

  defp deliver_batch(_malformed, _receiver, _listeners, _lost), do: :unsafe_term

  defp reason({:error, _undecodable}), do: :unsafe_term
  defp reason({_address, _no_listener}), do: :noproc

  defp listener(address, listeners) do
    pid = Instance.decode_pid(address)
    if is_map_key(listeners, pid) and Process.alive?(pid), do: pid
  end

  defp parse_trailer(:send, @no_sender <> extension), do: {%{}, extension(extension)}

  # An entry of the context that this BEAM refuses is left out, instead of failing the call.
  defp parse_trailer(kind, trailer) do
    case kind == :call and trailer != "" and Term.split(trailer) do
      {:ok, entries, rest} when length(entries) >= 0 ->
        {for(entry <- entries, {:ok, {_key, _value} = pair} <- [Term.accept(entry)], into: %{}, do: pair),
         extension(rest)}

      _ ->
        {%{}, nil}
    end
  end

  defp digest(%{digest: digest}) when is_binary(digest), do: digest
  defp digest(_extension), do: nil

  defp extension(binary) do
    case Term.accept(binary) do
      {:ok, %{} = extension} -> Map.take(extension, [:name, :digest, :session])
      _ -> nil
    end
  end

  @spec answer(integer(), term(), binary()) :: :ok
  def answer(number, outcome, trailer),
    do: :ok = Bridge.cast(:answer, [number, [:erlang.term_to_binary(outcome), trailer]], @bridge)
end
