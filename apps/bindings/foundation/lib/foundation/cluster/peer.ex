# SPDX-License-Identifier: Apache-2.0
defmodule Foundation.Cluster.Peer do
  @moduledoc false
  # One process for each connected node that gets messages from this BEAM. It exits with the connection or with that node's
  # Foundation.Cluster.Relay, so senders need only a local monitor.
  use GenServer
  alias Foundation.Cluster
  alias Foundation.Cluster.{OnDemand, Relay}

  @hello_ms 5_000
  @valid_ms 30_000

  @typedoc "`offset` turns a local monotonic time into the peer's. It errs towards later."
  @type t :: %{pid: pid(), relay: pid(), beam: String.t(), offset: integer(), expires: integer(), digests: boolean()}

  @doc "The peer that has this process, or `nil` if its node is not connected or has no relay."
  @spec of(pid() | nil, integer() | :infinity) :: t() | nil
  def of(pid, _deadline) when pid == nil or node(pid) in [node(), :nonode@nohost], do: nil

  def of(pid, deadline) do
    now = Cluster.deadline(0)

    case OnDemand.lookup(__MODULE__, node(pid)) do
      {_pid, %{expires: expires} = peer} when expires > now -> if peer.relay, do: peer
      {_pid, %{relay: relay} = peer} when relay != nil -> tap(peer, &GenServer.cast(&1.pid, :renew))
      _ -> if node(pid) in Node.list(:connected), do: refresh(node(pid), deadline)
    end
  end

  @spec refresh(node(), integer() | :infinity) :: t() | nil
  def refresh(node, deadline) do
    timeout = min(Cluster.time_left(deadline), @hello_ms)
    peer = GenServer.call(OnDemand.ensure(__MODULE__, node, node), {:refresh, System.monotonic_time()}, timeout)
    if peer.relay, do: peer
  catch
    :exit, _ -> nil
  end

  @impl true
  def init(node), do: {:ok, %{node: node, peer: nil, time: nil}}

  # Those who have waited for the same greeting share it.
  @impl true
  def handle_call({:refresh, asked}, _from, %{time: time} = state) when time != nil and time > asked,
    do: {:reply, state.peer, state}

  def handle_call({:refresh, _asked}, _from, state) do
    state = greet(state)
    {:reply, state.peer, state}
  end

  # Senders keep the old offset meanwhile, so that a slow node does not look like one without a relay.
  @impl true
  def handle_cast(:renew, state) do
    if Cluster.time_left(state.peer.expires) == 0 do
      OnDemand.publish(__MODULE__, state.node, %{state.peer | expires: Cluster.deadline(@valid_ms)})
      {:noreply, greet(state)}
    else
      {:noreply, state}
    end
  end

  @impl true
  def handle_info(_relay_or_node_down, state), do: {:stop, :normal, state}

  defp greet(state) do
    peer = hello(state.node)
    _ = if peer.relay not in [nil, state.peer[:relay]], do: Process.monitor(peer.relay)
    if state.peer == nil, do: :erlang.monitor_node(state.node, true)
    OnDemand.publish(__MODULE__, state.node, peer)
    %{state | peer: peer, time: System.monotonic_time()}
  end

  defp hello(node) do
    start = Cluster.deadline(0)
    %{relay: relay, beam: beam, time: time} = hello = GenServer.call({Relay, node}, :hello, :infinity)
    peer = %{pid: self(), relay: relay, beam: beam, offset: time - start + 1, expires: Cluster.deadline(@valid_ms)}
    Map.put(peer, :digests, hello[:digests] == true)
  catch
    :exit, _ -> %{relay: nil, expires: Cluster.deadline(1_000)}
  end
end
