# SPDX-License-Identifier: Apache-2.0
defmodule Foundation.Cluster.Rollout do
  @moduledoc """
  Changes a cluster-wide setting on a growing share of hosts, and reverts it if their metrics get worse
  (docs/observe/rollouts.md). Each BEAM must export its metrics, as `Foundation.Config.enable_adaptive_config/1` has it do.

  The options are `:minimize` and `:maximize` (a metric's name in weft; one to four in all), `:steps` (percentages),
  `:hold` (ms), `:tolerance` (percent) and `:timeout`. The calls return once the plan is stored.
  """
  alias Foundation.Cluster
  alias Foundation.Cluster.{Bridge, Setting}

  @options [:minimize, :maximize, :steps, :hold, :tolerance, :timeout]
  @phases Map.new(~w(baseline tuning canary promoting reverting completed reverted)a, &{"#{&1}", &1})
  @signs %{minimize: "-", maximize: "+"}

  @doc "Rolls out a new value of a setting that the cluster has."
  @spec start([Cluster.name()], term(), keyword()) :: :ok | Cluster.error()
  def start(path, value, opts) do
    with :ok <- Cluster.check_options(opts, @options),
         {:ok, args} <- Setting.encode(path, value),
         do: submit(args, opts)
  end

  @doc "Tries `:trials` (8) values of a number, and rolls out the one that is best for the first metric."
  @spec tune([Cluster.name()], {number(), number()}, keyword()) :: :ok | Cluster.error()
  def tune(path, {low, high}, opts) when is_list(path) and is_number(low) and is_number(high) do
    with :ok <- Cluster.check_options(opts, [:trials | @options]),
         :ok <- Cluster.each([low, high], &Setting.check(path, &1)),
         do: submit([Setting.key(path), :range, "#{low} #{high}"], opts)
  end

  def tune(_path, _range, _opts), do: Cluster.error(:invalid_argument, "give tune: path and range: {low, high}")

  defp submit(args, opts) do
    metrics = for {goal, name} when is_map_key(@signs, goal) <- opts, do: "#{@signs[goal]}#{name}"
    {steps, tolerance} = {List.wrap(opts[:steps]), opts[:tolerance]}

    if Enum.all?(steps, &(&1 in 1..99)) and "#{tolerance}" =~ ~r/\A(\d+(\.\d+)?(e-?\d+)?%?)?\z/ do
      plan = [Enum.join(metrics, " "), Enum.join(steps, " "), opts[:hold], "#{tolerance}", opts[:trials]]
      Bridge.run(:rollout_start, args ++ plan, Keyword.take(opts, [:timeout]))
    else
      Cluster.error(:invalid_argument, "steps must be percentages below 100, and tolerance a percentage")
    end
  end

  @doc "The cluster's latest rollout: its `:key`, `:phase`, `:reason`, `:from`, `:to` and `:canaries`."
  @spec status() :: {:ok, map()} | Cluster.error()
  def status do
    with {:ok, [[key, phase, reason, from, to] | canaries]} <- Bridge.call(:rollout_status, []),
         {:ok, from} <- Setting.decode(from),
         {:ok, to} <- Setting.decode(to) do
      {:ok, %{key: key, phase: @phases[phase], reason: reason, from: from, to: to, canaries: Enum.concat(canaries)}}
    end
  end

  @doc "Has the current rollout reverted."
  @spec abort() :: :ok | Cluster.error()
  def abort, do: Bridge.run(:rollout_abort, [])
end
