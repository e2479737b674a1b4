# SPDX-License-Identifier: Apache-2.0
if(EXISTS "${CMAKE_CURRENT_SOURCE_DIR}/messaging")
  add_subdirectory(messaging)
endif()
weft_unit_test(membership_ut fabric SOURCES membership_cluster.c LABELS sequential)
weft_unit_test(membership_topology_ut fabric SOURCES membership_cluster.c LABELS sequential)
weft_unit_test(membership_scale_ut fabric SOURCES membership_cluster.c LABELS simulation)
weft_unit_test(membership_links_ut fabric LABELS sequential)
target_include_directories(membership_links_ut PRIVATE "${PROJECT_SOURCE_DIR}/fabric")
