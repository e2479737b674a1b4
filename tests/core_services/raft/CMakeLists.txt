# SPDX-License-Identifier: Apache-2.0
add_library(weft_test_raft_group OBJECT group.c)
target_include_directories(weft_test_raft_group INTERFACE . PRIVATE "${PROJECT_SOURCE_DIR}/tests/support")
target_link_libraries(weft_test_raft_group PUBLIC weft_test_services weft_base)
foreach(name election replication message)
  weft_unit_test(raft_${name}_ut base LABELS sequential)
  target_link_libraries(raft_${name}_ut PRIVATE weft_test_raft_group)
endforeach()
target_compile_definitions(raft_message_ut PRIVATE GOLDEN_DIR="${CMAKE_CURRENT_SOURCE_DIR}/golden")
