# SPDX-License-Identifier: Apache-2.0
defmodule Foundation.Cluster.ProcessRegistry do
  @moduledoc """
  Names with one owner in the whole cluster, in the registry namespace `foundation.processes`. A name is any term.

      GenServer.start_link(Room, [], name: {:via, Foundation.ProcessRegistry, {:room, 7}})
  """
  import Kernel, except: [send: 2]
  require Logger
  alias Foundation.Cluster
  alias Foundation.Cluster.{Bridge, Inbox, Instance, Name, Proxy, Relay, Retry}

  @timeout_ms 5_000

  @doc """
  Gives a local process the name until it exits. The error `:conflict` means that another has it.

  The process gets `{:global_name_lost, name, error}` if its host was cut off for so long that the name was freed.
  """
  @spec register_global(term(), pid()) :: :ok | Cluster.error()
  def register_global(name, pid) when is_pid(pid), do: register(name, pid, [])

  defp register(name, pid, opts) do
    full = Cluster.registry_name("processes", name)
    opts = [owner: pid, name: full, key: {full, pid}, on_lost: &Kernel.send(pid, {:global_name_lost, name, &1})] ++ opts
    digest = Name.digest(name)
    args = [full, :unique, Instance.endpoint(pid), Instance.encode_capabilities([], digest), 100]
    open = fn -> Bridge.open(:register, args, [digest: digest] ++ opts) end

    with {:ok, _} <- Retry.run(open, &owner_unknown?(&1, name), Cluster.deadline(@timeout_ms)), do: :ok
  end

  # A name with a digest is locked a moment before its owner can be found (see c_src/term_name.c).
  defp owner_unknown?({:error, error}, name),
    do: locked?(error) and match?({:error, %{error_type: :not_found}}, lookup_instance(name))

  defp owner_unknown?(_registered, _name), do: false

  # Any other conflict is about the text, which a port program before 0.5.0 registers as a unique name.
  defp locked?(error), do: match?(%{context: %{weft_error: "WEFT_ECONFLICT"}}, error)

  @doc "The owner's pid. Sending to one in another BEAM needs Erlang distribution."
  @spec lookup_global(term()) :: {:ok, pid()} | Cluster.error()
  def lookup_global(name) do
    case lookup_instance(name) do
      {:ok, %Instance{pid: nil}} ->
        Cluster.error(:not_found, "the owner of #{inspect(name)} is in a BEAM without a node name")

      {:ok, %Instance{pid: pid}} ->
        {:ok, pid}

      error ->
        error
    end
  end

  @doc "The owner, as a destination for `Foundation.BEAM.Channels`. The only option is `:timeout`."
  @spec lookup_instance(term(), keyword()) :: {:ok, Instance.t()} | Cluster.error()
  def lookup_instance(name, opts \\ []) do
    deadline = Cluster.deadline(min(Keyword.get(opts, :timeout, 100), 100))
    final? = &confirmed?(&1, Cluster.registry_name("processes", name), Name.digest(name), deadline)
    with {:ok, owner, _all} <- find(name, opts, final?), do: {:ok, owner}
  end

  # Asking the owner's BEAM spares the leader a read.
  defp confirmed?([%{pid: pid} | _], name, digest, _) when node(pid) == node(), do: Bridge.holds?(name, pid, digest)
  defp confirmed?([%{pid: pid} | _], name, digest, deadline), do: Relay.holds?(name, pid, deadline, digest)
  defp confirmed?([], _name, _digest, _deadline), do: false

  # Also returns the owners of all terms with the same text, oldest first.
  @doc false
  @spec find(term(), keyword(), ([Instance.t()] -> boolean())) :: {:ok, Instance.t(), [Instance.t()]} | Cluster.error()
  def find(name, opts, final?) do
    {full, digest} = {Cluster.registry_name("processes", name), Name.digest(name)}
    owners = &for(instance <- &1, Name.digests_match?(instance.digest, digest), do: instance)

    with {:ok, instances} <- Instance.list(full, Keyword.take(opts, [:timeout]), &final?.(owners.(&1))) do
      case owners.(instances) do
        [owner | _] -> {:ok, owner, instances}
        [] -> Cluster.error(:not_found, "no process has the name #{inspect(name)}")
      end
    end
  end

  @doc "Frees the name if a process of this BEAM has it."
  @spec unregister_global(term()) :: :ok | Cluster.error()
  def unregister_global(name) do
    full = Cluster.registry_name("processes", name)

    case with(:ok <- Bridge.abandon(full, Name.digest(name)), do: lookup_instance(name)) do
      {:ok, %Instance{pid: pid, digest: digest}} -> Bridge.close({full, pid}, digest: digest)
      {:error, %{error_type: :not_found}} -> :ok
      error -> error
    end
  end

  @doc """
  For `{:via, ...}`: registers the process, and makes it a listener of `Foundation.BEAM.Messages`.

  A lost name is registered again. If another process has it by then, this one is killed, as with `:global`.
  """
  @spec register_name(term(), pid()) :: :yes | :no
  def register_name(name, pid) do
    on_conflict = fn error -> spawn(fn -> resolve_conflict(name, pid, error) end) end

    case with(:ok <- Inbox.listen(pid), do: register(name, pid, on_conflict: on_conflict)) do
      :ok -> :yes
      {:error, %{error_type: :conflict} = error} -> if locked?(error), do: :no, else: refuse(name)
      {:error, error} -> warn("register", name, error, :no)
    end
  end

  # OTP reports a collision of two terms as {:already_started, :undefined}, which explains nothing.
  defp refuse(name) do
    with digest when digest != nil <- Name.digest(name),
         {:ok, owner} <- lookup_instance(Name.encode(name)),
         false <- Name.digests_match?(owner.digest, digest) do
      warn("register", name, %{message: "another name has the same text: use tuples, or set names: :exact"}, :no)
    else
      _ -> :no
    end
  end

  # The conflict may be with the process's own earlier registration, which the cluster has yet to remove.
  defp resolve_conflict(name, pid, error) do
    taken = if locked?(error), do: name, else: Name.encode(name)

    with {:ok, %Instance{pid: owner}} when owner != pid <- lookup_instance(taken) do
      Logger.warning("Foundation kills #{inspect(pid)}, because another process has taken its name #{inspect(name)}")
      Process.exit(pid, :kill)
    end
  end

  @doc "For `{:via, ...}`: as `unregister_global/1`."
  @spec unregister_name(term()) :: :ok
  def unregister_name(name), do: with({:error, error} <- unregister_global(name), do: warn("free", name, error, :ok))

  @doc """
  For `{:via, ...}`: the owner's pid. If Erlang distribution does not connect its BEAM to this one, the result is a local
  proxy, which forwards messages and calls, and exits when the owner loses the name.
  """
  @spec whereis_name(term()) :: pid() | :undefined
  def whereis_name(name) do
    case Retry.run(fn -> lookup_instance(name) end, &Retry.no_leader?/1, Cluster.deadline(@timeout_ms)) do
      {:ok, %{pid: pid}} when node(pid) == node() -> if Process.alive?(pid), do: pid, else: :undefined
      {:ok, owner} -> Proxy.of(owner)
      {:error, %{error_type: :not_found}} -> :undefined
      {:error, error} -> warn("look up", name, error, :undefined)
    end
  end

  @doc "For `{:via, ...}`: sends to the owner, or exits as `:global.send/2` does."
  @spec send(term(), term()) :: pid()
  def send(name, message) do
    pid = whereis_name(name)
    if pid == :undefined, do: exit({:badarg, {name, message}}), else: Kernel.send(pid, message)
    pid
  end

  # OTP's callbacks cannot return a reason.
  defp warn(verb, name, error, result) do
    Logger.warning("Foundation cannot #{verb} the name #{inspect(name)}: #{error.message}")
    result
  end
end
