# SPDX-License-Identifier: Apache-2.0
defmodule Foundation.Cluster.Destination do
  @moduledoc false
  # Finds the process that a destination of Foundation.BEAM.Messages stands for. A lookup crosses the port program, so
  # a process that sends a burst to one destination keeps the result for a moment, in its process dictionary.
  alias Foundation.Cluster
  alias Foundation.Cluster.{Counters, Identifier, Inbox, Instance}
  alias Foundation.Distributed.Discovery

  @burst_messages 16
  @keep_ms 50
  @entries_max 64

  @type result :: {:ok, Inbox.target() | pid()} | Cluster.error()

  @doc "The target, if the caller is in a burst and has looked it up recently."
  @spec cached(term(), integer()) :: result() | nil
  def cached(destination, now) do
    case Process.get(__MODULE__) do
      %{^destination => {_count, expires, [_ | _] = targets}} when now < expires -> pick(destination, targets)
      _ -> nil
    end
  end

  @spec forget(term()) :: term()
  def forget(destination), do: Process.put(__MODULE__, Map.delete(Process.get(__MODULE__, %{}), destination))

  @doc "Looks the target up, and counts that towards a burst."
  @spec resolve(term(), keyword()) :: result()
  def resolve(destination, opts) do
    if is_pid(destination) and Identifier.local?(destination) do
      {:ok, destination}
    else
      with {:ok, targets} <- targets(destination, opts) do
        remember(destination, targets, Cluster.deadline(0))
        pick(destination, targets)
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

  defp remember(destination, targets, now) do
    recent? = &match?({_count, expires, _targets} when now < expires + @keep_ms, &1)
    entries = Process.get(__MODULE__, %{})
    entries = if map_size(entries) < @entries_max, do: entries, else: Map.filter(entries, &recent?.(elem(&1, 1)))
    count = if recent?.(entries[destination]), do: elem(entries[destination], 0) + 1, else: 1
    entry = if count >= @burst_messages, do: {count, now + @keep_ms, targets}, else: {count, now, []}
    Process.put(__MODULE__, Map.put(entries, destination, entry))
  end

  defp pick(_destination, [target]), do: target
  defp pick({:service, name}, targets), do: Enum.at(targets, rem(Counters.add({:route, name}, 1), length(targets)))

  defp targets(pid, opts) when is_pid(pid), do: with({:ok, _} = found <- locate(pid, opts), do: {:ok, [found]})
  defp targets(%Instance{} = instance, _opts), do: {:ok, [target(instance)]}

  defp targets({:service, name}, opts) do
    case Discovery.find([service_type: "#{name}"], opts) do
      {:ok, []} -> Cluster.error(:not_found, "the service #{name} has no healthy instance that fits")
      {:ok, instances} -> {:ok, Enum.map(instances, &target/1)}
      error -> error
    end
  end

  defp targets({:global, name}, opts) do
    with {:ok, instance} <- Cluster.ProcessRegistry.lookup_instance(name, opts), do: targets(instance, opts)
  end

  defp targets(other, _opts) do
    text = "a destination is a pid, an instance, {:service, name} or {:global, name}, got #{inspect(other)}"
    Cluster.error(:invalid_argument, text)
  end

  defp target(%Instance{beam: nil, name: name}), do: Cluster.error(:not_found, "#{name} is not an Erlang process")

  defp target(%Instance{pid: pid} = to),
    do: {:ok, if(is_pid(pid) and Identifier.local?(pid), do: pid, else: {to.beam, Instance.address(to)})}
end
