# SPDX-License-Identifier: Apache-2.0
foreach(name sim_downlink_ut sim_link_ut sim_time_ut sim_trace_ut sim_world_ut)
  weft_unit_test(${name} drivers LABELS sequential)
  target_link_libraries(${name} PRIVATE weft_test_node)
endforeach()
target_link_libraries(sim_link_ut PRIVATE m)
