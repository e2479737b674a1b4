# SPDX-License-Identifier: Apache-2.0
defmodule Foundation.Cluster.Term do
  @moduledoc false
  # Terms that cross hosts. Decoding creates no atom, and refuses functions and compressed terms.
  alias Foundation.Cluster
  alias Foundation.Cluster.Identifier

  @compressed 80

  defguardp is_identifier(term) when is_pid(term) or is_reference(term) or is_port(term)

  @spec encode(term()) :: {:ok, binary()} | Cluster.error()
  def encode(term) do
    case check(term, :plain) do
      :function -> Cluster.error(:unsafe_term, "functions cannot be sent to other hosts")
      :plain -> {:ok, :erlang.term_to_binary(term, minor_version: 2)}
      :unnamed -> {:ok, :erlang.term_to_binary(translate(term, &Identifier.export/1), minor_version: 2)}
    end
  end

  @doc "Also adds the term's atoms to a set."
  @spec encode(term(), %{atom() => true}) :: {:ok, binary(), %{atom() => true}} | Cluster.error()
  def encode(term, atoms), do: with({:ok, binary} <- encode(term), do: {:ok, binary, atoms(term, atoms)})

  @spec decode(term()) :: {:ok, term()} | Cluster.error()
  def decode(binary), do: with({:ok, term, _trailer} <- split(binary), do: {:ok, term})

  @doc "Also returns the bytes after the term. weft 0.2.0 ignores those, so protocols grow there."
  @spec split(term()) :: {:ok, term(), binary()} | Cluster.error()
  def split(<<131, tag, _::binary>> = binary) when tag != @compressed do
    {term, used} = :erlang.binary_to_term(binary, [:safe, :used])
    <<_::binary-size(used), trailer::binary>> = binary

    case check(term, :plain) do
      :function -> unsafe()
      :plain -> {:ok, term, trailer}
      :unnamed -> {:ok, translate(term, &Identifier.import/1), trailer}
    end
  rescue
    ArgumentError -> unsafe()
  end

  def split(_other), do: unsafe()

  defp unsafe do
    Cluster.error(:unsafe_term, "a term is malformed or compressed, or has a function or an atom unknown to this BEAM")
  end

  defp check(term, found) when found == :function or is_function(term), do: :function
  defp check([head | tail], found), do: check(tail, check(head, found))
  defp check(term, found) when is_tuple(term), do: check(Tuple.to_list(term), found)
  defp check(term, found) when is_map(term), do: check(Map.values(term), check(Map.keys(term), found))
  defp check(term, _found) when is_identifier(term) and node(term) == :nonode@nohost, do: :unnamed
  defp check(_term, found), do: found

  defp translate([head | tail], fun), do: [translate(head, fun) | translate(tail, fun)]
  defp translate(term, fun) when is_tuple(term), do: List.to_tuple(translate(Tuple.to_list(term), fun))
  defp translate(term, fun) when is_map(term), do: Map.new(translate(Map.to_list(term), fun))
  defp translate(term, fun) when is_identifier(term), do: fun.(term)
  defp translate(term, _fun), do: term

  defp atoms(term, set) when is_atom(term) and not is_map_key(set, term), do: Map.put(set, term, true)
  defp atoms([head | tail], set), do: atoms(tail, atoms(head, set))
  defp atoms(term, set) when is_tuple(term), do: atoms(Tuple.to_list(term), set)
  defp atoms(term, set) when is_map(term), do: atoms(Map.values(term), atoms(Map.keys(term), set))
  defp atoms(term, set) when is_identifier(term), do: atoms(node(term), set)
  defp atoms(_term, set), do: set

  @doc "Creates the atoms of a reply that this BEAM has asked for, while the atom table stays under half full."
  @spec create_atoms(term()) :: :ok
  def create_atoms([name | names]) when is_binary(name) do
    _ = if room?() and String.valid?(name) and length(String.to_charlist(name)) < 256, do: String.to_atom(name)
    create_atoms(names)
  end

  def create_atoms(_end), do: :ok

  defp room?, do: :erlang.system_info(:atom_count) * 2 < :erlang.system_info(:atom_limit)

  @doc "A node name from another host becomes an atom only while the atom table is under half full."
  @spec to_node(term()) :: node() | nil
  def to_node(name) when is_binary(name) and byte_size(name) < 256 do
    if room?() and name =~ ~r/\A[-_a-zA-Z0-9]+@[-_a-zA-Z0-9.:]+\z/,
      do: String.to_atom(name),
      else: String.to_existing_atom(name)
  rescue
    ArgumentError -> nil
  end

  def to_node(_other), do: nil
end
