# SPDX-License-Identifier: Apache-2.0
defmodule Foundation.Distributed.Discovery do
  @moduledoc "Finds the cluster's services, BEAMs and hosts."
  alias Foundation.Cluster
  alias Foundation.Cluster.{Bridge, Instance, Name}

  @typedoc """
  An instance must match each that is given: `:service_type` (its name), `:capability`, `:capabilities` (all of them),
  `:nodes`, and `:health_status` (`:healthy` by default, `:unhealthy`, `:draining` or `:any`).
  """
  @type criteria :: keyword() | map()

  @changes %{"added" => :added, "changed" => :changed, "removed" => :removed}

  @spec register_service(term(), pid(), keyword()) :: :ok | Cluster.error()
  defdelegate register_service(name, pid, opts \\ []), to: Cluster.ServiceMesh, as: :register_mesh_service

  @doc "The matching instances, by name and age."
  @spec discover_services(criteria()) :: {:ok, [Instance.t()]} | Cluster.error()
  def discover_services(criteria \\ []), do: list(normalize(criteria, :healthy), [], fn _instances -> false end)

  # For choosing a receiver: any match will do, and this BEAM's instances serve while the cluster is out of reach.
  @doc false
  @spec find(criteria(), keyword()) :: {:ok, [Instance.t()]} | Cluster.error()
  def find(criteria, opts) do
    criteria = normalize(criteria, :healthy)

    with {:error, %{error_type: :cluster_unavailable}} = error <- list(criteria, opts, &(matching(&1, criteria) != [])) do
      local = criteria |> scope() |> Bridge.registrations() |> Enum.map(&Instance.from_row/1) |> matching(criteria)
      if local == [], do: error, else: {:ok, local}
    end
  end

  # As a criterion, the name nil or false would not select a service.
  @doc false
  @spec find_service(term(), keyword(), keyword()) :: {:ok, [Instance.t()]} | Cluster.error()
  def find_service(name, criteria, opts), do: find([service_type: name || Name.encode(name)] ++ criteria, opts)

  defp list(criteria, opts, final?) do
    with :ok <- Cluster.check_options(health_status: criteria.health_status),
         {:ok, instances} <- Instance.list(scope(criteria), Keyword.take(opts, [:timeout]), final?),
         do: {:ok, matching(instances, criteria)}
  end

  defp matching(instances, criteria), do: Enum.filter(instances, &matches?(&1, criteria))

  @doc """
  Sends the caller `{:service_event, :added | :changed | :removed, instance}` for the matching instances, whatever
  their health, starting with the present ones. After `{:service_event, :reset, nil}` all are reported anew.
  """
  @spec subscribe(criteria()) :: :ok | Cluster.error()
  def subscribe(criteria \\ []) do
    owner = self()
    filter = criteria |> Cluster.take_options([:service_type, :capability, :capabilities, :nodes]) |> normalize(:any)

    on_event = fn [change | _] = row ->
      instance = Instance.from_row(row)
      if matches?(instance, filter), do: send(owner, {:service_event, @changes[change], instance})
    end

    on_lost = fn _error -> send(owner, {:service_event, :reset, nil}) end
    opts = [key: {:services, owner, criteria}, reopen: true, on_event: on_event, on_lost: on_lost]
    with {:ok, _} <- Bridge.open(:watch_instances, [scope(filter)], opts), do: :ok
  end

  @spec unsubscribe(criteria()) :: :ok | Cluster.error()
  def unsubscribe(criteria \\ []), do: Bridge.close({:services, self(), criteria})

  @doc "The BEAMs that have joined the cluster. The only option is `:timeout`."
  @spec beams(keyword()) :: {:ok, [Instance.t()]} | Cluster.error()
  def beams(opts \\ []) do
    with :ok <- Cluster.check_options(opts, [:timeout]),
         do: Instance.list(Cluster.registry_name("cluster", "beams"), opts)
  end

  @doc "Each weftd, with its state: `\"alive\"`, `\"suspect\"`, `\"dead\"` and so on."
  @spec members() :: {:ok, [%{name: String.t(), state: String.t()}]} | Cluster.error()
  def members do
    with {:ok, [[%{"members" => members}]]} <- Bridge.call(:overlay_query, [~s({"op": "members"})]) do
      {:ok, for(member <- members, do: %{name: member["name"], state: member["state"]})}
    end
  end

  defp normalize(criteria, health) do
    criteria = Cluster.take_options(criteria, [:service_type, :capability, :capabilities, :nodes, :health_status])
    capabilities = List.wrap(criteria[:capability]) ++ List.wrap(criteria[:capabilities])

    %{
      service_type: criteria[:service_type] && Name.encode(criteria[:service_type]),
      digest: Name.digest(criteria[:service_type]),
      capabilities: Enum.map(capabilities, &to_string/1),
      nodes: criteria[:nodes] && List.wrap(criteria[:nodes]),
      health_status: criteria[:health_status] || health
    }
  end

  defp scope(criteria), do: "foundation.services/#{criteria.service_type}"

  defp matches?(instance, criteria) do
    criteria.service_type in [nil, instance.name] and
      Name.digests_match?(instance.digest, criteria.digest) and
      Enum.all?(criteria.capabilities, &(&1 in instance.capabilities)) and
      criteria.health_status in [:any, instance.health_status] and
      (criteria.nodes == nil or instance.node in criteria.nodes)
  end
end
