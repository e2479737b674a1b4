# SPDX-License-Identifier: Apache-2.0
defmodule Foundation.ServicesTest do
  use ExUnit.Case
  alias Foundation.{Config, Events, ProcessRegistry, Telemetry}
  alias Foundation.Services.{ConfigServer, EventStore, TelemetryService}

  setup do
    :ok = Foundation.initialize()
    for service <- [ConfigServer, EventStore, TelemetryService], do: :ok = service.reset_state()
    on_exit(fn -> :ok = Foundation.initialize() end)
  end

  defp ids({:ok, events}), do: Enum.map(events, & &1.event_id)

  test "the first program of the manual runs" do
    manual = File.read!(Path.expand("../../../../docs/bindings/foundation.md", __DIR__))
    [_, program] = Regex.run(~r/```elixir\n(alias .*?)```/s, manual)
    assert ExUnit.CaptureIO.capture_io(fn -> Code.eval_string(program) end) == "debug mode: true\norder 7\norders: 1\n"
  end

  test "services are unavailable after shutdown, and initialize starts them with options" do
    assert {:ok, %{status: :healthy}} = Foundation.health()
    assert :ok = Foundation.shutdown()
    assert {:error, %{error_type: :service_unavailable}} = Foundation.health()
    assert {:error, %{code: 5000}} = Config.get()
    assert {:error, %{code: 3000, subcategory: :availability}} = Events.stats()
    assert :ok = Telemetry.emit_counter([:lost], %{})
    assert :ok = Foundation.initialize(config: [interface: [query_timeout: 1, max_results: 2, enable_streaming: false]])
    assert {:ok, 2} = Config.get([:interface, :max_results])
  end

  test "a stopped service is restarted" do
    {:ok, old} = ProcessRegistry.lookup(:production, :event_store)
    EventStore.stop()
    assert {:ok, new} = Foundation.ServiceRegistry.wait_for_service(:production, :event_store, 30_000)
    assert new != old
    assert {:error, %{code: 4001}} = GenServer.call(new, {:delete_event, 1})
  end

  test "an update notifies once, and is audited and counted" do
    for _ <- 1..2, do: :ok = Config.subscribe()
    assert :ok = Config.update([:dev, :debug_mode], true)
    assert_received {:config_notification, {:config_updated, [:dev, :debug_mode], true}}
    refute_received _
    assert {:ok, [%{data: %{previous_value: false, new_value: true}}]} = Events.query(event_type: :config_updated)
    assert {:ok, %{foundation: %{config_updates: 1, events_stored: 1}}} = Telemetry.get_metrics()
    assert :ok = Config.reset()
    assert_received {:config_notification, {:config_reset, %{dev: %{debug_mode: false}}}}
    assert :ok = Config.unsubscribe()
    assert {:ok, %{subscribers_count: 0, updates_count: 1}} = Config.status()
  end

  test "rejected updates change nothing" do
    for {path, value, type, code} <- [
          {[System], & &1, :security_violation, 1000},
          {["../x"], 1, :security_violation, 1000},
          {[:ai, :provider], [& &1], :security_violation, 1005},
          {[:ai, :provider], :openai, :config_update_forbidden, nil},
          {[:ai, :planning, :sampling_rate], 1.5, :range_error, 1004},
          {[:interface, :max_results], 0, :validation_failed, 1001},
          {[:dev, :debug_mode], "yes", :validation_failed, 1001},
          {[:dev | :debug_mode], true, :invalid_path, 1006}
        ] do
      assert {:error, %Foundation.Types.Error{error_type: ^type, code: ^code}} = Config.update(path, value)
    end

    assert {:error, %Foundation.Error{code: 1401}} = Config.safe_update([:ai, :api_key], "x")
    assert Config.get([]) == {:ok, Foundation.Types.Config.new()}
    assert {:error, %{error_type: :config_path_not_found}} = Config.get([:ai, :model, :deeper])
    assert_raise FunctionClauseError, fn -> Config.validate(%{}) end
  end

  test "a server in a test namespace merges the environment and is isolated" do
    Application.put_env(:foundation, :ai, planning: [sampling_rate: 0.5])
    on_exit(fn -> Application.delete_env(:foundation, :ai) end)
    pid = start_supervised!({ConfigServer, namespace: {:test, make_ref()}})
    assert {:ok, %{ai: %{planning: %{sampling_rate: 0.5, performance_target: 0.01}}}} = GenServer.call(pid, :get_config)
    assert :ok = GenServer.call(pid, {:update_config, [:dev, :debug_mode], true})
    assert {:ok, false} = Config.get([:dev, :debug_mode])
    assert {:ok, []} = Events.query([])
  end

  test "the fallback serves cached values and replays updates" do
    alias Config.GracefulDegradation, as: Fallback
    assert {:ok, :mock} = Fallback.get_with_fallback([:ai, :provider])
    :ok = Supervisor.terminate_child(Foundation.Supervisor, ConfigServer)
    assert {:ok, :mock} = Fallback.get_with_fallback([:ai, :provider])
    assert {:error, %{code: 5000}} = Fallback.update_with_fallback([:interface, :max_results], 3)
    :ok = Config.initialize()
    :ok = Fallback.retry_pending_updates()
    assert {:ok, 3} = Config.get([:interface, :max_results])
  end

  test "events are validated, also after decoding" do
    assert {:error, %{code: 2001}} = Events.new_event(nil, 1)
    assert {:error, %{code: 2002}} = Events.new_event("type", 1)
    assert {:error, %{code: 2003}} = Events.new_event(:big, :binary.copy("x", 1_000_001))
    assert {:ok, %{data: %{args: %{truncated: true}}} = event} = Events.function_entry(M, :f, 1, [<<0::100_000>>])
    {:ok, binary} = Events.serialize(event)
    assert Events.deserialize(binary) == {:ok, event}
    assert {:error, %{code: 2002}} = Events.deserialize(:erlang.term_to_binary(%{event | pid: 1}))

    for bad <- [nil, :erlang.term_to_binary(1) | for(n <- 0..(byte_size(binary) - 1), do: binary_part(binary, 0, n))] do
      assert {:error, %{error_type: :deserialization_failed}} = Events.deserialize(bad)
    end

    assert %{event_type: :invalid_event} = Events.GracefulDegradation.new_event_safe("type", 1)
  end

  test "queries filter, sort and page, and follow overwriting and pruning" do
    events =
      for n <- 1..5, do: Events.debug_new_event(:e, n, event_id: n, timestamp: n, correlation_id: "c#{rem(n, 2)}")

    assert {:error, %{code: 2005}} = Events.store_batch(events ++ [:other])
    assert {:error, %{code: 3001}} = Events.get(1)
    assert {:ok, [1, 2, 3, 4, 5]} = Events.store_batch(events)
    assert ids(Events.get_recent(2)) == [4, 5]
    assert ids(Events.query(correlation_id: "c0")) == [2, 4]
    assert ids(Events.query(%{time_range: {2, 5}, offset: 1, limit: 2})) == [3, 4]
    assert {:error, %{code: 2005}} = Events.query(limit: -1)
    assert {:ok, 1} = Events.store(Events.new_event(:e, 0, event_id: 1, timestamp: 9, correlation_id: "c0"))
    assert ids(Events.get_correlation_chain("c0")) == [2, 4, 1]
    assert {:ok, 2} = Events.prune_before(4)
    assert ids(Events.get_by_correlation("c1")) == [5]
    assert {:ok, %{current_event_count: 3, events_stored: 6, events_pruned: 2}} = Events.stats()
    assert {:ok, 7} = Events.store(%{hd(events) | event_id: 0})
  end

  test "counters add, gauges replace and other measurements average" do
    for n <- [10, 20, 60], do: Telemetry.execute([:a], %{counter: n, gauge: n, histogram: n}, %{})
    assert_raise RuntimeError, fn -> Telemetry.measure([:a], %{}, fn -> raise "failed" end) end
    assert 1 = Telemetry.measure([:b], %{}, fn -> 1 end)
    assert {:ok, %{a: metric} = metrics} = Telemetry.get_metrics_for([:a])
    assert metric.measurements == %{counter: 90, gauge: 60, histogram: 30}
    assert %{statistics: %{histogram: %{min: 10, max: 60}}, exception: %{count: 1}} = metric
    refute metrics[:b]
    assert_raise ArgumentError, fn -> Telemetry.emit_histogram([:a], "1") end
  end

  test "cleanup removes only metrics past their retention" do
    for {retention, kept} <- [{300_000, 1}, {0, 0}] do
      {:ok, pid} = TelemetryService.start_link(namespace: {:test, make_ref()}, metric_retention_ms: retention)
      GenServer.cast(pid, {:execute_event, [:a], %{}, %{}})
      assert {:ok, %{metrics_count: 1}} = GenServer.call(pid, :get_status)
      Process.sleep(2)
      send(pid, :cleanup)
      assert {:ok, %{metrics_count: ^kept}} = GenServer.call(pid, :get_status)
      GenServer.stop(pid)
    end
  end

  test "events reach a loaded :telemetry, whose failure is swallowed" do
    Code.eval_string("defmodule :telemetry, do: def(execute(name, _, _), do: throw(send(self(), name)))")
    on_exit(fn -> :code.delete(:telemetry) end)
    assert :ok = Telemetry.emit_system_event(:boot)
    assert_received [:foundation, :system, :boot]
  end
end
