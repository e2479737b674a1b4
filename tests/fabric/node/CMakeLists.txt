# SPDX-License-Identifier: Apache-2.0
weft_unit_test(join_ut fabric LABELS threaded)
foreach(name attach_ut degraded_ut describe_ut descriptors_ut errand_ut flush_ut foreign_ut fork_ut kill_ut networks_ut
        node_opts_ut node_run_ut permissions_ut rendezvous_ut share_ut)
  weft_unit_test(${name} fabric)
  target_link_libraries(${name} PRIVATE weft_test_pair)
endforeach()
target_link_options(degraded_ut PRIVATE -Wl,--wrap=setsockopt)
weft_unit_test(many_links_ut fabric LABELS sequential once)
weft_unit_test(simulation_ut fabric LABELS sequential)
weft_unit_test(blocking_ut fabric)
weft_unit_test(book_ut fabric)
weft_unit_test(own_workers_ut fabric)
