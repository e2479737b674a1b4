# SPDX-License-Identifier: Apache-2.0
defmodule Foundation.Cluster.ProcessRegistry do
  @moduledoc "Names with one owner in the whole cluster, in the registry namespace `foundation.processes`."
  alias Foundation.Cluster
  alias Foundation.Cluster.{Bridge, Instance}

  @doc """
  Gives a local process the name until it exits. The error `:conflict` means that another has it.

  The process gets `{:global_name_lost, name, error}` if its host was cut off for so long that the name was freed.
  """
  @spec register_global(Cluster.name(), pid()) :: :ok | Cluster.error()
  def register_global(name, pid) when is_pid(pid) do
    full = Cluster.registry_name("processes", name)
    opts = [owner: pid, name: full, key: {full, pid}, on_lost: &send(pid, {:global_name_lost, name, &1})]
    with {:ok, _} <- Bridge.open(:register, [full, :unique, Instance.endpoint(pid), "", 100], opts), do: :ok
  end

  @doc "The owner's pid. Sending to one in another BEAM needs Erlang distribution."
  @spec lookup_global(Cluster.name()) :: {:ok, pid()} | Cluster.error()
  def lookup_global(name) do
    case lookup_instance(name) do
      {:ok, %Instance{pid: nil}} -> Cluster.error(:not_found, "the owner of #{name} is in a BEAM without a node name")
      {:ok, %Instance{pid: pid}} -> {:ok, pid}
      error -> error
    end
  end

  @doc "The owner, as a destination for `Foundation.BEAM.Channels`. The only option is `:timeout`."
  @spec lookup_instance(Cluster.name(), keyword()) :: {:ok, Instance.t()} | Cluster.error()
  def lookup_instance(name, opts \\ []) do
    text = to_string(name)

    case Instance.list(Cluster.registry_name("processes", name), Keyword.take(opts, [:timeout])) do
      {:ok, [%{name: ^text} = instance | _]} -> {:ok, instance}
      {:ok, _others} -> Cluster.error(:not_found, "no process has the name #{name}")
      error -> error
    end
  end

  @doc "Frees the name if a process of this BEAM has it."
  @spec unregister_global(Cluster.name()) :: :ok | Cluster.error()
  def unregister_global(name) do
    case lookup_instance(name) do
      {:ok, %Instance{pid: pid}} -> Bridge.close({Cluster.registry_name("processes", name), pid})
      {:error, %{error_type: :not_found}} -> :ok
      error -> error
    end
  end
end
