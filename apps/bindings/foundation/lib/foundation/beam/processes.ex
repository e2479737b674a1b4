# SPDX-License-Identifier: Apache-2.0
defmodule Foundation.BEAM.Processes do
  @moduledoc "Ecosystems (a coordinator and its workers under one supervisor), and work on a heap of its own."

  @type ecosystem :: %{supervisor: pid, coordinator: pid, workers: [pid], topology: atom}

  @doc """
  Starts `coordinator: module` and `workers: {module, count}`, not linked to the caller. A module is started by its
  `start_link/1` (with `[]`) or `start_link/0`. With `fault_tolerance: :self_healing` the coordinator is restarted.
  """
  @spec spawn_ecosystem(map) :: {:ok, ecosystem} | {:error, term}
  def spawn_ecosystem(%{workers: {worker, count: count}} = config) do
    count = if count == :cpu_count, do: System.schedulers_online(), else: count
    spawn_ecosystem(%{config | workers: {worker, count}})
  end

  def spawn_ecosystem(%{coordinator: coordinator, workers: {worker, count}} = config)
      when is_atom(coordinator) and is_atom(worker) and is_integer(count) and count >= 0 do
    restart = if config[:fault_tolerance] == :self_healing, do: :permanent, else: :temporary
    children = [child(:coordinator, coordinator, restart) | for(id <- 1..count//1, do: child(id, worker, :temporary))]
    spec = %{id: :ecosystem, start: {Supervisor, :start_link, [children, [strategy: :one_for_one, max_restarts: 100]]}}

    with {:ok, supervisor} <-
           DynamicSupervisor.start_child(__MODULE__, Map.merge(spec, %{restart: :temporary, type: :supervisor})) do
      {coordinator, workers} = members(supervisor)
      {:ok, %{supervisor: supervisor, coordinator: coordinator, workers: workers, topology: config[:topology] || :tree}}
    end
  end

  def spawn_ecosystem(_config),
    do: {:error, {:invalid_config, "expected coordinator: module, workers: {module, count}"}}

  @doc "Describes the current coordinator and the live workers."
  @spec ecosystem_info(ecosystem) :: {:ok, map} | {:error, :not_running}
  def ecosystem_info(ecosystem) do
    {coordinator, workers} = members(ecosystem.supervisor)
    [coordinator | workers] = all = Enum.map([coordinator | workers], &describe/1)

    {:ok,
     %{
       coordinator: coordinator,
       workers: workers,
       total_processes: Enum.count(all, &(&1.status != :dead)),
       total_memory: all |> Enum.map(& &1.memory) |> Enum.sum(),
       topology: ecosystem.topology
     }}
  catch
    :exit, _reason -> {:error, :not_running}
  end

  @doc "Stops all processes of an ecosystem. Each has 500 ms to shut down."
  @spec shutdown_ecosystem(ecosystem) :: :ok
  def shutdown_ecosystem(ecosystem) do
    Supervisor.stop(ecosystem.supervisor)
  catch
    :exit, _already_stopped -> :ok
  end

  @doc """
  Runs `fun` in a new process, whose memory is freed when it ends. `receiver` gets `{:work_complete, result}` or
  `{:work_error, reason}`.
  """
  @spec isolate_memory_intensive_work((() -> term), pid) :: {:ok, pid}
  def isolate_memory_intensive_work(fun, receiver \\ self()) when is_function(fun, 0) do
    Task.start(fn ->
      try do
        send(receiver, {:work_complete, fun.()})
      catch
        kind, reason -> send(receiver, {:work_error, Exception.normalize(kind, reason, __STACKTRACE__)})
      end
    end)
  end

  defp child(id, module, restart) do
    args = if Code.ensure_loaded?(module) and function_exported?(module, :start_link, 1), do: [[]], else: []
    %{id: id, start: {module, :start_link, args}, restart: restart, shutdown: 500}
  end

  defp members(supervisor) do
    pids = for {id, pid, _type, _modules} <- Supervisor.which_children(supervisor), is_pid(pid), do: {id, pid}
    {coordinator, workers} = Map.pop(Map.new(pids), :coordinator)
    {coordinator, workers |> Enum.sort() |> Enum.map(&elem(&1, 1))}
  end

  defp describe(pid) do
    info = pid && Process.info(pid, [:status, :memory, :message_queue_len])
    Enum.into(info || [], %{pid: pid, status: :dead, memory: 0, message_queue_len: 0})
  end
end
