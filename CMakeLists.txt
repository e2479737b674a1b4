# SPDX-License-Identifier: Apache-2.0
cmake_minimum_required(VERSION 3.25)
project(weft VERSION 0.1.0 DESCRIPTION "Kernel-bypass messaging fabric" LANGUAGES C)

include(GNUInstallDirs)
list(APPEND CMAKE_MODULE_PATH "${PROJECT_SOURCE_DIR}/.cmake")
include(WeftBuild)

# One direction: numa <- drivers <- fabric <- core_services <- apps (read: is used by).
add_subdirectory(numa)
add_subdirectory(drivers)
add_subdirectory(fabric)
add_subdirectory(core_services)
include(WeftLibrary)
add_subdirectory(apps)
add_subdirectory(perf)

if(BUILD_TESTING)
  enable_testing()
  add_subdirectory(tests)
endif()
