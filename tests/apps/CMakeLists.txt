# SPDX-License-Identifier: Apache-2.0
# The commands and examples as users run them: real processes.
foreach(name completion_test doctor_test examples_test info_test members_test namespaces_test partition_test signals_test
             stream_test three_hosts_test usage_test)
  add_test(NAME ${name} COMMAND "${CMAKE_CURRENT_SOURCE_DIR}/${name}")
  set_tests_properties(${name} PROPERTIES TIMEOUT 300 LABELS "apps" ENVIRONMENT "BIN=${PROJECT_BINARY_DIR}/apps")
endforeach()
set_tests_properties(namespaces_test partition_test three_hosts_test PROPERTIES SKIP_RETURN_CODE 77)
# Without any right, as most users are.
add_test(NAME partition_as_nobody_test COMMAND "${CMAKE_CURRENT_SOURCE_DIR}/as_nobody" --root "${CMAKE_CURRENT_SOURCE_DIR}/partition_test")
set_tests_properties(partition_as_nobody_test PROPERTIES TIMEOUT 300 SKIP_RETURN_CODE 77 LABELS "apps;once;full"
                     ENVIRONMENT "BIN=${PROJECT_BINARY_DIR}/apps")
# Hundreds of commands. COST: seconds, about: the longest begin first.
set_tests_properties(usage_test PROPERTIES TIMEOUT 600 COST 150 LABELS "apps;full;once")
set_tests_properties(stream_test PROPERTIES COST 30)
set_tests_properties(completion_test PROPERTIES LABELS "apps;once")
# hwloc's plugins, where they are installed, keep memory of their own after they are unloaded.
set_property(TEST doctor_test info_test usage_test APPEND PROPERTY ENVIRONMENT "ASAN_OPTIONS=detect_leaks=0")

foreach(name fallback_test packages_test pauses_test quickstart_test scripts_test)
  add_test(NAME ${name} COMMAND "${CMAKE_CURRENT_SOURCE_DIR}/${name}")
  set_tests_properties(${name} PROPERTIES TIMEOUT 300 LABELS "apps;once" ENVIRONMENT "BIN=${PROJECT_BINARY_DIR}/apps")
endforeach()

add_test(NAME config_command_test COMMAND "${CMAKE_CURRENT_SOURCE_DIR}/config_command_test")
set_tests_properties(config_command_test PROPERTIES TIMEOUT 300 LABELS "apps;once" ENVIRONMENT "BIN=${PROJECT_BINARY_DIR}/apps")
# Members on several hosts, and on a full disk; for the most part they wait for timeouts.
add_test(NAME cluster_hosts_test COMMAND "${CMAKE_CURRENT_SOURCE_DIR}/cluster_hosts_test")
add_test(NAME cluster_disk_test COMMAND "${CMAKE_CURRENT_SOURCE_DIR}/cluster_disk_test")
set_tests_properties(cluster_hosts_test cluster_disk_test PROPERTIES TIMEOUT 300 SKIP_RETURN_CODE 77 COST 15 LABELS "apps;once"
                     ENVIRONMENT "BIN=${PROJECT_BINARY_DIR}/apps")

add_test(NAME registry_test COMMAND "${CMAKE_CURRENT_SOURCE_DIR}/registry_test")
set_tests_properties(registry_test PROPERTIES TIMEOUT 300 LABELS "apps;once" ENVIRONMENT "BIN=${PROJECT_BINARY_DIR}/apps")

weft_unit_test(floor_fork_ut base SOURCES "${PROJECT_SOURCE_DIR}/apps/floor/fork.c" LABELS once)
target_include_directories(floor_fork_ut PRIVATE $<TARGET_PROPERTY:weft_floor,INTERFACE_INCLUDE_DIRECTORIES>)
file(GLOB floor_sources "${PROJECT_SOURCE_DIR}/apps/floor/*.c")
weft_unit_test(floor_limit_ut numa SOURCES ${floor_sources} LABELS once)
target_include_directories(floor_limit_ut PRIVATE $<TARGET_PROPERTY:weft_floor,INTERFACE_INCLUDE_DIRECTORIES>)
weft_unit_test(perf_verdict_ut fabric SOURCES "${PROJECT_SOURCE_DIR}/apps/weft/perf/job_links.c" LABELS once)
target_link_libraries(perf_verdict_ut PRIVATE weft_job_objects weft_host weft_progress)
target_include_directories(perf_verdict_ut PRIVATE "${PROJECT_SOURCE_DIR}/apps/weft" "${PROJECT_SOURCE_DIR}/apps/floor"
                           "$<TARGET_PROPERTY:weft_daemon,INCLUDE_DIRECTORIES>")

# The daemon.
add_executable(notified notified.c)
foreach(name discovery_test namesakes_test up_test weftd_settings_test weftd_test weftd_users_test)
  add_test(NAME ${name} COMMAND "${CMAKE_CURRENT_SOURCE_DIR}/${name}" "$<TARGET_FILE:notified>")
  set_tests_properties(${name} PROPERTIES TIMEOUT 300 LABELS "apps;once"
                       ENVIRONMENT "BIN=${PROJECT_BINARY_DIR}/apps;SANITIZE=${WEFT_SANITIZE}")
endforeach()
set_tests_properties(weftd_users_test PROPERTIES SKIP_RETURN_CODE 77)
set_tests_properties(weftd_test PROPERTIES LABELS apps)

