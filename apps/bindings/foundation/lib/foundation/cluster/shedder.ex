# SPDX-License-Identifier: Apache-2.0
defmodule Foundation.Cluster.Shedder do
  @moduledoc false
  # Load shedding for a server's mailbox, which is overloaded once it has not been empty for an interval, as in CoDel.
  # The state is in the server's process dictionary. Times are in microseconds.

  @interval 100_000
  @way_back 5_000
  @averaged 16

  @spec run(timeout(), (() -> result)) :: {:ok, result} | :shed when result: term()
  def run(left_ms, fun) do
    start = System.monotonic_time(:microsecond)
    {since, average} = Process.get(__MODULE__, {nil, nil})
    # The last call in the mailbox always runs, which corrects an average that is too high.
    since = if Process.info(self(), :message_queue_len) != {:message_queue_len, 0}, do: since || start
    overloaded? = since != nil and average != nil and start - since >= @interval

    if left_ms == 0 or (overloaded? and left_ms != :infinity and left_ms * 1000 < 2 * average + @way_back) do
      _ = Process.put(__MODULE__, {since, average})
      :shed
    else
      {took, result} = :timer.tc(fun)
      average = average || took
      _ = Process.put(__MODULE__, {since, average + div(took - average, @averaged)})
      {:ok, result}
    end
  end
end
