# SPDX-License-Identifier: Apache-2.0
# A sanitizer's runtime cannot be loaded into the VM.
if(NOT TARGET weft_erlang OR WEFT_SANITIZE)
  return()
endif()

set(libraries "${PROJECT_BINARY_DIR}/apps/bindings/erlang")
set(environment "ERL_LIBS=${libraries}" "COMMAND=$<TARGET_FILE:weft_cli>"
                "ERL_FLAGS=+sbwt none +sbwtdcpu none +sbwtdio none")
file(GLOB sources CONFIGURE_DEPENDS *.erl)
list(JOIN sources "\", \"" sources)
add_test(NAME erlang
         COMMAND "${PROJECT_SOURCE_DIR}/tests/support/own_network" "${WEFT_ERL}" -noshell -eval
                 "[{ok, _} = compile:file(F, [report]) || F <- [\"${sources}\"]],
                  halt(case eunit:test([weft_tests, weft_dist_tests], [verbose]) of ok -> 0; _ -> 1 end).")
set_tests_properties(erlang PROPERTIES TIMEOUT 600 LABELS "apps;once" SKIP_RETURN_CODE 77 ENVIRONMENT "${environment}")

add_test(NAME erlang_dialyzer COMMAND "${PROJECT_SOURCE_DIR}/tests/lint/expected-version" erl
         "${CMAKE_CURRENT_SOURCE_DIR}/dialyze" weft.plt "${libraries}/weft/ebin")
set_tests_properties(erlang_dialyzer PROPERTIES SKIP_RETURN_CODE 77 TIMEOUT 600 LABELS "apps;once")
