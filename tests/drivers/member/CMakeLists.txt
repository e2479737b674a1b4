# SPDX-License-Identifier: Apache-2.0
foreach(name bursts_ut leaf_net_ut member_ut pacing_ut strange_leaf_ut switch_capacity_ut)
  weft_unit_test(${name} drivers SOURCES hub.c)
  target_include_directories(${name} PRIVATE "${PROJECT_SOURCE_DIR}/drivers")
endforeach()

add_executable(leaf_conformance_ut as_leaves.c hub.c)
target_link_libraries(leaf_conformance_ut PRIVATE ${WEFT_TEST_LAYERS_drivers} weft_net_conformance)
target_include_directories(leaf_conformance_ut PRIVATE "${PROJECT_SOURCE_DIR}/drivers")
add_test(NAME net_conformance_member COMMAND leaf_conformance_ut udp4)
set_tests_properties(net_conformance_member PROPERTIES TIMEOUT 300 LABELS "unit;once")
