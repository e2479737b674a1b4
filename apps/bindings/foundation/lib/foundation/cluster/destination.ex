# SPDX-License-Identifier: Apache-2.0
defmodule Foundation.Cluster.Destination do
  @moduledoc false
  # Finds the process that a destination of Foundation.BEAM.Messages stands for. A lookup crosses the port program, so
  # a process keeps the result in its process dictionary. For a name it also keeps a condition, by which the port program
  # checks that the lookup would still have that result when it sends a request.
  alias Foundation.Cluster
  alias Foundation.Cluster.{Counters, Identifier, Inbox, Instance}
  alias Foundation.Distributed.Discovery

  @entries_max 256

  @typedoc "The last arguments of the operation `request_if`, or none."
  @type condition :: [binary()]
  @type found :: {:ok, Inbox.target() | pid(), condition()}

  @doc "A target from the caller's last lookup."
  @spec cached(term()) :: found() | Cluster.error() | nil
  def cached(destination) do
    case Process.get(__MODULE__) do
      %{^destination => {targets, condition}} -> with {:ok, to} <- pick(destination, targets), do: {:ok, to, condition}
      _ -> nil
    end
  end

  @doc "Looks the target up. It keeps the one that `cached/1` has picked if it can, so that no instance loses its turn."
  @spec resolve(term(), found() | Cluster.error() | nil, keyword()) :: found() | Cluster.error()
  def resolve(destination, picked, opts) do
    if is_pid(destination) and Identifier.local?(destination) do
      {:ok, destination, []}
    else
      entries = Map.delete(Process.get(__MODULE__, %{}), destination)
      entries = if map_size(entries) < @entries_max, do: entries, else: %{}
      Process.put(__MODULE__, entries)

      with {:ok, targets, condition} <- targets(destination, opts),
           kept = Enum.find(targets, &(picked != nil and &1 == {:ok, elem(picked, 1)})),
           {:ok, target} <- kept || pick(destination, targets) do
        Process.put(__MODULE__, Map.put(entries, destination, {targets, condition}))
        {:ok, target, condition}
      end
    end
  end

  @doc "The BEAM of a pid that is not local, and its address there."
  @spec locate(pid(), keyword()) :: {:ok, Inbox.target()} | Cluster.error()
  def locate(pid, opts) when node(pid) == :nonode@nohost do
    {prefix, address} = Identifier.home(pid)

    with {:ok, beams} <- Discovery.beams(opts) do
      case Enum.uniq(for %{beam: beam} when beam != nil <- beams, String.starts_with?(beam, prefix), do: beam) do
        [beam] -> {:ok, {beam, address}}
        _ -> Cluster.error(:not_found, "the BEAM of #{inspect(pid)} has left, or has no node name and is too old")
      end
    end
  end

  def locate(pid, opts) do
    with {:ok, beams} <- Discovery.beams(opts) do
      case Enum.find(Enum.reverse(beams), &(&1.node == node(pid))) do
        nil -> Cluster.error(:not_found, "the node #{node(pid)} has not joined the cluster")
        %{beam: beam} -> {:ok, {beam, Instance.encode_pid(pid)}}
      end
    end
  end

  defp pick(_destination, [target]), do: target
  defp pick({:service, name}, targets), do: Enum.at(targets, rem(Counters.add({:route, name}, 1), length(targets)))

  defp targets(pid, opts) when is_pid(pid), do: with({:ok, _} = found <- locate(pid, opts), do: {:ok, [found], []})
  defp targets(%Instance{} = instance, _opts), do: {:ok, [target(instance)], []}

  defp targets({:service, name}, opts) do
    case Discovery.find([service_type: "#{name}"], opts) do
      {:ok, []} -> Cluster.error(:not_found, "the service #{name} has no healthy instance that fits")
      {:ok, instances} -> {:ok, Enum.map(instances, &target/1), condition("services", name, "healthy", instances)}
      error -> error
    end
  end

  defp targets({:global, name}, opts) do
    with {:ok, instance} <- Cluster.ProcessRegistry.lookup_instance(name, opts),
         do: {:ok, [target(instance)], condition("processes", name, "any", [instance])}
  end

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
