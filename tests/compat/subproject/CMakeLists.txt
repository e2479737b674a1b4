# SPDX-License-Identifier: Apache-2.0
# A project that has weft, from WEFT_SOURCE, as a subproject. Not part of weft's build.
cmake_minimum_required(VERSION 4.4)
project(parent LANGUAGES C)
enable_testing()

set(CMAKE_LIBRARY_OUTPUT_DIRECTORY "${PROJECT_BINARY_DIR}/lib")
include(FetchContent)
FetchContent_Declare(weft SOURCE_DIR "${WEFT_SOURCE}")
FetchContent_MakeAvailable(weft)

add_executable(open_node open_node.c)
target_link_libraries(open_node PRIVATE weft::weft)
