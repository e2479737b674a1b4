# SPDX-License-Identifier: Apache-2.0
defmodule Foundation.Cluster.Pipeline do
  @moduledoc false
  # Messages that are sent without waiting for their confirmation, on credit from the receiver's BEAM. Each grant of
  # credit has a process, which sends what has accumulated as one request, and one request at a time. The sender keeps its
  # pipelines in its process dictionary, and closes one before it sends to that target in any other way.
  require Logger
  alias Foundation.Cluster
  alias Foundation.Cluster.{Inbox, Term}

  @enforce_keys [:pid, :counters, :expires, :max_queue, :atoms]
  defstruct @enforce_keys

  @supervisor __MODULE__.Supervisor
  @bytes_per_credit 4_096
  @message_max_bytes 65_536
  @atoms_max 1_024
  @pipelines_max 64
  # Positions in `counters`.
  @credit 1
  @unconfirmed 2

  @type atoms :: %{atom() => true}

  @spec child_spec(term()) :: Supervisor.child_spec()
  def child_spec(_arg), do: Task.Supervisor.child_spec(name: @supervisor)

  @doc "`atoms` are those that the receiver has. `transmit` sends a list of encoded messages."
  @spec open(Inbox.target(), pos_integer(), pos_integer(), atoms(), ([binary()] -> :ok | Cluster.error())) :: :ok
  def open(target, credit, max_queue, atoms, transmit) do
    {owner, counters} = {self(), :atomics.new(2, [])}
    :atomics.put(counters, @credit, credit)

    {:ok, pid} =
      Task.Supervisor.start_child(@supervisor, fn -> run(Process.monitor(owner), counters, transmit, :ok) end)

    expires = Cluster.deadline(Inbox.credit_ms())
    pipeline = %__MODULE__{pid: pid, counters: counters, expires: expires, max_queue: max_queue, atoms: atoms}
    Process.put(__MODULE__, Map.put(prune(all()), target, pipeline))
    :ok
  catch
    :exit, _application_stopped -> :ok
  end

  @doc "False if the message needs a confirmation: there is no credit, it is large, or the receiver may lack an atom."
  @spec push(Inbox.target() | pid(), term(), pos_integer(), integer()) :: boolean()
  def push(target, message, max_queue, now) do
    with %{^target => %{max_queue: ^max_queue, expires: expires, atoms: atoms} = pipeline} when now < expires <- all(),
         {:ok, binary, used} when map_size(used) == map_size(atoms) <- Term.encode(message, atoms),
         size when size <= @message_max_bytes <- byte_size(binary),
         true <- :atomics.sub_get(pipeline.counters, @credit, 1 + div(size, @bytes_per_credit)) >= 0 do
      :atomics.add(pipeline.counters, @unconfirmed, 1)
      send(pipeline.pid, binary)
      true
    else
      _ -> false
    end
  end

  @doc "Waits until the target has all messages, and returns the atoms that it is known to have."
  @spec close(Inbox.target() | pid(), integer() | :infinity) :: {:ok, atoms()} | Cluster.error()
  def close(target, deadline) do
    with {%__MODULE__{} = pipeline, others} <- Map.pop(all(), target, {:ok, %{}}),
         :atomics.put(pipeline.counters, @credit, 0),
         outcome when outcome != :timeout <- if(idle?(pipeline), do: :ok, else: await(pipeline.pid, deadline)) do
      send(pipeline.pid, :stop)
      Process.put(__MODULE__, others)
      with :ok <- outcome, do: {:ok, if(map_size(pipeline.atoms) < @atoms_max, do: pipeline.atoms, else: %{})}
    else
      :timeout -> Cluster.error(:backpressure, "earlier messages are still under way, so nothing was sent")
      {none, _others} -> none
    end
  end

  @doc "Closes the caller's pipelines."
  @spec close_all(integer() | :infinity) :: :ok | Cluster.error()
  def close_all(deadline), do: Cluster.each(Map.keys(all()), &with({:ok, _atoms} <- close(&1, deadline), do: :ok))

  @doc "Waits for the pipelines of all processes."
  @spec drain(timeout()) :: :ok
  def drain(timeout) do
    deadline = Cluster.deadline(timeout)
    Enum.each(Task.Supervisor.children(@supervisor), &await(&1, deadline))
  catch
    :exit, _not_started -> :ok
  end

  defp all, do: Process.get(__MODULE__, %{})
  defp idle?(pipeline), do: :atomics.get(pipeline.counters, @unconfirmed) == 0

  defp prune(pipelines) when map_size(pipelines) < @pipelines_max, do: pipelines

  defp prune(pipelines) do
    now = Cluster.deadline(0)
    Map.reject(pipelines, fn {_target, it} -> it.expires <= now and idle?(it) and send(it.pid, :stop) end)
  end

  defp await(pid, deadline) do
    GenServer.call(pid, :sync, Cluster.time_left(deadline))
  catch
    :exit, {:timeout, _} -> :timeout
    :exit, _ -> Cluster.error(:cluster_unavailable, "earlier messages may be lost: the application has stopped")
  end

  # After a failure it sends nothing more, so that the receiver sees no gap before the sender has been told.
  defp run(monitor, counters, transmit, outcome) do
    receive do
      binary when is_binary(binary) ->
        batch = gather([binary])
        outcome = with :ok <- outcome, do: confirm(transmit.(batch), length(batch), counters)
        run(monitor, counters, transmit, outcome)

      {:"$gen_call", from, :sync} ->
        GenServer.reply(from, count_loss(outcome, counters))
        run(monitor, counters, transmit, outcome)

      message when message == :stop or elem(message, 1) == monitor ->
        :ok
    end
  end

  defp gather(batch) do
    receive do
      binary when is_binary(binary) -> gather([binary | batch])
    after
      0 -> Enum.reverse(batch)
    end
  end

  defp confirm(:ok, count, counters), do: :atomics.sub(counters, @unconfirmed, count)

  # The sender may never call again.
  defp confirm({:error, error}, _count, counters) do
    :atomics.put(counters, @credit, 0)
    Logger.error("Foundation: messages sent with `confirm: false` may be lost: #{error.message}")
    {:error, error}
  end

  defp count_loss(:ok, _counters), do: :ok

  defp count_loss({:error, error}, counters) do
    count = :atomics.get(counters, @unconfirmed)
    message = "the last #{count} messages to this receiver may be lost: #{error.message}"
    {:error, %{error | message: message, context: Map.put(error.context, :unconfirmed, count)}}
  end
end
