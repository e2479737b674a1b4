# SPDX-License-Identifier: Apache-2.0
defmodule Foundation.Cluster.Singleton do
  @moduledoc false
  # Runs one child of Foundation.Ecosystems.Supervision while this BEAM has its lock. The lock belongs to the child's
  # own supervisor, so it is released only once the child has stopped.
  use GenServer
  require Logger
  alias Foundation.Cluster.{Bridge, Instance}

  @retry_ms 500

  @impl true
  def init({lock, spec, opts}) do
    Process.flag(:trap_exit, true)
    {:ok, campaign(%{lock: lock, spec: spec, opts: opts, supervisor: nil, failure: nil})}
  end

  @impl true
  def handle_call(:migrate, _from, state) do
    if state.supervisor, do: stop(state.supervisor)
    {:reply, :ok, state}
  end

  @impl true
  def handle_info({:EXIT, supervisor, _reason}, %{supervisor: supervisor} = state) do
    Process.send_after(self(), :campaign, @retry_ms)
    {:noreply, %{state | supervisor: nil}}
  end

  def handle_info(:campaign, state), do: {:noreply, campaign(state)}

  def handle_info({:failure, text}, state) do
    if text not in [nil, state.failure], do: Logger.warning("Foundation cannot run #{state.spec.id} here: #{text}")
    {:noreply, %{state | failure: text}}
  end

  # This pid is published as the lock's endpoint, so anyone may send to it.
  def handle_info(message, state) do
    Logger.warning("Foundation's supervisor of #{state.spec.id} ignores the message #{inspect(message)}")
    {:noreply, state}
  end

  @impl true
  def terminate(_reason, state), do: state.supervisor && stop(state.supervisor)

  defp campaign(state) do
    server = self()
    limits = Keyword.take(state.opts, [:max_restarts, :max_seconds])
    {:ok, supervisor} = Supervisor.start_link([], [strategy: :one_for_one] ++ limits)
    state = %{state | supervisor: supervisor}
    spawn(fn -> guard(server, state) end)
    state
  end

  # In a process of its own, which must notice a loss even while the child is slow to start or to stop.
  defp guard(server, %{lock: lock, supervisor: supervisor} = state) do
    guard = self()
    Enum.each([Bridge, supervisor], &Process.monitor/1)
    args = [lock, :elect, Instance.endpoint(server), 1, state.opts[:doubt] || 2_000]
    opts = [owner: supervisor, name: lock, timeout: :infinity, on_lost: &send(guard, {:failure, &1.message})]

    case Bridge.open(:acquire, args, opts) do
      {:ok, _token} -> spawn(fn -> start_child(supervisor, state.spec, guard, server) end)
      {:error, error} -> send(guard, {:failure, error.message})
    end

    receive do
      {:DOWN, _monitor, :process, ^supervisor, _reason} -> :ok
      {:DOWN, _monitor, :process, _bridge, _reason} -> kill(supervisor, server, "the cluster-wide calls are stopped")
      {:failure, text} -> kill(supervisor, server, text)
    end
  end

  defp start_child(supervisor, spec, guard, server) do
    case Supervisor.start_child(supervisor, spec) do
      {:error, reason} -> send(guard, {:failure, "it failed to start: #{inspect(reason)}"})
      _started -> send(server, {:failure, nil})
    end
  end

  defp kill(supervisor, server, text) do
    Enum.each(tree(supervisor), &Process.exit(&1, :kill))
    send(server, {:failure, text})
  end

  # A descendant that traps exits would otherwise work through its mailbox without the lock.
  defp tree(pid) do
    {:links, links} = Process.info(pid, :links) || {:links, []}
    [pid | links |> Enum.filter(&(is_pid(&1) and node(&1) == node() and child?(&1, pid))) |> Enum.flat_map(&tree/1)]
  end

  defp child?(link, pid), do: Process.info(link, :parent) == {:parent, pid}

  defp stop(supervisor) do
    Supervisor.stop(supervisor)
  catch
    :exit, _already_stopped -> :ok
  end
end
