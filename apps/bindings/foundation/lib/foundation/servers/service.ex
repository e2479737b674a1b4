# SPDX-License-Identifier: Apache-2.0
defmodule Foundation.Services.Service do
  @moduledoc false
  # What the three services share. Each is a GenServer, registered by namespace under the name below.
  alias Foundation.Services.{ConfigServer, EventStore, TelemetryService}
  alias Foundation.{ProcessRegistry, Types.Error}

  # module => {name, code when not running, code when not in test mode}
  @services %{
    ConfigServer => {:config_server, 5000, 5002},
    EventStore => {:event_store, 3000, 3002},
    TelemetryService => {:telemetry_service, 7000, 7002}
  }

  @spec start_link(module, keyword) :: GenServer.on_start()
  def start_link(module, opts) do
    opts = Keyword.put_new(opts, :namespace, :production)
    GenServer.start_link(module, opts, name: ProcessRegistry.via_tuple(opts[:namespace], name(module)))
  end

  @spec initialize(module, keyword, (() -> :ok | {:error, Error.t()})) :: :ok | {:error, Error.t()}
  def initialize(module, opts, configure \\ fn -> :ok end) do
    namespace = Keyword.get(opts, :namespace, :production)

    cond do
      ProcessRegistry.registered?(namespace, name(module)) -> :ok
      namespace == :production -> with :ok <- ensure_started(module), do: configure.()
      match?({:ok, _pid}, start_link(module, opts)) -> :ok
      true -> unavailable(module, :start_failed)
    end
  end

  @spec ensure_started(module) :: :ok | {:error, Error.t()}
  def ensure_started(module) do
    with false <- available?(module),
         {:ok, _apps} <- Application.ensure_all_started(:foundation),
         result = Supervisor.restart_child(Foundation.Supervisor, module),
         false <- available?(module) do
      unavailable(module, result)
    else
      true -> :ok
      {:error, reason} -> unavailable(module, reason)
    end
  catch
    :exit, reason -> unavailable(module, reason)
  end

  @spec available?(module) :: boolean
  def available?(module), do: ProcessRegistry.registered?(:production, name(module))

  @spec call(module, term, ProcessRegistry.namespace()) :: term
  def call(module, request, namespace \\ :production) do
    case ProcessRegistry.lookup(namespace, name(module)) do
      {:ok, pid} -> GenServer.call(pid, request)
      :error -> unavailable(module, :noproc)
    end
  catch
    :exit, {reason, {GenServer, :call, _args}} -> unavailable(module, reason)
  end

  @spec cast(module, term, ProcessRegistry.namespace()) :: :ok
  def cast(module, request, namespace \\ :production) do
    with {:ok, pid} <- ProcessRegistry.lookup(namespace, name(module)), do: GenServer.cast(pid, request)
    :ok
  end

  @spec stop(module) :: :ok
  def stop(module) do
    with {:ok, pid} <- ProcessRegistry.lookup(:production, name(module)), do: GenServer.stop(pid)
    :ok
  catch
    :exit, _already_stopped -> :ok
  end

  @spec reset_state(module) :: :ok | {:error, Error.t()}
  def reset_state(module) do
    if Application.get_env(:foundation, :test_mode, false) do
      call(module, :reset_state)
    else
      kind = {elem(@services[module], 2), :operation_forbidden, :high, :security, :authorization}
      Error.result(kind, "State reset is only allowed in test mode: set test_mode: true for :foundation")
    end
  end

  @spec unsupported(term) :: {:error, Error.t()}
  def unsupported(request) do
    kind = {4001, :operation_not_supported, :medium, :security, :authorization}
    Error.result(kind, "Operation not supported: #{Foundation.Utils.safe_inspect(request)}")
  end

  defp name(module), do: elem(@services[module], 0)

  defp unavailable(module, reason) do
    subcategory = if module == EventStore, do: :availability, else: :initialization
    kind = {elem(@services[module], 1), :service_unavailable, :high, :system, subcategory}
    message = "Service #{name(module)} is not available: call Foundation.initialize/0 if it is not started"
    Error.result(kind, message, %{service: name(module), reason: reason})
  end
end
