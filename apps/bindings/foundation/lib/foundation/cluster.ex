# SPDX-License-Identifier: Apache-2.0
defmodule Foundation.Cluster do
  @moduledoc """
  What the cluster-wide calls share: settings, errors and names. They need a `weftd` on this host.

      config :foundation, cluster: [name: "weft", member: "weft-1"]

  With `cluster: true` or a keyword list, the BEAM joins when the application starts. Without the setting it joins at
  the first cluster-wide call, and with `cluster: false` never.
  """
  require Logger
  alias Foundation.Types.Error

  @type error :: {:error, Error.t()}
  @type name :: atom() | String.t()

  @codes [
    cluster_unavailable: 8000,
    timeout: 8001,
    not_found: 8002,
    conflict: 8003,
    invalid_argument: 8004,
    backpressure: 8005,
    access_denied: 8006,
    unsafe_term: 8007,
    canceled: 8008,
    limit_exceeded: 8009
  ]

  # The valid values of options.
  @options %{
    health_status: [:healthy, :unhealthy, :draining, :any],
    workload: [:low_latency, :high_throughput, :massive_scale, :event_driven],
    mode: [:off, :advise, :act],
    by: [:latency, :load, :both],
    pin: [true, false],
    confirm: [true, false],
    until_caught_up: [true, false],
    block_limit: 1..0xFFFFFFFF,
    policy: [:block, :drop_oldest, :latest],
    depth: 1..4096,
    history: 0..4096,
    max_queue: 1..0xFFFFFFFF,
    hold: 500..86_400_000,
    count: 1..1000,
    within: 1..86_400_000,
    per: [:correlation],
    trials: 2..32,
    timeout: 0..0xFFFFFFFF,
    doubt: 10..0xFFFFFFFF,
    permits: 1..1024,
    weight: 1..65_535,
    if_revision: 0..0xFFFFFFFFFFFFFFFF,
    window: 0..0xFFFFFFFFFFFFFFFF
  }

  @doc "The setting `:cluster` as a keyword list, or `nil` if it does not ask to join. Raises if it is invalid."
  @spec settings() :: keyword() | nil
  def settings do
    case Application.get_env(:foundation, :cluster) do
      true -> []
      off when off in [nil, false] -> nil
      settings when is_list(settings) -> Keyword.validate!(settings, [:name, :member, :program])
      other -> raise ArgumentError, "the setting :cluster must be a boolean or a keyword list, got #{inspect(other)}"
    end
  end

  @doc "A random id of this BEAM, which tells it from others even if it has no node name."
  @spec id() :: String.t()
  def id, do: :persistent_term.get(__MODULE__, "")

  @doc false
  @spec create_id() :: :ok
  def create_id do
    creation = if id() == "", do: max(:binary.decode_unsigned(:crypto.strong_rand_bytes(4)), 4), else: creation()
    :persistent_term.put({__MODULE__, :creation}, creation)
    :persistent_term.put(__MODULE__, Base.encode16(<<creation::32>> <> :crypto.strong_rand_bytes(4), case: :lower))
  end

  # The first half of the id, which stays when the application restarts. See Foundation.Cluster.Identifier.
  @doc false
  @spec creation() :: pos_integer()
  def creation, do: :persistent_term.get({__MODULE__, :creation}, 2)

  @doc false
  @spec error(atom(), String.t(), map()) :: error()
  def error(type, message, context \\ %{}) do
    fields = [code: Keyword.fetch!(@codes, type), error_type: type, message: message, context: context]
    {:error, Error.new(fields ++ [severity: :medium, category: :system, subcategory: :cluster])}
  end

  @doc false
  @spec weft_error(String.t(), String.t()) :: error()
  def weft_error("WEFT_" <> code = name, text), do: error(error_type(code), text, %{weft_error: name})

  defp error_type("ETIMEDOUT"), do: :timeout
  defp error_type("ENOENT"), do: :not_found
  defp error_type("EINVAL"), do: :invalid_argument
  defp error_type(code) when code in ~w(EEXIST ECONFLICT), do: :conflict
  defp error_type(code) when code in ~w(EAGAIN EBUSY), do: :backpressure
  defp error_type(code) when code in ~w(EACCES EPERM), do: :access_denied
  defp error_type(code) when code in ~w(EMSGSIZE EQUOTA ENOSPC), do: :limit_exceeded
  defp error_type(_code), do: :cluster_unavailable

  @doc false
  @spec check_options(keyword()) :: :ok | error()
  def check_options([]), do: :ok

  def check_options(opts) do
    each(Enum.filter(opts, fn {key, _value} -> is_map_key(@options, key) end) -- [timeout: :infinity], fn {key, value} ->
      if value in @options[key],
        do: :ok,
        else: error(:invalid_argument, "#{key} must be in #{inspect(@options[key])}, got #{inspect(value)}")
    end)
  end

  @doc false
  @spec check_options(keyword(), [atom()]) :: :ok | error()
  def check_options([], _known), do: :ok

  def check_options(opts, known) do
    case Keyword.drop(opts, known) do
      [] -> check_options(opts)
      [{key, _} | _] -> error(:invalid_argument, "the option #{inspect(key)} is not one of #{inspect(known)}")
    end
  end

  # For calls that programs already make with other options, where an error would break them.
  @doc false
  @spec take_options(keyword() | map(), [atom()]) :: keyword()
  def take_options(opts, known) do
    {taken, others} = Enum.split_with(if(is_map(opts), do: Map.to_list(opts), else: opts), &(option(&1) in known))

    for key <- Enum.map(others, &option/1), Foundation.Cluster.Counters.add({:option, key, known}, 1) <= 1 do
      Logger.warning("Foundation does not support the option #{inspect(key)} here: use #{inspect(known)}")
    end

    taken
  end

  defp option({key, _value}), do: key
  defp option(other), do: other

  @doc false
  @spec deadline(timeout()) :: integer() | :infinity
  def deadline(timeout),
    do: if(is_integer(timeout), do: :erlang.monotonic_time(:millisecond) + timeout, else: :infinity)

  @doc false
  @spec time_left(integer() | :infinity) :: timeout()
  def time_left(:infinity), do: :infinity
  def time_left(deadline), do: max(deadline - :erlang.monotonic_time(:millisecond), 0)

  @doc false
  @spec registry_name(String.t(), term()) :: String.t()
  def registry_name(kind, name) when kind in ["processes", "services"],
    do: "foundation.#{kind}/#{Foundation.Cluster.Name.encode(name)}"

  def registry_name(kind, name), do: "foundation.#{kind}/#{name}"

  @doc false
  @spec each(Enumerable.t(), (term() -> :ok | error())) :: :ok | error()
  def each(items, fun), do: Enum.find_value(items, :ok, &with(:ok <- fun.(&1), do: nil))
end
