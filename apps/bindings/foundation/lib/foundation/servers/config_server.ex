# SPDX-License-Identifier: Apache-2.0
defmodule Foundation.Services.ConfigServer do
  @moduledoc "The process behind `Foundation.Config`, registered as `:config_server`. It applies one update at a time."
  use GenServer
  @behaviour Foundation.Contracts.Configurable
  alias Foundation.Logic.{ConfigLogic, EventLogic}
  alias Foundation.Services.{EventStore, Service, TelemetryService}
  alias Foundation.{Types.Config, Types.Error, Utils}

  @type result :: :ok | {:error, Error.t()}

  @doc "Starts a server in `:namespace` (default `:production`). Other options replace sections of the configuration."
  @spec start_link(keyword) :: GenServer.on_start()
  def start_link(opts \\ []), do: Service.start_link(__MODULE__, opts)

  @doc "Stops the server. Its supervisor restarts it."
  @spec stop() :: :ok
  def stop, do: Service.stop(__MODULE__)

  @doc "Starts the server with the given sections of the configuration. Does nothing if it is running."
  @spec initialize(keyword) :: result
  def initialize(opts \\ []) do
    if available?(), do: :ok, else: with(:ok <- Service.ensure_started(__MODULE__), do: load(opts))
  end

  @doc "Returns `:status`, `:uptime_ms`, `:updates_count`, `:last_update` and `:subscribers_count`."
  @spec status() :: {:ok, map} | {:error, Error.t()}
  def status, do: call(:get_status)

  @doc "Tells whether the server is running."
  @impl true
  @spec available?() :: boolean
  def available?, do: Service.available?(__MODULE__)

  @doc "Returns the whole configuration."
  @impl true
  @spec get() :: {:ok, Config.t()} | {:error, Error.t()}
  def get, do: call(:get_config)

  @doc "Returns the value at a path."
  @impl true
  @spec get([atom]) :: {:ok, term} | {:error, Error.t()}
  def get(path), do: call({:get_config_path, path})

  @doc "Sets an updatable path, notifies the subscribers and stores a `:config_updated` event."
  @impl true
  @spec update([atom], term) :: result
  def update(path, value), do: call({:update_config, path, value})

  @doc "Makes all the checks of `update/2` and changes nothing."
  @spec check_update([atom], term) :: result
  def check_update(path, value) do
    with {:ok, config} <- get(), {:ok, _config} <- ConfigLogic.update_config(config, path, value), do: :ok
  end

  @impl true
  defdelegate validate(config), to: Foundation.Validation.ConfigValidator

  @impl true
  defdelegate updatable_paths, to: ConfigLogic

  @doc "Returns to the defaults, and sends subscribers `{:config_notification, {:config_reset, config}}`."
  @impl true
  @spec reset() :: result
  def reset, do: call(:reset_config)

  @doc "Sends `pid` a `{:config_notification, {:config_updated, path, value}}` after each update."
  @spec subscribe(pid) :: result
  def subscribe(pid \\ self()) when is_pid(pid), do: call({:subscribe, pid})

  @doc false
  @spec announce([atom | String.t()], term) :: result
  def announce(path, value), do: call({:announce, {:config_updated, path, value}})

  @doc "Ends a subscription, if there is one."
  @spec unsubscribe(pid) :: result
  def unsubscribe(pid \\ self()), do: call({:unsubscribe, pid})

  @doc "Drops all updates, subscribers and statistics. Allowed only in test mode."
  @spec reset_state() :: result
  def reset_state, do: Service.reset_state(__MODULE__)

  @impl true
  def init(opts) do
    case ConfigLogic.build_config(opts) do
      {:ok, config} -> {:ok, new_state(config, opts[:namespace])}
      {:error, error} -> {:stop, {:config_validation_failed, error}}
    end
  end

  @impl true
  def handle_call(:get_config, _from, state), do: {:reply, {:ok, state.config}, state}

  def handle_call({:get_config_path, path}, _from, state) do
    {:reply, ConfigLogic.get_config_value(state.config, path), state}
  end

  def handle_call({:update_config, path, value}, _from, state) do
    case ConfigLogic.update_config(state.config, path, value) do
      {:ok, config} ->
        notify(state, {:config_updated, path, value})
        data = %{path: path, new_value: value, previous_value: get_in(state.config, path)}
        audit(state, :config_updated, :config_updates, data)
        now = Utils.monotonic_timestamp()
        {:reply, :ok, %{state | config: config, updates_count: state.updates_count + 1, last_update: now}}

      error ->
        {:reply, error, state}
    end
  end

  def handle_call(:reset_config, _from, state) do
    notify(state, {:config_reset, Config.new()})
    audit(state, :config_reset, :config_resets, %{reset_from_updates_count: state.updates_count})
    {:reply, :ok, %{state | config: Config.new()}}
  end

  def handle_call({:load, %Config{} = config}, _from, state), do: {:reply, :ok, %{state | config: config}}

  def handle_call({:subscribe, pid}, _from, state) when is_pid(pid) do
    {:reply, :ok, %{state | subscribers: Map.put_new_lazy(state.subscribers, pid, fn -> Process.monitor(pid) end)}}
  end

  def handle_call({:announce, change}, _from, state), do: {:reply, notify(state, change), state}

  def handle_call({:unsubscribe, pid}, _from, state), do: {:reply, :ok, drop_subscriber(pid, state)}

  def handle_call(:get_status, _from, state) do
    status = %{
      status: :running,
      uptime_ms: Utils.monotonic_timestamp() - state.start_time,
      updates_count: state.updates_count,
      last_update: state.last_update,
      subscribers_count: map_size(state.subscribers)
    }

    {:reply, {:ok, status}, state}
  end

  def handle_call(:reset_state, _from, state) do
    case ConfigLogic.build_config() do
      {:ok, config} ->
        for {_pid, monitor} <- state.subscribers, do: Process.demonitor(monitor, [:flush])
        {:reply, :ok, new_state(config, state.namespace)}

      error ->
        {:reply, error, state}
    end
  end

  def handle_call(request, _from, state), do: {:reply, Service.unsupported(request), state}

  @impl true
  def handle_info({:DOWN, _monitor, :process, pid, _reason}, state), do: {:noreply, drop_subscriber(pid, state)}
  def handle_info(_message, state), do: {:noreply, state}

  defp call(request), do: Service.call(__MODULE__, request)
  defp load(opts), do: with({:ok, config} <- ConfigLogic.build_config(opts), do: call({:load, config}))

  defp new_state(config, namespace) do
    now = Utils.monotonic_timestamp()
    %{config: config, namespace: namespace, subscribers: %{}, start_time: now, updates_count: 0, last_update: nil}
  end

  defp drop_subscriber(pid, state) do
    {monitor, state} = pop_in(state.subscribers[pid])
    if monitor, do: Process.demonitor(monitor, [:flush])
    state
  end

  defp notify(state, change), do: Enum.each(Map.keys(state.subscribers), &send(&1, {:config_notification, change}))

  # A change takes effect even while the event store is down.
  defp audit(state, event_type, counter, data) do
    with {:ok, event} <- EventLogic.create_event(event_type, Map.put(data, :timestamp, Utils.monotonic_timestamp())),
         do: Service.call(EventStore, {:store_event, event}, state.namespace)

    metadata = Map.take(data, [:path, :reset_from_updates_count])
    TelemetryService.emit(state.namespace, [:foundation, counter], %{counter: 1}, metadata)
  end
end
