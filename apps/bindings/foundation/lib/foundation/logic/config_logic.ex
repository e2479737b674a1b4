# SPDX-License-Identifier: Apache-2.0
defmodule Foundation.Logic.ConfigLogic do
  @moduledoc "Builds, reads and updates a configuration, without a process."
  alias Foundation.Types.{Config, Error}
  alias Foundation.{Utils, Validation.ConfigValidator}

  @doc "Lists the paths that may change at run time."
  @spec updatable_paths() :: [[atom]]
  def updatable_paths do
    [
      [:ai, :planning, :sampling_rate],
      [:ai, :planning, :performance_target],
      [:capture, :processing, :batch_size],
      [:capture, :processing, :flush_interval],
      [:interface, :query_timeout],
      [:interface, :max_results],
      [:dev, :debug_mode],
      [:dev, :verbose_logging],
      [:dev, :performance_monitoring],
      [:infrastructure, :rate_limiting, :enabled],
      [:infrastructure, :circuit_breaker, :enabled],
      [:infrastructure, :connection_pool, :enabled],
      [:infrastructure, :rate_limiting, :cleanup_interval]
    ]
  end

  @doc "Merges the application environment into the defaults. Each option then replaces the section of its name."
  @spec build_config(keyword) :: {:ok, Config.t()} | {:error, Error.t()}
  def build_config(opts \\ []) do
    config = struct(Config.new(Application.get_all_env(:foundation)), to_map(opts))
    with :ok <- ConfigValidator.validate(config), do: {:ok, config}
  end

  @doc "Returns the value at a path. A `nil` counts as not found."
  @spec get_config_value(Config.t(), term) :: {:ok, term} | {:error, Error.t()}
  def get_config_value(config, path) do
    with :ok <- ConfigValidator.validate_path(path) do
      case Utils.get_nested(config, path) do
        nil -> access_error(:config_path_not_found, "Configuration path not found", path)
        value -> {:ok, value}
      end
    end
  end

  @doc "Sets the value at an updatable path, if the resulting configuration is valid."
  @spec update_config(Config.t(), term, term) :: {:ok, Config.t()} | {:error, Error.t()}
  def update_config(config, path, value) do
    with :ok <- ConfigValidator.validate_path(path),
         :ok <- ConfigValidator.validate_value(value),
         :ok <- check_updatable(path),
         updated = put_in(config, path, value),
         :ok <- ConfigValidator.validate(updated),
         do: {:ok, updated}
  end

  defp check_updatable(path) do
    if path in updatable_paths(),
      do: :ok,
      else: access_error(:config_update_forbidden, "Configuration path cannot be updated at runtime", path)
  end

  defp access_error(type, message, path) do
    Error.result({nil, type, :medium, :config, :access}, "#{message}: #{inspect(path)}", %{path: path})
  end

  defp to_map(value) do
    if value != [] and Keyword.keyword?(value), do: Map.new(value, fn {k, v} -> {k, to_map(v)} end), else: value
  end
end
