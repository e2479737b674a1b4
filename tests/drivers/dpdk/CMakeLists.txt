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

  # Models of NIC families. That of mlx5 shares its port with the kernel, so they run in a network namespace.
  add_library(weft_nic_model OBJECT nic_model.c nic_model_data.c)
  target_link_libraries(weft_nic_model PUBLIC weft_test_node PkgConfig::WEFT_DPDK)
  target_include_directories(weft_nic_model PRIVATE "${PROJECT_SOURCE_DIR}/drivers")
  add_executable(nic_conformance_ut over_nic_model.c)
  target_link_libraries(nic_conformance_ut PRIVATE weft_net_conformance)
  add_executable(nic_families_ut nic_families_ut.c)
  foreach(name nic_conformance_ut nic_families_ut)
    target_link_libraries(${name} PRIVATE ${WEFT_TEST_LAYERS_drivers} weft_nic_model)
    set_target_properties(${name} PROPERTIES ENABLE_EXPORTS ON)
    add_dependencies(${name} weft_dpdk)
  endforeach()
  function(weft_nic_test name family)
    add_test(NAME ${name} COMMAND "${CMAKE_CURRENT_SOURCE_DIR}/../net/over_veth" af_packet ${ARGN})
    set_tests_properties(${name} PROPERTIES TIMEOUT 120 SKIP_RETURN_CODE 77 LABELS "unit;dpdk;once"
                         ENVIRONMENT "WEFT_MODULE_PATH=${PROJECT_BINARY_DIR};WEFT_TEST_NIC=${family}")
  endfunction()
  weft_nic_test(nic_families_ut "" $<TARGET_FILE:nic_families_ut>)
  foreach(family mlx5 i40e iavf ena)
    weft_nic_test(net_conformance_${family} ${family} $<TARGET_FILE:nic_conformance_ut> dpdk4)
  endforeach()
  set(regions "${PROJECT_SOURCE_DIR}/tests/fabric/channel")
  add_executable(nic_region_ut region_over_nic_model.c "${regions}/region_ut.c" "${regions}/region_fixture.c")
  target_link_libraries(nic_region_ut PRIVATE ${WEFT_TEST_LAYERS_fabric} weft_nic_model weft_test_pair)
  target_include_directories(nic_region_ut PRIVATE "${PROJECT_SOURCE_DIR}/fabric")
  set_target_properties(nic_region_ut PROPERTIES ENABLE_EXPORTS ON)
  add_dependencies(nic_region_ut weft_dpdk)
  foreach(family mlx5 i40e)
    weft_nic_test(region_ut_over_${family} ${family} $<TARGET_FILE:nic_region_ut>)
    set_property(TEST region_ut_over_${family} APPEND PROPERTY LABELS full)
  endforeach()
  set_property(TEST net_conformance_iavf APPEND PROPERTY LABELS full) # its data path is that of i40e
endif()
