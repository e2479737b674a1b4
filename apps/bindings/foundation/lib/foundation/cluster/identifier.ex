# SPDX-License-Identifier: Apache-2.0
defmodule Foundation.Cluster.Identifier do
  @moduledoc false
  # Pids, references and ports of BEAMs without a node name. All of those are `nonode@nohost` with the creation 0, so
  # each would take another's identifiers for its own. Outside its BEAM, an identifier therefore has the first 32 bits of
  # that BEAM's id as its creation, and the runtime treats it as one of an earlier incarnation.
  alias Foundation.Cluster

  @unnamed <<119, 13, "nonode@nohost">>
  @local 0
  # From weft 0.2.0 or earlier, which does not mark its identifiers.
  @unknown 1

  @spec export(identifier()) :: identifier()
  def export(id), do: recreate(id, %{@local => Cluster.creation(), @unknown => @local})

  @spec import(identifier()) :: identifier()
  def import(id), do: recreate(id, %{@local => @unknown, Cluster.creation() => @local})

  @spec local?(pid()) :: boolean()
  def local?(pid), do: node(pid) == node() and creation(pid) == :erlang.system_info(:creation)

  @doc "How the id of an unnamed pid's BEAM begins, and the pid's address there."
  @spec home(pid()) :: {String.t(), String.t()}
  def home(pid) when node(pid) == :nonode@nohost do
    {head, creation, tail} = split(pid)
    {Base.encode16(<<creation::32>>, case: :lower), Base.encode64(<<head::binary, @local::32, tail::binary>>)}
  end

  defp creation(id), do: elem(split(id), 1)

  defp recreate(id, changes) when node(id) == :nonode@nohost do
    {head, creation, tail} = split(id)
    :erlang.binary_to_term(<<head::binary, Map.get(changes, creation, creation)::32, tail::binary>>)
  end

  defp recreate(id, _changes), do: id

  # See "External Term Format" in the ERTS manual: a reference has its creation after the node, and the others last.
  defp split(id) do
    binary = :erlang.term_to_binary(id, minor_version: 2)
    size = if is_reference(id), do: 4 + byte_size(@unnamed), else: byte_size(binary) - 4
    <<head::binary-size(size), creation::32, tail::binary>> = binary
    {head, creation, tail}
  end
end