# The dissector, over packets that a program writes and, where namespaces can be had, over those of two nodes.
add_executable(wireshark_packets wireshark_packets.c)
target_link_libraries(wireshark_packets PRIVATE ${WEFT_TEST_LAYERS_fabric} Threads::Threads)
target_include_directories(wireshark_packets PRIVATE "${PROJECT_SOURCE_DIR}/fabric")
add_test(NAME wireshark_test COMMAND "${CMAKE_CURRENT_SOURCE_DIR}/wireshark_test" "$<TARGET_FILE:wireshark_packets>")
set_tests_properties(wireshark_test PROPERTIES TIMEOUT 300 SKIP_RETURN_CODE 77 LABELS "apps;full;once"
                     ENVIRONMENT "BIN=${PROJECT_BINARY_DIR}/apps")

# Measures, so nothing else is to run beside it.
add_test(NAME quickstart_tour_test COMMAND "${CMAKE_CURRENT_SOURCE_DIR}/quickstart_tour_test")
add_test(NAME quickstart_fallbacks_test COMMAND "${CMAKE_CURRENT_SOURCE_DIR}/quickstart_test" fallbacks)
set_tests_properties(quickstart_fallbacks_test quickstart_tour_test PROPERTIES TIMEOUT 400 SKIP_RETURN_CODE 77
                     LABELS "apps;once;full" ENVIRONMENT "BIN=${PROJECT_BINARY_DIR}/apps")
set_tests_properties(quickstart_test quickstart_fallbacks_test quickstart_tour_test PROPERTIES RUN_SERIAL ON)

# DPDK's environment, and what it finds on the way, stays until the end.
# ThreadSanitizer sees nothing of the locks inside of DPDK.
if(TARGET weft_dpdk AND NOT WEFT_SANITIZE STREQUAL "thread")
  add_test(NAME dpdk_test COMMAND "${CMAKE_CURRENT_SOURCE_DIR}/dpdk_test")
  add_test(NAME dpdk_as_nobody_test COMMAND "${CMAKE_CURRENT_SOURCE_DIR}/as_nobody" "${CMAKE_CURRENT_SOURCE_DIR}/dpdk_test")
  add_test(NAME three_hosts_dpdk_test COMMAND "${CMAKE_CURRENT_SOURCE_DIR}/three_hosts_test" af_packet)
  set_tests_properties(dpdk_test dpdk_as_nobody_test three_hosts_dpdk_test PROPERTIES TIMEOUT 300 COST 20 LABELS "apps;dpdk"
    ENVIRONMENT "BIN=${PROJECT_BINARY_DIR}/apps;ASAN_OPTIONS=detect_leaks=0")
  set_tests_properties(dpdk_as_nobody_test three_hosts_dpdk_test PROPERTIES LABELS "apps;dpdk;once")
  set_property(TEST dpdk_as_nobody_test APPEND PROPERTY LABELS full)
  set_tests_properties(three_hosts_dpdk_test PROPERTIES SKIP_RETURN_CODE 77 COST 5)
  add_test(NAME three_hosts_xdp_test COMMAND "${CMAKE_CURRENT_SOURCE_DIR}/three_hosts_test" af_xdp)
  set_tests_properties(three_hosts_xdp_test PROPERTIES TIMEOUT 300 SKIP_RETURN_CODE 77 LABELS "apps;dpdk;once"
    ENVIRONMENT "BIN=${PROJECT_BINARY_DIR}/apps;ASAN_OPTIONS=detect_leaks=0")
  foreach(name dpdk_info_test dpdk_kernel_test dpdk_xdp_prog_test)
    add_test(NAME ${name} COMMAND "${CMAKE_CURRENT_SOURCE_DIR}/${name}")
    set_tests_properties(${name} PROPERTIES TIMEOUT 300 SKIP_RETURN_CODE 77 LABELS "apps;dpdk;once"
      ENVIRONMENT "BIN=${PROJECT_BINARY_DIR}/apps;ASAN_OPTIONS=detect_leaks=0")
  endforeach()
  set_property(TEST dpdk_xdp_prog_test APPEND PROPERTY LABELS ci) # needs clang
  # Its 26 processes would leave no huge pages to others.
  add_test(NAME dozen_test COMMAND "${CMAKE_CURRENT_SOURCE_DIR}/dozen_test")
  set_tests_properties(dozen_test PROPERTIES TIMEOUT 300 RUN_SERIAL ON LABELS "apps;dpdk;once"
    ENVIRONMENT "BIN=${PROJECT_BINARY_DIR}/apps;ASAN_OPTIONS=detect_leaks=0")
endif()
add_subdirectory(libfabric)
add_subdirectory(mpi)

weft_unit_test(churn_ut none)
target_sources(churn_ut PRIVATE "${PROJECT_SOURCE_DIR}/apps/weftd/churn.c")
target_include_directories(churn_ut PRIVATE "${PROJECT_SOURCE_DIR}/apps/weftd")
target_link_libraries(churn_ut PRIVATE weft_daemon)

weft_unit_test(config_event_ut none)
target_sources(config_event_ut PRIVATE "${PROJECT_SOURCE_DIR}/core_services/services/events/daemon/config_event.c")
target_include_directories(config_event_ut PRIVATE "${PROJECT_SOURCE_DIR}/core_services/services/events/daemon")
target_link_libraries(config_event_ut PRIVATE weft_daemon)
