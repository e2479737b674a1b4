# SPDX-License-Identifier: Apache-2.0
defmodule Foundation.Cluster.Pipeline do
  @moduledoc false
  # Messages that are sent without waiting for their confirmation, on credit from the receiver's BEAM. The sender writes
  # each to the port program (c_src/batch.c), which keeps the order of all senders and outlives a halt of this BEAM.
  #
  # A sender has a pipeline for each target in its process dictionary. Until the port program has reported a message, it
  # counts in the table of this module's name, as {id, count, sender, destination, target}. A loss waits for its sender in
  # the other table, as {{sender, id}, count, destination, target, error}.
  use Agent
  require Logger
  alias Foundation.Cluster
  alias Foundation.Cluster.{Bridge, Inbox, Term}

  @enforce_keys [:streak, :atomics, :atoms]
  defstruct @enforce_keys ++ [:destination, :opts, :expires, :port, :row, :command, :header]

  @bridge Inbox.Bridge
  @losses __MODULE__.Losses
  @burst_messages 16
  @pause_ms 10
  @bytes_per_credit 1_024
  @message_max_bytes 65_536
  @atoms_max 1_024
  @pipelines_max 64
  # Positions in `atomics`.
  @credit 1
  @last_send_ms 2

  @opaque t :: %__MODULE__{}

  @spec start_link(term()) :: Agent.on_start()
  def start_link(_arg) do
    create = fn -> for name <- [__MODULE__, @losses], do: :ets.new(name, [:named_table, :public, :ordered_set]) end
    Agent.start_link(create, name: __MODULE__)
  end

  @doc "Counts a confirmed message, and takes back the caller's credit for the target."
  @spec next(Inbox.target()) :: t()
  def next(target) do
    now = Cluster.deadline(0)

    case all() do
      %{^target => %{atomics: atomics, atoms: atoms} = pipeline} ->
        :atomics.put(atomics, @credit, 0)
        streak = if now - :atomics.get(atomics, @last_send_ms) < @pause_ms, do: pipeline.streak + 1, else: 1
        %__MODULE__{streak: streak, atomics: atomics, atoms: if(map_size(atoms) < @atoms_max, do: atoms, else: %{})}

      _ ->
        %__MODULE__{streak: 1, atomics: :atomics.new(2, []), atoms: %{}}
    end
  end

  @spec burst?(t()) :: boolean()
  def burst?(pipeline), do: pipeline.streak >= @burst_messages

  @doc "Stores the result of `next/1` once its message is confirmed, with the credit that came with the confirmation."
  @spec confirmed(t(), Inbox.target(), non_neg_integer(), {term(), term(), keyword()}) :: :ok
  def confirmed(pipeline, target, credit, {destination, message, opts}) do
    pipeline =
      with true <- credit > 0,
           {:ok, _binary, atoms} <- Term.encode(message, pipeline.atoms),
           port when is_port(port) <- watch() do
        :atomics.put(pipeline.atomics, @credit, credit)
        open(%{pipeline | atoms: atoms, port: port, destination: destination, opts: opts}, target)
      else
        _ -> pipeline
      end

    :atomics.put(pipeline.atomics, @last_send_ms, Cluster.deadline(0))
    Process.put(__MODULE__, Map.put(prune(all()), target, pipeline))
    :ok
  end

  defp open(pipeline, {beam, address} = target) do
    id = System.unique_integer([:positive, :monotonic])

    %{
      pipeline
      | expires: Cluster.deadline(Inbox.credit_ms()),
        row: {id, 0, self(), pipeline.destination, target},
        command: Bridge.command(:enqueue, [Inbox.name(beam), id], Keyword.get(pipeline.opts, :timeout, 0)),
        header: Inbox.batch_header(id, address)
    }
  end

  defp watch do
    with owner when is_pid(owner) <- Process.whereis(__MODULE__),
         opts = [bridge: @bridge, owner: owner, key: __MODULE__, on_event: &report/1, on_lost: &lose_all/1],
         {:ok, _} <- Bridge.open(:watch_batches, [], opts),
         do: Bridge.request(@bridge, {:port, __MODULE__})
  end

  @doc """
  False if the message needs a confirmation: the sender has paused or has no credit, the message is large, or the receiver
  may lack one of its atoms.
  """
  @spec push(Inbox.target() | pid(), term(), term(), keyword()) :: boolean()
  def push(target, destination, message, opts) do
    with %{^target => %{destination: ^destination, opts: ^opts, atoms: atoms, atomics: atomics} = pipeline} <- all(),
         now = :erlang.monotonic_time(:millisecond),
         true <- now < pipeline.expires and now - :atomics.get(atomics, @last_send_ms) < @pause_ms,
         {:ok, binary, used} when map_size(used) == map_size(atoms) <- Term.encode(message, atoms),
         size when size <= @message_max_bytes <- byte_size(binary),
         true <- :atomics.sub_get(atomics, @credit, 1 + div(size, @bytes_per_credit)) >= 0 do
      :atomics.put(atomics, @last_send_ms, now)
      write(pipeline, binary)
    else
      _ -> false
    end
  end

  defp write(%{row: row, header: header} = pipeline, binary) do
    size = byte_size(binary)
    :ets.update_counter(__MODULE__, elem(row, 0), 1, row)
    frame = [pipeline.command, <<byte_size(header) + 4 + size::32>>, header, <<size::32>>, binary, 0]
    :erlang.port_command(pipeline.port, frame, [:nosuspend]) or withdraw(row)
  rescue
    # The port program or the application has stopped.
    ArgumentError -> withdraw(row)
  end

  defp withdraw(row) do
    settle(elem(row, 0), 1)
    false
  end

  @doc """
  Lets the messages that this BEAM has accepted arrive before one to `target`. Returns an error if they do not, or if the
  caller has lost messages to that destination or target.
  """
  @spec await(term(), Inbox.target(), integer() | :infinity) :: :ok | Cluster.error()
  def await(destination, {beam, _address} = target, deadline) do
    with :ok <- if(empty?(__MODULE__), do: :ok, else: await_batches(Inbox.name(beam), Cluster.time_left(deadline))),
         do: take_loss(&(&1 == destination or &2 == target))
  end

  @doc "Returns a loss of the caller's messages to this destination, once."
  @spec check(term()) :: :ok | Cluster.error()
  def check(destination), do: take_loss(fn lost, _target -> lost == destination end)

  @doc "Runs before any other cluster-wide call, which must not overtake messages and may change what a name stands for."
  @spec fence() :: :ok
  def fence do
    end_burst()
    _ = await_batches("", 10_000)
    :ok
  end

  @doc "Makes the caller's next message to each target wait for its confirmation."
  @spec end_burst() :: :ok
  def end_burst, do: Enum.each(all(), fn {_target, pipeline} -> :atomics.put(pipeline.atomics, @credit, 0) end)

  @doc "Waits for the messages of all processes, and returns a loss of the caller's."
  @spec flush(timeout()) :: :ok | Cluster.error()
  def flush(timeout) do
    end_burst()
    with :ok <- await_batches("*", timeout), do: take_loss(fn _destination, _target -> true end)
  end

  defp await_batches(name, timeout) do
    if empty?(__MODULE__), do: :ok, else: Bridge.run(:await_batches, [name], bridge: @bridge, timeout: timeout)
  end

  defp all, do: Process.get(__MODULE__, %{})
  defp empty?(table), do: :ets.info(table, :size) in [0, :undefined]

  defp prune(pipelines) when map_size(pipelines) < @pipelines_max, do: pipelines

  defp prune(pipelines) do
    since = Cluster.deadline(0) - @pause_ms
    Map.filter(pipelines, fn {_target, pipeline} -> :atomics.get(pipeline.atomics, @last_send_ms) > since end)
  end

  defp take_loss(wanted?), do: if(empty?(@losses), do: :ok, else: take_own_loss(wanted?))

  defp take_own_loss(wanted?) do
    own = :ets.match_object(@losses, {{self(), :_}, :_, :_, :_, :_})
    taken = for {key, _, to, target, _} <- own, wanted?.(to, target), loss <- :ets.take(@losses, key), do: loss

    with [{_key, _count, _destination, _target, error} | _] <- taken do
      count = taken |> Enum.map(&elem(&1, 1)) |> Enum.sum()
      message = "#{count} earlier messages may be lost: #{error.message}"
      {:error, %{error | message: message, context: Map.put(error.context, :unconfirmed, count)}}
    else
      [] -> :ok
    end
  end

  # The rest runs in the bridge. A loss is stored before its messages stop counting, so that a sender sees one or the other.
  defp report([runs | outcome]) do
    runs = for <<id::native-64, count::native-64 <- runs>>, do: {id, count}
    for {id, count, {:error, error}} <- losses(runs, outcome), do: lose(id, count, error)
    for {id, count} <- runs, do: settle(id, count)
  end

  defp losses(_runs, [""]), do: []
  defp losses(runs, [code, text]), do: for({id, count} <- runs, do: {id, count, Cluster.weft_error(code, text)})

  defp losses(runs, [answer]) do
    case Term.decode(answer) do
      {:ok, %{} = lost} ->
        for {id, {count, reason}} when is_integer(count) <- Map.to_list(lost), do: {id, count, Inbox.error(reason)}

      _ ->
        for {id, count} <- runs, do: {id, count, Inbox.error(:unsafe_term)}
    end
  end

  defp lose_all(error) do
    for {id, count, _sender, _destination, _target} <- rows(), count > 0 do
      lose(id, count, error)
      settle(id, count)
    end
  end

  defp rows, do: if(empty?(__MODULE__), do: [], else: :ets.tab2list(__MODULE__))

  # It is logged, because the sender may never call again.
  defp lose(id, count, error) do
    for {^id, _count, sender, destination, target} <- :ets.lookup(__MODULE__, id) do
      if :ets.update_counter(@losses, {sender, id}, count, {nil, 0, destination, target, error}) == count do
        Logger.error("Foundation: messages to #{inspect(destination)} may be lost: #{error.message}")

        for {{pid, _} = key, _, _, _, _} <- :ets.tab2list(@losses),
            not Process.alive?(pid),
            do: :ets.delete(@losses, key)
      end
    end
  rescue
    ArgumentError -> Logger.error("Foundation: messages may be lost: #{error.message}")
  end

  defp settle(id, count) do
    if :ets.update_counter(__MODULE__, id, {2, -count, 0, 0}) == 0,
      do: :ets.match_delete(__MODULE__, {id, 0, :_, :_, :_})
  rescue
    ArgumentError -> false
  end
end
