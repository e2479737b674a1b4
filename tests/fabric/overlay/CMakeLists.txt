# SPDX-License-Identifier: Apache-2.0
if(EXISTS "${CMAKE_CURRENT_SOURCE_DIR}/messaging")
  add_subdirectory(messaging)
endif()
if(EXISTS "${PROJECT_SOURCE_DIR}/fabric/overlay/broadcast")
  weft_unit_test(membership_ut fabric SOURCES membership_cluster.c LABELS sequential)
endif()
