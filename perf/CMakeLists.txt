# SPDX-License-Identifier: Apache-2.0
# The programs that the benchmarks run. docs/reference/cluster-benchmark.md describes the harness.
add_executable(core-distance transport/core_distance.c)
target_link_libraries(core-distance PRIVATE weft_floor)

add_executable(stream-driver transport/stream_driver.c)
target_link_libraries(stream-driver PRIVATE weft::weft)

add_executable(job-driver hpc/job_driver.c)
target_link_libraries(job-driver PRIVATE weft::job)

add_executable(pairs-driver hpc/pairs_driver.c)
target_link_libraries(pairs-driver PRIVATE weft::job)

add_executable(lock-driver control/lock_driver.c)
target_link_libraries(lock-driver PRIVATE weft::coordination)

add_library(slow-clock MODULE offline/slow_clock.c)
set_target_properties(slow-clock PROPERTIES C_VISIBILITY_PRESET default LIBRARY_OUTPUT_DIRECTORY "${CMAKE_CURRENT_BINARY_DIR}")

add_executable(round-trips offline/round_trips.c offline/stepped_clock.c)
target_link_libraries(round-trips PRIVATE weft::weft)
if(TARGET weft_dpdk AND BUILD_TESTING)
  set(model "${PROJECT_SOURCE_DIR}/tests/drivers/dpdk")
  add_executable(round-trips-i40e offline/round_trips.c offline/stepped_clock.c ${model}/nic_model.c
                 ${model}/nic_model_data.c ${model}/use_i40e.c)
  target_include_directories(round-trips-i40e PRIVATE "${PROJECT_SOURCE_DIR}/drivers"
                             "${PROJECT_SOURCE_DIR}/drivers/include")
  target_link_libraries(round-trips-i40e PRIVATE weft::weft PkgConfig::WEFT_DPDK)
  set_target_properties(round-trips-i40e PROPERTIES ENABLE_EXPORTS ON)
  add_dependencies(round-trips-i40e weft_dpdk)
  # The stored counts are those of this build.
  if(WEFT_LTO AND CMAKE_BUILD_TYPE STREQUAL Release AND CMAKE_C_COMPILER_ID STREQUAL GNU AND CMAKE_SYSTEM_PROCESSOR STREQUAL x86_64)
    enable_testing()
    add_test(NAME instruction_counts COMMAND "${PROJECT_SOURCE_DIR}/tests/lint/expected-version" gcc
             "${CMAKE_CURRENT_SOURCE_DIR}/run" instructions --build "${PROJECT_BINARY_DIR}")
    set_tests_properties(instruction_counts PROPERTIES LABELS "full;once" SKIP_RETURN_CODE 77 TIMEOUT 1200 RUN_SERIAL ON)
  endif()
endif()

add_executable(topic-driver data/topic_driver.c)
target_link_libraries(topic-driver PRIVATE weft::control)
pkg_check_modules(NATS QUIET IMPORTED_TARGET libnats)
if(NATS_FOUND)
  if(NATS_VERSION VERSION_GREATER_EQUAL 3.4)
    add_executable(replay-driver data/replay_driver.c)
    target_link_libraries(replay-driver PRIVATE weft::control PkgConfig::NATS)
    add_library(slow-sync MODULE data/slow_sync.c)
    set_target_properties(slow-sync PROPERTIES C_VISIBILITY_PRESET default LIBRARY_OUTPUT_DIRECTORY "${CMAKE_CURRENT_BINARY_DIR}")
    add_dependencies(replay-driver slow-sync)
  endif()
  target_compile_definitions(topic-driver PRIVATE HAS_NATS)
  target_link_libraries(topic-driver PRIVATE PkgConfig::NATS)
else()
  message(STATUS "perf: libnats is not installed, so NATS is not compared")
endif()

add_subdirectory(peers)
add_subdirectory(control)

add_executable(zones offline/zones.c)
target_include_directories(zones PRIVATE "${PROJECT_SOURCE_DIR}/fabric")
target_link_libraries(zones PRIVATE weft::weft)
