# SPDX-License-Identifier: Apache-2.0
defmodule Foundation.Cluster.Config do
  @moduledoc """
  Settings for all BEAMs. The path `[:dev, :debug_mode]` is the key `config/dev/debug_mode` in weft's
  namespace `foundation`.

  Each BEAM applies these keys with `Foundation.Config.update/2`, when it joins and whenever they change.
  """
  use GenServer
  require Logger
  alias Foundation.Cluster
  alias Foundation.Cluster.Bridge
  alias Foundation.Distributed.Consensus
  alias Foundation.Services.ConfigServer

  @namespace "foundation"
  @retry_ms 100

  @doc """
  Checks a value as `Foundation.Config.update/2` does, and has a majority store it. This BEAM has it on return, unless
  a later change has replaced it; the others follow. The only option is `:timeout`.
  """
  @spec set_cluster_wide([atom()], term(), keyword()) :: :ok | Cluster.error()
  def set_cluster_wide(path, value, opts \\ []) do
    with :ok <- ConfigServer.check_update(path, value),
         :ok <- store(path, value, "", opts),
         {:ok, _latest, revision} <- Consensus.fetch(@namespace, key(path), opts) do
      GenServer.call(__MODULE__, {:await, key(path), revision}, Keyword.get(opts, :timeout, 5_000))
    end
  catch
    :exit, _ -> Cluster.error(:timeout, "the value is stored, but this BEAM has not applied it yet")
  end

  @doc "The cluster's latest value, by a linearizable read. If it has none, this BEAM's own."
  @spec get_with_consensus([atom()], keyword()) :: {:ok, term()} | Cluster.error()
  def get_with_consensus(path, opts \\ []) do
    with {:ok, local} <- Foundation.Config.get(path) do
      case Consensus.fetch(@namespace, key(path), opts) do
        {:ok, value, _revision} -> {:ok, value}
        {:error, %{error_type: :not_found}} -> {:ok, local}
        error -> error
      end
    end
  end

  @doc """
  Prepares this BEAM for `weft config rollout` and `weft config tune`: it exports its metrics to weft, and stores its
  value of each updatable path that the cluster does not have yet.

  With `tune: path`, `range: {low, high}` and `minimize:` or `maximize:` a metric's name in weft, it also starts a
  search for the best value. `:hold` (ms), `:trials` and `:tolerance` (percent) are passed on to `weft config tune`.
  Atoms in the list, such as `:auto_optimize`, are accepted and have no effect.
  """
  @spec enable_adaptive_config([atom() | {atom(), term()}]) :: :ok | Cluster.error()
  def enable_adaptive_config(opts \\ []) do
    opts = Enum.reject(opts, &is_atom/1)

    with :ok <- Cluster.each(ConfigServer.updatable_paths(), &store_if_absent/1),
         :ok <- Cluster.Telemetry.export(:all) do
      if opts == [], do: :ok, else: tune(opts[:tune], opts[:range], opts)
    end
  end

  defp store_if_absent(path) do
    with {:ok, value} <- Foundation.Config.get(path),
         {:error, %{error_type: :conflict}} <- store(path, value, 0, []),
         do: :ok
  end

  defp tune(path, {low, high}, opts) when is_list(path) and is_number(low) and is_number(high) do
    settings = Cluster.settings() || []
    given = [cluster: settings[:name], member: settings[:member], hold: opts[:hold] && "#{opts[:hold]}ms"]
    given = given ++ Keyword.take(opts, [:minimize, :maximize, :trials, :tolerance])
    flags = for {name, value} <- given, value != nil, do: "--#{name}=#{value}"
    args = ["config", "tune", "--detach", "-n", @namespace] ++ flags ++ ["--", key(path), "#{low}", "#{high}"]

    with :ok <- Cluster.each([low, high], &ConfigServer.check_update(path, &1)),
         weft when weft != nil <- System.find_executable("weft"),
         {_output, 0} <- System.cmd(weft, args, stderr_to_stdout: true) do
      :ok
    else
      {:error, _} = error -> error
      nil -> Cluster.error(:cluster_unavailable, "tuning needs the command weft in PATH")
      {output, 2} -> Cluster.error(:invalid_argument, String.trim(output))
      {output, 4} -> Cluster.error(:conflict, String.trim(output))
      {output, _status} -> Cluster.error(:cluster_unavailable, String.trim(output))
    end
  end

  defp tune(_path, _range, _opts), do: Cluster.error(:invalid_argument, "give tune: path and range: {low, high}")

  defp store(path, value, revision, opts) when is_number(value) or is_boolean(value) do
    args = [@namespace, key(path), :yaml, to_string(value), revision]
    Bridge.run(:config_put, args, Keyword.take(opts, [:timeout]))
  end

  defp store(path, _value, _revision, _opts) do
    Cluster.error(:invalid_argument, "the cluster-wide value of #{inspect(path)} must be a number or a boolean")
  end

  defp key(path), do: Enum.join(["config" | path], "/")

  # It keeps the cluster's values, to apply them again when the configuration service restarts.
  @impl true
  def init([]) do
    server = self()
    on_event = fn [key, value, revision] -> send(server, {:changed, key, value, revision}) end
    on_lost = fn _error -> send(server, :lost) end
    opts = [passive: true, reopen: true, on_event: on_event, on_lost: on_lost]
    {:ok, []} = Bridge.open(:config_watch, [@namespace, "config/"], opts)
    {:ok, %{values: %{}, waiting: []}, {:continue, :monitor}}
  end

  @impl true
  def handle_continue(:monitor, state) do
    case Foundation.ProcessRegistry.lookup(:production, :config_server) do
      {:ok, pid} ->
        Process.monitor(pid)
        for {key, {value, _revision}} when value != nil <- state.values, do: apply_value(key, value)

      :error ->
        Process.send_after(self(), :monitor, @retry_ms)
    end

    {:noreply, state}
  end

  @impl true
  def handle_call({:await, key, revision}, from, state) do
    {:noreply, answer(%{state | waiting: [{from, key, revision} | state.waiting]})}
  end

  @impl true
  def handle_info({:changed, key, value, revision}, state) do
    if value != nil, do: apply_value(key, value)
    {:noreply, answer(put_in(state.values[key], {value, revision}))}
  end

  # The next watch may be of a new cluster, whose revisions start again.
  def handle_info(:lost, state) do
    {:noreply, %{state | values: Map.new(state.values, fn {key, {value, _revision}} -> {key, {value, 0}} end)}}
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

  defp apply_value(key, value) do
    with path when path != nil <- Enum.find(ConfigServer.updatable_paths(), &(key(&1) == key)),
         false <- Foundation.Config.get(path) === {:ok, value},
         :ok <- Foundation.Config.update(path, value) do
      :ok
    else
      true -> :ok
      nil -> Logger.warning("Foundation ignores the cluster's #{key}: the path is not updatable")
      {:error, error} -> Logger.warning("Foundation ignores the cluster's #{key}: #{error.message}")
    end
  end
end
