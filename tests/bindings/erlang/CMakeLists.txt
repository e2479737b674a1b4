# SPDX-License-Identifier: Apache-2.0
# A sanitizer's runtime cannot be loaded into the VM.
if(NOT TARGET weft_erlang OR WEFT_SANITIZE)
  return()
endif()

set(libraries "${PROJECT_BINARY_DIR}/apps/bindings/erlang")
set(environment "ERL_LIBS=${libraries}" "COMMAND=$<TARGET_FILE:weft_cli>"
                "ERL_FLAGS=+sbwt none +sbwtdcpu none +sbwtdio none")
function(erlang_test name carrier labels script)
  file(MAKE_DIRECTORY "${CMAKE_CURRENT_BINARY_DIR}/${name}")
  add_test(NAME ${name} WORKING_DIRECTORY "${CMAKE_CURRENT_BINARY_DIR}/${name}"
           COMMAND "${PROJECT_SOURCE_DIR}/tests/support/own_network" "${CMAKE_CURRENT_SOURCE_DIR}/${script}" ${ARGN})
  set_tests_properties(${name} PROPERTIES TIMEOUT 600 LABELS "${labels};once" SKIP_RETURN_CODE 77
                       ENVIRONMENT "${environment};CARRIER=${carrier}")
endfunction()
erlang_test(erlang weft "apps;ci" run weft_tests weft_port_mapper_tests weft_dist_tests)
erlang_test(erlang_cluster weft "apps;full" run weft_cluster_tests)
erlang_test(erlang_tcp inet_tcp "apps;full" run weft_dist_tests weft_cluster_tests)
erlang_test(erlang_release weft "apps;full" release "${PROJECT_BINARY_DIR}")

file(MAKE_DIRECTORY "${CMAKE_CURRENT_BINARY_DIR}/erlang_otp29")
add_test(NAME erlang_otp29 WORKING_DIRECTORY "${CMAKE_CURRENT_BINARY_DIR}/erlang_otp29"
         COMMAND "${CMAKE_CURRENT_SOURCE_DIR}/with-otp" 29 "${PROJECT_BINARY_DIR}"
                 weft_tests weft_port_mapper_tests weft_dist_tests weft_cluster_tests)
set_tests_properties(erlang_otp29 PROPERTIES TIMEOUT 900 LABELS "apps;full;once" SKIP_RETURN_CODE 77 ENVIRONMENT "${environment}")

add_test(NAME erlang_dialyzer COMMAND "${PROJECT_SOURCE_DIR}/tests/lint/expected-version" erl
         "${CMAKE_CURRENT_SOURCE_DIR}/dialyze" weft.plt "${libraries}/weft/ebin")
set_tests_properties(erlang_dialyzer PROPERTIES SKIP_RETURN_CODE 77 TIMEOUT 600 LABELS "apps;ci;once")
