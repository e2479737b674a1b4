# SPDX-License-Identifier: Apache-2.0
defmodule Foundation.Cluster.Counters do
  @moduledoc false
  # Local counters, for round-robin routing and channel metrics.
  use Agent

  @spec start_link(term()) :: Agent.on_start()
  def start_link(_arg), do: Agent.start_link(fn -> :ets.new(__MODULE__, [:named_table, :public]) end)

  @spec add(term(), integer()) :: integer()
  def add(key, amount) do
    :ets.update_counter(__MODULE__, key, amount, {key, 0})
  rescue
    # There is no table with `cluster: false`.
    ArgumentError -> 0
  end
end
