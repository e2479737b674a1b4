# SPDX-License-Identifier: Apache-2.0
defmodule Foundation.Validation.EventValidator do
  @moduledoc "Checks events."
  alias Foundation.Types.{Error, Event}

  @max_data_bytes 1_000_000

  @doc "Checks that id, type and timestamp are set, that each field has its type, and that the data is at most 1 MB."
  @spec validate(Event.t()) :: :ok | {:error, Error.t()}
  def validate(%Event{} = event) do
    fields = for {field, value} <- Map.from_struct(event), value != nil, do: {field, value}

    cond do
      field = Enum.find([:event_id, :event_type, :timestamp], &(not Keyword.has_key?(fields, &1))) ->
        error(2001, :validation_failed, :high, "Event has no #{field}", %{field: field})

      field = Enum.find_value(fields, fn {field, value} -> not valid?(field, value) and field end) ->
        error(2002, :type_mismatch, :medium, "Event field #{field} has the wrong type", %{field: field})

      (size = :erlang.external_size(event.data)) > @max_data_bytes ->
        message = "Event data too large: #{size} bytes, and the limit is #{@max_data_bytes}"
        error(2003, :data_too_large, :high, message, %{size: size, max_size: @max_data_bytes})

      true ->
        :ok
    end
  end

  defp valid?(field, value) when field in [:event_id, :parent_id], do: is_integer(value) and value > 0
  defp valid?(field, value) when field in [:event_type, :node], do: is_atom(value)
  defp valid?(:timestamp, value), do: is_integer(value)
  defp valid?(:wall_time, value), do: is_struct(value, DateTime)
  defp valid?(:pid, value), do: is_pid(value)
  defp valid?(:correlation_id, value), do: is_binary(value)
  defp valid?(_field, _value), do: true

  defp error(code, type, severity, message, context) do
    Error.result({code, type, severity, :data, :validation}, message, context)
  end
end
