# SPDX-License-Identifier: Apache-2.0
defmodule Foundation.Cluster.Inbox do
  @moduledoc false
  # The receiving side of Foundation.BEAM.Messages. Only listeners are reachable: a message to a system process could
  # run any code.
  #
  # A request is {address, {:send | :call | :batch, content}, max_queue, timeout}. Its trailer (see Term.split/1) is the
  # id of a sender that wants credit, or the entries of a caller's context. The trailer of an answer is the credit, or the
  # names of the atoms in a reply.
  use GenServer
  alias Foundation.Cluster
  alias Foundation.Cluster.{Bridge, Instance, Term}
  alias Foundation.Distributed.Context

  @dialyzer :no_improper_lists
  @bridge __MODULE__.Bridge
  @credit_max 4_096

  @typedoc "A BEAM's id, and the address of a process there."
  @type target :: {String.t(), String.t()}

  @doc "How long credit lasts."
  @spec credit_ms() :: pos_integer()
  def credit_ms, do: 50

  @spec name(String.t()) :: String.t()
  def name(beam), do: Cluster.registry_name("cluster", "inbox-#{beam}")

  @spec listen(pid()) :: :ok | Cluster.error()
  def listen(pid), do: Bridge.request(__MODULE__, {:listen, pid})

  @spec deliver(pid(), {:send | :call, term()}, pos_integer(), timeout(), map()) :: {:ok, term()} | atom()
  def deliver(pid, {kind, message}, max_queue, timeout, context) do
    case Process.info(pid, :message_queue_len) do
      nil ->
        :noproc

      {_, length} when length >= max_queue ->
        :full

      _ when kind == :call ->
        call(pid, message, timeout, context)

      _ ->
        send(pid, message)
        {:ok, nil}
    end
  end

  defp call(pid, _message, _timeout, _context) when pid == self(), do: :exit

  # As GenServer.call/3, with more in the tag. OTP's behaviours reply to the alias at its head.
  defp call(pid, message, timeout, context) do
    monitor = :erlang.monitor(:process, pid, alias: :demonitor)
    send(pid, {:"$gen_call", {self(), [[:alias | monitor], Context, context, Cluster.deadline(timeout)]}, message})
    with :timeout <- await_reply(monitor, timeout), do: await_reply(monitor, 0)
  end

  defp await_reply(monitor, timeout) do
    outcome =
      receive do
        {[[:alias | ^monitor] | _], reply} -> {:ok, reply}
        {:DOWN, ^monitor, :process, _pid, _reason} -> :exit
      after
        timeout -> :timeout
      end

    Process.demonitor(monitor, [:flush])
    outcome
  end

  # The state has the unexpired credit of each listener: %{pid => %{sender => {messages, expires}}}.
  @impl true
  def init([]), do: {:ok, %{}}

  @impl true
  def handle_call({:listen, pid}, _from, listeners) do
    server = self()
    opts = [bridge: @bridge, key: :serve, reopen: true, on_event: &send(server, {:request, &1})]

    case Bridge.open(:serve, [name(Cluster.id())], opts) do
      {:ok, _} ->
        unless Map.has_key?(listeners, pid), do: Process.monitor(pid)
        {:reply, :ok, Map.put_new(listeners, pid, %{})}

      error ->
        {:reply, error, listeners}
    end
  end

  @impl true
  def handle_info({:request, [number, binary]}, listeners) do
    with {:ok, {address, {kind, content}, max_queue, timeout}, trailer}
         when is_binary(address) and kind in [:send, :call, :batch] and is_integer(max_queue) and
                (timeout in 0..0xFFFFFFFF or timeout == :infinity) <- Term.split(binary),
         pid = Instance.decode_pid(address),
         {:ok, grants} <- Map.fetch(listeners, pid) do
      request = %{number: number, pid: pid, max_queue: max_queue, timeout: timeout, trailer: trailer}
      {:noreply, %{listeners | pid => accept(kind, content, request, grants)}}
    else
      :error ->
        answer(number, :noproc, "")
        {:noreply, listeners}

      _malformed ->
        answer(number, :unsafe_term, "")
        {:noreply, listeners}
    end
  end

  def handle_info({:DOWN, _monitor, :process, pid, _reason}, listeners), do: {:noreply, Map.delete(listeners, pid)}

  # Messages are delivered here, to keep their order. Each call waits in a process of its own.
  defp accept(:send, message, %{pid: pid, trailer: sender} = request, grants) do
    outcome = deliver(pid, {:send, message}, request.max_queue, 0, %{})
    now = Cluster.deadline(0)
    others = Map.filter(grants, fn {holder, {_messages, expires}} -> holder != sender and expires > now end)
    credit = if outcome == {:ok, nil} and byte_size(sender) in 1..64, do: credit(request, others), else: 0
    answer(request.number, outcome, <<credit::32>>)
    if credit > 0, do: Map.put(others, :binary.copy(sender), {credit, now + 2 * credit_ms()}), else: others
  end

  defp accept(:batch, binaries, %{pid: pid, trailer: sender} = request, grants) do
    outcome = if Process.alive?(pid), do: deliver_all(pid, binaries), else: :noproc
    answer(request.number, outcome, "")

    case grants do
      %{^sender => {left, expires}} when outcome == {:ok, nil} ->
        %{grants | sender => {max(left - length(binaries), 0), expires}}

      _ ->
        grants
    end
  end

  defp accept(:call, message, request, grants) do
    spawn(fn ->
      outcome = deliver(request.pid, {:call, message}, request.max_queue, request.timeout, context(request.trailer))

      case Term.encode(outcome, %{}) do
        {:ok, binary, atoms} ->
          names = :erlang.term_to_binary(for {atom, _} <- atoms, do: Atom.to_string(atom))
          Bridge.cast(:answer, [request.number, [binary, names, <<byte_size(names)::32>>]], @bridge)

        {:error, _} ->
          answer(request.number, :unsafe_term, "")
      end
    end)

    grants
  end

  # A part of the room is left for senders that have no credit yet.
  defp credit(request, others) do
    {_, length} = Process.info(request.pid, :message_queue_len) || {nil, request.max_queue}
    room = request.max_queue - length - Enum.sum(for {_sender, {messages, _expires}} <- others, do: messages)
    div(room * 3, 4) |> min(@credit_max) |> max(0)
  end

  defp deliver_all(_pid, []), do: {:ok, nil}

  defp deliver_all(pid, [binary | rest]) do
    case Term.split(binary) do
      {:ok, message, _trailer} ->
        send(pid, message)
        deliver_all(pid, rest)

      {:error, _} ->
        :unsafe_term
    end
  end

  defp deliver_all(_pid, _malformed), do: :unsafe_term

  # An entry with an atom that this BEAM lacks is left out, instead of failing the call.
  defp context(""), do: %{}

  defp context(trailer) do
    case Term.decode(trailer) do
      {:ok, entries} when length(entries) >= 0 ->
        for entry <- entries, {:ok, {key, value}} <- [Term.decode(entry)], into: %{}, do: {key, value}

      _ ->
        %{}
    end
  end

  defp answer(number, outcome, trailer),
    do: :ok = Bridge.cast(:answer, [number, [:erlang.term_to_binary(outcome), trailer]], @bridge)
end
