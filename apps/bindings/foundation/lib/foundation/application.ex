# SPDX-License-Identifier: Apache-2.0
defmodule Foundation.Application do
  @moduledoc "Starts the services under `Foundation.Supervisor`."
  use Application
  alias Foundation.{Infrastructure, Services}

  @impl true
  def start(_type, _args) do
    children = [
      Foundation.Tables,
      Foundation.ProcessRegistry,
      {Services.ConfigServer, namespace: :production},
      {Services.EventStore, namespace: :production},
      {Services.TelemetryService, namespace: :production},
      Infrastructure.ConnectionManager,
      Infrastructure.CircuitBreaker,
      {DynamicSupervisor, name: Foundation.BEAM.Processes},
      {Task.Supervisor, name: Foundation.TaskSupervisor},
      Foundation.Cluster.Supervisor,
      Foundation.Cluster.Topologies
    ]

    # The services have a public stop/0, so a burst of restarts is no sign of a crash loop.
    options = [strategy: :one_for_one, name: Foundation.Supervisor, max_restarts: 100, max_seconds: 1]
    Supervisor.start_link(children, options)
  end

  # The port programs deliver the rest by themselves, but a container's end would kill them.
  @impl true
  def prep_stop(state) do
    _ = Foundation.Cluster.Pipeline.flush(5_000)
    _ = Foundation.BEAM.Channels.flush()
    state
  end
end
