# SPDX-License-Identifier: Apache-2.0
defmodule Foundation.Intelligence.Policy do
  @moduledoc """
  The mode, findings and events of weftd's policies. The other modules of `Foundation.Intelligence` have these
  functions for their own policies.
  """
  alias Foundation.Cluster
  alias Foundation.Cluster.Bridge

  @type policy :: :anomaly | :limit | :health | :cascade | :topology | :scale | :settings | :rollout
  @type mode :: :off | :advise | :act
  @type decision :: %{
          policy: policy(),
          outcome: :advised | :withheld | :applied | :failed | :reverted | :resolved,
          action: String.t(),
          subject: String.t(),
          summary: String.t(),
          reason: String.t() | nil,
          evidence: [map()],
          member: String.t(),
          time: DateTime.t()
        }
  @type report :: {:ok, %{decisions: [decision()], missing: [String.t()], truncated: boolean()}} | Cluster.error()

  @policies Map.new(~w(anomaly limit health cascade topology scale settings rollout)a, &{"weft.adaptive.#{&1}", &1})
  @outcomes Map.new(~w(advised withheld applied failed reverted resolved)a, &{"#{&1}", &1})
  @modes Map.new(~w(off advise act)a, &{"#{&1}", &1})

  defmacro __using__(policies) do
    quote do
      alias Foundation.Intelligence.Policy

      @spec mode(keyword()) :: {:ok, Policy.mode() | :mixed} | Cluster.error()
      def mode(opts \\ []), do: Policy.mode(unquote(policies), opts)

      @spec set_mode(Policy.mode(), keyword()) :: :ok | Cluster.error()
      def set_mode(mode, opts \\ []), do: Policy.set_mode(unquote(policies), mode, opts)

      @spec events(keyword()) :: Policy.report()
      def events(opts \\ []), do: Policy.events(unquote(policies), opts)

      @spec findings(keyword()) :: Policy.report()
      def findings(opts \\ []), do: Policy.findings(unquote(policies), opts)

      @spec subscribe() :: :ok | Cluster.error()
      def subscribe, do: Policy.subscribe(unquote(policies))

      @spec unsubscribe() :: :ok | Cluster.error()
      def unsubscribe, do: Policy.unsubscribe(unquote(policies))
    end
  end

  @doc "The mode in effect, or `:mixed` if the policies differ. The only option is `:timeout`."
  @spec mode([policy()], keyword()) :: {:ok, mode() | :mixed} | Cluster.error()
  def mode(policies, opts) do
    with :ok <- Cluster.check_options(opts, [:timeout]),
         {:ok, rows} <- Bridge.call(:config_list, ["weft", "adaptive/"], opts) do
      stored = Map.new(rows, fn [path, value, _revision] -> {path, @modes[value]} end)

      case Enum.uniq(for policy <- policies, do: stored["adaptive/#{policy}"] || :advise) do
        [mode] -> {:ok, mode}
        _several -> {:ok, :mixed}
      end
    end
  end

  @doc "Sets the mode for the whole cluster. The only option is `:timeout`."
  @spec set_mode([policy()], mode(), keyword()) :: :ok | Cluster.error()
  def set_mode(policies, mode, opts) do
    with :ok <- Cluster.check_options([mode: mode] ++ opts, [:mode, :timeout]),
         do:
           Cluster.each(policies, &Bridge.run(:config_put, ["weft", "adaptive/#{&1}", :yaml, ~s("#{mode}"), ""], opts))
  end

  @doc """
  The decisions of the last `:window` milliseconds (default one hour), oldest first. `missing` names the hosts that
  did not answer within `:timeout`, and `truncated` says that older decisions are left out.
  """
  @spec events([policy()], keyword()) :: report()
  def events(policies, opts) do
    with {:ok, rows, report} <- Cluster.Events.query_records(types(policies), opts) do
      {:ok, %{decisions: Enum.flat_map(rows, &decode/1), missing: report.missing, truncated: report.truncated}}
    end
  end

  @doc false
  @spec all() :: [policy()]
  def all, do: Map.values(@policies)

  @doc "Of those decisions, the latest for each subject and action, unless it is `:resolved`."
  @spec findings([policy()], keyword()) :: report()
  def findings(policies, opts) do
    with {:ok, report} <- events(policies, opts) do
      latest = report.decisions |> Enum.reverse() |> Enum.uniq_by(&{&1.policy, &1.subject, &1.action})
      {:ok, %{report | decisions: latest |> Enum.reject(&(&1.outcome == :resolved)) |> Enum.reverse()}}
    end
  end

  @doc """
  Sends the caller `{:policy_decision, decision}` for each later decision, until it exits. `{:policy_gap, member}` says
  that some of that member may be lost, where `nil` stands for any member.
  """
  @spec subscribe([policy()]) :: :ok | Cluster.error()
  def subscribe(policies) do
    owner = self()

    on_event = fn
      [member, _from, _to] -> send(owner, {:policy_gap, member})
      row -> for decision <- decode(row), do: send(owner, {:policy_decision, decision})
    end

    on_lost = fn _error -> send(owner, {:policy_gap, nil}) end
    opts = [key: {:policies, owner, policies}, reopen: true, on_event: on_event, on_lost: on_lost]
    with {:ok, _} <- Bridge.open(:watch_json, fn -> [types(policies), System.os_time(:nanosecond)] end, opts), do: :ok
  end

  @spec unsubscribe([policy()]) :: :ok | Cluster.error()
  def unsubscribe(policies), do: Bridge.close({:policies, self(), policies})

  defp types(policies), do: Enum.map_join(policies, ",", &"weft.adaptive.#{&1}")

  defp decode([type, member, time, %{"outcome" => outcome} = data | _]) when is_map_key(@outcomes, outcome) do
    time = DateTime.from_unix!(time, :nanosecond)
    header = %{policy: @policies[type], outcome: @outcomes[outcome], member: member, time: time}
    [Enum.into(~w(action subject summary reason evidence)a, header, &{&1, data["#{&1}"]})]
  end

  defp decode(_other), do: []
end
