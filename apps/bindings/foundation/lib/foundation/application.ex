# SPDX-License-Identifier: Apache-2.0
defmodule Foundation.Application do
  @moduledoc "Starts the services under `Foundation.Supervisor`."
  use Application

  @impl true
  def start(_type, _args) do
    children = [{Task.Supervisor, name: Foundation.TaskSupervisor}]
    cluster = Enum.filter([Foundation.Cluster.Supervisor], &Code.ensure_loaded?/1)
    Supervisor.start_link(children ++ cluster, strategy: :one_for_one, name: Foundation.Supervisor)
  end
end
