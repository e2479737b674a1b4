# SPDX-License-Identifier: Apache-2.0
weft_unit_test(cache_scheduler_ut fabric)
target_link_libraries(cache_scheduler_ut PRIVATE weft_test_cache)

weft_unit_test(cache_hand_over_ut fabric LABELS sequential)
target_link_libraries(cache_hand_over_ut PRIVATE weft_test_cache)
foreach(name weft__holder_owners weft__search_start weft__transfer_members weft__transfer_send weft__transfer_unique
             weft_mesh_find weft_worker_now)
  target_link_options(cache_hand_over_ut PRIVATE -Wl,--wrap=${name})
endforeach()
