# SPDX-License-Identifier: Apache-2.0
defmodule Foundation.Distributed.Routing do
  @moduledoc """
  Routes and instances by latency and load. Each call measures anew, so keep its result for many messages.
  """
  alias Foundation.Cluster
  alias Foundation.Cluster.{Bridge, Instance, Survey}
  alias Foundation.Distributed.{Discovery, Topology}

  # Stands for the work of a request, so that load also counts on the caller's own host.
  @service_ns 1_000_000

  @doc """
  Pings a weftd over the route that the overlay has chosen by round trip and relay load. `route` ends with that member,
  and is empty for the local one. The only option is `:timeout`.
  """
  @spec best_path(Cluster.name(), keyword()) :: {:ok, %{route: [String.t()], rtt_ns: integer()}} | Cluster.error()
  def best_path(member, opts \\ []) do
    with :ok <- Cluster.check_options(opts, [:timeout]), {:ok, %{member: own}} <- Topology.analyze_performance() do
      if "#{member}" == own, do: {:ok, %{route: [], rtt_ns: 0}}, else: ping("#{member}", opts)
    end
  end

  defp ping(member, opts) do
    query = ~s({"op": "ping", "member": #{inspect(member)}})

    case Bridge.call(:overlay_query, [query], [bridge: __MODULE__.Bridge] ++ opts) do
      {:ok, [[%{"status" => 0} = ping]]} -> {:ok, %{route: ping["route"], rtt_ns: ping["rtt_ns"]}}
      {:ok, _failed} -> Cluster.error(:not_found, "there is no route to the member #{member}")
      error -> error
    end
  end

  @doc """
  The best healthy instance of a service, `by:` the round trip to its host (`:latency`), its BEAM's scheduler `:load`,
  or `:both` (the default), which is (round trip + 1 ms) × (1 + load).

  Instances are left out if a measurement takes longer than `:timeout`. `:capability`, `:capabilities` and `:nodes`
  narrow the choice.
  """
  @spec best_instance(term(), keyword()) :: {:ok, Instance.t()} | Cluster.error()
  def best_instance(service, opts \\ []) do
    {criteria, opts} = Keyword.split(opts, [:capability, :capabilities, :nodes])

    with :ok <- Cluster.check_options(opts, [:by, :timeout]),
         {by, opts} = Keyword.pop(opts, :by, :both),
         {:ok, instances} <- Discovery.find_service(service, criteria, opts),
         {:ok, loads} <- loads(instances, by, opts) do
      delays = instances |> MapSet.new(& &1.member) |> Map.new(&{&1, delay(&1, by, opts)})

      case Enum.filter(Enum.shuffle(instances), &(loads[&1.beam] && delays[&1.member])) do
        [] -> Cluster.error(:not_found, "the service #{inspect(service)} has no healthy instance that fits and answers")
        usable -> {:ok, Enum.min_by(usable, &((delays[&1.member] + @service_ns) * (1 + loads[&1.beam])))}
      end
    end
  end

  defp loads(instances, :latency, _opts), do: {:ok, Map.new(instances, &{&1.beam, 0})}

  defp loads(instances, _by, opts) do
    wanted = MapSet.new(instances, & &1.beam)
    # The answers have atoms of that module.
    Code.ensure_loaded!(Foundation.BEAM.Schedulers)

    with {:ok, %{beams: beams}} <- Survey.ask(:load, opts, &(&1.beam in wanted)),
         do: {:ok, for({%{beam: beam}, %{load: load}} when is_number(load) <- beams, into: %{}, do: {beam, load})}
  end

  defp delay(_member, :load, _opts), do: 0

  defp delay(member, _by, opts) do
    case best_path(member, opts) do
      {:ok, path} -> path.rtt_ns
      {:error, _} -> nil
    end
  end
end
