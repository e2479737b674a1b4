# SPDX-License-Identifier: Apache-2.0
defmodule Foundation.Cluster.Events do
  @moduledoc "Events for the whole cluster. An event of type `:order_paid` is the weft event `foundation.order_paid`."
  require Logger
  alias Foundation.Cluster
  alias Foundation.Cluster.{Bridge, Counters, Term}
  alias Foundation.Distributed.Context
  alias Foundation.Types.Event

  # As in c_src/messaging.c and weft/events.h.
  @query_limit 1_000
  @correlation_max_bytes 128
  @metric :distributed_events

  @doc """
  Stores an event in the local weftd, from where subscribers on all hosts read it.

  The options are `:timeout` and those of `Foundation.Events.new_event/3`. The correlation id defaults to that of the
  current `Foundation.Distributed.Context`. It holds in the whole cluster, with or without `correlation: :global`.
  """
  @spec emit_distributed(atom(), term(), keyword()) :: :ok | Cluster.error()
  def emit_distributed(type, data, opts \\ []) do
    known = [:timeout, :event_id, :timestamp, :wall_time, :node, :correlation_id, :parent_id]
    opts = Cluster.take_options(opts -- [correlation: :global], known)
    inherited = Context.current() |> Map.take([:correlation_id]) |> Map.to_list()
    fields = Keyword.merge(inherited, Keyword.delete(opts, :timeout))

    with {:ok, event} <- Foundation.Events.new_event(type, data, fields),
         wall_time = DateTime.to_unix(event.wall_time, :microsecond),
         header = {event.event_id, event.parent_id, event.correlation_id, event.timestamp, wall_time, "#{event.node}"},
         {:ok, binary} <- Term.encode({type, header, data}) do
      if Counters.add(@metric, 0) > 0, do: Foundation.Telemetry.emit_counter([@metric, type], %{})
      Bridge.run(:emit, ["foundation.#{type}", event.correlation_id || "", binary], Keyword.take(opts, [:timeout]))
    end
  end

  @doc """
  Sends the caller `{:cluster_event, event}` for each later event of these types (`:all` for any), until it exits.

  It gets `{:cluster_event_gap, member}` if events of that member may be lost, where `nil` stands for any member.
  """
  @spec subscribe_cluster_wide([atom()] | :all) :: :ok | Cluster.error()
  def subscribe_cluster_wide(types) when types == :all or (is_list(types) and types != []) do
    owner = self()

    opts = [
      key: {:events, owner, types},
      reopen: true,
      on_event: &deliver(owner, &1),
      on_lost: fn _error -> send(owner, {:cluster_event_gap, nil}) end
    ]

    pattern = if types == :all, do: "foundation.*", else: Enum.map_join(types, ",", &"foundation.#{&1}")
    with {:ok, _} <- Bridge.open(:watch_events, fn -> [pattern, System.os_time(:nanosecond)] end, opts), do: :ok
  end

  @doc "Ends the caller's subscription to the same list of types."
  @spec unsubscribe_cluster_wide([atom()] | :all) :: :ok | Cluster.error()
  def unsubscribe_cluster_wide(types), do: Bridge.close({:events, self(), types})

  @doc """
  The distributed events with this correlation id, oldest first. `missing` names the hosts that did not answer within
  `:timeout`, and `truncated` says that only the latest 1,000 were read.
  """
  @spec correlate(String.t(), keyword()) ::
          {:ok, %{events: [Event.t()], missing: [String.t()], truncated: boolean()}} | Cluster.error()
  def correlate(id, opts \\ []) when is_binary(id) and id != "" do
    with :ok <- Cluster.check_options(opts, [:timeout]),
         {:ok, rows, report} <- query(:query_events, ["foundation.*", id, 0], opts),
         do: {:ok, Map.put(report, :events, for(row <- rows, {:ok, event} <- [decode(row)], do: event))}
  end

  # For the queries of Foundation.Events, which must also work without a cluster.
  @doc false
  @spec correlated(term()) :: [Event.t()]
  def correlated(id) do
    case is_binary(id) and byte_size(id) in 1..@correlation_max_bytes and Bridge.joined?() and
           correlate(id, timeout: 2_000) do
      false -> []
      {:ok, %{missing: [], truncated: false} = report} -> report.events
      {:ok, report} -> incomplete(id, inspect(Map.delete(report, :events)), report.events)
      {:error, error} -> incomplete(id, error.message, [])
    end
  end

  defp incomplete(id, reason, events) do
    Logger.warning("Foundation may lack distributed events of the correlation id #{inspect(id)}: #{reason}")
    events
  end

  @doc false
  @spec query_json(String.t(), keyword()) :: {:ok, [list()], map()} | Cluster.error()
  def query_json(types, opts) do
    with :ok <- Cluster.check_options(opts, [:window, :timeout]), do: query(:query_json, [types, "", since(opts)], opts)
  end

  # As query_json/2, but reads as many events as weft's commands do, which can take seconds.
  @doc false
  @spec query_records(String.t(), keyword()) :: {:ok, [list()], map()} | Cluster.error()
  def query_records(types, opts) do
    with :ok <- Cluster.check_options(opts, [:window, :timeout]),
         call_opts = opts ++ [bridge: __MODULE__.Bridge, dedicated: true, timeout: 30_000],
         {:ok, rows} <- Bridge.call(:query_records, [types, "", since(opts)], call_opts) do
      {events, notes} = Enum.split_with(rows, &match?([_, _ | _], &1))
      {:ok, events, %{missing: Enum.concat(notes), truncated: [] in notes}}
    else
      # The port program is older than 0.5.0.
      {:error, %{context: %{weft_error: "WEFT_EVERSION"}}} -> query_json(types, opts)
      error -> error
    end
  end

  defp since(opts), do: max(System.os_time(:nanosecond) - Keyword.get(opts, :window, 3_600_000) * 1_000_000, 0)

  defp query(operation, args, opts) do
    with {:ok, rows} <- Bridge.call(operation, args, [bridge: __MODULE__.Bridge] ++ opts) do
      {missing, rows} = Enum.split_with(rows, &match?([_member], &1))
      {:ok, rows, %{missing: Enum.concat(missing), truncated: length(rows) >= @query_limit}}
    end
  end

  @doc """
  Has weftd watch the rate at which this BEAM emits each type of distributed event. It learns for 100 rounds of its
  policies before it reports anything.
  """
  @spec enable_anomaly_detection() :: :ok | Cluster.error()
  def enable_anomaly_detection do
    with :ok <- Cluster.Telemetry.enable_predictive_monitoring([@metric]) do
      Counters.add(@metric, 1)
      :ok
    end
  end

  @doc """
  The unusual event rates of all BEAMs that have called `enable_anomaly_detection/0`. The options and the result are those
  of `Foundation.Cluster.Telemetry.detect_performance_anomalies/1`, and each anomaly also has its `:event_type`, as text.
  """
  @spec detect_anomalies(keyword()) :: {:ok, %{anomalies: [map()], missing: [String.t()]}} | Cluster.error()
  def detect_anomalies(opts \\ []) do
    with :ok <- Cluster.check_options(opts, [:window, :timeout]),
         {:ok, report} <- Cluster.Telemetry.detect_performance_anomalies(opts) do
      anomalies =
        for anomaly <- report.anomalies,
            [_, type] <- [Regex.run(~r"/foundation_#{@metric}_(\w+)_total", anomaly.subject)],
            do: Map.put(anomaly, :event_type, type)

      {:ok, %{report | anomalies: anomalies}}
    end
  end

  defp deliver(owner, [member, _from, _to]), do: send(owner, {:cluster_event_gap, member})

  defp deliver(owner, [_name, member | _] = row) do
    case decode(row) do
      {:ok, event} -> send(owner, {:cluster_event, event})
      :error -> send(owner, {:cluster_event_gap, member})
    end
  end

  defp decode([name, member, _time, binary]) do
    with {:ok, {type, {id, parent, correlation, time, wall_time, node}, data}} when is_integer(wall_time) <-
           Term.accept(binary),
         {:ok, wall_time} <- DateTime.from_unix(wall_time, :microsecond) do
      event = %Event{event_type: type, event_id: id, parent_id: parent, correlation_id: correlation, data: data}
      {:ok, %{event | timestamp: time, wall_time: wall_time, node: Term.to_node(node)}}
    else
      _ ->
        Logger.warning("Foundation drops the event #{name} from #{member}: it is malformed, or has a refused term")
        :error
    end
  end
end
