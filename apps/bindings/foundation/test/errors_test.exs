# SPDX-License-Identifier: Apache-2.0
defmodule Foundation.ErrorsTest do
  use ExUnit.Case
  alias Foundation.{Error, ErrorContext, Utils}

  test "the catalogue gives codes and retry delays" do
    for {type, code, delay} <- [
          {:timeout, 4301, 4000},
          {:external_service_error, 4201, 1000},
          {:internal_error, 2401, :infinity},
          {:invalid_config_value, 1201, :infinity},
          {:resource_exhausted, 2201, 0},
          {:other, 9999, 1000}
        ] do
      assert {Error.new(type).code, Error.retry_delay(Error.new(type), 2)} == {code, delay}
    end

    assert Error.to_string(Error.new(:timeout, "late", context: %{a: 1})) ==
             "[4301:timeout] late | Context: %{a: 1} | Severity: medium"
  end

  test "wrapping keeps the original type" do
    assert {:error, %{context: %{original_reason: :x}}} = inner = Error.wrap_error({:error, :x}, :timeout)
    assert {:error, %{error_type: :timeout, context: %{wrapped_by: :outer}}} = Error.wrap_error(inner, :outer)
    assert {:ok, 1} = Error.wrap_error({:ok, 1}, :outer)
  end

  test "an exception becomes an error with breadcrumbs" do
    parent = ErrorContext.new(A, :f)
    child = ErrorContext.child_context(parent, B, :g)
    assert ErrorContext.with_context(child, &ErrorContext.get_current_context/0) == child
    assert {:error, %Error{code: 2401} = error} = ErrorContext.with_context(child, fn -> raise "x" end)
    assert error.correlation_id == parent.correlation_id
    assert [%{module: A}, %{module: B}] = error.context.operation_context.breadcrumbs
    assert ErrorContext.format_breadcrumbs(child) =~ ~r/^A.f \(.+ ago\) -> B.g /
    refute ErrorContext.get_current_context()
  end

  test "utilities" do
    assert Utils.generate_id() < Utils.generate_id()
    assert Utils.generate_correlation_id() =~ ~r/^[\da-f]{8}-[\da-f]{4}-4[\da-f]{3}-[89ab][\da-f]{3}-[\da-f]{12}$/
    assert Utils.atomize_keys(%{"ok" => [%{"no such atom" => 1}]}) == %{ok: [%{"no such atom" => 1}]}
    assert Utils.deep_merge(%{a: %{b: 1}}, Utils.put_nested(%{}, [:a, :c], 2)) == %{a: %{b: 1, c: 2}}
    assert {Utils.format_duration(1_500_000), Utils.format_bytes(1536)} == {"1.5ms", "1.5 KB"}
    assert Utils.retry(fn -> {:error, send(self(), :try)} end, base_delay: 1) == {:error, :max_attempts_exceeded}
    assert Process.info(self(), :messages) == {:messages, [:try, :try, :try]}
  end
end
