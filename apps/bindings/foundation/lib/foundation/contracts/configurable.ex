# SPDX-License-Identifier: Apache-2.0
defmodule Foundation.Contracts.Configurable do
  @moduledoc "The behaviour of a configuration provider. `Foundation.Config` documents the functions."
  alias Foundation.Types.{Config, Error}

  @callback get() :: {:ok, Config.t()} | {:error, Error.t()}
  @callback get([atom]) :: {:ok, term} | {:error, Error.t()}
  @callback update([atom], term) :: :ok | {:error, Error.t()}
  @callback validate(Config.t()) :: :ok | {:error, Error.t()}
  @callback updatable_paths() :: [[atom]]
  @callback reset() :: :ok | {:error, Error.t()}
  @callback available?() :: boolean
end
