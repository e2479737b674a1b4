# SPDX-License-Identifier: Apache-2.0
defmodule Foundation.BEAM.Messages do
  @moduledoc """
  Messages and calls to one process, with flow control.

  A process in another BEAM must have called `listen/1`. It is reached over Erlang distribution if that connects the
  two BEAMs, and otherwise over a direct weft channel. Nothing is delivered twice. After the errors
  `:timeout` and `:cluster_unavailable`, the message may have been delivered.

  With any strategy, a call first waits for the cluster to have a leader, if it must look up a name, and for the link to
  the other BEAM. If either is missing after `:timeout`, or after 5 s if that is `:infinity`, the error is
  `:cluster_unavailable`.
  """
  alias Foundation.Cluster
  alias Foundation.Cluster.{Bridge, Destination, Inbox, Instance, Peer, Pipeline, Relay, ReplyPoller, Retry, Term}
  alias Foundation.Distributed.Context

  @type destination :: pid() | Instance.t() | {:service | :global, term()} | {:via, module(), term()}

  @timeout_ms 5_000
  @max_queue 1_000
  @connect_ms 5_000
  @busy_link_ms 1_000

  @doc "Lets other BEAMs send to a local process, until it exits."
  @spec listen(pid()) :: :ok | Cluster.error()
  def listen(pid \\ self()) when node(pid) == node(), do: with(:ok <- join(), do: Inbox.listen(pid))

  # Others find the BEAM of a pid in the list of those that have joined, which the main bridge's first request adds it to.
  defp join, do: if(Bridge.joined?(), do: :ok, else: Bridge.run(:sync, []))

  @doc """
  Returns once the message is in the receiver's mailbox. While that holds `:max_queue` (1000) messages it waits, and
  after `:timeout` (5000 ms) the error is `:backpressure`.

  `confirm: false` allows bursts, in which `:ok` means only that the message is accepted.
  `config :foundation, confirm_sends: false` makes that the default.

  A burst begins after 16 confirmed messages to one process in another BEAM, each within 10 ms of the last. The call then
  returns once the port program has a message for which the mailbox has room. At least every 50 ms one message is confirmed
  again. This BEAM's later messages and cluster-wide calls wait for a burst, and a halt does not cut it short.

  If messages of a burst may be lost, that is logged, and `flush/1` or a later send or call to that destination returns the
  error instead of sending, with their number as `:unconfirmed` in its context.
  """
  @spec send_optimized(destination(), term(), keyword()) :: :ok | Cluster.error()
  def send_optimized(destination, message, opts \\ []) do
    picked = Destination.cached(destination)

    with {:ok, target, _lookup} <- picked,
         true <- Pipeline.push(target, destination, message, opts) do
      :ok
    else
      _ -> send_confirmed(destination, picked, message, opts)
    end
  end

  defp send_confirmed(destination, picked, message, opts) do
    case Keyword.pop(opts, :confirm, Application.get_env(:foundation, :confirm_sends, true)) do
      {confirm, _opts} when not is_boolean(confirm) ->
        Cluster.check_options(confirm: confirm)

      {confirm, rest} ->
        if Keyword.get(rest, :strategy, :queue) == :queue do
          action = if confirm, do: {:send, message}, else: {:send, message, opts}
          with {:ok, _} <- request(destination, picked, action, :queue, Keyword.delete(rest, :strategy)), do: :ok
        else
          send_with_strategy(destination, picked, message, rest)
        end
    end
  end

  @doc "Waits up to `:timeout` (5000 ms) until this BEAM's messages are in their mailboxes, and returns a loss of the caller's."
  @spec flush(keyword()) :: :ok | Cluster.error()
  def flush(opts \\ []) do
    with :ok <- Cluster.check_options(opts, [:timeout]), do: Pipeline.flush(Keyword.get(opts, :timeout, @timeout_ms))
  end

  @doc """
  Sends a message and waits until it is in the mailbox, with a `:strategy` for a full mailbox: `:drop` (the default) returns `:backpressure` at once,
  `:queue` waits, and `{:redirect, destination}` tries another receiver. If the link to the receiver's BEAM is full,
  `:drop` and `:redirect` give it 1 s to clear.
  """
  @spec send_with_backpressure(destination(), term(), keyword()) :: :ok | Cluster.error()
  def send_with_backpressure(destination, message, opts \\ []),
    do: send_with_strategy(destination, Destination.cached(destination), message, opts)

  defp send_with_strategy(destination, picked, message, opts) do
    case Keyword.pop(opts, :strategy, :drop) do
      {{:redirect, other}, opts} ->
        with {:error, %{error_type: :backpressure, context: context}} when not is_map_key(context, :unconfirmed) <-
               send_with_strategy(destination, picked, message, opts),
             do: send_with_backpressure(other, message, opts)

      {strategy, opts} when strategy in [:drop, :queue] ->
        with {:ok, _} <- request(destination, picked, {:send, message}, strategy, opts), do: :ok

      _other ->
        Cluster.error(:invalid_argument, "strategy must be :drop, :queue or {:redirect, destination}")
    end
  end

  @doc """
  Like `GenServer.call/3`, with `:timeout` and `:max_queue` as for `send_optimized/3`. The error is `:canceled` if the
  server exits. The server gets the caller's context by `Foundation.Distributed.Context.with_caller/2`.
  """
  @spec call(destination(), term(), keyword()) :: {:ok, term()} | Cluster.error()
  def call(destination, request, opts \\ []),
    do: request(destination, Destination.cached(destination), {:call, request}, :queue, opts)

  # As call/3, to another BEAM. It runs `notify` once the request is in the mailbox, which only a session reports.
  @doc false
  @spec call_and_notify(Instance.t(), term(), (() -> term()), keyword()) :: {:ok, term()} | Cluster.error()
  def call_and_notify(instance, request, notify, opts),
    do: request(instance, nil, {:call, request}, :queue, opts, notify)

  @doc "In `handle_call/3`: the milliseconds for which the caller of `call/3` still waits. `:infinity` for other callers."
  @spec time_left(GenServer.from()) :: timeout()
  def time_left({_pid, [_alias, Context, _context, deadline, _number]}), do: Cluster.time_left(deadline)
  def time_left(_from), do: :infinity

  @doc "In `handle_call/3` or later: false once the caller of `call/3` has timed out or exited. True for other callers."
  @spec caller_waiting?(GenServer.from()) :: boolean()
  def caller_waiting?({pid, [_alias, Context, _context, deadline, number]}),
    do: Cluster.time_left(deadline) != 0 and Inbox.waiting?(pid, number)

  def caller_waiting?(_from), do: true

  @doc """
  In `handle_call/3`: returns the result of `fun`, unless the call has expired, or the server is overloaded and would
  miss its deadline. Then the caller of `call/3` gets the error `:timeout` at once, and the result is `{:noreply, state}`.
  """
  @spec with_shedding(GenServer.from(), state, (() -> result)) :: result | {:noreply, state}
        when state: term(), result: term()
  def with_shedding(from, state, fun) do
    case {Cluster.Shedder.run(time_left(from), fun), from} do
      {{:ok, result}, _from} ->
        result

      {:shed, {_pid, [[:alias | reply_to] | _]}} ->
        _ = :erlang.send(reply_to, {reply_to, :shed}, [:noconnect, :nosuspend])
        Foundation.Telemetry.emit_counter([:foundation, :messages, :shed], %{})
        {:noreply, state}
    end
  end

  # The action {:send, message, options} may begin or continue a burst.
  defp request(destination, picked, action, strategy, opts, notify \\ nil) do
    with :ok <- Cluster.check_options(opts, [:timeout, :max_queue]), :ok <- Pipeline.check(destination) do
      if tuple_size(action) == 2, do: Pipeline.end_burst()
      deadline = Cluster.deadline(Keyword.get(opts, :timeout, @timeout_ms))
      max_queue = Keyword.get(opts, :max_queue, @max_queue)

      request = %{
        destination: destination,
        action: action,
        notify: notify,
        strategy: strategy,
        max_queue: max_queue,
        deadline: deadline
      }

      # Each step asks a better source for the target: the last lookup, the local weftd, the leader.
      with stale when stale in [:moved, :noproc] <- deliver_cached(request, picked),
           stale when stale in [:moved, :noproc] <- look_up_and_deliver(request, picked, :check_name),
           :ok <- catch_up(request, stale) do
        look_up_and_deliver(request, picked, :trust_name)
      end
      |> result()
    end
  end

  defp deliver_cached(request, {:ok, {_beam, _address} = target, lookup}),
    do: deliver(request, target, lookup, List.first(lookup.condition), lookup.condition)

  defp deliver_cached(_request, _local_or_none), do: :moved

  defp look_up_and_deliver(%{deadline: deadline} = request, picked, mode) do
    look_up = fn -> Destination.resolve(request.destination, picked, timeout: Cluster.time_left(deadline)) end

    with {:ok, target, lookup} <- Retry.run(look_up, &Retry.no_leader?/1, connect_deadline(deadline)),
         do: deliver(request, target, lookup, if(lookup && mode == :check_name, do: List.first(lookup.condition)), [])
  end

  defp catch_up(%{destination: destination} = request, stale) do
    if is_tuple(destination) or (is_pid(destination) and node(destination) not in Node.list([:this, :connected])) do
      deadline = connect_deadline(request.deadline)
      Retry.run(fn -> Instance.sync(deadline) end, &Retry.no_leader?/1, deadline)
    else
      stale
    end
  end

  defp deliver(%{deadline: deadline} = request, target, lookup, name, condition) do
    with :ok <- if(is_pid(target), do: :ok, else: Pipeline.await(request.destination, target, deadline)) do
      terms = Map.merge(request, %{name: name, digest: lookup[:digest], condition: condition})

      with_strategy(
        request.strategy,
        fn -> when_connected(fn -> route(target, lookup, terms) end, deadline) end,
        deadline
      )
    end
  end

  defp route(target, lookup, %{action: action, deadline: deadline} = terms) do
    pid = lookup[:pids][target]
    peer = unless terms.notify, do: Peer.of(pid, deadline)

    cond do
      # Only the port program delivers a burst after a halt, and reports its losses.
      peer == nil or (tuple_size(action) == 3 and match?({:ok, _}, Term.encode(elem(action, 1)))) ->
        attempt(target, action, terms, Cluster.time_left(deadline))

      terms.condition == [] or Destination.fresh?(lookup) ->
        Relay.deliver(peer, pid, {elem(action, 0), elem(action, 1)}, terms)

      true ->
        :moved
    end
  end

  defp with_strategy(:queue, attempt, deadline),
    do: Retry.run(attempt, &(&1 == :full or Retry.link_busy?(&1)), deadline)

  # A link that is allocating buffers, or reopening after idling, refuses in the same way as a full one.
  defp with_strategy(:drop, attempt, deadline) do
    outcome = attempt.()

    if Retry.link_busy?(outcome),
      do: Retry.run(attempt, &Retry.link_busy?/1, min(deadline, Cluster.deadline(@busy_link_ms))),
      else: outcome
  end

  defp when_connected(attempt, deadline),
    do: Retry.run(attempt, &match?({:unconnected, _}, &1), connect_deadline(deadline))

  defp connect_deadline(:infinity), do: Cluster.deadline(@connect_ms)
  defp connect_deadline(deadline), do: deadline

  defp attempt(pid, action, terms, timeout) when is_pid(pid) do
    if terms.name == nil or Bridge.holds?(terms.name, pid, terms.digest),
      do: Inbox.deliver(pid, {elem(action, 0), elem(action, 1)}, terms.max_queue, timeout, Context.current()),
      else: :moved
  end

  defp attempt({beam, _address} = target, {kind, _content} = action, terms, _timeout) do
    submit = fn session ->
      trailer = Inbox.trailer(kind, Context.current(), Map.put(name_to_check(terms), :session, session))
      outcome = decode_answer(ask(target, action, terms, Cluster.time_left(terms.deadline), trailer))
      if outcome == :queued and terms.notify != nil, do: terms.notify.()
      outcome
    end

    with :needs_session <- if(terms.notify, do: :needs_session, else: submit.(nil)),
         do: decode_answer(ReplyPoller.call(beam, terms.deadline, submit))
  end

  defp attempt(target, {:send, message, opts}, terms, timeout) do
    pipeline = Pipeline.next(target)

    sender =
      if Pipeline.burst?(pipeline),
        do: Cluster.id() <> List.to_string(:erlang.pid_to_list(self())),
        else: Inbox.trailer(:send, %{}, name_to_check(terms))

    with {:answer, answer} <- ask(target, {:send, message}, terms, timeout, sender),
         {:ok, outcome, trailer} <- Term.split(answer) do
      # A receiver that runs weft 0.2.0 gives no credit.
      credit = if byte_size(trailer) == 4, do: :binary.decode_unsigned(trailer), else: 0
      Pipeline.confirmed(pipeline, target, credit, {terms.destination, message, opts})
      outcome
    end
  end

  defp name_to_check(%{digest: nil, name: name}), do: %{name: name}
  defp name_to_check(terms), do: Map.take(terms, [:name, :digest])

  defp ask({beam, address}, action, terms, timeout, trailer) do
    with {:ok, binary} <- Term.encode({address, action, terms.max_queue, timeout}) do
      operation = if terms.condition == [], do: :request, else: :request_if
      opts = [bridge: Inbox.Bridge, timeout: timeout, cancel: elem(action, 0) == :call]

      case exchange(operation, [Inbox.name(beam), [binary, trailer] | terms.condition], opts) do
        {:ok, [[answer]]} -> {:answer, answer}
        {:ok, [["unconnected", reason]]} -> {:unconnected, reason}
        {:ok, [["moved", _name]]} -> :moved
        failure -> failure
      end
    end
  end

  defp decode_answer({:answer, answer}) do
    case Term.accept(answer) do
      {:ok, outcome} ->
        outcome

      _ ->
        Cluster.error(:unsafe_term, "the call has run, but its reply has a function or an atom that this BEAM refuses")
    end
  end

  defp decode_answer(failure), do: failure

  # This host may not have heard yet that the other BEAM listens.
  defp exchange(operation, args, opts) do
    with {:error, %{error_type: :not_found}} <- Bridge.call(operation, args, opts),
         :ok <- Bridge.run(:sync, [], Keyword.delete(opts, :cancel)),
         {:error, %{error_type: :not_found}} <- Bridge.call(operation, args, opts),
         do: :noproc
  end

  defp result({tag, _} = result) when tag in [:ok, :error], do: result
  defp result({:unconnected, reason}), do: Cluster.error(:cluster_unavailable, "nothing was sent: #{reason}")
  defp result(outcome), do: Inbox.error(outcome)
end
