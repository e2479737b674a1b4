# SPDX-License-Identifier: Apache-2.0
defmodule Foundation.Cluster.Term do
  @moduledoc false
  # Terms that cross hosts. Decoding creates no atom, and refuses functions and compressed terms.
  alias Foundation.Cluster

  @compressed 80

  @spec encode(term()) :: {:ok, binary()} | Cluster.error()
  def encode(term) do
    if has_function?(term),
      do: Cluster.error(:unsafe_term, "functions cannot be sent to other hosts"),
      else: {:ok, :erlang.term_to_binary(term, minor_version: 2)}
  end

  @spec decode(term()) :: {:ok, term()} | Cluster.error()
  def decode(<<131, tag, _::binary>> = binary) when tag != @compressed do
    term = :erlang.binary_to_term(binary, [:safe])
    if has_function?(term), do: unsafe(), else: {:ok, term}
  rescue
    ArgumentError -> unsafe()
  end

  def decode(_other), do: unsafe()

  defp unsafe do
    Cluster.error(:unsafe_term, "a term is malformed or compressed, or has a function or an atom unknown to this BEAM")
  end

  defp has_function?([head | tail]), do: has_function?(head) or has_function?(tail)
  defp has_function?(term) when is_tuple(term), do: has_function?(Tuple.to_list(term))
  defp has_function?(term) when is_map(term), do: has_function?(Map.to_list(term))
  defp has_function?(term), do: is_function(term)

  @doc "Node names are the only atoms made from other hosts' data, and only while the atom table is under half full."
  @spec to_node(term()) :: node() | nil
  def to_node(name) when is_binary(name) and byte_size(name) < 256 do
    room? = :erlang.system_info(:atom_count) * 2 < :erlang.system_info(:atom_limit)

    if room? and name =~ ~r/\A[-_a-zA-Z0-9]+@[-_a-zA-Z0-9.:]+\z/,
      do: String.to_atom(name),
      else: String.to_existing_atom(name)
  rescue
    ArgumentError -> nil
  end

  def to_node(_other), do: nil
end
