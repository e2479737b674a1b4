# SPDX-License-Identifier: Apache-2.0
defmodule Foundation.ServiceRegistry do
  @moduledoc "`Foundation.ProcessRegistry` with structured errors, health checks and telemetry."
  alias Foundation.{Cluster, ProcessRegistry, Telemetry, Types.Error}

  @type namespace :: ProcessRegistry.namespace()
  @type service :: ProcessRegistry.service()

  defdelegate unregister(namespace, service), to: ProcessRegistry
  defdelegate list_services(namespace), to: ProcessRegistry
  defdelegate get_all_services(namespace), to: ProcessRegistry
  defdelegate stats, to: ProcessRegistry
  defdelegate via_tuple(namespace, service), to: ProcessRegistry
  defdelegate cleanup_test_namespace(ref), to: ProcessRegistry

  defdelegate register_mesh_service(name, pid, opts \\ []), to: Cluster.ServiceMesh
  defdelegate unregister_mesh_service(name, pid), to: Cluster.ServiceMesh
  defdelegate discover_services(criteria \\ []), to: Cluster.ServiceMesh
  defdelegate route_to_best_instance(name, context \\ []), to: Cluster.ServiceMesh

  @doc "Names a local process, unless another live process has the name."
  @spec register(namespace, service, pid) :: :ok | {:error, {:already_registered, pid}}
  def register(namespace, service, pid) do
    result = ProcessRegistry.register(namespace, service, pid)
    emit(:register, %{count: 1}, namespace, service, result == :ok)
    result
  end

  @doc "Finds a service, or returns `:service_not_found` (5001)."
  @spec lookup(namespace, service) :: {:ok, pid} | {:error, Error.t()}
  def lookup(namespace, service) do
    start = System.monotonic_time()
    result = ProcessRegistry.lookup(namespace, service)
    emit(:lookup, %{duration: System.monotonic_time() - start}, namespace, service, result != :error)

    with :error <- result do
      message = "Service #{inspect(service)} not found in namespace #{inspect(namespace)}"
      context = %{namespace: namespace, service: service}
      Error.result({5001, :service_not_found, :medium, :system, :discovery}, message, context)
    end
  end

  @doc """
  Finds a service and, in another process, calls `:health_check` with its pid for at most `:timeout` ms (5000).
  `:ok`, `{:ok, _}` and `true` count as healthy.
  """
  @spec health_check(namespace, service, keyword) :: {:ok, pid} | {:error, term}
  def health_check(namespace, service, opts \\ []) do
    with {:ok, pid} <- lookup(namespace, service),
         :ok <- run_check(opts[:health_check], pid, Keyword.get(opts, :timeout, 5000)) do
      if Process.alive?(pid), do: {:ok, pid}, else: {:error, :process_dead}
    end
  end

  @doc "Waits up to `timeout` ms for a service to be registered."
  @spec wait_for_service(namespace, service, non_neg_integer) :: {:ok, pid} | {:error, :timeout}
  def wait_for_service(namespace, service, timeout \\ 5000) do
    poll(namespace, service, System.monotonic_time(:millisecond) + timeout)
  end

  @doc "Describes the services of a namespace. `:uptime_ms` counts from `register/3`, or else from the VM's start."
  @spec get_service_info(namespace) :: map
  def get_service_info(namespace) do
    services =
      Map.new(ProcessRegistry.get_all_services(namespace), fn {service, pid} ->
        {service, %{pid: pid, alive: Process.alive?(pid), uptime_ms: ProcessRegistry.uptime_ms(namespace, service)}}
      end)

    healthy = Enum.count(Map.values(services), & &1.alive)
    %{namespace: namespace, services: services, total_services: map_size(services), healthy_services: healthy}
  end

  defp poll(namespace, service, deadline) do
    with :error <- ProcessRegistry.lookup(namespace, service) do
      if System.monotonic_time(:millisecond) >= deadline do
        {:error, :timeout}
      else
        Process.sleep(10)
        poll(namespace, service, deadline)
      end
    end
  end

  defp run_check(nil, _pid, _timeout), do: :ok

  defp run_check(check, pid, timeout) do
    task = Task.Supervisor.async_nolink(Foundation.TaskSupervisor, fn -> evaluate(check, pid) end)

    case Task.yield(task, timeout) || Task.shutdown(task, :brutal_kill) do
      {:ok, result} -> result
      {:exit, reason} -> {:error, {:health_check_crashed, reason}}
      nil -> {:error, :health_check_timeout}
    end
  end

  defp evaluate(check, pid) do
    result = check.(pid)
    if result in [:ok, true] or match?({:ok, _}, result), do: :ok, else: {:error, {:health_check_failed, result}}
  rescue
    exception -> {:error, {:health_check_error, exception}}
  catch
    _kind, reason -> {:error, {:health_check_crashed, reason}}
  end

  defp emit(operation, measurements, namespace, service, success) do
    metadata = %{namespace: namespace, service: service, result: if(success, do: :ok, else: :error)}
    Telemetry.execute([:foundation, :foundation, :registry, operation], measurements, metadata)
  end
end
