# SPDX-License-Identifier: Apache-2.0
defmodule Foundation.Telemetry do
  @moduledoc "Counters, gauges and timings, named by lists of atoms. Emitting never waits for the service."
  @behaviour Foundation.Contracts.Telemetry
  alias Foundation.{Cluster, Services.TelemetryService}

  @type event_name :: [atom]
  @type measurements :: map
  @type metadata :: map
  @type metric_value :: number

  defdelegate initialize, to: TelemetryService
  defdelegate status, to: TelemetryService
  defdelegate available?, to: TelemetryService
  defdelegate execute(name, measurements, metadata), to: TelemetryService
  defdelegate measure(name, metadata, fun), to: TelemetryService
  defdelegate emit_counter(name, metadata), to: TelemetryService
  defdelegate emit_gauge(name, value, metadata), to: TelemetryService
  defdelegate emit_histogram(name, value, metadata \\ %{}), to: TelemetryService
  defdelegate get_metrics, to: TelemetryService
  defdelegate get_metrics_for(prefix), to: TelemetryService
  defdelegate attach_handlers(names), to: TelemetryService
  defdelegate detach_handlers(names), to: TelemetryService

  defdelegate get_cluster_metrics(opts \\ []), to: Cluster.Telemetry
  defdelegate enable_predictive_monitoring(opts \\ []), to: Cluster.Telemetry
  defdelegate get_recommendations(opts \\ []), to: Cluster.Telemetry
  defdelegate detect_performance_anomalies(opts \\ []), to: Cluster.Telemetry

  @doc "Sets the gauge `[:foundation, :performance, name]`."
  @spec emit_performance(atom, number, map) :: :ok
  def emit_performance(name, value, metadata \\ %{}), do: emit_gauge([:foundation, :performance, name], value, metadata)

  @doc "Increments the counter `[:foundation, :system, type]`."
  @spec emit_system_event(atom, map) :: :ok
  def emit_system_event(type, metadata \\ %{}), do: emit_counter([:foundation, :system, type], metadata)

  @doc "Measures `fun` under `[:foundation, :function, :execution]`."
  @spec time_function(module, atom, (() -> result)) :: result when result: term
  def time_function(module, function, fun) do
    measure([:foundation, :function, :execution], %{module: module, function: function}, fun)
  end
end
