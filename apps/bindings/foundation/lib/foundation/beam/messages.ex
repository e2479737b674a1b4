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
  alias Foundation.Cluster.{Bridge, Inbox, Instance, Term}

  @type destination :: pid() | Instance.t() | {:service | :global, Cluster.name()}

  @retry_max_ms 50
  @connect_ms 5_000
  @busy_link_ms 1_000

  @doc "Lets other BEAMs send to a local process, until it exits."
  @spec listen(pid()) :: :ok | Cluster.error()
  def listen(pid \\ self()) when node(pid) == node(), do: Inbox.listen(pid)

  @doc """
  Returns once the message is in the receiver's mailbox. While that holds `:max_queue` (1000) messages it waits, and
  after `:timeout` (5000 ms) the error is `:backpressure`.
  """
  @spec send_optimized(destination(), term(), keyword()) :: :ok | Cluster.error()
  def send_optimized(destination, message, opts \\ []) do
    send_with_backpressure(destination, message, Keyword.put_new(opts, :strategy, :queue))
  end

  @doc """
  Like `send_optimized/3`, with a `:strategy` for a full mailbox: `:drop` (the default) returns `:backpressure` at once,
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
        with {:ok, _} <- request(destination, {:send, message}, strategy, opts), do: :ok

      _other ->
        Cluster.error(:invalid_argument, "strategy must be :drop, :queue or {:redirect, destination}")
    end
  end

  @doc "Like `GenServer.call/3`, with the options of `send_optimized/3`. The error is `:canceled` if the server exits."
  @spec call(destination(), term(), keyword()) :: {:ok, term()} | Cluster.error()
  def call(destination, request, opts \\ []), do: request(destination, {:call, request}, :queue, opts)

  defp request(destination, action, strategy, opts) do
    with :ok <- Cluster.check_options(opts, [:timeout, :max_queue]),
         deadline = Cluster.deadline(Keyword.get(opts, :timeout, 5_000)),
         look_up = fn -> resolve(destination, timeout: Cluster.time_left(deadline)) end,
         {:ok, target} <- retry(look_up, &no_leader?/1, connect_deadline(deadline)) do
      attempt = fn -> attempt(target, action, Keyword.get(opts, :max_queue, 1_000), Cluster.time_left(deadline)) end
      result(with_strategy(strategy, fn -> when_connected(attempt, deadline) end, deadline))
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

  defp attempt(pid, action, max_queue, timeout) when is_pid(pid), do: Inbox.deliver(pid, action, max_queue, timeout)

  defp attempt({beam, address}, action, max_queue, timeout) do
    with {:ok, binary} <- Term.encode({address, action, max_queue, timeout}),
         {:ok, [[answer]]} <- exchange([Inbox.name(beam), binary], bridge: Inbox.Bridge, timeout: timeout),
         {:ok, outcome} <- Term.decode(answer) do
      outcome
    else
      {:ok, [["unconnected", reason]]} -> {:unconnected, reason}
      failure -> failure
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

  defp resolve(pid, _opts) when is_pid(pid) and node(pid) == node(), do: {:ok, pid}

  defp resolve(pid, opts) when is_pid(pid) do
    with {:ok, beams} <- Foundation.Distributed.Discovery.beams(opts) do
      case Enum.find(Enum.reverse(beams), &(&1.node == node(pid))) do
        nil -> Cluster.error(:not_found, "the node #{node(pid)} has not joined the cluster")
        %{beam: beam} -> {:ok, {beam, Instance.encode_pid(pid)}}
      end
    end
  end

  defp resolve(%Instance{beam: nil, name: name}, _opts),
    do: Cluster.error(:not_found, "#{name} is not an Erlang process")

  defp resolve(%Instance{pid: pid}, _opts) when node(pid) == node(), do: {:ok, pid}
  defp resolve(%Instance{} = to, _opts), do: {:ok, {to.beam, Instance.address(to)}}

  defp resolve({:service, name}, opts) do
    with {:ok, to} <- Cluster.ServiceMesh.route(name, [], opts), do: resolve(to, opts)
  end

  defp resolve({:global, name}, opts) do
    with {:ok, to} <- Cluster.ProcessRegistry.lookup_instance(name, opts), do: resolve(to, opts)
  end

  defp resolve(other, _opts) do
    text = "a destination is a pid, an instance, {:service, name} or {:global, name}, got #{inspect(other)}"
    Cluster.error(:invalid_argument, text)
  end
end
