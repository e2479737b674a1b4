# SPDX-License-Identifier: Apache-2.0
defmodule Foundation.Events.GracefulDegradation do
  @moduledoc "Variants of `Foundation.Events` that do not raise."
  alias Foundation.{Events, Types.Error, Types.Event, Utils}

  @doc "Returns an event, with data over 1 MB truncated. An invalid one becomes an `:invalid_event` with the reason."
  @spec new_event_safe(term, term, keyword) :: Event.t()
  def new_event_safe(type, data, opts \\ []) do
    case Events.new_event(type, Utils.truncate_if_large(data, 1_000_000), opts) do
      {:ok, event} ->
        event

      {:error, error} ->
        details = Utils.truncate_if_large(%{event_type: type, data: data})
        Events.debug_new_event(:invalid_event, Map.put(details, :reason, error.message))
    end
  end

  @doc "Returns the serialized event. Any other term is serialized as an `:invalid_event`."
  @spec serialize_safe(term) :: binary
  def serialize_safe(event) do
    case Events.serialize(event) do
      {:ok, binary} -> binary
      {:error, _error} -> serialize_safe(new_event_safe(nil, event))
    end
  end

  defdelegate deserialize_safe(binary), to: Events, as: :deserialize

  @doc "Like `Foundation.Events.store/1`, but starts the store and tries again if it is down."
  @spec store_safe(term) :: {:ok, pos_integer} | {:error, Error.t()}
  def store_safe(event), do: with_store(fn -> Events.store(event) end)

  @doc "Like `Foundation.Events.query/1`, but starts the store and tries again if it is down."
  @spec query_safe(map | keyword) :: {:ok, [Event.t()]} | {:error, Error.t()}
  def query_safe(query), do: with_store(fn -> Events.query(query) end)

  defp with_store(fun) do
    with {:error, %Error{error_type: :service_unavailable}} <- fun.(), :ok <- Events.initialize(), do: fun.()
  end
end
