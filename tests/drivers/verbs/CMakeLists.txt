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
