# SPDX-License-Identifier: Apache-2.0
defmodule Foundation.Cluster.Name do
  @moduledoc false
  # Maps any term to a name of weft's registry. BEAMs of all releases must agree on the result, given the setting :names.
  alias Foundation.Cluster.Identifier

  @doc "Text that the registry takes stays as it is, so encoding twice changes nothing. Anything else is hashed."
  @spec encode(term()) :: String.t()
  def encode(name) do
    case is_binary(name) or as_text?(name, Application.get_env(:foundation, :names, :text)) do
      true when is_atom(name) -> encode(to_string(name))
      true -> if (text = to_string(name)) =~ ~r/\A[-._a-zA-Z0-9]{1,64}\z/, do: text, else: hash(name)
      false -> hash(name)
    end
  rescue
    # A list or struct that has no text.
    _ in [ArgumentError, UnicodeConversionError, Protocol.UndefinedError] -> hash(name)
  end

  @doc "Distinguishes lists and structs that `encode/1` maps to the same text. It is `nil` for all other names."
  @spec digest(term()) :: String.t() | nil
  def digest(name) do
    if is_struct(name) or (is_list(name) and not :io_lib.char_list(name)) do
      hash = hash(name)
      if encode(name) != hash, do: binary_part(hash, byte_size("term-"), 16)
    end
  end

  @doc "Whether two names with the same encoding are one name. Plain text and BEAMs before 0.5.0 have no digest."
  @spec digests_match?(String.t() | nil, String.t() | nil) :: boolean()
  def digests_match?(a, b), do: a == nil or b == nil or a == b

  defp as_text?(_name, :exact), do: false

  # Asking the protocol about other terms searches the code path each time, unless it is consolidated.
  defp as_text?(name, :text), do: is_atom(name) or is_number(name) or is_list(name) or is_struct(name)

  defp hash(term), do: "term-" <> Base.encode32(:crypto.hash(:sha256, canonical(term)), case: :lower, padding: false)

  # The runtime's own encoding orders a map's keys differently in each BEAM.
  defp canonical([head | tail]), do: [?l, canonical(head), canonical(tail)]
  defp canonical(term) when is_tuple(term), do: [?t, canonical(Tuple.to_list(term))]

  defp canonical(term) when is_map(term),
    do: [
      <<?m, map_size(term)::32>> | Enum.sort(for pair <- Map.to_list(term), do: IO.iodata_to_binary(canonical(pair)))
    ]

  defp canonical(term) when is_pid(term) or is_reference(term) or is_port(term),
    do: :erlang.term_to_binary(Identifier.export(term), minor_version: 2)

  defp canonical(term), do: :erlang.term_to_binary(term, minor_version: 2)
end
