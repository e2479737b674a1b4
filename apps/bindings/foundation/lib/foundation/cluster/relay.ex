# SPDX-License-Identifier: Apache-2.0
defmodule Foundation.Cluster.Relay do
  @moduledoc false
  # Foundation.BEAM.Messages over Erlang distribution. The relay of the receiver's node checks the name, the deadline and the
  # mailbox, and confirms a message. A server replies straight to its caller.
  use GenServer
  alias Foundation.Cluster
  alias Foundation.Cluster.{Bridge, Inbox, Peer}
  alias Foundation.Distributed.Context

  @dialyzer :no_improper_lists
  # A remote monitor costs two more signals, and suspends its caller on a full connection. Only a slow call gets one.
  @monitor_after_ms 20

  @type request :: %{
          :name => String.t() | nil,
          :digest => String.t() | nil,
          :max_queue => pos_integer(),
          :deadline => integer() | :infinity,
          any() => any()
        }

  @doc "Returns an outcome as `Foundation.Cluster.Inbox.deliver/6` does, `:moved` or an error."
  @spec deliver(Peer.t(), pid(), {:send | :call, term()}, request()) :: term()
  def deliver(peer, pid, {kind, message} = action, %{deadline: deadline} = request) do
    expires = if deadline == :infinity, do: deadline, else: deadline + peer.offset
    caller = if kind == :call, do: {self(), Context.current(), Cluster.time_left(deadline)}
    name = with_digest(peer, request.name, request.digest)

    with :expired <- ask(peer, {pid, name, request.max_queue, expires, caller, message}, caller && pid, deadline) do
      # If there is time left, one of the clocks has stood still, as in a suspended machine.
      peer = Cluster.time_left(deadline) > 0 && Peer.refresh(node(pid), deadline)
      if peer, do: deliver(peer, pid, action, request), else: :timeout
    end
  end

  @doc "Whether the node of `pid` is connected, and confirms that the process has the name."
  @spec holds?(String.t(), pid() | nil, integer() | :infinity, String.t() | nil) :: boolean()
  def holds?(name, pid, deadline, digest \\ nil) do
    peer = Peer.of(pid, deadline)
    peer != nil and ask(peer, {:holds?, with_digest(peer, name, digest), pid}, nil, deadline) == true
  end

  # A relay before 0.5.0 takes only the text.
  defp with_digest(%{digests: true}, name, digest) when name != nil and digest != nil, do: {name, digest}
  defp with_digest(_peer, name, _digest), do: name

  defp holds_here?({name, digest}, pid), do: Bridge.holds?(name, pid, digest)
  defp holds_here?(name, pid), do: Bridge.holds?(name, pid, nil)

  defp ask(peer, request, server, deadline) do
    reply_to = :erlang.monitor(:process, peer.pid, alias: :demonitor)

    outcome =
      case :erlang.send(peer.relay, {reply_to, request}, [:noconnect, :nosuspend]) do
        :ok -> await_or_watch(reply_to, peer, server, deadline)
        :nosuspend -> Cluster.error(:backpressure, "the connection to #{node(peer.relay)} is full, so nothing was sent")
        :noconnect -> {:unconnected, "#{node(peer.relay)} has disconnected"}
      end

    Process.demonitor(reply_to, [:flush])
    with :shed <- flush(reply_to, outcome), do: :timeout
  end

  # A reply may arrive just after the timeout, or just before the news of the server's exit.
  defp flush(reply_to, outcome) do
    case await(reply_to, 0) do
      :timeout -> outcome
      late -> flush(reply_to, if(outcome == :timeout, do: late, else: outcome))
    end
  end

  defp await_or_watch(reply_to, _peer, nil, deadline), do: await(reply_to, Cluster.time_left(deadline))

  defp await_or_watch(reply_to, peer, server, deadline) do
    with :timeout <- await(reply_to, min(Cluster.time_left(deadline), @monitor_after_ms)) do
      watcher = spawn(__MODULE__, :watch, [self(), server, peer.relay, reply_to])
      outcome = await(reply_to, Cluster.time_left(deadline))
      Process.exit(watcher, :kill)
      outcome
    end
  end

  defp await(reply_to, timeout) do
    receive do
      {[[:alias | ^reply_to] | _], reply} ->
        {:ok, reply}

      {^reply_to, outcome} ->
        outcome

      {:DOWN, ^reply_to, :process, _peer, _reason} ->
        Cluster.error(:cluster_unavailable, "the receiver's node has disconnected or stopped Foundation")
    after
      timeout -> :timeout
    end
  end

  # The exit is reported through the relay, so that it follows a refusal of the call.
  @doc false
  @spec watch(pid(), pid(), pid(), reference()) :: term()
  def watch(caller, server, relay, reply_to) do
    Enum.each([caller, server], &Process.monitor/1)

    receive do
      {:DOWN, _monitor, :process, ^server, _reason} -> :erlang.send(relay, {reply_to, :exit}, [:noconnect])
      {:DOWN, _monitor, :process, ^caller, _reason} -> :ok
    end
  end

  @impl true
  def init([]) do
    Process.flag(:message_queue_data, :off_heap)
    {:ok, nil}
  end

  @impl true
  def handle_call(:hello, from, state) do
    hello = %{relay: self(), beam: Cluster.id(), time: Cluster.deadline(0), digests: true}
    spawn(GenServer, :reply, [from, hello])
    {:noreply, state}
  end

  @impl true
  def handle_info({reply_to, request}, state) when is_reference(reply_to) do
    # A full connection to one node must not hold up the others.
    _ =
      with outcome when outcome != :forwarded <- serve(request, reply_to),
           :nosuspend <- :erlang.send(reply_to, {reply_to, outcome}, [:noconnect, :nosuspend]),
           do: spawn(:erlang, :send, [reply_to, {reply_to, outcome}, [:noconnect]])

    {:noreply, state}
  end

  def handle_info(_stray, state), do: {:noreply, state}

  defp serve(:exit, _reply_to), do: :exit
  defp serve({:holds?, name, pid}, _reply_to), do: holds_here?(name, pid) and Process.alive?(pid)

  defp serve({pid, name, max_queue, expires, caller, message}, reply_to) do
    cond do
      not Inbox.listener?(pid) ->
        :noproc

      name != nil and not holds_here?(name, pid) ->
        :moved

      Cluster.time_left(expires) == 0 ->
        :expired

      caller == nil ->
        Inbox.post(pid, message, max_queue)

      true ->
        with {:ok, nil} <- Inbox.post(pid, {:"$gen_call", from(caller, reply_to, expires), message}, max_queue),
             do: :forwarded
    end
  end

  defp from({pid, context, timeout}, reply_to, expires),
    do: {pid, [[:alias | reply_to], Context, context, min(expires, Cluster.deadline(timeout)), nil]}
end
