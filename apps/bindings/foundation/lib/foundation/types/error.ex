# SPDX-License-Identifier: Apache-2.0
defmodule Foundation.Types.Error do
  @moduledoc "The error that the services return. `Foundation.Error` has the same fields and its own codes."

  defstruct [:code, :error_type, :message, :severity, :context, :correlation_id] ++
              [:timestamp, :stacktrace, :category, :subcategory, :retry_strategy, :recovery_actions]

  @type t :: %__MODULE__{}

  @doc "Builds an error from its fields. The timestamp defaults to now."
  @spec new(keyword) :: t
  def new(fields \\ []) do
    struct(%__MODULE__{timestamp: DateTime.utc_now(), context: %{}, recovery_actions: []}, fields)
  end

  @doc false
  @spec result({pos_integer | nil, atom, atom, atom, atom}, String.t(), map) :: {:error, t}
  def result({code, type, severity, category, subcategory}, message, context \\ %{}) do
    fields = [code: code, error_type: type, severity: severity, category: category, subcategory: subcategory]
    {:error, new([message: message, context: context] ++ fields)}
  end
end
