# SPDX-License-Identifier: Apache-2.0
defmodule Foundation.Types.Event do
  @moduledoc "An event. `timestamp` is monotonic time in milliseconds, and `wall_time` a `DateTime`."
  alias Foundation.Utils

  defstruct [:event_type, :event_id, :timestamp, :wall_time, :node, :pid, :correlation_id, :parent_id, :data]

  @type t :: %__MODULE__{}

  @doc "Builds an event without validating it. Id, times, node and pid default to those of this call."
  @spec new(keyword) :: t
  def new(fields \\ []) do
    defaults = %__MODULE__{
      event_id: Utils.generate_id(),
      timestamp: Utils.monotonic_timestamp(),
      wall_time: DateTime.utc_now(),
      node: node(),
      pid: self()
    }

    struct(defaults, fields)
  end
end
