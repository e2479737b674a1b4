# SPDX-License-Identifier: Apache-2.0
defmodule Foundation.Infrastructure do
  @moduledoc "Runs a function behind a rate limiter, a circuit breaker and a connection pool, in that order."
  alias Foundation.Infrastructure.{CircuitBreaker, ConnectionManager, RateLimiter}

  # {section, its error, its fields with their minimum}
  @sections [
    {:circuit_breaker, :invalid_circuit_breaker_config, [failure_threshold: 1, recovery_time: 1]},
    {:rate_limiter, :invalid_rate_limiter_config, [scale: 1, limit: 1]},
    {:connection_pool, :invalid_connection_pool_config, [size: 1, max_overflow: 0]}
  ]

  @doc """
  Runs `fun` behind the protections named in `opts`: `rate_limiter: {rule, id}`, `circuit_breaker: name`, and
  `connection_pool: name` with a checkout `:timeout`. With a pool, `fun` may take the worker as its argument.
  The rate limit is the one configured for `key`, or 100 requests in 60 s.
  """
  @spec execute_protected(term, keyword, function) :: {:ok, term} | {:error, term}
  def execute_protected(key, opts, fun) do
    with :ok <- limit(key, opts[:rate_limiter]) do
      if breaker = opts[:circuit_breaker] do
        with {:ok, outcome} <- CircuitBreaker.execute(breaker, fn -> run(opts, fun) end), do: outcome
      else
        try do
          run(opts, fun)
        catch
          kind, reason -> {:error, Exception.normalize(kind, reason, __STACKTRACE__)}
        end
      end
    end
  end

  @doc """
  Stores the settings of a key: a map with the maps `:circuit_breaker` (`:failure_threshold`, `:recovery_time`),
  `:rate_limiter` (`:limit` requests in `:scale` ms) and `:connection_pool` (`:size`, `:max_overflow`).
  """
  @spec configure_protection(term, map) :: :ok | {:error, atom}
  def configure_protection(key, config) do
    with :ok <- validate(config) do
      :ets.insert(__MODULE__, {key, config})
      :ok
    end
  end

  @doc "Returns the settings of a key."
  @spec get_protection_config(term) :: {:ok, map} | {:error, :not_found}
  def get_protection_config(key) do
    case :ets.lookup(__MODULE__, key) do
      [{_key, config}] -> {:ok, config}
      [] -> {:error, :not_found}
    end
  end

  @doc "Lists the keys that have settings."
  @spec list_protection_keys() :: [term]
  def list_protection_keys, do: Enum.map(:ets.tab2list(__MODULE__), &elem(&1, 0))

  @doc "Returns the status of the breaker and the pool named `key`. Limits are kept by entity, so theirs is `:unknown`."
  @spec get_protection_status(term) :: {:ok, map}
  def get_protection_status(key) do
    breaker = with {:error, _error} <- CircuitBreaker.get_status(key), do: :unknown

    pool =
      case ConnectionManager.get_pool_status(key) do
        {:ok, status} -> Map.put(status, :status, :running)
        {:error, _reason} -> %{status: :unknown}
      end

    {:ok, %{circuit_breaker: %{status: breaker}, rate_limiter: %{status: :unknown}, connection_pool: pool}}
  end

  @doc "Creates a breaker with `:failure_threshold` (5) and `:recovery_time` (30,000 ms), unless it exists."
  @spec initialize_circuit_breaker(term, map | keyword) :: :ok | {:error, :already_exists | Foundation.Types.Error.t()}
  def initialize_circuit_breaker(name, config \\ %{}) do
    if CircuitBreaker.get_status(name) in [:ok, :blown] do
      {:error, :already_exists}
    else
      opts = [tolerance: config[:failure_threshold] || 5, refresh: config[:recovery_time] || 30_000]
      CircuitBreaker.start_fuse_instance(name, opts)
    end
  end

  @doc "Starts the application unless it is running, and returns the applications that were started."
  @spec initialize_all_infra_components() :: {:ok, [atom]} | {:error, term}
  def initialize_all_infra_components, do: Application.ensure_all_started(:foundation)

  @doc "Tells of each component whether it is `:running` or `:stopped`."
  @spec get_infrastructure_status() :: {:ok, map}
  def get_infrastructure_status do
    owners = [circuit_breaker: CircuitBreaker, rate_limiter: Foundation.Tables, connection_pool: ConnectionManager]
    status = Map.new(owners, fn {name, owner} -> {name, if(Process.whereis(owner), do: :running, else: :stopped)} end)
    {:ok, Map.put(status, :timestamp, System.system_time(:millisecond))}
  end

  defp limit(_key, nil), do: :ok

  defp limit(key, {rule, id}) do
    setting = &Foundation.Utils.get_nested(elem(get_protection_config(key), 1), [:rate_limiter, &1], &2)
    RateLimiter.check_rate(id, rule, setting.(:limit, 100), setting.(:scale, 60_000))
  end

  # Raises what `fun` raises, so that the breaker counts it. The pool's own errors are returned.
  defp run(opts, fun) do
    if pool = opts[:connection_pool] do
      case ConnectionManager.with_connection(pool, &capture(fun, &1), Keyword.get(opts, :timeout, 5000)) do
        {:ok, {kind, reason, stacktrace}} -> :erlang.raise(kind, reason, stacktrace)
        {:ok, result} -> result
        error -> error
      end
    else
      {:ok, fun.()}
    end
  end

  defp capture(fun, worker) do
    {:ok, if(is_function(fun, 1), do: fun.(worker), else: fun.())}
  catch
    kind, reason -> {kind, reason, __STACKTRACE__}
  end

  defp validate(%{circuit_breaker: _, rate_limiter: _, connection_pool: _} = config) do
    Enum.find_value(@sections, :ok, fn {section, error, fields} ->
      given =
        for {field, min} <- fields, %{^field => value} <- [config[section]], do: is_integer(value) and value >= min

      if given == [] or false in given, do: {:error, error}
    end)
  end

  defp validate(%{}), do: {:error, :missing_required_keys}
  defp validate(_config), do: {:error, :invalid_config_format}
end
