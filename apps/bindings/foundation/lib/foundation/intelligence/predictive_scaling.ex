# SPDX-License-Identifier: Apache-2.0
defmodule Foundation.Intelligence.PredictiveScaling do
  @moduledoc """
  The policy `scale`, which sizes supervised services for their forecast load, by the rules in docs/observe/adaptive.md.

  `Foundation.Intelligence.Policy` describes the functions.
  """
  use Foundation.Intelligence.Policy, [:scale]
end
