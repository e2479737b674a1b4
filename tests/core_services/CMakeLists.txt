# SPDX-License-Identifier: Apache-2.0
add_executable(test_member test_member.c)
target_link_libraries(test_member PRIVATE weft::control)
add_library(weft_test_cluster STATIC cluster.c)
target_compile_definitions(weft_test_cluster PRIVATE TEST_MEMBER="$<TARGET_FILE:test_member>")
target_include_directories(weft_test_cluster PUBLIC "${CMAKE_CURRENT_SOURCE_DIR}"
                           PRIVATE "$<TARGET_PROPERTY:weft,INTERFACE_INCLUDE_DIRECTORIES>")
target_link_libraries(weft_test_cluster PUBLIC weft_test_services weft_test_support)
add_dependencies(weft_test_cluster test_member)

foreach(part raft storage value view state config registry guard cluster mirror client runner discovery crdt events telemetry replay)
  add_subdirectory(${part})
endforeach()

add_subdirectory(adaptive)
add_subdirectory(daemon)
add_subdirectory(enrollment)
add_subdirectory(supervisor)
weft_unit_test(opts_ut core_services)
