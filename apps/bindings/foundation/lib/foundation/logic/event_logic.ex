# SPDX-License-Identifier: Apache-2.0
defmodule Foundation.Logic.EventLogic do
  @moduledoc "Creates, encodes, filters and compares events, without a process."
  alias Foundation.Types.{Error, Event}
  alias Foundation.{Utils, Validation.EventValidator}

  @doc "See `Foundation.Events.new_event/3`."
  @spec create_event(atom, term, keyword) :: {:ok, Event.t()} | {:error, Error.t()}
  def create_event(type, data, opts \\ []) do
    opts = Keyword.put_new_lazy(opts, :correlation_id, &Utils.generate_correlation_id/0)
    event = Event.new(opts ++ [event_type: type, data: data])
    with :ok <- EventValidator.validate(event), do: {:ok, event}
  end

  @doc "Encodes an event in the compressed external term format."
  @spec serialize_event(Event.t()) :: {:ok, binary} | {:error, Error.t()}
  def serialize_event(%Event{} = event), do: {:ok, :erlang.term_to_binary(event, [:compressed])}
  def serialize_event(_other), do: error(2006, :serialization_failed, "Only an event can be serialized")

  @doc "Decodes and validates an event. Decoding creates atoms, so the bytes must come from a trusted source."
  @spec deserialize_event(binary) :: {:ok, Event.t()} | {:error, Error.t()}
  def deserialize_event(binary) do
    %Event{} = decoded = :erlang.binary_to_term(binary)
    event = struct(Event, Map.from_struct(decoded))
    with :ok <- EventValidator.validate(event), do: {:ok, event}
  rescue
    _ in [ArgumentError, MatchError] -> error(2007, :deserialization_failed, "The bytes are not a serialized event")
  end

  @doc "Groups events by correlation id, each group in time order."
  @spec group_by_correlation([Event.t()]) :: %{optional(String.t() | nil) => [Event.t()]}
  def group_by_correlation(events), do: events |> Enum.sort_by(& &1.timestamp) |> Enum.group_by(& &1.correlation_id)

  @doc "Keeps the events whose timestamp lies between `first` and `last`, inclusive."
  @spec filter_by_time_range([Event.t()], integer, integer) :: [Event.t()]
  def filter_by_time_range(events, first, last),
    do: Enum.filter(events, &(&1.timestamp >= first and &1.timestamp <= last))

  @doc "Applies `fun` to the event's data."
  @spec transform_event_data(Event.t(), (term -> term)) :: Event.t()
  def transform_event_data(%Event{} = event, fun), do: %{event | data: fun.(event.data)}

  @doc "Tells whether two states differ."
  @spec diff(term, term) :: :changed | :no_change
  def diff(old, new), do: if(old == new, do: :no_change, else: :changed)

  defp error(code, type, message), do: Error.result({code, type, :medium, :data, :serialization}, message)
end
