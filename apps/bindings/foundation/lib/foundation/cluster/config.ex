# SPDX-License-Identifier: Apache-2.0
defmodule Foundation.Cluster.Config do
  @moduledoc """
  Settings for all BEAMs. The path `[:dev, :debug_mode]` is the key `config/dev/debug_mode` in weft's
  namespace `foundation`.

  Each BEAM applies these keys with `Foundation.Config.update/2`, when it joins and whenever they change. A path
  outside Foundation's sections, such as `[:shop, :banner]`, is the program's own, and takes any term but a function.
  """
  use GenServer
  require Logger
  import Foundation.Cluster.Setting, only: [key: 1]
  alias Foundation.Cluster
  alias Foundation.Cluster.{Bridge, Rollout, Setting}
  alias Foundation.Distributed.Consensus
  alias Foundation.Services.ConfigServer

  @namespace "foundation"
  @retry_ms 100
  @features [:auto_optimize, :predict_needs, :detect_conflicts]
  @tuning [:tune, :range, :minimize, :maximize, :steps, :hold, :trials, :tolerance, :timeout]

  @doc """
  Checks a value as `Foundation.Config.update/2` does, and has a majority store it. This BEAM has it on return, unless
  a later change has replaced it; the others follow. The only option is `:timeout`.
  """
  @spec set_cluster_wide([atom()], term(), keyword()) :: :ok | Cluster.error()
  def set_cluster_wide(path, value, opts \\ []) do
    opts = Cluster.take_options(opts, [:timeout])

    with :ok <- store(path, value, "", opts),
         {:ok, _latest, revision} <- Consensus.fetch(@namespace, key(path), opts) do
      GenServer.call(__MODULE__, {:await, key(path), revision}, Keyword.get(opts, :timeout, 5_000))
    end
  catch
    :exit, _ -> Cluster.error(:timeout, "the value is stored, but this BEAM has not applied it yet")
  end

  @doc "The cluster's latest value, by a linearizable read. If it has none, this BEAM's own."
  @spec get_with_consensus([atom()], keyword()) :: {:ok, term()} | Cluster.error()
  def get_with_consensus(path, opts \\ []) do
    with {:ok, _local} <- if(Setting.own?(path), do: {:ok, nil}, else: ConfigServer.get(path)) do
      case Consensus.fetch(@namespace, key(path), opts) do
        {:ok, value, _revision} -> Setting.decode(value)
        {:error, %{error_type: :not_found}} -> ConfigServer.get(path)
        error -> error
      end
    end
  end

  # Decoded on each read, because the module that has a value's atoms may be loaded after the value arrives.
  @doc false
  @spec get_own(term()) :: {:ok, term()} | Cluster.error() | nil
  def get_own(path) do
    with true <- Setting.own?(path),
         {:ok, {value, _revision}} when value != nil <- Bridge.request(__MODULE__, {:get, key(path)}) do
      Setting.decode(value)
    else
      _ -> nil
    end
  end

  @doc """
  Prepares this BEAM for `weft config rollout` and `weft config tune`: it exports its metrics to weft, and stores its
  value of each updatable path that the cluster does not have yet.

  With `tune: path`, `range: {low, high}` and `minimize:` or `maximize:` a metric's name in weft, it also starts a
  search for the best value, with the options of `Foundation.Cluster.Rollout.tune/3`. The list may also have:

    * `:auto_optimize`, which lets weftd choose the overlay's topology, unless that policy's mode has been set.
    * `:predict_needs`, which has weftd watch the metrics for anomalies.
    * `:detect_conflicts`, which logs a warning and counts `[:foundation, :config, :conflicts]` when a local update or
      reset overrides a value of the cluster.

  The first two need write access to `config:weft`. Without it they are skipped with a warning.
  """
  @spec enable_adaptive_config([atom() | {atom(), term()}]) :: :ok | Cluster.error()
  def enable_adaptive_config(opts \\ []) do
    {features, opts} = Enum.split_with(opts, &(&1 in @features))
    opts = for {key, value} when value != nil <- Cluster.take_options(opts, @tuning), do: {key, value}
    {target, plan} = Keyword.split(opts, [:tune, :range])

    with :ok <- Cluster.each(ConfigServer.updatable_paths(), &store_if_absent(&1, opts)),
         :ok <- Cluster.Telemetry.export(:all),
         :ok <- Cluster.each(features, &enable_if_allowed/1) do
      if Keyword.delete(opts, :timeout) == [], do: :ok, else: Rollout.tune(target[:tune], target[:range], plan)
    end
  end

  # Programs that ask for these features must keep running under rules that deny them `config:weft`.
  defp enable_if_allowed(feature) do
    with {:error, %{error_type: :access_denied, message: message}} <- enable(feature),
         do: Logger.warning("Foundation goes on without #{inspect(feature)}: #{message}")
  end

  defp enable(:predict_needs), do: Cluster.Telemetry.enable_predictive_monitoring()
  defp enable(:detect_conflicts), do: Bridge.request(__MODULE__, :detect_conflicts)

  defp enable(:auto_optimize) do
    with {:error, %{error_type: :not_found}} <- Consensus.fetch("weft", "adaptive/topology", []),
         {:error, %{error_type: :conflict}} <- Bridge.run(:config_put, ["weft", "adaptive/topology", :yaml, :act, 0]) do
      :ok
    else
      {:ok, _mode, _revision} -> :ok
      result -> result
    end
  end

  defp store_if_absent(path, opts) do
    with {:ok, value} <- Foundation.Config.get(path),
         {:error, %{error_type: :conflict}} <- store(path, value, 0, opts),
         do: :ok
  end

  defp store(path, value, revision, opts) do
    with {:ok, args} <- Setting.encode(path, value),
         do: Bridge.run(:config_put, [@namespace | args] ++ [revision], Keyword.take(opts, [:timeout]))
  end

  # It keeps the cluster's values, to apply them again when the configuration service restarts.
  @impl true
  def init([]) do
    server = self()
    on_event = fn [key, value, revision] -> send(server, {:changed, key, value, revision}) end
    on_lost = fn _error -> send(server, :lost) end
    on_open = fn -> send(server, :opened) end
    opts = [passive: true, reopen: true, on_open: on_open, on_event: on_event, on_lost: on_lost]
    {:ok, []} = Bridge.open(:config_watch, [@namespace, "config/"], opts)
    {:ok, %{values: %{}, waiting: [], detect_conflicts: false}, {:continue, :monitor}}
  end

  @impl true
  def handle_continue(:monitor, state) do
    case Foundation.ProcessRegistry.lookup(:production, :config_server) do
      {:ok, pid} ->
        Process.monitor(pid)
        if state.detect_conflicts, do: ConfigServer.subscribe()
        for {key, {value, _revision}} <- state.values, do: apply_value(key, value, value)

      :error ->
        Process.send_after(self(), :monitor, @retry_ms)
    end

    {:noreply, state}
  end

  @impl true
  def handle_call({:get, key}, _from, state), do: {:reply, Map.fetch(state.values, key), state}

  def handle_call(:detect_conflicts, _from, state),
    do: {:reply, ConfigServer.subscribe(), %{state | detect_conflicts: true}}

  def handle_call({:await, key, revision}, from, state) do
    {:noreply, answer(%{state | waiting: [{from, key, revision} | state.waiting]})}
  end

  @impl true
  def handle_info({:changed, key, value, revision}, state) do
    {previous, _revision} = Map.get(state.values, key, {nil, 0})
    apply_value(key, value, previous)
    {:noreply, answer(put_in(state.values[key], {value, revision}))}
  end

  # The next watch may be of a new cluster, whose revisions start again.
  def handle_info(:lost, state) do
    {:noreply, %{state | values: Map.new(state.values, fn {key, {value, _revision}} -> {key, {value, 0}} end)}}
  end

  # A watch reports all present keys before it is open, so those still at revision 0 are gone.
  def handle_info(:opened, state) do
    {:noreply, %{state | values: Map.reject(state.values, &match?({_key, {_value, 0}}, &1))}}
  end

  def handle_info({:config_notification, change}, state) do
    for path <- ConfigServer.updatable_paths(),
        match?({:config_updated, ^path, _}, change) or match?({:config_reset, _}, change),
        {value, _revision} when value != nil <- [state.values[key(path)]],
        {:ok, local} when local != value <- [ConfigServer.get(path)] do
      Logger.warning("Foundation has #{inspect(local)} at #{inspect(path)}, but the cluster has #{inspect(value)}")
      Foundation.Telemetry.emit_counter([:foundation, :config, :conflicts], %{path: path})
    end

    {:noreply, state}
  end

  def handle_info(_down_or_retry, state), do: {:noreply, state, {:continue, :monitor}}

  defp answer(state) do
    {ready, waiting} =
      Enum.split_with(state.waiting, fn {_from, key, revision} ->
        match?({_value, applied} when applied >= revision, state.values[key])
      end)

    for {from, _key, _revision} <- ready, do: GenServer.reply(from, :ok)
    %{state | waiting: waiting}
  end

  defp apply_value(_key, nil, _previous), do: :ok

  defp apply_value(key, value, previous) do
    path = Setting.path(key)

    cond do
      not Setting.own?(path) -> update(key, value)
      value === previous -> :ok
      true -> with {:ok, term} <- Setting.decode(value), do: ConfigServer.announce(path, term)
    end
  end

  defp update(key, value) do
    with path when path != nil <- Enum.find(ConfigServer.updatable_paths(), &(key(&1) == key)),
         false <- ConfigServer.get(path) === {:ok, value},
         :ok <- Foundation.Config.update(path, value) do
      :ok
    else
      true -> :ok
      nil -> Logger.warning("Foundation ignores the cluster's #{key}: the path is not updatable")
      {:error, error} -> Logger.warning("Foundation ignores the cluster's #{key}: #{error.message}")
    end
  end
end
