# SPDX-License-Identifier: Apache-2.0
foreach(name gone_senders_ut idle_model_ut link_idle_ut link_ut priority_ut promise_ut staged_ut)
  weft_unit_test(${name} fabric)
  target_link_libraries(${name} PRIVATE weft_test_pair)
endforeach()

# Two nodes with more than one way to each other.
add_library(weft_test_moving STATIC moving.c)
target_link_libraries(weft_test_moving PUBLIC weft_fabric weft_test_support PkgConfig::CUNIT)
target_include_directories(weft_test_moving PUBLIC "${PROJECT_SOURCE_DIR}/tests")
foreach(name move_ut move_meets_ut move_memory_ut move_names_ut scout_ut)
  weft_unit_test(${name} fabric)
  target_link_libraries(${name} PRIVATE weft_test_moving)
endforeach()

target_include_directories(staged_ut PRIVATE "${PROJECT_SOURCE_DIR}/fabric")

weft_unit_test(failback_delay_ut fabric LABELS sequential)

weft_unit_test(connecting_ut fabric)
target_include_directories(connecting_ut PRIVATE "${PROJECT_SOURCE_DIR}/fabric")

# A peer without manners.
add_library(weft_test_stranger STATIC stranger.c)
target_link_libraries(weft_test_stranger PUBLIC weft_fabric weft_test_side PkgConfig::CUNIT)
target_include_directories(weft_test_stranger PUBLIC "${PROJECT_SOURCE_DIR}/tests" "${PROJECT_SOURCE_DIR}/fabric")
foreach(name calls_ut credit_ut full_ut greedy_ut idle_hostile_ut malformed_ut move_alone_ut move_hostile_ut quiet_ut
             refused_ut starved_ut user_ut)
  weft_unit_test(${name} fabric)
  target_link_libraries(${name} PRIVATE weft_test_stranger weft_test_pair)
endforeach()

# Over devices of DPDK's, whose module finds in the program what it has of the library.
# ThreadSanitizer sees nothing of the locks inside of DPDK.
if(TARGET weft_dpdk AND NOT WEFT_SANITIZE STREQUAL "thread")
  add_executable(cut_ut cut_ut.c)
  target_link_libraries(cut_ut PRIVATE ${WEFT_TEST_LAYERS_fabric} weft_test_support PkgConfig::CUNIT Threads::Threads)
  set_target_properties(cut_ut PROPERTIES ENABLE_EXPORTS ON)
  add_dependencies(cut_ut weft_dpdk)
  add_test(NAME cut_ut COMMAND "${PROJECT_SOURCE_DIR}/tests/support/own_network" "$<TARGET_FILE:cut_ut>")
  set_tests_properties(cut_ut PROPERTIES TIMEOUT 120 SKIP_RETURN_CODE 77 LABELS "unit;dpdk" ENVIRONMENT
    "WEFT_MODULE_PATH=${PROJECT_BINARY_DIR}")
endif()
add_test(NAME unused_links_over_udp COMMAND link_idle_ut close_only_remote_links)
set_tests_properties(unused_links_over_udp PROPERTIES TIMEOUT 600 LABELS unit ENVIRONMENT "PAIR_NET=udp")
