# SPDX-License-Identifier: Apache-2.0
defmodule Foundation.Cluster.Errors do
  @moduledoc false
  # Errors as weft events. Atoms travel as text, so that a BEAM can read the errors of code that it does not have.
  alias Foundation.Cluster
  alias Foundation.Cluster.{Bridge, Term}
  alias Foundation.Distributed.Context

  @event "foundation_error.reported"
  @query_limit 1_000
  @field_max_bytes 4_096
  @fields ~w(code error_type message severity category subcategory context retry_strategy)a

  @type report :: %{error: Foundation.Error.t(), node: node() | nil, member: String.t()}

  @spec report(map(), keyword()) :: {:ok, String.t()} | Cluster.error()
  def report(error, opts) do
    id =
      to_string(
        error.correlation_id || Context.current()[:correlation_id] || Foundation.Utils.generate_correlation_id()
      )

    fields = Map.new(@fields, &{"#{&1}", encode(Map.fetch!(error, &1))})

    with :ok <- Cluster.check_options(opts, [:timeout]),
         {:ok, binary} <- Term.encode({1, "#{node()}", id, fields}),
         :ok <- Bridge.run(:emit, [@event, id, binary], opts),
         do: {:ok, id}
  end

  @spec correlate(String.t(), keyword()) ::
          {:ok, %{errors: [report()], missing: [String.t()], truncated: boolean()}} | Cluster.error()
  def correlate(id, opts) when is_binary(id) and id != "" do
    with :ok <- Cluster.check_options(opts, [:timeout]),
         {:ok, rows} <- Bridge.call(:query_events, [@event, id, 0], [dedicated: true] ++ opts) do
      errors =
        for [_type, member, time, binary] <- rows,
            {:ok, {1, node, ^id, %{} = fields}} <- [Term.decode(binary)] do
          known = for field <- @fields, do: {field, decode(fields["#{field}"])}

          error =
            struct(Foundation.Error, [correlation_id: id, timestamp: DateTime.from_unix!(time, :nanosecond)] ++ known)

          %{error: error, node: Term.to_node(node), member: member}
        end

      missing = for [member] <- rows, do: member
      {:ok, %{errors: errors, missing: missing, truncated: length(rows) - length(missing) >= @query_limit}}
    end
  end

  defp encode(value) do
    text = if is_atom(value) or is_binary(value), do: to_string(value), else: inspect(value)
    text = binary_part(text, 0, min(byte_size(text), @field_max_bytes))

    case Term.encode(value) do
      {:ok, binary} when byte_size(binary) <= @field_max_bytes -> {binary, text}
      _ -> {"", text}
    end
  end

  defp decode({binary, text}) do
    case Term.decode(binary) do
      {:ok, value} -> value
      {:error, _} -> text
    end
  end

  defp decode(_malformed), do: nil
end
