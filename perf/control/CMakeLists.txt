# SPDX-License-Identifier: Apache-2.0
add_executable(control_bench main.c disk.c put.c read.c)
set_target_properties(control_bench PROPERTIES OUTPUT_NAME control-bench)
target_link_libraries(control_bench PRIVATE weft::control)

# find_library would also find the copy that comes with conda's CMake, whose headers the compiler does not see.
pkg_check_modules(NGHTTP2 QUIET IMPORTED_TARGET GLOBAL libnghttp2)
if(NGHTTP2_FOUND)
  target_sources(control_bench PRIVATE etcd.c)
  foreach(target control_bench lock-driver)
    target_sources(${target} PRIVATE grpc.c)
    target_compile_definitions(${target} PRIVATE WITH_ETCD)
    target_link_libraries(${target} PRIVATE PkgConfig::NGHTTP2)
  endforeach()
else()
  message(STATUS "perf: nghttp2 is not installed, so etcd is not compared")
endif()
