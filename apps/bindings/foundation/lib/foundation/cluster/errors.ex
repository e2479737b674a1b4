# SPDX-License-Identifier: Apache-2.0
defmodule Foundation.Cluster.Errors do
  @moduledoc false
  # Errors as weft events. Atoms travel as text, so that a BEAM can read the errors of code that it does not have.
  require Logger
  alias Foundation.Cluster
  alias Foundation.Cluster.{Bridge, Term}

  @event "foundation_error.reported"
  @query_limit 1_000
  @field_max_bytes 4_096
  # The values of enum weft_severity. Any other is 0.
  @severities %{low: 1, critical: 2}
  @fields ~w(code error_type message severity category subcategory context retry_strategy)a

  @type report :: %{error: Foundation.Error.t(), node: node() | nil, member: String.t()}

  @spec report(map(), keyword()) :: {:ok, String.t()} | Cluster.error()
  def report(error, opts) do
    id =
      to_string(
        error.correlation_id || Foundation.ErrorContext.correlation_id() || Foundation.Utils.generate_correlation_id()
      )

    fields = Map.new(@fields, &{"#{&1}", encode(Map.fetch!(error, &1))})

    with :ok <- Cluster.check_options(opts, [:timeout, :service, :cause]),
         {:ok, cause} <- cause(opts[:cause]),
         {:ok, binary} <- Term.encode({1, "#{node()}", id, fields}),
         :ok <- Bridge.run(:emit, [@event, id, binary], Keyword.take(opts, [:timeout])) do
      args = [Map.get(@severities, error.severity, 0) | describe(opts[:service] || default_service(), error)] ++ cause

      # The error is recorded by now, and access rules may allow only that.
      with {:error, failure} <-
             Bridge.run(:report_error, args, timeout: min(Keyword.get(opts, :timeout, 5_000), 5_000)),
           do: Logger.warning("Foundation cannot add an error to the cluster's groups: #{failure.message}")

      {:ok, id}
    end
  end

  defp cause(nil), do: {:ok, ["", 0, ""]}
  defp cause({service, %{error_type: _, code: _, message: _} = error}), do: {:ok, describe(service, error)}
  defp cause(_other), do: Cluster.error(:invalid_argument, "cause must be {service, error}")

  # weft leaves the codes from -10000 down to applications.
  defp describe(service, error) do
    code = if error.code in 0..1_000_000, do: error.code, else: 0
    [text(service, 127), -10_000 - code, "#{text(error.error_type, 127)}: #{text(error.message, 1_024)}"]
  end

  defp text(value, max_bytes) do
    text = String.replace(elem(encode(value), 1), <<0>>, " ")
    binary_part(text, 0, min(byte_size(text), max_bytes))
  end

  defp default_service,
    do:
      System.get_env("WEFT_SERVICE_NAME") ||
        if(Node.alive?(), do: hd(String.split("#{node()}", "@")), else: "foundation")

  @spec groups(keyword()) :: {:ok, %{groups: [map()], missing: [String.t()], truncated: boolean()}} | Cluster.error()
  def groups(opts) do
    with {:ok, rows, report} <- Cluster.Events.query_records("weft.error", opts) do
      errors =
        for [_type, member, time, %{"fingerprint" => _} = data, _trace] <- rows,
            do: %{member: member, time: DateTime.from_unix!(time, :nanosecond), data: data}

      groups = for {_fingerprint, errors} <- Enum.group_by(errors, & &1.data["fingerprint"]), do: group(errors)
      {:ok, Map.put(report, :groups, Enum.sort_by(groups, & &1.first, DateTime))}
    end
  end

  defp group(errors) do
    latest = List.last(errors)

    counts = %{
      count: length(errors),
      members: Enum.frequencies_by(errors, & &1.member),
      first: hd(errors).time,
      last: latest.time
    }

    Enum.into(~w(fingerprint service origin message)a, counts, &{&1, latest.data["#{&1}"]})
  end

  @spec predicted_cascades(keyword()) :: {:ok, %{cascades: [map()], missing: [String.t()]}} | Cluster.error()
  def predicted_cascades(opts) do
    with {:ok, report} <- Foundation.Intelligence.Policy.events([:cascade], opts),
         {:ok, elections, _report} <- Cluster.Events.query_json("weft.leader.elected", opts) do
      # A leader that dies resolves nothing.
      elected = Enum.max([0 | Enum.map(elections, &Enum.at(&1, 2))])
      current = Enum.filter(report.decisions, &(DateTime.to_unix(&1.time, :nanosecond) > elected))
      {:ok, %{cascades: Enum.reduce(current, [], &update_cascades/2), missing: report.missing}}
    end
  end

  defp update_cascades(
         %{outcome: :advised, subject: service, evidence: [%{"metric" => cause}, bursts | _]} = warning,
         all
       ) do
    cascade = %{service: service, cause: cause, probability: bursts["value"] / bursts["baseline"]}

    Enum.reject(all, &(&1.service == service and &1.cause == cause)) ++
      [Map.merge(cascade, Map.take(warning, [:summary, :time]))]
  end

  defp update_cascades(resolved, all), do: Enum.reject(all, &(&1.service == resolved.subject))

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
