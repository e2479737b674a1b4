# SPDX-License-Identifier: Apache-2.0
add_library(weft_test_state STATIC commands.c)
target_include_directories(weft_test_state PUBLIC "${CMAKE_CURRENT_SOURCE_DIR}")
target_link_libraries(weft_test_state PUBLIC weft_test_services)
target_include_directories(weft_test_state PRIVATE $<TARGET_PROPERTY:weft_base,INTERFACE_INCLUDE_DIRECTORIES>)

foreach(name state_ut state_model_ut state_snapshot_ut)
  weft_unit_test(${name} core_services LABELS sequential)
  target_link_libraries(${name} PRIVATE weft_test_state)
endforeach()
target_compile_definitions(state_snapshot_ut PRIVATE "GOLDEN=\"${CMAKE_CURRENT_SOURCE_DIR}/golden\"")
