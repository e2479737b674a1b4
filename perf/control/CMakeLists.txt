# SPDX-License-Identifier: Apache-2.0
add_executable(control_bench main.c disk.c ping.c put.c read.c visible.c watch.c)
set_target_properties(control_bench PROPERTIES OUTPUT_NAME control-bench)
target_link_libraries(control_bench PRIVATE weft::control)

find_library(NGHTTP2_LIBRARY nghttp2)
if(NGHTTP2_LIBRARY)
  target_sources(control_bench PRIVATE etcd.c)
  target_compile_definitions(control_bench PRIVATE WITH_ETCD)
  target_link_libraries(control_bench PRIVATE ${NGHTTP2_LIBRARY})
else()
  message(STATUS "perf: nghttp2 is not installed, so etcd is not compared")
endif()
