# SPDX-License-Identifier: Apache-2.0
# A project of its own that finds an installed weft; built by tests/consumer/run, not part of weft's build.
cmake_minimum_required(VERSION 3.25) # as in programs for earlier releases
project(consumer LANGUAGES C CXX)

find_package(weft 0.1 REQUIRED)
configure_file(consumer.c "${PROJECT_BINARY_DIR}/consumer.cpp" COPYONLY)
add_executable(consumer_c consumer.c)
add_executable(consumer_cxx "${PROJECT_BINARY_DIR}/consumer.cpp")
foreach(program consumer_c consumer_cxx)
  target_link_libraries(${program} PRIVATE weft::weft)
endforeach()
add_executable(control control.c)
target_link_libraries(control PRIVATE weft::control weft::discovery)
add_library(greeter OBJECT ../../apps/examples/greeter.cpp)
set_target_properties(greeter PROPERTIES CXX_STANDARD 17)
target_link_libraries(greeter PRIVATE weft::cxx)
