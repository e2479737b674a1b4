# SPDX-License-Identifier: Apache-2.0
defmodule Foundation.Cluster.Destination do
  @moduledoc false
  # Finds the process that a destination of Foundation.BEAM.Messages stands for. A lookup crosses the port program, so
  # a process keeps the result in its process dictionary. For a name it also keeps a condition, by which the port program
  # checks that the lookup would still have that result when it sends a request.
  # Over Erlang distribution, the receiver's BEAM checks the name instead, and a lookup expires.
  alias Foundation.Cluster
  alias Foundation.Cluster.{Cache, Counters, Identifier, Inbox, Instance, Name, Peer}
  alias Foundation.Distributed.Discovery

  @entries_max 256
  @valid_ms 100

  @typedoc "`condition` has the last arguments of the operation `request_if`, or none."
  @type lookup :: %{
          targets: list(),
          pids: %{Inbox.target() => pid() | nil},
          condition: [binary()],
          digest: String.t() | nil,
          expires: integer() | :infinity
        }
  @type found :: {:ok, Inbox.target() | pid(), lookup() | nil}

  @doc "A target from the caller's last lookup, or from a recent one of any process."
  @spec cached(term()) :: found() | Cluster.error() | nil
  def cached(destination) do
    own = Process.get(__MODULE__)[destination]
    shared = unless fresh?(own), do: Cache.get({__MODULE__, destination})

    with %{} = lookup <- if(fresh?(shared), do: remember(destination, shared), else: own),
         {:ok, target} <- pick(destination, lookup.targets),
         do: {:ok, target, lookup}
  end

  @spec fresh?(lookup() | nil) :: boolean()
  def fresh?(lookup), do: lookup != nil and Cluster.time_left(lookup.expires) != 0

  defp remember(destination, lookup) do
    entries = Process.get(__MODULE__, %{})
    entries = if map_size(entries) < @entries_max, do: entries, else: %{}
    Process.put(__MODULE__, Map.put(entries, destination, lookup))
    lookup
  end

  @doc "Looks the target up. It keeps the one that `cached/1` has picked if it can, so that no instance loses its turn."
  @spec resolve(term(), found() | Cluster.error() | nil, keyword()) :: found() | Cluster.error()
  def resolve(destination, picked, opts) do
    if is_pid(destination) and Identifier.local?(destination) do
      {:ok, destination, nil}
    else
      _ = remember(destination, nil)

      with {:ok, targets, condition} <- targets(destination, opts),
           kept = Enum.find(targets, &(picked != nil and &1 == {:ok, elem(picked, 1)})),
           {:ok, target} <- kept || pick(destination, targets) do
        pids = for {:ok, {_beam, address} = to} <- targets, into: %{}, do: {to, Instance.decode_pid(address)}
        expires = Cluster.deadline(if condition == [], do: :infinity, else: @valid_ms)
        lookup = %{targets: targets, pids: pids, condition: condition, digest: digest(destination), expires: expires}
        lookup = remember(destination, lookup)
        {:ok, target, if(condition == [], do: lookup, else: Cache.put({__MODULE__, destination}, lookup))}
      end
    end
  end

  defp digest({_kind, name}), do: Name.digest(name)
  defp digest({:via, _module, name}), do: Name.digest(name)
  defp digest(_pid_or_instance), do: nil

  @doc "The BEAM of a pid that is not local, and its address there."
  @spec locate(pid(), keyword()) :: {:ok, Inbox.target()} | Cluster.error()
  def locate(pid, opts) when node(pid) == :nonode@nohost do
    {prefix, address} = Identifier.home(pid)

    with {:ok, beams} <- beams(&String.starts_with?(&1.beam, prefix), opts) do
      case beams do
        [beam] -> {:ok, {beam, address}}
        _ -> Cluster.error(:not_found, "the BEAM of #{inspect(pid)} has left, or has no node name and is too old")
      end
    end
  end

  def locate(pid, opts) do
    peer = Peer.of(pid, Cluster.deadline(Keyword.get(opts, :timeout, 5_000)))

    case if(peer, do: {:ok, [peer.beam]}, else: beams(&(&1.node == node(pid)), opts)) do
      {:ok, []} -> Cluster.error(:not_found, "the node #{node(pid)} has not joined the cluster")
      {:ok, beams} -> {:ok, {List.last(beams), Instance.encode_pid(pid)}}
      error -> error
    end
  end

  defp beams(wanted?, opts) do
    select = &for(instance <- &1, instance.beam != nil and wanted?.(instance), uniq: true, do: instance.beam)

    with {:ok, all} <- Instance.list(Cluster.registry_name("cluster", "beams"), opts, &(select.(&1) != [])),
         do: {:ok, select.(all)}
  end

  defp pick(_destination, [target]), do: target
  defp pick({:service, name}, targets), do: Enum.at(targets, rem(Counters.add({:route, name}, 1), length(targets)))

  defp targets(pid, opts) when is_pid(pid), do: with({:ok, _} = found <- locate(pid, opts), do: {:ok, [found], []})
  defp targets(%Instance{} = instance, _opts), do: {:ok, [target(instance)], []}

  defp targets({:service, name}, opts) do
    # The condition covers the whole registry name, which another term with the same text may share.
    with {:ok, [_ | _] = instances} <- Discovery.find_service(name, [], opts),
         {:ok, all} <- if(Name.digest(name), do: Discovery.find_service(Name.encode(name), [], opts), else: {:ok, []}) do
      others = Enum.reject(all, &Name.digests_match?(&1.digest, Name.digest(name)))
      covered = Enum.sort_by(instances ++ others, & &1.token)
      {:ok, Enum.map(instances, &target/1), condition("services", name, "healthy", covered)}
    else
      {:ok, []} -> Cluster.error(:not_found, "the service #{inspect(name)} has no healthy instance that fits")
      error -> error
    end
  end

  defp targets({:global, name}, opts) do
    with {:ok, owner, all} <- Cluster.ProcessRegistry.find(name, opts, &(&1 != [])),
         do: {:ok, [target(owner)], condition("processes", name, "any", all)}
  end

  defp targets({:via, module, name}, opts) when module in [Foundation.ProcessRegistry, Cluster.ProcessRegistry],
    do: targets({:global, name}, opts)

  defp targets(other, _opts) do
    text = "a destination is a pid, an instance, {:service, name} or {:global, name}, got #{inspect(other)}"
    Cluster.error(:invalid_argument, text)
  end

  defp condition(kind, name, filter, instances),
    do: [
      Cluster.registry_name(kind, name),
      filter,
      for(%{token: token} <- instances, into: "", do: <<token::native-64>>)
    ]

  defp target(%Instance{beam: nil, name: name}), do: Cluster.error(:not_found, "#{name} is not an Erlang process")

  defp target(%Instance{pid: pid} = to),
    do: {:ok, if(is_pid(pid) and Identifier.local?(pid), do: pid, else: {to.beam, Instance.address(to)})}
end
