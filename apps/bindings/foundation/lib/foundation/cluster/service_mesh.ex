# SPDX-License-Identifier: Apache-2.0
defmodule Foundation.Cluster.ServiceMesh do
  @moduledoc "Services with any number of instances, in the registry namespace `foundation.services`."
  alias Foundation.Cluster
  alias Foundation.Cluster.{Bridge, Counters, Instance}
  alias Foundation.Distributed.Discovery

  @doc """
  Registers a local process as an instance until it exits. It is registered again after an outage.

  The options are `:capabilities`, `:weight` (1 to 65535, default 100) and `:timeout`. To change them,
  call `unregister_mesh_service/2` first: registering a process twice has no effect.
  """
  @spec register_mesh_service(term(), pid(), keyword()) :: :ok | Cluster.error()
  def register_mesh_service(service, pid, opts \\ []) when is_pid(pid) do
    opts = Cluster.take_options(opts, [:capabilities, :weight, :timeout])
    name = Cluster.registry_name("services", service)
    digest = Cluster.Name.digest(service)
    capabilities = opts[:capabilities] |> List.wrap() |> Instance.encode_capabilities(digest)
    args = [name, :watched, Instance.endpoint(pid), capabilities, Keyword.get(opts, :weight, 100)]
    handle = [owner: pid, name: name, key: {name, pid}, reopen: true] ++ Keyword.take(opts, [:timeout, :weight])
    with {:ok, _} <- Bridge.open(:register, args, [digest: digest] ++ handle), do: :ok
  end

  @spec unregister_mesh_service(term(), pid()) :: :ok | Cluster.error()
  def unregister_mesh_service(service, pid),
    do: Bridge.close({Cluster.registry_name("services", service), pid}, digest: Cluster.Name.digest(service))

  @doc "See `Foundation.Distributed.Discovery.discover_services/1`."
  @spec discover_services(Discovery.criteria()) :: {:ok, [Instance.t()]} | Cluster.error()
  defdelegate discover_services(criteria \\ []), to: Discovery

  @doc """
  Picks a healthy instance. `context` may have `:capability`, `:capabilities` and `:nodes` as for
  `discover_services/1`, and a `:strategy`: `:round_robin` (the default), `:weighted`, or `:nearest`, which prefers
  instances in this BEAM. Any other key is logged as unsupported.
  """
  @spec route_to_best_instance(term(), Discovery.criteria()) :: {:ok, Instance.t()} | Cluster.error()
  def route_to_best_instance(service, context \\ []), do: route(service, context, [])

  @doc false
  @spec route(term(), Discovery.criteria(), keyword()) :: {:ok, Instance.t()} | Cluster.error()
  def route(service, context, opts) do
    context = Cluster.take_options(context, [:capability, :capabilities, :nodes, :strategy])
    {strategy, criteria} = context |> Map.new() |> Map.pop(:strategy, :round_robin)

    case Discovery.find_service(service, Map.to_list(criteria), opts) do
      {:ok, []} -> Cluster.error(:not_found, "the service #{inspect(service)} has no healthy instance that fits")
      {:ok, instances} -> pick(strategy, service, instances)
      error -> error
    end
  end

  defp pick(:round_robin, service, instances) do
    {:ok, Enum.at(instances, rem(Counters.add({:route, service}, 1), length(instances)))}
  end

  # The earliest of exponentially distributed times, which is each instance's in proportion to its weight.
  defp pick(:weighted, _service, instances) do
    {:ok, Enum.min_by(instances, &(-:math.log(:rand.uniform_real()) / max(&1.weight, 1)))}
  end

  defp pick(:nearest, service, instances) do
    local = Enum.filter(instances, &(&1.beam == Cluster.id()))
    pick(:round_robin, service, if(local == [], do: instances, else: local))
  end

  defp pick(strategy, _service, _instances) do
    Cluster.error(:invalid_argument, "the strategy #{inspect(strategy)} is not :round_robin, :weighted or :nearest")
  end
end
