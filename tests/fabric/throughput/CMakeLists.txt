# SPDX-License-Identifier: Apache-2.0
add_executable(rack_probe rack_probe.c rack.c rack_cache.c rack_channels.c rack_latency.c rack_mpi.c rack_topics.c)
target_link_libraries(rack_probe PRIVATE ${WEFT_TEST_LAYERS_fabric} weft_test_cache Threads::Threads)
target_include_directories(rack_probe PRIVATE "${PROJECT_SOURCE_DIR}/fabric" "${PROJECT_SOURCE_DIR}/apps/mpi")
# It loads the module ud for its settings.
set_target_properties(rack_probe PROPERTIES WEFT_TEST_LABELS simulation ENABLE_EXPORTS ON)
if(TARGET weft_ud)
  add_dependencies(rack_probe weft_ud)
endif()
weft_pytest(test_throughput.py)

add_executable(fan_out_probe fan_out_probe.c rack.c rack_topics.c)
target_link_libraries(fan_out_probe PRIVATE ${WEFT_TEST_LAYERS_fabric} Threads::Threads)
target_include_directories(fan_out_probe PRIVATE "${PROJECT_SOURCE_DIR}/fabric")
set_target_properties(fan_out_probe PROPERTIES WEFT_TEST_LABELS simulation)
weft_pytest(test_fan_out.py)
