# SPDX-License-Identifier: Apache-2.0
# What is pure of the driver is tested everywhere; the driver itself by the conformance suite of nets, where DPDK is.
foreach(name frame_plain_ut frame_read_ut frame_write_ut neighbours_ut dpdk_spec_ut steer_ut)
  weft_unit_test(${name} base)
  target_link_libraries(${name} PRIVATE weft_dpdk_pure)
endforeach()
foreach(name frame_plain_ut frame_read_ut frame_write_ut)
  target_sources(${name} PRIVATE golden.c)
  target_compile_definitions(${name} PRIVATE WEFT_TEST_GOLDEN="${CMAKE_CURRENT_SOURCE_DIR}/golden")
endforeach()

# The program is the library, for the module that it loads.
# ThreadSanitizer sees nothing of the locks inside of DPDK.
if(TARGET weft_dpdk AND NOT WEFT_SANITIZE STREQUAL "thread")
  foreach(name dpdk_adopt_ut dpdk_attach_ut dpdk_ports_ut dpdk_rss_ut)
    weft_unit_test(${name} drivers LABELS dpdk)
    target_link_libraries(${name} PRIVATE weft_test_node weft_dpdk_pure PkgConfig::WEFT_DPDK rte_net_ring)
    set_target_properties(${name} PROPERTIES ENABLE_EXPORTS ON)
    add_dependencies(${name} weft_dpdk)
    set_tests_properties(${name} PROPERTIES ENVIRONMENT "WEFT_MODULE_PATH=${PROJECT_BINARY_DIR}")
  endforeach()
  target_sources(dpdk_adopt_ut PRIVATE rings.c)
  set_property(TEST dpdk_rss_ut APPEND PROPERTY LABELS once)

  add_executable(rings_conformance_ut over_rings.c rings.c)
  target_link_libraries(rings_conformance_ut PRIVATE ${WEFT_TEST_LAYERS_drivers} weft_net_conformance PkgConfig::WEFT_DPDK rte_net_ring)
  set_target_properties(rings_conformance_ut PROPERTIES ENABLE_EXPORTS ON)
  add_test(NAME net_conformance_ring COMMAND rings_conformance_ut dpdk4)
  set_tests_properties(net_conformance_ring PROPERTIES TIMEOUT 120 LABELS "unit;dpdk;once"
                       ENVIRONMENT "WEFT_MODULE_PATH=${PROJECT_BINARY_DIR}")
  # As paths open it, which has most frames read as plain ones.
  add_test(NAME net_conformance_ring_plain COMMAND rings_conformance_ut dpdk4)
  set_tests_properties(net_conformance_ring_plain PROPERTIES TIMEOUT 120 LABELS "unit;dpdk;once"
                       ENVIRONMENT "WEFT_MODULE_PATH=${PROJECT_BINARY_DIR};WEFT_TEST_CHECKS_ITSELF=1")
endif()
