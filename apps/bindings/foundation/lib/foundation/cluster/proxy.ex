# SPDX-License-Identifier: Apache-2.0
defmodule Foundation.Cluster.Proxy do
  @moduledoc false
  # Stands for the owner of a global name in a BEAM that Erlang distribution does not reach, since OTP needs a pid.
  use GenServer
  require Logger
  alias Foundation.BEAM.Messages
  alias Foundation.Cluster
  alias Foundation.Cluster.{Bridge, Instance, OnDemand}

  # As with send/2, only the link holds a sender back.
  @opts [timeout: :infinity, max_queue: 0xFFFFFFFF]
  @sweep_ms 1_000
  @grace_ms 2_000

  @doc "The owner's pid if its node is connected, else a proxy. A proxy stays in use, because it may hold earlier messages."
  @spec of(Instance.t()) :: pid() | :undefined
  def of(%{pid: pid} = owner) do
    key = {owner.name, owner.token}

    case OnDemand.lookup(__MODULE__, key) do
      {proxy, _value} -> proxy
      nil -> if pid && node(pid) in Node.list(:connected), do: pid, else: OnDemand.ensure(__MODULE__, key, owner)
    end
  end

  @impl true
  def init(owner), do: {:ok, owner, {:continue, :watch}}

  @impl true
  @spec handle_continue(:watch, Instance.t()) :: no_return()
  def handle_continue(:watch, %{token: token} = owner) do
    {proxy, name} = {self(), Cluster.registry_name("processes", owner.name)}
    on_event = &if(match?(["removed", _name, ^token | _], &1), do: send(proxy, {__MODULE__, :noproc}))
    on_lost = fn _error -> send(proxy, {__MODULE__, :noconnection}) end

    # The owner may have gone before the watch began.
    listed =
      with {:ok, _} <- Bridge.open(:watch_instances, [name], on_event: on_event, on_lost: on_lost),
           do: Instance.list(name, [], fn _ -> false end)

    case listed do
      {:ok, all} -> if Enum.any?(all, &(&1.token == token)), do: forward(owner, %{}), else: stop(:noproc, %{})
      {:error, _} -> stop(:noconnection, %{})
    end
  end

  # A plain loop, because a GenServer would take system messages for its own. `calls` maps each process that waits for a
  # reply to its caller.
  @spec forward(Instance.t(), map()) :: no_return()
  defp forward(owner, calls) do
    receive do
      {:"$gen_call", {caller, _tag} = from, request} when is_pid(caller) ->
        proxy = self()
        pid = spawn_link(fn -> call(owner, request, from, proxy) end)
        _ = if calls == %{}, do: Process.send_after(proxy, {__MODULE__, :sweep}, @sweep_ms)

        # Nothing may overtake the call.
        receive do: ({__MODULE__, :accepted, ^pid} -> forward(owner, Map.put(calls, pid, caller)))

      {:system, {caller, _tag} = from, _request} when is_pid(caller) ->
        fail(from, self(), :system_messages_need_distribution)
        forward(owner, calls)

      {__MODULE__, :accepted, _again} ->
        forward(owner, calls)

      {__MODULE__, :sweep} ->
        forward(owner, sweep(calls))

      {__MODULE__, reason} ->
        stop(reason, calls)

      message ->
        with {:error, error} <- Messages.send_optimized(owner, message, [confirm: true] ++ @opts),
             do: Logger.warning("Foundation may have lost a message to the name #{owner.name}: #{error.message}")

        forward(owner, calls)
    end
  end

  # A caller monitors its server until it has a reply, times out or exits.
  defp sweep(calls) do
    waiting = MapSet.new(elem(Process.info(self(), :monitored_by), 1))
    {kept, ended} = Enum.split_with(calls, fn {pid, caller} -> Process.alive?(pid) and caller in waiting end)
    for {pid, _caller} <- ended, Process.unlink(pid), do: Process.exit(pid, :kill)
    _ = if kept != [], do: Process.send_after(self(), {__MODULE__, :sweep}, @sweep_ms)
    Map.new(kept)
  end

  defp call(owner, request, from, proxy) do
    accepted = fn -> send(proxy, {__MODULE__, :accepted, self()}) end

    case Messages.call_and_notify(owner, request, accepted, @opts) do
      {:ok, reply} -> GenServer.reply(from, reply)
      {:error, %{error_type: :not_found}} -> fail(from, proxy, :noproc)
      {:error, error} -> fail(from, proxy, error)
    end

    accepted.()
  end

  # A call's tag is its monitor, so this ends one call as an exit of the server would.
  defp fail({_caller, [:alias | monitor]}, proxy, reason), do: send(monitor, {:DOWN, monitor, :process, proxy, reason})
  defp fail({caller, [[:alias | _] = tag | _]}, proxy, reason), do: fail({caller, tag}, proxy, reason)
  defp fail({caller, monitor}, proxy, reason), do: send(caller, {:DOWN, monitor, :process, proxy, reason})

  # The owner's last replies may still be on their way.
  @spec stop(atom(), map()) :: no_return()
  defp stop(reason, calls) do
    deadline = Cluster.deadline(@grace_ms)

    for {pid, _caller} <- calls, monitor = Process.monitor(pid) do
      receive do: ({:DOWN, ^monitor, :process, _pid, _reason} -> :ok), after: (Cluster.time_left(deadline) -> :ok)
    end

    exit({:shutdown, reason})
  end
end
