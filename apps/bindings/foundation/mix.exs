# SPDX-License-Identifier: Apache-2.0
defmodule Foundation.MixProject do
  use Mix.Project

  def project do
    [
      app: :foundation,
      version: "0.1.5",
      elixir: "~> 1.14",
      description: "Configuration, events, telemetry and service discovery, backed by weft",
      package: [licenses: ["Apache-2.0"]],
      xref: [exclude: [:telemetry]],
      deps: []
    ]
  end

  def application do
    [mod: {Foundation.Application, []}, extra_applications: [:logger, :crypto, inets: :optional, ssl: :optional]]
  end
end
