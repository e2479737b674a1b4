# SPDX-License-Identifier: Apache-2.0
defmodule Foundation.Tables do
  @moduledoc false
  # Owns the ETS tables that callers use directly, each named after its module, and removes their stale rows.
  use GenServer
  alias Foundation.{Config.GracefulDegradation, Infrastructure, Infrastructure.RateLimiter, ProcessRegistry}

  @spec start_link(term) :: GenServer.on_start()
  def start_link(_opts), do: GenServer.start_link(__MODULE__, nil, name: __MODULE__)

  @impl true
  def init(nil) do
    tables = [
      {ProcessRegistry.Names, :set},
      {RateLimiter, :ordered_set},
      {Infrastructure, :set},
      {GracefulDegradation, :set}
    ]

    for {name, type} <- tables, do: :ets.new(name, [type, :named_table, :public, write_concurrency: true])
    {:ok, schedule()}
  end

  @impl true
  def handle_info(:cleanup, _timer) do
    ProcessRegistry.remove_dead()
    RateLimiter.remove_expired()
    GracefulDegradation.cleanup_expired_cache()
    {:noreply, schedule()}
  end

  def handle_info(_message, timer), do: {:noreply, timer}

  defp schedule do
    interval = Foundation.Config.get_with_default([:infrastructure, :rate_limiting, :cleanup_interval], 300_000)
    Process.send_after(self(), :cleanup, min(interval, :timer.hours(24)))
  end
end
