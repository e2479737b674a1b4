# SPDX-License-Identifier: Apache-2.0
add_library(weft_test_events STATIC $<TARGET_OBJECTS:weft_telemetry_objects>)
target_link_libraries(weft_test_events INTERFACE weft_test_services)
weft_unit_test(event_store_ut core_services LABELS sequential)
target_link_libraries(event_store_ut PRIVATE weft_test_events)
target_compile_definitions(event_store_ut PRIVATE GOLDEN="${CMAKE_CURRENT_SOURCE_DIR}/golden-1.log")
