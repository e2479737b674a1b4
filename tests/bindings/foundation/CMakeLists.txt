# SPDX-License-Identifier: Apache-2.0
# Mix builds the package for whoever depends on it. CMake only runs its tests, with all output in the build directory.
find_program(WEFT_MIX mix)
if(NOT WEFT_MIX)
  message(STATUS "mix not found: the Elixir package foundation is not tested")
  return()
endif()

set(foundation_env MIX_ENV=test "MIX_BUILD_ROOT=${CMAKE_CURRENT_BINARY_DIR}/_build"
                   "MIX_HOME=${CMAKE_CURRENT_BINARY_DIR}/mix" LC_ALL=C.UTF-8
                   "ERL_FLAGS=+sbwt none +sbwtdcpu none +sbwtdio none")
set(tasks test)
if(WEFT_WERROR)
  set(tasks do format --check-formatted + compile --warnings-as-errors + test --warnings-as-errors)
endif()
add_test(NAME foundation
         COMMAND "${WEFT_MIX}" ${tasks}
         WORKING_DIRECTORY "${PROJECT_SOURCE_DIR}/apps/bindings/foundation")
set_tests_properties(foundation PROPERTIES TIMEOUT 600 LABELS "apps;ci;once" ENVIRONMENT "${foundation_env}"
                     RESOURCE_LOCK foundation_build)

if(TARGET weft-foundation-port)
  foreach(part quick full)
    add_test(NAME foundation_cluster_${part}
             COMMAND "${CMAKE_CURRENT_SOURCE_DIR}/cluster" "${PROJECT_BINARY_DIR}" --only cluster:${part} test/cluster)
    set_tests_properties(foundation_cluster_${part} PROPERTIES TIMEOUT 600 LABELS "apps;ci;once"
                         ENVIRONMENT "${foundation_env}" RESOURCE_LOCK foundation_build SKIP_RETURN_CODE 77)
  endforeach()
  set_tests_properties(foundation_cluster_full PROPERTIES LABELS "full;once")
endif()

find_program(WEFT_DIALYZER dialyzer)
if(WEFT_DIALYZER)
  add_test(NAME foundation_dialyzer COMMAND "${PROJECT_SOURCE_DIR}/tests/lint/expected-version" erl,elixir
           "${CMAKE_CURRENT_SOURCE_DIR}/dialyze" "${CMAKE_CURRENT_BINARY_DIR}")
  set_tests_properties(foundation_dialyzer PROPERTIES TIMEOUT 600 LABELS "apps;ci;once" ENVIRONMENT "${foundation_env}"
                       RESOURCE_LOCK foundation_build SKIP_RETURN_CODE 77)
endif()
