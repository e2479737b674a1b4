# SPDX-License-Identifier: Apache-2.0
defmodule Foundation.Infrastructure.CircuitBreaker do
  @moduledoc "Named circuit breakers. One that is blown (open) rejects calls until it is reset or its time is up."
  use GenServer
  alias Foundation.{Services.Service, Telemetry, Types.Error, Utils}

  @doc false
  @spec start_link(term) :: GenServer.on_start()
  def start_link(_opts), do: GenServer.start_link(__MODULE__, %{}, name: __MODULE__)

  @doc """
  Creates or replaces a breaker. It tolerates `:tolerance` failures (5) within `:window` ms (60,000), blows at the next,
  and closes again after `:refresh` ms (60,000).
  """
  @spec start_fuse_instance(term, keyword) :: :ok | {:error, Error.t()}
  def start_fuse_instance(name, opts \\ []) do
    defaults = %{tolerance: 5, window: 60_000, refresh: 60_000}
    limits = Map.new(defaults, fn {key, default} -> {key, Keyword.get(opts, key, default)} end)

    if Enum.all?(Map.values(limits), &(is_integer(&1) and &1 >= 0)) do
      with :unavailable <- call({:install, name, limits}),
           do: error(5002, :circuit_breaker_exception, :critical, "cannot be created: Foundation is not running", name)
    else
      error(5001, :circuit_breaker_install_failed, :high, "needs non-negative integers, got #{inspect(limits)}", name)
    end
  end

  @doc "Runs `fun` in the caller unless the breaker is blown. A raise, throw or exit is a failure; no result is."
  @spec execute(term, (() -> result), map) :: {:ok, result} | {:error, Error.t()} when result: term
  def execute(name, fun, metadata \\ %{})

  def execute(name, fun, metadata) when is_function(fun, 0) and is_map(metadata) do
    case call({:status, name}) do
      :ok ->
        run(name, fun, metadata)

      :blown ->
        emit(:call_rejected, name, metadata)
        {:error, error} = error(5004, :circuit_breaker_blown, :medium, "is open", name)
        {:error, %{error | retry_strategy: :fixed_delay}}

      :not_found ->
        not_found(5005, name)

      :unavailable ->
        error(5006, :circuit_breaker_exception, :critical, "cannot be used: Foundation is not running", name)
    end
  end

  def execute(name, _fun, _metadata),
    do: error(5009, :invalid_input, :medium, "needs a function of arity 0 and a map", name)

  @doc "Returns `:ok` for a closed breaker and `:blown` for an open one."
  @spec get_status(term) :: :ok | :blown | {:error, Error.t()}
  def get_status(name),
    do: with(status when status not in [:ok, :blown] <- call({:status, name}), do: not_found(5007, name))

  @doc "Closes a breaker and forgets its failures."
  @spec reset(term) :: :ok | {:error, Error.t()}
  def reset(name), do: if(call({:reset, name}) == :ok, do: :ok, else: not_found(5013, name))

  @impl true
  def init(breakers), do: {:ok, breakers}

  @impl true
  def handle_call({:install, name, limits}, _from, breakers), do: {:reply, :ok, Map.put(breakers, name, close(limits))}
  def handle_call({_op, name}, _from, breakers) when not is_map_key(breakers, name), do: {:reply, :not_found, breakers}
  def handle_call({:reset, name}, _from, breakers), do: {:reply, :ok, Map.update!(breakers, name, &close/1)}
  def handle_call({:failure, name}, _from, breakers), do: {:reply, :ok, Map.update!(breakers, name, &fail/1)}
  def handle_call({:status, name}, _from, breakers), do: {:reply, status(breakers[name]), breakers}
  def handle_call(request, _from, breakers), do: {:reply, Service.unsupported(request), breakers}

  defp close(breaker), do: Map.merge(breaker, %{failures: [], open_until: Utils.monotonic_timestamp()})
  defp status(breaker), do: if(Utils.monotonic_timestamp() < breaker.open_until, do: :blown, else: :ok)

  defp fail(breaker) do
    now = Utils.monotonic_timestamp()
    failures = [now | Enum.take_while(breaker.failures, &(&1 > now - breaker.window))]

    cond do
      status(breaker) == :blown -> breaker
      length(failures) > breaker.tolerance -> %{breaker | failures: [], open_until: now + breaker.refresh}
      true -> %{breaker | failures: failures}
    end
  end

  defp run(name, fun, metadata) do
    result = fun.()
    emit(:call_executed, name, metadata)
    {:ok, result}
  catch
    kind, reason ->
      call({:failure, name})
      emit(:call_failed, name, metadata)
      message = "ran an operation that failed: #{Exception.format_banner(kind, reason, __STACKTRACE__)}"
      context = %{kind: kind, reason: Exception.normalize(kind, reason, __STACKTRACE__)}
      error(if(kind == :error, do: 5003, else: 5012), :protected_operation_failed, :medium, message, name, context)
  end

  defp call(request) do
    GenServer.call(__MODULE__, request, :infinity)
  catch
    :exit, _reason -> :unavailable
  end

  defp emit(event, name, metadata) do
    Telemetry.emit_counter([:foundation, :infra, :circuit_breaker, event], Map.put(metadata, :name, name))
  end

  defp not_found(code, name) do
    error(code, :circuit_breaker_not_found, :medium, "not found: create it with start_fuse_instance/2", name)
  end

  defp error(code, type, severity, message, name, context \\ %{}) do
    kind = {code, type, severity, :infrastructure, :circuit_breaker}
    Error.result(kind, "Circuit breaker #{inspect(name)} #{message}", Map.put(context, :fuse_name, name))
  end
end
