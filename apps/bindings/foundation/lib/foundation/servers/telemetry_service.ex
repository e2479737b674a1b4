# SPDX-License-Identifier: Apache-2.0
defmodule Foundation.Services.TelemetryService do
  @moduledoc "The process behind `Foundation.Telemetry`, registered as `:telemetry_service`."
  use GenServer
  require Logger
  alias Foundation.{ProcessRegistry, Services.Service, Types.Error, Utils}

  @compile {:no_warn_undefined, :telemetry}
  @dialyzer {:nowarn_function, forward: 3}
  @defaults %{metric_retention_ms: 300_000, cleanup_interval: 60_000}
  @plain_counts [[:event_store, :events_stored], [:config_updates], [:config_resets], [:config_operations]]

  @type name :: [atom]
  @type result :: :ok | {:error, Error.t()}

  @doc "Starts a service. Options: `:namespace`, `:metric_retention_ms` (300,000) and `:cleanup_interval` (60,000 ms)."
  @spec start_link(keyword) :: GenServer.on_start()
  def start_link(opts \\ []), do: Service.start_link(__MODULE__, opts)

  @doc "Stops the service. Its supervisor restarts it, empty."
  @spec stop() :: :ok
  def stop, do: Service.stop(__MODULE__)

  @doc "Starts the service with the options of `start_link/1`, unless it is running."
  @spec initialize(keyword) :: result
  def initialize(opts \\ []), do: Service.initialize(__MODULE__, opts, fn -> call({:configure, Map.new(opts)}) end)

  @doc "Returns `:status`, `:metrics_count`, `:handlers_count` and `:config`."
  @spec status() :: {:ok, map} | {:error, Error.t()}
  def status, do: call(:get_status)

  @doc "Tells whether the service is running."
  @spec available?() :: boolean
  def available?, do: Service.available?(__MODULE__)

  @doc "Records measurements without waiting, and passes them to `:telemetry` if it is loaded. Never fails."
  @spec execute(name, map, map) :: :ok
  def execute(name, measurements, metadata) when is_list(name) and is_map(measurements) and is_map(metadata) do
    emit(:production, name, measurements, metadata)
  end

  @doc "Runs `fun` and emits its `:duration` in native time units under `name ++ [:stop]` or `name ++ [:exception]`."
  @spec measure(name, map, (() -> result)) :: result when result: term
  def measure(name, metadata, fun) when is_list(name) and is_map(metadata) do
    start = System.monotonic_time()

    try do
      result = fun.()
      execute(name ++ [:stop], %{duration: System.monotonic_time() - start}, metadata)
      result
    catch
      kind, reason ->
        metadata = Map.merge(metadata, %{kind: kind, error: reason})
        execute(name ++ [:exception], %{duration: System.monotonic_time() - start}, metadata)
        :erlang.raise(kind, reason, __STACKTRACE__)
    end
  end

  @doc "Adds to the measurement `:counter`."
  @spec emit_counter(name, number, map) :: :ok
  def emit_counter(name, value \\ 1, metadata) when is_number(value), do: execute(name, %{counter: value}, metadata)

  @doc "Sets the measurement `:gauge`."
  @spec emit_gauge(name, number, map) :: :ok
  def emit_gauge(name, value, metadata) when is_number(value), do: execute(name, %{gauge: value}, metadata)

  @doc "Adds a sample to the measurement `:histogram`. Raises `ArgumentError` for an argument of the wrong type."
  @spec emit_histogram(name, number, map) :: :ok
  def emit_histogram(name, value, metadata \\ %{}) do
    cond do
      not (is_list(name) and Enum.all?(name, &is_atom/1)) -> raise ArgumentError, "event name must be a list of atoms"
      name == [] -> raise ArgumentError, "event name cannot be empty"
      not is_number(value) -> raise ArgumentError, "value must be a number"
      not is_map(metadata) -> raise ArgumentError, "metadata must be a map"
      true -> execute(name, %{histogram: value}, metadata)
    end
  end

  @doc """
  Returns the metrics, nested by name, and `:retrieved_at`. Each has `:timestamp`, `:count`, the latest `:metadata`,
  `:measurements` (the sum of `:counter`, the latest `:gauge`, the mean of other numbers) and `:statistics`
  (`:count`, `:sum`, `:min` and `:max` of each numeric measurement). Under `:foundation`, `:events_stored`,
  `:config_updates`, `:config_resets` and `:config_operations` are integers: the number of emissions.
  """
  @spec get_metrics() :: {:ok, map} | {:error, Error.t()}
  def get_metrics, do: call(:get_metrics)

  @doc "Like `get_metrics/0`, for the names that start with `prefix`."
  @spec get_metrics_for(name) :: {:ok, map} | {:error, Error.t()}
  def get_metrics_for(prefix) when is_list(prefix) do
    with {:ok, metrics} <- snapshot(), do: {:ok, nest(Enum.filter(metrics, &List.starts_with?(elem(&1, 0), prefix)))}
  end

  @doc "Returns the metrics in a flat map by name."
  @spec snapshot() :: {:ok, %{name => map}} | {:error, Error.t()}
  def snapshot, do: call(:snapshot)

  @doc "Logs each later event with one of these names, at level debug."
  @spec attach_handlers([name]) :: result
  def attach_handlers(names) when length(names) >= 0, do: call({:attach_handlers, names})

  @doc "Undoes `attach_handlers/1`."
  @spec detach_handlers([name]) :: result
  def detach_handlers(names) when length(names) >= 0, do: call({:detach_handlers, names})

  @doc "Drops all metrics."
  @spec reset_metrics() :: result
  def reset_metrics, do: call(:reset_metrics)

  @doc "Drops all metrics and handlers. Allowed only in test mode."
  @spec reset_state() :: result
  def reset_state, do: Service.reset_state(__MODULE__)

  @doc false
  @spec emit(ProcessRegistry.namespace(), name, map, map) :: :ok
  def emit(namespace, name, measurements, metadata) do
    if function_exported?(:telemetry, :execute, 3), do: forward(name, measurements, metadata)
    Service.cast(__MODULE__, {:execute_event, name, measurements, metadata}, namespace)
  end

  @impl true
  def init(opts) do
    config = Map.merge(@defaults, Map.new(opts))
    {:ok, schedule(%{metrics: %{}, handlers: MapSet.new(), config: config, timer: nil})}
  end

  @impl true
  def handle_cast({:execute_event, name, %{} = measurements, metadata}, state) when length(name) > 0 do
    if name in state.handlers, do: Logger.debug("Telemetry event #{inspect(name)}: #{inspect(measurements)}")
    old = state.metrics[name] || %{timestamp: nil, metadata: nil, count: 0, measurements: %{}, statistics: %{}}
    metric = %{old | timestamp: System.monotonic_time(), metadata: metadata, count: old.count + 1}
    {:noreply, put_in(state.metrics[name], Enum.reduce(Map.to_list(measurements), metric, &record/2))}
  rescue
    # A sum beyond the range of floats must not cost the other metrics.
    ArithmeticError ->
      Logger.warning("Telemetry event #{inspect(name)} dropped: a measurement overflows")
      {:noreply, state}
  end

  def handle_cast(_request, state), do: {:noreply, state}

  @impl true
  def handle_call(:get_metrics, _from, state), do: {:reply, {:ok, nest(state.metrics)}, state}
  def handle_call(:snapshot, _from, state), do: {:reply, {:ok, state.metrics}, state}
  def handle_call(:reset_metrics, _from, state), do: {:reply, :ok, %{state | metrics: %{}}}
  def handle_call(:reset_state, _from, state), do: {:reply, :ok, %{state | metrics: %{}, handlers: MapSet.new()}}

  def handle_call({:configure, %{} = opts}, _from, state),
    do: {:reply, :ok, schedule(%{state | config: Map.merge(state.config, opts)})}

  def handle_call({:attach_handlers, names}, _from, state) do
    {:reply, :ok, %{state | handlers: Enum.into(names, state.handlers)}}
  end

  def handle_call({:detach_handlers, names}, _from, state) do
    {:reply, :ok, %{state | handlers: MapSet.difference(state.handlers, MapSet.new(names))}}
  end

  def handle_call(:get_status, _from, state) do
    counts = %{metrics_count: map_size(state.metrics), handlers_count: MapSet.size(state.handlers)}
    {:reply, {:ok, Map.merge(counts, %{status: :running, config: state.config})}, state}
  end

  def handle_call(request, _from, state), do: {:reply, Service.unsupported(request), state}

  @impl true
  def handle_info(:cleanup, state) do
    state = schedule(state)
    cutoff = System.monotonic_time() - System.convert_time_unit(state.config.metric_retention_ms, :millisecond, :native)
    {:noreply, %{state | metrics: Map.filter(state.metrics, fn {_name, metric} -> metric.timestamp >= cutoff end)}}
  end

  def handle_info(_message, state), do: {:noreply, state}

  defp call(request), do: Service.call(__MODULE__, request)

  defp schedule(state) do
    _ = state.timer && Process.cancel_timer(state.timer)
    %{state | timer: Process.send_after(self(), :cleanup, state.config.cleanup_interval)}
  end

  defp forward(name, measurements, metadata) do
    :telemetry.execute(name, measurements, metadata)
  catch
    _kind, _reason -> :ok
  end

  defp record({key, value}, metric) when is_number(value) do
    old = metric.statistics[key] || %{count: 0, sum: 0, min: value, max: value}
    new = %{count: old.count + 1, sum: old.sum + value, min: min(old.min, value), max: max(old.max, value)}

    merged =
      cond do
        key == :counter -> new.sum
        key == :gauge or new.count == 1 -> value
        true -> new.sum / new.count
      end

    %{
      metric
      | measurements: Map.put(metric.measurements, key, merged),
        statistics: Map.put(metric.statistics, key, new)
    }
  end

  defp record({key, value}, metric), do: put_in(metric.measurements[key], value)

  # A name sorts before the names that it is a prefix of, so these are added to its map.
  defp nest(metrics) do
    metrics
    |> Enum.sort_by(&elem(&1, 0))
    |> Enum.reduce(%{}, fn
      {[:foundation | name], metric}, tree when name in @plain_counts ->
        Utils.put_nested(tree, [:foundation, List.last(name)], metric.count)

      {name, metric}, tree ->
        Utils.put_nested(tree, name, metric)
    end)
    |> Map.put(:retrieved_at, System.monotonic_time())
  end
end
