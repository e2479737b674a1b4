# SPDX-License-Identifier: Apache-2.0
weft_unit_test(verbs_wire_ut base LABELS sequential)
target_link_libraries(verbs_wire_ut PRIVATE weft_verbs_pure)

# These run in a guest that has RDMA devices, see tests/guest: here there may be none.
if(NOT TARGET weft_verbs)
  return()
endif()
add_executable(registration_ut registration_ut.c)
target_link_libraries(registration_ut PRIVATE ${WEFT_TEST_LAYERS_numa} weft_test_support PkgConfig::CUNIT PkgConfig::VERBS
                      Threads::Threads)
foreach(name hostile life shares)
  add_executable(verbs_${name}_ut verbs_${name}_ut.c)
  target_link_libraries(verbs_${name}_ut PRIVATE ${WEFT_TEST_LAYERS_drivers} weft_verbs_parts weft_verbs_pure weft_test_side
                        weft_test_support PkgConfig::CUNIT PkgConfig::VERBS Threads::Threads)
  target_include_directories(verbs_${name}_ut PRIVATE "${PROJECT_SOURCE_DIR}/tests/drivers")
endforeach()
target_link_options(verbs_life_ut PRIVATE -Wl,--wrap=ibv_destroy_qp)

# Both RDMA drivers under the constraints of real NIC families.
add_library(nic_model MODULE nic_model.c)
target_link_libraries(nic_model PRIVATE PkgConfig::IBVERBS ${CMAKE_DL_LIBS})
set(guest "${PROJECT_SOURCE_DIR}/tests/guest")
add_test(NAME rdma_nic_models
         COMMAND "${guest}/run" -n 1 -r -t 280 -f $<TARGET_FILE:weft_verbs> -f $<TARGET_FILE:weft_ud> -f $<TARGET_FILE:nic_model>
                 -w $<TARGET_FILE:weft_cli> -w $<TARGET_FILE:conformance_ut> -w $<TARGET_FILE:net_conformance_ut>
                 -w $<TARGET_FILE:ud_restart_ut> -w "${guest}/nic_models_check"
                 env "WEFT_MODULE_PATH=${PROJECT_BINARY_DIR}" nic_models_check $<TARGET_FILE:nic_model>)
set_tests_properties(rdma_nic_models PROPERTIES TIMEOUT 300 PROCESSORS 2 SKIP_RETURN_CODE 77 LABELS "once;guest;full")
