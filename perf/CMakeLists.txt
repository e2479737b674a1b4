# SPDX-License-Identifier: Apache-2.0
# Benchmarks; docs/reference/performance.md shows what comes of them.
pkg_check_modules(JANSSON REQUIRED IMPORTED_TARGET jansson)
add_executable(weft_floor_probe floor_probe.c)
set_target_properties(weft_floor_probe PROPERTIES OUTPUT_NAME floor-probe)
target_link_libraries(weft_floor_probe PRIVATE weft_floor PkgConfig::JANSSON)

# It measures what is not exported, so it links as the tests do.
if(BUILD_TESTING)
  add_executable(state-cost state_cost.c)
  target_link_libraries(state-cost PRIVATE weft_test_services weft_numa weft_base Threads::Threads)
endif()

add_executable(cache-driver cache_driver.c)
target_link_libraries(cache-driver PRIVATE weft::cache)

add_executable(crowd crowd.c)
target_link_libraries(crowd PRIVATE weft::weft)

add_executable(stream-driver stream_driver.c)
target_link_libraries(stream-driver PRIVATE weft::weft)

add_executable(event-driver event_driver.c)
target_link_libraries(event-driver PRIVATE weft::telemetry)

add_executable(guard-driver guard_driver.c)
target_link_libraries(guard-driver PRIVATE weft::control)

add_executable(job-driver job_driver.c)
target_link_libraries(job-driver PRIVATE weft::job)

add_executable(work-driver work_driver.c)
target_link_libraries(work-driver PRIVATE weft::coordination)

add_executable(lock-driver lock_driver.c)
target_link_libraries(lock-driver PRIVATE weft::coordination)

add_executable(mesh-member mesh_member.c)
target_link_libraries(mesh-member PRIVATE weft::weft)

add_executable(metrics-driver metrics_driver.c)
target_link_libraries(metrics-driver PRIVATE weft::telemetry)

add_executable(watch-driver watch_driver.c)
target_link_libraries(watch-driver PRIVATE weft::telemetry)

add_executable(round-trips round_trips.c stepped_clock.c)
target_link_libraries(round-trips PRIVATE weft::weft)
if(TARGET weft_dpdk AND BUILD_TESTING)
  set(model "${PROJECT_SOURCE_DIR}/tests/drivers/dpdk")
  add_executable(round-trips-i40e round_trips.c cipher_cost.c stepped_clock.c ${model}/nic_model.c
                 ${model}/nic_model_data.c ${model}/use_i40e.c)
  target_compile_definitions(round-trips-i40e PRIVATE HAS_NIC_MODEL)
  target_include_directories(round-trips-i40e PRIVATE "${PROJECT_SOURCE_DIR}/drivers"
                             "${PROJECT_SOURCE_DIR}/drivers/include")
  target_link_libraries(round-trips-i40e PRIVATE weft::weft PkgConfig::WEFT_DPDK)
  set_target_properties(round-trips-i40e PROPERTIES ENABLE_EXPORTS ON)
  add_dependencies(round-trips-i40e weft_dpdk)
  # The stored counts are those of this build.
  if(WEFT_LTO AND CMAKE_BUILD_TYPE STREQUAL Release AND CMAKE_C_COMPILER_ID STREQUAL GNU AND CMAKE_SYSTEM_PROCESSOR STREQUAL x86_64)
    enable_testing()
    add_test(NAME instruction_counts COMMAND "${PROJECT_SOURCE_DIR}/tests/lint/expected-version" gcc
             "${CMAKE_CURRENT_SOURCE_DIR}/instructions.py" "${PROJECT_BINARY_DIR}")
    set_tests_properties(instruction_counts PROPERTIES LABELS "full;once" SKIP_RETURN_CODE 77 TIMEOUT 1200 RUN_SERIAL ON)
  endif()
endif()

if(TARGET weft_secure)
  add_executable(security-driver security_driver.c)
  target_link_libraries(security-driver PRIVATE weft::weft PkgConfig::WEFT_OPENSSL)
endif()

add_executable(topic-driver topic_driver.c)
target_link_libraries(topic-driver PRIVATE weft::control)
pkg_check_modules(NATS QUIET IMPORTED_TARGET libnats)
if(NATS_FOUND)
  if(NATS_VERSION VERSION_GREATER_EQUAL 3.4)
    add_executable(replay-driver replay_driver.c)
    target_link_libraries(replay-driver PRIVATE weft::control PkgConfig::NATS)
  endif()
  target_compile_definitions(topic-driver PRIVATE HAS_NATS)
  target_link_libraries(topic-driver PRIVATE PkgConfig::NATS)
else()
  message(STATUS "perf: libnats is not installed, so NATS is not compared")
endif()

add_subdirectory(peers)
add_subdirectory(control)

add_executable(zones zones.c)
target_include_directories(zones PRIVATE "${PROJECT_SOURCE_DIR}/fabric")
target_link_libraries(zones PRIVATE weft::weft)
