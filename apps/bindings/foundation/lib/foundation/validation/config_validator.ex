# SPDX-License-Identifier: Apache-2.0
defmodule Foundation.Validation.ConfigValidator do
  @moduledoc "Checks a whole configuration, and the paths and values that callers supply."
  alias Foundation.Types.{Config, Error}

  @rules [
    {[:ai, :provider], [:mock, :openai, :anthropic, :gemini]},
    {[:ai, :analysis, :max_file_size], :positive},
    {[:ai, :analysis, :timeout], :positive},
    {[:ai, :analysis, :cache_ttl], :positive},
    {[:ai, :planning, :default_strategy], [:fast, :balanced, :thorough]},
    {[:ai, :planning, :performance_target], :non_negative},
    {[:ai, :planning, :sampling_rate], :fraction},
    {[:capture, :ring_buffer, :size], :positive},
    {[:capture, :ring_buffer, :max_events], :positive},
    {[:capture, :ring_buffer, :overflow_strategy], [:drop_oldest, :drop_newest, :block]},
    {[:capture, :processing, :batch_size], :positive},
    {[:capture, :processing, :flush_interval], :positive},
    {[:capture, :processing, :max_queue_size], :positive},
    {[:storage, :hot, :max_events], :positive},
    {[:storage, :hot, :max_age_seconds], :positive},
    {[:storage, :hot, :prune_interval], :positive},
    {[:storage, :warm, :enable], [true, false]},
    {[:storage, :cold, :enable], [true, false]},
    {[:interface, :query_timeout], :positive},
    {[:interface, :max_results], :positive},
    {[:interface, :enable_streaming], [true, false]},
    {[:dev, :debug_mode], [true, false]},
    {[:dev, :verbose_logging], [true, false]},
    {[:dev, :performance_monitoring], [true, false]},
    {[:infrastructure, :rate_limiting, :enabled], [true, false]},
    {[:infrastructure, :rate_limiting, :cleanup_interval], :positive},
    {[:infrastructure, :circuit_breaker, :enabled], [true, false]},
    {[:infrastructure, :connection_pool, :enabled], [true, false]}
  ]
  @codes %{validation_failed: 1001, invalid_config_value: 1002, constraint_violation: 1003, range_error: 1004}
  @unsafe_atoms ~w(Elixir.System Elixir.File Elixir.Code Elixir.Process Elixir.Node Elixir.Kernel __struct__ __info__)
  @unsafe_strings ["../", "etc/passwd", "DROP TABLE", "<script>", "eval_string"]

  @doc "Returns the first rule that the configuration breaks, as an error."
  @spec validate(Config.t()) :: :ok | {:error, Error.t()}
  def validate(%Config{} = config) do
    Enum.find_value(@rules, :ok, fn {path, rule} ->
      value = Foundation.Utils.get_nested(config, path)

      with {type, expected} <- violation(rule, value) do
        severity = if type in [:constraint_violation, :range_error], do: :high, else: :medium
        message = "#{Enum.join(path, ".")} must be #{expected}, got #{inspect(value)}"
        Error.result({@codes[type], type, severity, :config, :validation}, message, %{path: path, value: value})
      end
    end)
  end

  @doc "Accepts a list of at most 50 atoms and strings, none of which names a system module or looks like an injection."
  @spec validate_path(term) :: :ok | {:error, Error.t()}
  def validate_path(path) when length(path) >= 0 do
    if length(path) <= 50 and Enum.all?(path, &safe_key?/1),
      do: :ok,
      else: unsafe(1000, "Configuration path is too long or has a forbidden component")
  end

  def validate_path(path) do
    Error.result({1006, :invalid_path, :medium, :config, :access}, "Configuration path must be a list", %{path: path})
  end

  @doc "Rejects functions, binaries over 1,000,000 bytes, nesting over 20 levels and structs of system modules."
  @spec validate_value(term) :: :ok | {:error, Error.t()}
  def validate_value(value) do
    if safe_value?(value, 0),
      do: :ok,
      else: unsafe(1005, "Configuration value is too large or too deep, or holds a function or a system struct")
  end

  defp violation(_rule, nil), do: {:validation_failed, "set"}
  defp violation(:positive, value) when is_integer(value) and value > 0, do: nil
  defp violation(:positive, _value), do: {:constraint_violation, "a positive integer"}
  defp violation(:non_negative, value) when is_number(value) and value >= 0, do: nil
  defp violation(:non_negative, _value), do: {:constraint_violation, "a non-negative number"}
  defp violation(:fraction, value) when is_number(value) and value >= 0 and value <= 1, do: nil
  defp violation(:fraction, _value), do: {:range_error, "between 0 and 1"}
  defp violation(choices, value), do: if(value not in choices, do: {:invalid_config_value, "in #{inspect(choices)}"})

  defp safe_key?(key) when is_atom(key), do: not String.contains?(Atom.to_string(key), @unsafe_atoms)
  defp safe_key?(key), do: is_binary(key) and not String.contains?(key, @unsafe_strings)

  defp safe_value?(value, depth) when depth > 20 or is_function(value), do: false
  defp safe_value?(value, _depth) when is_binary(value), do: byte_size(value) <= 1_000_000
  defp safe_value?(%module{}, _depth) when module in [System, File, Code, Process], do: false
  defp safe_value?(%{} = map, depth), do: safe_value?(Map.keys(map) ++ Map.values(map), depth)
  defp safe_value?(tuple, depth) when is_tuple(tuple), do: safe_value?(Tuple.to_list(tuple), depth)
  defp safe_value?([head | tail], depth), do: safe_value?(head, depth + 1) and safe_value?(tail, depth)
  defp safe_value?(_value, _depth), do: true

  defp unsafe(code, message), do: Error.result({code, :security_violation, :high, :security, :validation}, message)
end
