# SPDX-License-Identifier: Apache-2.0
defmodule Foundation.CompatibilityTest do
  @moduledoc "Results that programs written for Foundation 0.1.5 depend on."
  use ExUnit.Case
  alias Foundation.{BEAM.Processes, Config, Error, Events, Infrastructure, ProcessRegistry, Telemetry, Types, Utils}
  alias Foundation.Infrastructure.{CircuitBreaker, ConnectionManager, RateLimiter}
  alias Foundation.Logic.{ConfigLogic, EventLogic}
  alias Foundation.Services.{ConfigServer, EventStore, TelemetryService}
  alias Foundation.Validation.{ConfigValidator, EventValidator}

  defmodule Member, do: def(start_link(options), do: Agent.start_link(fn -> options end))
  defmodule Bare, do: def(start_link(options), do: elem(Member.start_link(options), 1))

  setup do
    for service <- [ConfigServer, EventStore, TelemetryService], do: :ok = service.reset_state()
    :ok
  end

  defp metric(name), do: elem(TelemetryService.snapshot(), 1)[[:foundation | name]]
  defp metadata(name), do: metric([:foundation | name]).metadata
  defp type({:error, error}), do: error.error_type
  defp fail, do: raise("down")

  test "the services count their work" do
    :ok = Config.update([:dev, :debug_mode], true)
    :ok = Config.reset()
    {:ok, _ids} = Events.store_batch([Types.Event.new(:a), Types.Event.new()])
    assert %{measurements: %{counter: 4}, metadata: %{batch_size: 2}} = metric([:event_store, :events_stored])
    assert metric([:config_resets]).metadata == %{reset_from_updates_count: 1}
    assert {:ok, %{foundation: %{events_stored: 3, config_resets: 1}}} = Telemetry.get_metrics()
    assert_raise ArgumentError, fn -> Telemetry.emit_histogram([], 1) end
  end

  test "initialize takes start options" do
    :ok = Supervisor.terminate_child(Foundation.Supervisor, TelemetryService)
    :ok = TelemetryService.initialize(metric_retention_ms: 400_000)
    assert {:ok, %{config: %{metric_retention_ms: 400_000}}} = Telemetry.status()
    space = {:test, make_ref()}
    :ok = EventStore.initialize(namespace: space)
    assert ProcessRegistry.registered?(space, :event_store)
  end

  test "breakers" do
    for {args, error} <- [
          {["a"], :invalid_name},
          {[nil], :invalid_name},
          {[:a, []], :invalid_arguments},
          {[:a, %{recovery_time: 1}], :invalid_configuration}
        ],
        do: assert(type(apply(Infrastructure, :initialize_circuit_breaker, args)) == error)

    :ok = Infrastructure.initialize_circuit_breaker(:old, %{failure_threshold: 1, recovery_time: 1})
    assert type(Infrastructure.initialize_circuit_breaker(:old)) == :already_exists
    assert {:error, %{context: %{kind: :throw, value: 1}}} = CircuitBreaker.execute(:old, fn -> throw(1) end, %{a: 1})
    assert %{a: 1, status: :failed, duration: _, value: 1} = metadata([:infra, :circuit_breaker, :call_executed])
    assert metric([:infra, :circuit_breaker, :call_failed])
    assert {:error, %{severity: :high}} = CircuitBreaker.execute(:absent, &fail/0)
    assert %{reason: :not_found} = metadata([:infra, :circuit_breaker, :call_rejected])
    assert {:error, %{code: 5011}} = CircuitBreaker.get_status("old")

    for opts <- [[], [circuit_breaker: :old]],
        do:
          assert({:error, {:execution_error, %RuntimeError{}}} = Infrastructure.execute_protected(:old, opts, &fail/0))

    assert %{success: false, reason: _} = metadata([:infrastructure, :execute_stop])
    assert {:error, {:exception, %FunctionClauseError{}}} = Infrastructure.execute_protected(:old, :bad, &fail/0)
    assert {:error, :not_found} = Infrastructure.get_protection_status(:old)
  end

  test "a breaker forgets failures after its refresh time" do
    :ok = CircuitBreaker.start_fuse_instance(:brief, tolerance: 1, refresh: 50)
    CircuitBreaker.execute(:brief, &fail/0)
    Process.sleep(51)
    CircuitBreaker.execute(:brief, &fail/0)
    assert CircuitBreaker.get_status(:brief) == :ok
  end

  test "pools and limits" do
    {:ok, pool} = ConnectionManager.start_pool(:old, worker_module: Member, size: 1, max_overflow: 0)
    assert Process.whereis(:old) == pool
    ConnectionManager.with_connection(:old, fn _ -> ConnectionManager.with_connection(:old, & &1, 0) end)
    assert ExUnit.CaptureLog.capture_log(fn -> ConnectionManager.stop_pool(:old) end) =~ "Stopped connection pool: old"
    assert {:error, :not_found} = ConnectionManager.get_pool_status(:old)

    for event <- [:pool_started, :checkout, :timeout, :checkin, :pool_stopped],
        do: assert(%{pool_name: :old} = metadata([:connection_pool, event]))

    for _ <- 0..100, do: Infrastructure.execute_protected(:old, [rate_limiter: {:buy, "u"}], fn -> 1 end)
    assert %{count: 100} = metadata([:infra, :rate_limiter, :request_allowed])
    assert %{rule_name: :buy, identifier: "u"} = metadata([:infrastructure, :protection_triggered])
    assert {:ok, %{entity_id: "u"}} = RateLimiter.get_status("u", :buy)
    {:ok, _apps} = Infrastructure.initialize_all_infra_components()
    assert {:ok, %{fuse: :running, hammer: :configured}} = Infrastructure.get_infrastructure_status()
  end

  test "configuration" do
    assert Config.get_with_default([:ai, :api_key], 1) == nil
    assert {:error, %{category: :config, subcategory: :security}} = Config.get(["Drop Table"])
    assert {:error, %{subcategory: :runtime, context: %{allowed_paths: [_ | _]}}} = Config.update([:ai], 1)
    assert {:error, %Error{error_type: :invalid_path}} = Config.safe_update(:ai, 1)
    old = ConfigLogic.reset_config()
    new = ConfigLogic.merge_env_config(old, dev: [debug_mode: true], other: 1)
    change = %{old: false, new: true, path: [:dev, :debug_mode]}
    assert ConfigLogic.diff_configs(old, new) == %{dev: %{debug_mode: change}}
    assert :ok = ConfigValidator.validate_dev_config(new.dev)

    for bad <- [
          capture: [vm_tracing: [trace_children: 1]],
          storage: [warm: [enable: true, path: 1]],
          storage: [cold: [enable: true]],
          infrastructure: [rate_limiting: [default_rules: [a: %{scale: 1}]]],
          infrastructure: [connection_pool: [default_config: [strategy: :any]]]
        ],
        do: assert({:error, %{code: 1001}} = Config.validate(Types.Config.new([bad])))

    assert :ok =
             Config.validate(
               Types.Config.new(infrastructure: [rate_limiting: [default_rules: [own: [scale: 1, limit: 1]]]])
             )
  end

  test "the fallback cache" do
    alias Config.GracefulDegradation, as: Fallback
    :ok = Fallback.cleanup_fallback_system()
    assert Fallback.get_cache_stats() == %{error: :table_not_found}
    :ok = Fallback.initialize_fallback_system()
    assert type(Fallback.get_with_fallback([:absent])) == :config_unavailable
    {:ok, _dev} = Fallback.get_with_fallback([:dev])
    assert %{total_entries: 1, config_cache_entries: 1, pending_update_entries: 0} = Fallback.get_cache_stats()
  end

  test "ecosystems" do
    assert {:error, %{code: 3001, message: message}} = Processes.spawn_ecosystem(%{coordinator: Member})
    assert message =~ ":workers"
    {:ok, system} = Processes.spawn_ecosystem(%{coordinator: Absent, workers: {Bare, []}})
    assert %{supervisor: nil, workers: [worker], monitors: [first, second]} = system
    assert Agent.get(worker, & &1) == [coordinator: system.coordinator]
    send(system.coordinator, {:test_message, 1, self()})
    assert_receive {:message_processed, :coordinator}
    for _ <- 1..2, do: :ok = Processes.shutdown_ecosystem(system)
    assert_receive {:DOWN, ^first, _, _, _}
    assert_receive {:DOWN, ^second, _, _, :killed}
    assert {:ok, %{coordinator: %{status: :dead}, workers: []}} = Processes.ecosystem_info(system)
  end

  test "a coordinator can shut its own ecosystem down" do
    {:ok, system} = Processes.spawn_ecosystem(%{coordinator: Member, workers: {Member, count: 2}})
    owner = Process.monitor(system.owner)
    Agent.cast(system.coordinator, fn _ -> Processes.shutdown_ecosystem(system) end)
    for monitor <- [owner | system.monitors], do: assert_receive({:DOWN, ^monitor, _, _, _})
  end

  test "errors, events and utilities" do
    assert %{stacktrace: [%{module: A, line: 3}, ":b"], subcategory: :runtime, recovery_actions: [_, _, _]} =
             Error.new(:internal_error, nil, stacktrace: [{A, :f, 1, [line: 3]}, :b])

    assert %{event_type: :default, pid: nil} = bare = Types.Event.new()
    assert type(Events.store(%{bare | event_id: nil})) == :validation_failed

    assert {:ok, %{data: %{trigger_message: :m}} = event} =
             EventLogic.create_state_change(self(), :f, 1, 2, trigger_message: :m)

    assert EventLogic.group_by_correlation([bare, event]) == %{event.correlation_id => [event]}
    assert EventLogic.serialize_event(event, compression: false) == {:ok, :erlang.term_to_binary(event)}
    assert Enum.map([:own, 1], &type(EventValidator.validate_event_type(&1))) == [:invalid_event_type, :type_mismatch]
    assert_raise RuntimeError, fn -> Utils.retry(&fail/0) end
    assert Utils.get_nested(%{a: nil}, [:a], 1) == 1
    assert Utils.truncate_if_large(Enum.to_list(1..20), 1).preview == Enum.map(1..10, &inspect/1)
    assert %{event_type: :big} = Events.GracefulDegradation.new_event_safe(:big, %{a: :binary.copy("x", 2_000_000)})
  end
end
