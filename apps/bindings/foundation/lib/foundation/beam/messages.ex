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

  With `confirm: false` a burst is much faster, and `:ok` means only that the message is accepted. After 16 messages to one
  destination, each within 50 ms of the last, it returns as soon as the receiver has room, and reuses a name's lookup for
  50 ms. Order is kept. If such messages are lost, that is logged, and `flush/1` or a later send or call to that receiver
  returns the error instead of sending, with their number as `:unconfirmed` in its context.
  """
  @spec send_optimized(destination(), term(), keyword()) :: :ok | Cluster.error()
  def send_optimized(destination, message, opts \\ [])
  def send_optimized(destination, message, confirm: false), do: send_unconfirmed(destination, message, [])

  def send_optimized(destination, message, opts) do
    case Keyword.pop(opts, :confirm, true) do
      {true, opts} ->
        send_with_backpressure(destination, message, Keyword.put_new(opts, :strategy, :queue))

      {false, opts} ->
        with :ok <- Cluster.check_options(opts, [:timeout, :max_queue]),
             do: send_unconfirmed(destination, message, opts)

      _other ->
        Cluster.check_options(opts)
    end
  end

  defp send_unconfirmed(destination, message, opts) do
    now = :erlang.monotonic_time(:millisecond)
    cached = Destination.cached(destination, now)

    with {:ok, target} <- cached,
         true <- Pipeline.push(target, message, Keyword.get(opts, :max_queue, @max_queue), now) do
      :ok
    else
      _ -> with {:ok, _} <- request(destination, cached, {:send, message}, :queue, opts), do: :ok
    end
  end

  @doc "Waits up to `:timeout` (5000 ms) until all that the caller has sent is in its receivers' mailboxes."
  @spec flush(keyword()) :: :ok | Cluster.error()
  def flush(opts \\ []) do
    with :ok <- Cluster.check_options(opts, [:timeout]),
         do: Pipeline.close_all(Cluster.deadline(Keyword.get(opts, :timeout, @timeout_ms)))
  end

  @doc """
  Sends a message and waits until it is in the mailbox, with a `:strategy` for a full mailbox: `:drop` (the default) returns `:backpressure` at once,
  `:queue` waits, and `{:redirect, destination}` tries another receiver. If the link to the receiver's BEAM is full,
  `:drop` and `:redirect` give it 1 s to clear.
  """
  @spec send_with_backpressure(destination(), term(), keyword()) :: :ok | Cluster.error()
  def send_with_backpressure(destination, message, opts \\ []) do
    case Keyword.pop(opts, :strategy, :drop) do
      {{:redirect, other}, opts} ->
        with {:error, %{error_type: :backpressure}} <- send_with_backpressure(destination, message, opts),
             do: send_with_backpressure(other, message, opts)

      {strategy, opts} when strategy in [:drop, :queue] ->
        with {:ok, _} <- request(destination, nil, {:send, message}, strategy, opts), do: :ok

      _other ->
        Cluster.error(:invalid_argument, "strategy must be :drop, :queue or {:redirect, destination}")
    end
  end

  @doc """
  Like `GenServer.call/3`, with `:timeout` and `:max_queue` as for `send_optimized/3`. The error is `:canceled` if the
  server exits. The server gets the caller's context by `Foundation.Distributed.Context.with_caller/2`.
  """
  @spec call(destination(), term(), keyword()) :: {:ok, term()} | Cluster.error()
  def call(destination, request, opts \\ []) do
    # A name may have passed to another process since the last call.
    cached = if is_pid(destination), do: Destination.cached(destination, Cluster.deadline(0))
    request(destination, cached, {:call, request}, :queue, opts)
  end

  @doc "In `handle_call/3`: the milliseconds for which the caller of `call/3` still waits. `:infinity` for other callers."
  @spec time_left(GenServer.from()) :: timeout()
  def time_left({_pid, [_alias, Context, _context, deadline]}), do: Cluster.time_left(deadline)
  def time_left(_from), do: :infinity

  defp request(destination, cached, action, strategy, opts) do
    with :ok <- Cluster.check_options(opts, [:timeout, :max_queue]),
         timeout = Keyword.get(opts, :timeout, @timeout_ms),
         deadline = Cluster.deadline(timeout),
         look_up = fn -> Destination.resolve(destination, timeout: Cluster.time_left(deadline)) end,
         {:ok, target} <- cached || retry(look_up, &no_leader?/1, connect_deadline(deadline)),
         {:ok, atoms} <- Pipeline.close(target, deadline) do
      terms = %{max_queue: Keyword.get(opts, :max_queue, @max_queue), timeout: timeout, atoms: cached && atoms}
      attempt = fn -> attempt(target, action, terms, Cluster.time_left(deadline)) end

      case with_strategy(strategy, fn -> when_connected(attempt, deadline) end, deadline) do
        :noproc when cached != nil ->
          Destination.forget(destination)
          request(destination, nil, action, strategy, Keyword.put(opts, :timeout, Cluster.time_left(deadline)))

        outcome ->
          result(outcome)
      end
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
    do: Inbox.deliver(pid, action, terms.max_queue, timeout, Context.current())

  defp attempt(target, {:call, _} = action, terms, timeout) do
    entries = for entry <- Map.to_list(Context.current()), {:ok, binary} <- [Term.encode(entry)], do: binary
    trailer = if entries == [], do: "", else: :erlang.term_to_binary(entries)
    with {:answer, answer} <- ask(target, action, terms, timeout, trailer), do: decode_reply(answer)
  end

  # `atoms` is nil outside a burst, and then the sender asks for no credit.
  defp attempt(target, {:send, message} = action, terms, timeout) do
    sender = if terms.atoms, do: sender_id(), else: ""

    with {:answer, answer} <- ask(target, action, terms, timeout, sender),
         {:ok, outcome, trailer} <- Term.split(answer) do
      with <<credit::32>> when credit > 0 <- trailer,
           {:ok, _binary, atoms} <- Term.encode(message, terms.atoms),
           do: Pipeline.open(target, credit, terms.max_queue, atoms, &send_batch(target, &1, terms, sender))

      outcome
    end
  end

  defp sender_id, do: Cluster.id() <> List.to_string(:erlang.pid_to_list(self()))

  # No caller waits for a batch, so a short timeout would only lose it.
  defp send_batch(target, binaries, terms, sender) do
    deadline = Cluster.deadline(max(terms.timeout, @timeout_ms))

    attempt = fn ->
      with {:answer, answer} <- ask(target, {:batch, binaries}, terms, Cluster.time_left(deadline), sender),
           {:ok, outcome} <- Term.decode(answer),
           do: outcome
    end

    with {:ok, nil} <- result(with_strategy(:queue, fn -> when_connected(attempt, deadline) end, deadline)), do: :ok
  end

  defp ask({beam, address}, action, terms, timeout, trailer) do
    with {:ok, binary} <- Term.encode({address, action, terms.max_queue, timeout}) do
      case exchange([Inbox.name(beam), [binary, trailer]], bridge: Inbox.Bridge, timeout: timeout) do
        {:ok, [[answer]]} -> {:answer, answer}
        {:ok, [["unconnected", reason]]} -> {:unconnected, reason}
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
  defp exchange(args, opts) do
    with {:error, %{error_type: :not_found}} <- Bridge.call(:request, args, opts),
         :ok <- Bridge.run(:sync, [], opts),
         {:error, %{error_type: :not_found}} <- Bridge.call(:request, args, opts),
         do: :noproc
  end

  defp result({tag, _} = result) when tag in [:ok, :error], do: result
  defp result({:unconnected, reason}), do: Cluster.error(:cluster_unavailable, "nothing was sent: #{reason}")
  defp result(:full), do: Cluster.error(:backpressure, "the receiver's mailbox is full, so nothing was sent")
  defp result(:noproc), do: Cluster.error(:not_found, "the receiver has exited, or has not called Messages.listen/1")
  defp result(:timeout), do: Cluster.error(:timeout, "the server has not replied in time")
  defp result(:exit), do: Cluster.error(:canceled, "the server has exited during the call")
  defp result(_other), do: Cluster.error(:unsafe_term, "the receiver lacks an atom, or has replied with a function")
end
