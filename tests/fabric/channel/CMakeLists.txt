# SPDX-License-Identifier: Apache-2.0
foreach(name arriving_ut deadline_ut large_ut latest_ut model_ut peers_ut placing_ut receive_ut reply_loan_ut request_ut scarce_ut
        send_many_ut send_ut sender_ut slow_ut traced_ut view_ut)
  weft_unit_test(${name} fabric)
  target_link_libraries(${name} PRIVATE weft_test_pair)
endforeach()
foreach(name arriving_ut deadline_ut send_many_ut sender_ut traced_ut view_ut)
  target_include_directories(${name} PRIVATE "${PROJECT_SOURCE_DIR}/fabric")
endforeach()

# Sends that are refused and frames that come late must change nothing for those that take no for an answer.
foreach(name latest_ut model_ut placing_ut)
  add_test(NAME ${name}_with_faults COMMAND ${name})
  set_tests_properties(${name}_with_faults PROPERTIES TIMEOUT 600 LABELS unit ENVIRONMENT
                       "WEFT_DRIVER=fault+shm;WEFT_FAULT=again=0.05,delay=0.02,delay_us=50")
endforeach()

# Two machines, as far as they know: the same promises over a network.
set(latest_ut_words newest sent_before older cancelled loans best_effort) # the others are for two that find each other
foreach(name large_ut latest_ut model_ut placing_ut receive_ut reply_loan_ut request_ut send_many_ut send_ut sender_ut
        deadline_ut traced_ut)
  add_test(NAME ${name}_over_udp COMMAND ${name} ${${name}_words})
  set_tests_properties(${name}_over_udp PROPERTIES TIMEOUT 600 LABELS unit ENVIRONMENT "PAIR_NET=udp")
endforeach()
# And the same where neither has a network of its own.
foreach(name placing_ut request_ut send_many_ut send_ut)
  add_test(NAME ${name}_over_member COMMAND ${name})
  set_tests_properties(${name}_over_member PROPERTIES TIMEOUT 600 LABELS "unit;once;full" ENVIRONMENT "PAIR_NET=member")
endforeach()
# And with encryption.
if(TARGET weft_secure)
  foreach(name large_ut latest_ut model_ut placing_ut receive_ut reply_loan_ut request_ut send_many_ut send_ut sender_ut)
    set_target_properties(${name} PROPERTIES ENABLE_EXPORTS ON)
    add_dependencies(${name} weft_secure)
    add_test(NAME ${name}_with_key COMMAND ${name} ${${name}_words})
    set_tests_properties(${name}_with_key PROPERTIES TIMEOUT 600 LABELS "unit;once;full" ENVIRONMENT
                         "PAIR_NET=udp;PAIR_KEY=1;WEFT_MODULE_PATH=${PROJECT_BINARY_DIR}")
  endforeach()
  set_tests_properties(request_ut_with_key send_ut_with_key PROPERTIES LABELS "unit;once")
endif()
weft_unit_test(region_ut fabric)
target_sources(region_ut PRIVATE region_fixture.c)
target_link_libraries(region_ut PRIVATE weft_test_pair)
target_include_directories(region_ut PRIVATE "${PROJECT_SOURCE_DIR}/fabric")
set_target_properties(region_ut PROPERTIES ENABLE_EXPORTS ON)
if(TARGET weft_secure)
  add_dependencies(region_ut weft_secure)
  add_test(NAME region_ut_with_key COMMAND region_ut)
  set_tests_properties(region_ut_with_key PROPERTIES TIMEOUT 600 LABELS "unit;once;full" ENVIRONMENT
                       "PAIR_KEY=1;WEFT_MODULE_PATH=${PROJECT_BINARY_DIR}")
endif()
weft_unit_test(events_ut fabric)
target_link_libraries(events_ut PRIVATE weft_test_stranger)
weft_unit_test(service_ut fabric LABELS sequential once)
target_sources(service_ut PRIVATE service_sim.c)
target_include_directories(service_ut PRIVATE "${PROJECT_SOURCE_DIR}/fabric")
weft_unit_test(overload_ut fabric LABELS sequential once)
target_sources(overload_ut PRIVATE service_sim.c)
weft_unit_test(reclaim_ut fabric)
target_link_libraries(reclaim_ut PRIVATE weft_test_pair)
target_include_directories(reclaim_ut PRIVATE "${PROJECT_SOURCE_DIR}/fabric" "${PROJECT_SOURCE_DIR}/drivers")

weft_unit_test(unread_replies_ut fabric)
target_link_libraries(unread_replies_ut PRIVATE weft_test_pair)
target_include_directories(unread_replies_ut PRIVATE "${PROJECT_SOURCE_DIR}/fabric")
