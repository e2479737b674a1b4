# SPDX-License-Identifier: Apache-2.0
defmodule Foundation.BEAM.Messages do
  @moduledoc """
  Messages and calls to one process, with flow control.

  A process in another BEAM must have called `listen/1`. It is reached over a direct weft channel, without Erlang
  distribution; on one host, large messages are lent in shared memory. Nothing is delivered twice. After the errors
  `:timeout` and `:cluster_unavailable`, the message may have been delivered.

  With any strategy, a call first waits for the cluster to have a leader, if it must look up a name, and for the link to
  the other BEAM. If either is missing after `:timeout`, or after 5 s if that is `:infinity`, the error is
  `:cluster_unavailable`.
  """
  alias Foundation.Cluster
  alias Foundation.Cluster.{Bridge, Destination, Inbox, Instance, Pipeline, Term}
  alias Foundation.Distributed.Context

  @type destination :: pid() | Instance.t() | {:service | :global, Cluster.name()}

  @timeout_ms 5_000
  @max_queue 1_000
  @retry_max_ms 50
  @connect_ms 5_000
  @busy_link_ms 1_000

  @doc "Lets other BEAMs send to a local process, until it exits."
  @spec listen(pid()) :: :ok | Cluster.error()
  def listen(pid \\ self()) when node(pid) == node(), do: Inbox.listen(pid)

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

    with {:ok, target, _condition} <- picked,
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

  @doc "In `handle_call/3`: the milliseconds for which the caller of `call/3` still waits. `:infinity` for other callers."
  @spec time_left(GenServer.from()) :: timeout()
  def time_left({_pid, [_alias, Context, _context, deadline, _number]}), do: Cluster.time_left(deadline)
  def time_left(_from), do: :infinity

  @doc "In `handle_call/3` or later: false once the caller of `call/3` has timed out or exited. True for other callers."
  @spec caller_waiting?(GenServer.from()) :: boolean()
  def caller_waiting?({pid, [_alias, Context, _context, deadline, number]}),
    do: Cluster.time_left(deadline) != 0 and Inbox.waiting?(pid, number)

  def caller_waiting?(_from), do: true

  # The action {:send, message, options} may begin or continue a burst.
  defp request(destination, picked, action, strategy, opts) do
    with :ok <- Cluster.check_options(opts, [:timeout, :max_queue]), :ok <- Pipeline.check(destination) do
      if tuple_size(action) == 2, do: Pipeline.end_burst()
      deadline = Cluster.deadline(Keyword.get(opts, :timeout, @timeout_ms))
      max_queue = Keyword.get(opts, :max_queue, @max_queue)

      request = %{
        destination: destination,
        action: action,
        strategy: strategy,
        max_queue: max_queue,
        deadline: deadline
      }

      with {:ok, {_beam, _address} = target, condition} <- picked,
           outcome when outcome not in [:moved, :noproc] <- deliver(request, target, condition) do
        result(outcome)
      else
        _ -> look_up_and_deliver(request, picked)
      end
    end
  end

  defp look_up_and_deliver(%{deadline: deadline} = request, picked) do
    look_up = fn -> Destination.resolve(request.destination, picked, timeout: Cluster.time_left(deadline)) end

    with {:ok, target, _condition} <- retry(look_up, &no_leader?/1, connect_deadline(deadline)),
         do: result(deliver(request, target, []))
  end

  defp deliver(%{deadline: deadline} = request, target, condition) do
    with :ok <- if(is_pid(target), do: :ok, else: Pipeline.await(request.destination, target, deadline)) do
      terms = Map.put(request, :condition, condition)
      attempt = fn -> attempt(target, request.action, terms, Cluster.time_left(deadline)) end
      with_strategy(request.strategy, fn -> when_connected(attempt, deadline) end, deadline)
    end
  end

  defp with_strategy(:queue, attempt, deadline), do: retry(attempt, &(&1 == :full or link_busy?(&1)), deadline)

  # A link that is allocating buffers, or reopening after idling, refuses in the same way as a full one.
  defp with_strategy(:drop, attempt, deadline) do
    outcome = attempt.()

    if link_busy?(outcome),
      do: retry(attempt, &link_busy?/1, min(deadline, Cluster.deadline(@busy_link_ms))),
      else: outcome
  end

  defp when_connected(attempt, deadline), do: retry(attempt, &match?({:unconnected, _}, &1), connect_deadline(deadline))

  defp connect_deadline(:infinity), do: Cluster.deadline(@connect_ms)
  defp connect_deadline(deadline), do: deadline

  defp no_leader?(outcome), do: match?({:error, %{context: %{weft_error: "WEFT_ESTALE"}}}, outcome)

  defp link_busy?(outcome), do: match?({:error, %{error_type: :backpressure}}, outcome)

  defp retry(attempt, retry?, deadline, pause \\ 1) do
    outcome = attempt.()

    # An attempt right at the deadline would turn a certain refusal into an uncertain timeout.
    if retry?.(outcome) and Cluster.time_left(deadline) > 2 * pause do
      Process.sleep(pause)
      retry(attempt, retry?, deadline, min(2 * pause, @retry_max_ms))
    else
      outcome
    end
  end

  defp attempt(pid, action, terms, timeout) when is_pid(pid),
    do: Inbox.deliver(pid, {elem(action, 0), elem(action, 1)}, terms.max_queue, timeout, Context.current())

  defp attempt(target, {:call, _} = action, terms, timeout) do
    entries = for entry <- Map.to_list(Context.current()), {:ok, binary} <- [Term.encode(entry)], do: binary
    trailer = if entries == [], do: "", else: :erlang.term_to_binary(entries)
    with {:answer, answer} <- ask(target, action, terms, timeout, trailer), do: decode_reply(answer)
  end

  defp attempt(target, {:send, _} = action, terms, timeout) do
    with {:answer, answer} <- ask(target, action, terms, timeout, ""),
         {:ok, outcome} <- Term.decode(answer),
         do: outcome
  end

  defp attempt(target, {:send, message, opts}, terms, timeout) do
    pipeline = Pipeline.next(target)
    sender = if Pipeline.burst?(pipeline), do: Cluster.id() <> List.to_string(:erlang.pid_to_list(self())), else: ""

    with {:answer, answer} <- ask(target, {:send, message}, terms, timeout, sender),
         {:ok, outcome, trailer} <- Term.split(answer) do
      # A receiver that runs weft 0.2.0 gives no credit.
      credit = if byte_size(trailer) == 4, do: :binary.decode_unsigned(trailer), else: 0
      Pipeline.confirmed(pipeline, target, credit, {terms.destination, message, opts})
      outcome
    end
  end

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

  # The call has run, so the reply's atoms are created if need be. Their names and the size of those end the answer.
  defp decode_reply(answer) do
    with {:error, _} when byte_size(answer) > 4 <- Term.decode(answer),
         size = byte_size(answer) - 4,
         <<body::binary-size(size), names_size::32>> when names_size < size <- answer,
         {:ok, names} <- Term.decode(binary_part(body, size, -names_size)),
         Term.create_atoms(names),
         {:ok, outcome} <- Term.decode(answer) do
      outcome
    else
      {:ok, outcome} -> outcome
      _ -> Cluster.error(:unsafe_term, "the call has run, but its reply has an atom that this BEAM cannot create")
    end
  end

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
