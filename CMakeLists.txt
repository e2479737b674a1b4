# SPDX-License-Identifier: Apache-2.0
cmake_minimum_required(VERSION 3.25)
project(weft VERSION 0.2.0 DESCRIPTION "Kernel-bypass messaging fabric" LANGUAGES C)

list(PREPEND CMAKE_MODULE_PATH "${PROJECT_SOURCE_DIR}/.cmake")
include(WeftOptions)
include(WeftPaths)
include(WeftBuild)

# One direction: numa <- drivers <- fabric <- core_services <- apps (read: is used by).
add_subdirectory(numa)
add_subdirectory(drivers)
add_subdirectory(fabric)
if(WEFT_CONTROL_PLANE_ACTIVE)
  add_subdirectory(core_services)
endif()
include(WeftLibrary)
if(WEFT_CONTROL_PLANE_ACTIVE)
  add_subdirectory(apps)
  if(PROJECT_IS_TOP_LEVEL)
    add_subdirectory(perf)
  endif()
endif()

if(WEFT_TESTS_ACTIVE)
  enable_testing()
  add_subdirectory(tests)
endif()
