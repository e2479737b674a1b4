# SPDX-License-Identifier: Apache-2.0
weft_unit_test(cache_scheduler_ut fabric)
target_link_libraries(cache_scheduler_ut PRIVATE weft_test_cache)

weft_unit_test(cache_hand_over_ut fabric LABELS sequential)
target_link_libraries(cache_hand_over_ut PRIVATE weft_test_cache)
foreach(name weft__holder_owners weft__search_start weft__transfer_members weft__transfer_send weft__transfer_unique
             weft__features_of weft__holder_find_keep weft__holder_keeps weft_mesh_find weft_worker_now)
  target_link_options(cache_hand_over_ut PRIVATE -Wl,--wrap=${name})
endforeach()

weft_unit_test(cache_serve_ut fabric LABELS sequential)
target_link_libraries(cache_serve_ut PRIVATE weft_test_cache)
foreach(name weft__holder_acquire weft__holder_release weft__holder_stats weft__holder_transfer_stats weft_mesh_find
             weft_mesh_send weft_send_more weft_sender_abort_peer weft_sender_close weft_sender_open weft_sendv
             weft_work_post weft_worker_now weft__holder_check_not_removed)
  target_link_options(cache_serve_ut PRIVATE -Wl,--wrap=${name})
endforeach()

foreach(test cache_durability_ut cache_broadcast_ut cache_tiers_ut)
  weft_unit_test(${test} fabric LABELS threaded)
  target_link_libraries(${test} PRIVATE weft_test_cache)
  target_include_directories(${test} PRIVATE "${PROJECT_SOURCE_DIR}/tests/fabric")
  target_link_options(${test} PRIVATE -Wl,--wrap=weft__listeners_open,--wrap=weft__listeners_close)
endforeach()
foreach(test cache_durability_ut cache_broadcast_ut)
  target_link_options(${test} PRIVATE -Wl,--wrap=weft__remote_request_done,--wrap=weft__remote_request_wants_progress)
endforeach()
