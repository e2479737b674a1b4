# SPDX-License-Identifier: Apache-2.0
add_library(weft_test_discovery STATIC $<TARGET_OBJECTS:weft_discovery_objects>)
target_include_directories(weft_test_discovery INTERFACE "${PROJECT_SOURCE_DIR}/core_services/store"
                           "${PROJECT_SOURCE_DIR}/core_services/services"
                           "${PROJECT_SOURCE_DIR}/core_services/include")
target_link_libraries(weft_test_discovery INTERFACE PkgConfig::DISCOVERY weft_test_support)
weft_unit_test(discovery_chain_ut numa LABELS sequential)
weft_unit_test(discovery_ut drivers)
foreach(name discovery_chain_ut discovery_ut)
  target_link_libraries(${name} PRIVATE weft_test_discovery)
endforeach()
