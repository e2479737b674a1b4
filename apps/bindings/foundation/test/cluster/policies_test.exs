# SPDX-License-Identifier: Apache-2.0
Code.require_file("cluster_helper.exs", __DIR__)

defmodule Foundation.PoliciesTest do
  # Policies that are set to act. The topology is only chosen from eight members on.
  use ExUnit.Case
  import Foundation.ClusterSupport
  alias Foundation.Distributed.State
  alias Foundation.Intelligence.{AdaptiveTopology, PredictiveScaling}

  @moduletag cluster: :full
  @moduletag timeout: 180_000
  @wait [timeout: 60_000]

  setup_all do
    directory = Path.join(System.tmp_dir!(), "policies-#{System.pid()}")
    File.mkdir_p!(directory)
    start = fn -> for name <- ~w(a b c d e f g h), do: start_weftd(name, directory, if(name < "d", do: 3, else: 0)) end
    {:ok, agent} = Agent.start_link(start)
    for member <- ~w(a b c d e f g h), do: eventually(fn -> match?({_, 0}, weft(~w(config ls --member #{member}))) end)
    restart_application(member: "a")

    on_exit(fn ->
      restart_application(nil)
      stop_members(agent)
      eventually(fn -> match?({:ok, _}, File.rm_rf(directory)) end)
    end)

    assert {_, 0} = weft(~w(config set -n weft adaptive/interval_ms 200 --timeout 60s))
    %{directory: directory}
  end

  test "PredictiveScaling sizes a service for a metric of this BEAM", %{directory: directory} do
    File.write!("#{directory}/shop.yaml", "{name: shop, children: [{name: web, command: [/bin/true], count: 1}]}")
    assert {_, 0} = weft(~w(service apply #{directory}/shop.yaml --timeout 60s))
    rule = "{shop/web: {metric: foundation_orders, target: 10, max: 3, lead_time: 0s}}"
    assert {_, 0} = weft(~w(config set -n weft.services autoscale --timeout 60s) ++ [rule])
    assert [:ok, :ok] = [PredictiveScaling.subscribe(), PredictiveScaling.set_mode(:act, @wait)]
    Foundation.Telemetry.emit_gauge([:orders], 100, %{})
    assert Foundation.Telemetry.enable_predictive_monitoring([:orders]) == :ok
    assert_receive {:policy_decision, %{policy: :scale, outcome: :applied, summary: summary}}
    assert summary =~ "shop/web from 1 to 3"

    # An action that is in force is listed whatever its age.
    assert {:ok, %{recommendations: all, missing: [], truncated: false}} =
             Foundation.Telemetry.get_recommendations([window: 0] ++ @wait)

    assert [%{summary: ^summary, evidence: [_ | _]}] = Enum.filter(all, &(&1.policy == :scale))
    assert elem(weft(~w(advise --timeout 60s)), 0) =~ summary
    assert failure(Foundation.Telemetry.get_recommendations(since: 1)) == :invalid_argument
  end

  test "AdaptiveTopology switches to a mesh under heavy traffic" do
    assert Foundation.BEAM.Distribution.current_topology() == {:ok, :hyparview}
    assert [:ok, :ok] = [AdaptiveTopology.subscribe(), AdaptiveTopology.set_mode(:act, @wait)]

    # Changes to replicated data are broadcast.
    for n <- 1..4, do: spawn_link(fn -> Enum.each(Stream.interval(1), &State.put("k#{n}", &1)) end)
    assert_receive {:policy_decision, %{policy: :topology, outcome: :applied, summary: summary}}
    assert summary =~ "mesh"
  end
end
