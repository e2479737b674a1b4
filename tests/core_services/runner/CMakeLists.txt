# SPDX-License-Identifier: Apache-2.0
weft_unit_test(runner_ut core_services)
target_link_libraries(runner_ut PRIVATE weft_test_cluster)
weft_unit_test(runner_alone_ut core_services)
target_link_libraries(runner_alone_ut PRIVATE weft_test_state)
weft_unit_test(joining_ut core_services LABELS once)
target_include_directories(joining_ut PRIVATE ../client)
weft_unit_test(runner_misses_ut core_services LABELS sequential)
target_link_libraries(runner_misses_ut PRIVATE weft_test_raft_group)

add_executable(failover failover.c)
target_link_libraries(failover PRIVATE ${WEFT_TEST_LAYERS_core_services} weft_test_cluster weft_test_linearizable)
add_test(NAME failover_mixed COMMAND failover mixed 8)
set_tests_properties(failover_mixed PROPERTIES TIMEOUT 600 LABELS unit)
