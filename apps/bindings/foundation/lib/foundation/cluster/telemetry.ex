# SPDX-License-Identifier: Apache-2.0
defmodule Foundation.Cluster.Telemetry do
  @moduledoc "Metrics of all BEAMs, and weft's anomaly detection on them."
  use GenServer
  require Logger
  alias Foundation.Cluster
  alias Foundation.Cluster.{Bridge, Instance, Survey}
  alias Foundation.Distributed.Consensus
  alias Foundation.Intelligence.Policy
  alias Foundation.Services.TelemetryService

  @export_ms 1_000
  @aggregations [:sum, :avg, :min, :max]

  @doc """
  Asks every BEAM for its metrics, and combines them by `:aggregation`: `:sum` (the default), `:avg`, `:min` or `:max`.

  `metrics` has names such as `"web.requests"`, each with measurements such as `%{"counter" => 7}`. `beams` are the
  BEAMs that answered, and `missing` those that did not within `:timeout` (5000 ms). `:nodes` asks only some.
  """
  @spec get_cluster_metrics(keyword()) ::
          {:ok, %{metrics: map(), beams: [Instance.t()], missing: [Instance.t()]}} | Cluster.error()
  def get_cluster_metrics(opts \\ []) do
    opts = Cluster.take_options(opts, [:aggregation, :timeout, :nodes])
    aggregation = Keyword.get(opts, :aggregation, :sum)
    timeout = Keyword.get(opts, :timeout, 5_000)

    if aggregation in @aggregations and is_integer(timeout) do
      with {:ok, survey} <- Survey.ask(:metrics, Keyword.delete(opts, :aggregation)) do
        {beams, results} = Enum.unzip(survey.beams)

        {:ok,
         %{metrics: aggregate(Enum.filter(results, &is_list/1), aggregation), beams: beams, missing: survey.missing}}
      end
    else
      Cluster.error(
        :invalid_argument,
        "the aggregation is one of #{inspect(@aggregations)}, and the timeout an integer"
      )
    end
  end

  defp aggregate(results, aggregation) do
    samples = for metrics <- results, {name, key, value} when is_number(value) <- metrics, do: {{name, key}, value}

    for {{name, key}, values} <- Enum.group_by(samples, &elem(&1, 0), &elem(&1, 1)), reduce: %{} do
      metrics -> put_in(metrics, [Access.key(name, %{}), key], combine(aggregation, values))
    end
  end

  defp combine(:sum, values), do: Enum.sum(values)
  defp combine(:avg, values), do: Enum.sum(values) / length(values)
  defp combine(:min, values), do: Enum.min(values)
  defp combine(:max, values), do: Enum.max(values)

  # Names are strings because the receiver may not have their atoms.
  @doc false
  @spec measurements() :: [{String.t(), String.t(), number()}]
  def measurements do
    for {name, metric} <- snapshot(), {key, value} when is_number(value) <- metric.measurements do
      {Enum.map_join(name, ".", &text/1), text(key), value}
    end
  end

  defp text(name) when is_atom(name) or is_binary(name), do: to_string(name)
  defp text(name), do: inspect(name)

  defp snapshot do
    case TelemetryService.snapshot() do
      {:ok, metrics} -> metrics
      {:error, _} -> %{}
    end
  end

  @doc """
  Exports this BEAM's metrics to weft each second, and has every weftd watch them for anomalies. `names` are event
  names or their beginnings, such as `[:web, :latency]` or `:web`; none means all.

  The counter `[:web, :requests]` becomes `foundation_web_requests_total`, the gauge `[:web, :queue]` becomes
  `foundation_web_queue`, and another measurement the mean of its new samples, as in `foundation_web_stop_duration`.
  `:cpu` also measures the BEAM's CPU time as `foundation_cpu_percent`, where 100 is one core, and `:memory` its memory as
  `foundation_memory_bytes`. Values are rounded to integers, except those whose names end in `_seconds` or `_seconds_total`.
  """
  @spec enable_predictive_monitoring([atom() | [atom()]]) :: :ok | Cluster.error()
  def enable_predictive_monitoring(names \\ []) when is_list(names) do
    with :ok <- update_setting("adaptive/anomaly", &if(&1 == "off", do: "advise", else: &1)),
         :ok <-
           update_setting(
             "adaptive/anomaly_metrics",
             &Enum.join(Enum.uniq(String.split(&1, ",") ++ ["foundation_*"]), ",")
           ) do
      export(if names == [], do: :all, else: Enum.map(names, &List.wrap/1))
    end
  end

  # An absent setting has a default that suits.
  defp update_setting(path, fun) do
    with {:ok, old, revision} when is_binary(old) <- Consensus.fetch("weft", path, []),
         new when new != old <- fun.(old),
         {:error, %{error_type: :conflict}} <- Bridge.run(:config_put, ["weft", path, :yaml, inspect(new), revision]) do
      update_setting(path, fun)
    else
      {:error, %{error_type: type}} = error when type != :not_found -> error
      _done_or_unchanged -> :ok
    end
  end

  @doc """
  The anomalies and the limits about to be reached that any weftd has reported in the last `:window` milliseconds
  (default one hour), oldest first. `missing` names the hosts that did not answer.

  Each is a map of `:kind` (`:anomaly` or `:limit`), `:subject`, `:summary`, `:evidence`, `:time`, and `:active`, which
  is false once it is resolved.
  """
  @spec detect_performance_anomalies(keyword()) :: {:ok, %{anomalies: [map()], missing: [String.t()]}} | Cluster.error()
  def detect_performance_anomalies(opts \\ []) do
    opts = Cluster.take_options(opts, [:window, :timeout])

    with {:ok, report} <- Policy.events([:anomaly, :limit], opts) do
      decisions = Enum.with_index(report.decisions)
      resolved = for {%{outcome: :resolved, subject: subject}, index} <- decisions, into: %{}, do: {subject, index}

      anomalies =
        for {%{outcome: :advised} = decision, index} <- decisions do
          decision
          |> Map.take([:subject, :summary, :evidence, :time])
          |> Map.merge(%{kind: decision.policy, active: Map.get(resolved, decision.subject, -1) < index})
        end

      {:ok, %{anomalies: anomalies, missing: report.missing}}
    end
  end

  @doc """
  What `weft advise` lists, except what is resolved: the latest decision of each policy on each subject, oldest first.

  It covers the last `:window` milliseconds (default 24 hours), and older actions that are still in force. `missing`
  names the hosts that did not answer within `:timeout`, and `truncated` says that older decisions are left out.
  """
  @spec get_recommendations(keyword()) ::
          {:ok, %{recommendations: [Policy.decision()], missing: [String.t()], truncated: boolean()}} | Cluster.error()
  def get_recommendations(opts \\ []) do
    now = System.os_time(:millisecond)

    with :ok <- Cluster.check_options(opts, [:window, :timeout]),
         {:ok, report} <- Policy.findings(Policy.all(), Keyword.put(opts, :window, now)) do
      since = now - Keyword.get(opts, :window, 86_400_000)
      current? = &(&1.outcome == :applied or DateTime.to_unix(&1.time, :millisecond) >= since)
      current = Enum.filter(report.decisions, current?)
      {:ok, %{recommendations: current, missing: report.missing, truncated: report.truncated}}
    end
  end

  @doc false
  @spec export(:all | [[atom()]]) :: :ok
  def export(:all), do: export([[]])
  def export(prefixes), do: GenServer.cast(__MODULE__, {:export, prefixes})

  @impl true
  def init([]) do
    {:ok, %{prefixes: [], previous: %{}, failed: false, cpu: nil}}
  end

  @impl true
  def handle_cast({:export, prefixes}, state) do
    if state.prefixes == [], do: send(self(), :export)
    {:noreply, %{state | prefixes: Enum.uniq(prefixes ++ state.prefixes)}}
  end

  @impl true
  def handle_info(:export, state) do
    current =
      for {name, metric} <- snapshot(),
          Enum.any?(state.prefixes, &List.starts_with?(name, &1)),
          {key, statistics} <- metric.statistics,
          into: %{},
          do: {{name, key}, Map.put(statistics, :latest, metric.measurements[key])}

    cpu = if [:cpu] in state.prefixes, do: cpu_time()
    results = measure_beam(state, cpu) ++ for({id, now} <- current, do: set_metric(id, now, state.previous[id]))
    errors = for {:error, error} <- results, do: error.message
    if errors != [] and not state.failed, do: Logger.warning("Foundation cannot export a metric: #{hd(errors)}")
    Process.send_after(self(), :export, @export_ms)
    {:noreply, %{state | previous: current, failed: errors != [], cpu: cpu}}
  end

  defp measure_beam(state, cpu) do
    memory = if [:memory] in state.prefixes, do: [set_metric([:memory, :bytes], :erlang.memory(:total))], else: []

    case {state.cpu, cpu} do
      {{used0, time0}, {used1, time1}} ->
        [set_metric([:cpu, :percent], 100 * (used1 - used0) / (time1 - time0)) | memory]

      _ ->
        memory
    end
  end

  # The runtime's own figure leaves out the time in the kernel. proc(5) counts in units of 10 ms.
  defp cpu_time do
    fields = "/proc/self/stat" |> File.read!() |> String.split(")") |> List.last() |> String.split()
    {10 * Enum.sum(for ticks <- Enum.slice(fields, 11, 2), do: String.to_integer(ticks)), Cluster.deadline(0)}
  end

  defp set_metric({name, :counter}, now, _before), do: set_metric(name ++ [:total], now.sum)
  defp set_metric({name, :gauge}, now, _before), do: set_metric(name, now.latest)

  defp set_metric({name, key}, now, before) do
    before = if before != nil and before.count <= now.count, do: before, else: %{count: 0, sum: 0}
    samples = now.count - before.count
    if samples > 0, do: set_metric(name ++ [key], (now.sum - before.sum) / samples), else: :ok
  end

  defp set_metric(parts, value) when is_number(value) do
    name =
      [:foundation | parts] |> Enum.map_join("_", &text/1) |> String.downcase() |> String.replace(~r/[^a-z0-9_]/, "_")

    # weft takes seconds in nanoseconds.
    scale = if String.ends_with?(name, ["_seconds", "_seconds_total"]), do: 1_000_000_000, else: 1
    Bridge.run(:set_metric, [name, round(value * scale)])
  end

  defp set_metric(_parts, _value), do: :ok
end
