# SPDX-License-Identifier: Apache-2.0
defmodule Foundation.Error do
  @moduledoc "Errors from a catalogue, which gives each type its code, severity, category and retry strategy."
  import Kernel, except: [to_string: 1]

  @enforce_keys [:code, :error_type, :message, :severity]
  defstruct Map.keys(Map.from_struct(Foundation.Types.Error))

  @type error_code :: atom
  @type error_context :: map
  @type error_severity :: Foundation.Types.Error.error_severity()
  @type retry_strategy :: Foundation.Types.Error.retry_strategy()
  @type t :: %__MODULE__{}

  @catalogue %{
    invalid_config_structure: {1101, :high, :config, :structure, "Configuration structure is invalid"},
    missing_required_field: {1102, :high, :config, :structure, "Required configuration field missing"},
    invalid_config_value: {1201, :medium, :config, :validation, "Configuration value failed validation"},
    constraint_violation: {1202, :medium, :config, :validation, "Configuration constraint violated"},
    range_error: {1203, :low, :config, :validation, "Value outside acceptable range"},
    config_not_found: {1301, :high, :config, :access, "Configuration not found"},
    config_update_forbidden: {1401, :medium, :config, :runtime, "Configuration update not allowed"},
    initialization_failed: {2101, :critical, :system, :initialization, "System initialization failed"},
    service_unavailable: {2102, :high, :system, :initialization, "Required service unavailable"},
    resource_exhausted: {2201, :high, :system, :resources, "System resources exhausted"},
    dependency_failed: {2301, :high, :system, :dependencies, "Required dependency failed"},
    internal_error: {2401, :critical, :system, :runtime, "Internal system error"},
    serialization_failed: {3101, :medium, :data, :serialization, "Data serialization failed"},
    deserialization_failed: {3102, :medium, :data, :serialization, "Data deserialization failed"},
    type_mismatch: {3201, :low, :data, :validation, "Data type mismatch"},
    format_error: {3202, :low, :data, :validation, "Data format error"},
    validation_failed: {3203, :medium, :data, :validation, "Data validation failed"},
    invalid_input: {3204, :low, :data, :validation, "Invalid input"},
    data_corruption: {3301, :critical, :data, :corruption, "Data corruption detected"},
    data_not_found: {3401, :low, :data, :not_found, "Requested data not found"},
    network_error: {4101, :medium, :external, :network, "Network communication error"},
    external_service_error: {4201, :medium, :external, :service, "External service error"},
    timeout: {4301, :medium, :external, :timeout, "Operation timeout"},
    authentication_failed: {4401, :high, :external, :auth, "Authentication failed"}
  }
  @unknown {9999, :medium, :unknown, :unknown, "Unknown error"}

  @doc "Builds an error of a type. Options: `:context`, `:correlation_id` and `:stacktrace` (cut to 10 frames)."
  @spec new(atom, String.t() | nil, keyword) :: t
  def new(type, message \\ nil, opts \\ []) do
    {code, severity, category, subcategory, default_message} = Map.get(@catalogue, type, @unknown)
    context = Keyword.get(opts, :context, %{})

    %__MODULE__{
      code: code,
      error_type: type,
      message: message || default_message,
      severity: severity,
      context: context,
      correlation_id: opts[:correlation_id] || Foundation.ErrorContext.operation_correlation_id(),
      timestamp: DateTime.utc_now(),
      stacktrace: opts[:stacktrace] && Enum.map(Enum.take(opts[:stacktrace], 10), &frame/1),
      category: category,
      subcategory: subcategory,
      retry_strategy: retry_strategy(type, severity),
      recovery_actions: recovery_actions(type) ++ review_action(context)
    }
  end

  @doc "Returns `{:error, new(type, message, opts)}`."
  @spec error_result(atom, String.t() | nil, keyword) :: {:error, t}
  def error_result(type, message \\ nil, opts \\ []), do: {:error, new(type, message, opts)}

  @doc """
  Adds context to a failed result. An error of this module keeps its type, any other reason becomes the
  `:original_reason` of a new error, and other results pass through.
  """
  @spec wrap_error(term, atom, String.t() | nil, keyword) :: term
  def wrap_error(result, type, message \\ nil, opts \\ []) do
    context = Keyword.get(opts, :context, %{})

    case result do
      {:error, %__MODULE__{} = error} ->
        wrapper = %{wrapped_by: type, wrapper_message: message, wrapper_context: context}
        {:error, %{error | context: Map.merge(error.context || %{}, wrapper)}}

      {:error, reason} ->
        error_result(type, message, Keyword.put(opts, :context, Map.put(context, :original_reason, reason)))

      other ->
        other
    end
  end

  @doc "Tells whether the error's retry strategy allows another attempt."
  @spec is_retryable?(t) :: boolean
  def is_retryable?(%{retry_strategy: strategy}), do: strategy not in [:no_retry, nil]

  @doc "Returns the milliseconds to wait before an attempt, counted from 0."
  @spec retry_delay(t, non_neg_integer) :: timeout
  def retry_delay(%{retry_strategy: :exponential_backoff}, attempt), do: min(1000 * 2 ** min(attempt, 5), 30_000)
  def retry_delay(%{retry_strategy: :fixed_delay}, _attempt), do: 1000
  def retry_delay(%{retry_strategy: :immediate}, _attempt), do: 0
  def retry_delay(%{retry_strategy: _none}, _attempt), do: :infinity

  @doc "Tells whether the severity is high or critical."
  @spec should_escalate?(t) :: boolean
  def should_escalate?(%{severity: severity}), do: severity in [:high, :critical]

  @doc "Formats an error as `[code:type] message | Context: ... | Severity: ...`."
  @spec to_string(t) :: String.t()
  def to_string(error) do
    context = if error.context in [nil, %{}], do: "", else: " | Context: #{inspect(error.context)}"
    "[#{error.code}:#{error.error_type}] #{error.message}#{context} | Severity: #{error.severity}"
  end

  @doc "Increments the counter `[:foundation, :errors, category, subcategory]`."
  @spec collect_error_metrics(t) :: :ok
  def collect_error_metrics(error) do
    name = [:foundation, :errors, error.category, error.subcategory]
    Foundation.Telemetry.emit_counter(name, Map.take(error, [:error_type, :severity, :code]))
  end

  @doc """
  Records an error in the cluster, and returns its correlation id: the error's own, else that of the current
  `Foundation.ErrorContext` or `Foundation.Distributed.Context`, else a new one. It needs a weftd.

  The options are `:timeout`, the `:service` that has failed, and `cause: {service, error}` if another service caused that.
  The service defaults to `$WEFT_SERVICE_NAME`, else the node's name without its host, else `"foundation"`.
  """
  @spec report(t | Foundation.Types.Error.t(), keyword) :: {:ok, String.t()} | Foundation.Cluster.error()
  defdelegate report(error, opts \\ []), to: Foundation.Cluster.Errors

  @doc """
  The errors that any BEAM has reported with this correlation id, oldest first, each as `%{error:, node:, member:}`.

  A field that exceeds 4 KiB, or has a function or an atom that this BEAM lacks, comes as text. `missing` names the hosts
  that did not answer within `:timeout`, and `truncated` says that the limit of 1,000 errors was reached.
  """
  @spec correlate(String.t(), keyword) ::
          {:ok, %{errors: [map], missing: [String.t()], truncated: boolean}} | Foundation.Cluster.error()
  defdelegate correlate(correlation_id, opts \\ []), to: Foundation.Cluster.Errors

  @doc """
  The errors that any program has reported in the last `:window` milliseconds (default one hour), grouped by service, type,
  cause and message. Words with a digit are ignored. `missing` is as in `correlate/2`. Like `weft errors`, it reads the latest
  100,000 errors, and `truncated` says that there are more. The default `:timeout` is 30 s.

  A group has its `:fingerprint`, `:service`, the `:origin` (the service of the root cause), the latest `:message`, a `:count`,
  the count for each of the `:members`, and the times `:first` and `:last`. The oldest group comes first.
  """
  @spec groups(keyword) ::
          {:ok, %{groups: [map], missing: [String.t()], truncated: boolean}} | Foundation.Cluster.error()
  defdelegate groups(opts \\ []), to: Foundation.Cluster.Errors

  @doc """
  The services that weftd expects to fail, because one that they depend on is failing. It learns that from errors reported with
  a `:cause`, and needs three earlier outages. The options are those of `groups/1`.

  Each has the `:service`, the failing service as `:cause`, the share of earlier outages that spread as `:probability`, a
  `:summary` and a `:time`.
  """
  @spec predicted_cascades(keyword) :: {:ok, %{cascades: [map], missing: [String.t()]}} | Foundation.Cluster.error()
  defdelegate predicted_cascades(opts \\ []), to: Foundation.Cluster.Errors

  defp frame({module, function, arity, location}),
    do: %{module: module, function: function, arity: arity, file: location[:file], line: location[:line]}

  defp frame(other), do: inspect(other)

  defp retry_strategy(type, _severity) when type in [:timeout, :network_error], do: :exponential_backoff
  defp retry_strategy(type, severity) when type == :invalid_config_value or severity == :critical, do: :no_retry
  defp retry_strategy(_type, :high), do: :immediate
  defp retry_strategy(_type, _severity), do: :fixed_delay

  defp recovery_actions(:config_not_found), do: ["Check that the configuration exists", "Use the default configuration"]
  defp recovery_actions(:network_error), do: ["Check network connectivity", "Retry with backoff"]
  defp recovery_actions(:data_corruption), do: ["Stop writing to the data", "Restore it from a backup"]
  defp recovery_actions(type), do: first_actions(type) ++ ["Check the logs for details"]

  defp first_actions(:invalid_config_value), do: ["Check the configuration value against its range", "Use the default"]
  defp first_actions(:service_unavailable), do: ["Check service health", "Restart the service"]
  defp first_actions(:resource_exhausted), do: ["Reduce the load", "Raise the resource limit"]
  defp first_actions(:timeout), do: ["Increase the timeout", "Retry with backoff"]
  defp first_actions(_type), do: ["Read the error's context", "Check the operation's input"]

  defp review_action(%{operation: name}) when is_atom(name) or is_binary(name), do: ["Review #{name} implementation"]
  defp review_action(_context), do: []
end
