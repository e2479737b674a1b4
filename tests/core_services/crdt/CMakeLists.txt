# SPDX-License-Identifier: Apache-2.0
set(crdt "${PROJECT_SOURCE_DIR}/core_services/crdt")
add_library(weft_test_crdt STATIC "${crdt}/file.c" "${crdt}/record.c" "${crdt}/replica.c" "${crdt}/store.c" "${crdt}/types.c")
target_include_directories(weft_test_crdt PUBLIC "$<TARGET_PROPERTY:weft,INTERFACE_INCLUDE_DIRECTORIES>")
target_link_libraries(weft_test_crdt PUBLIC weft_test_services)
weft_unit_test(crdt_ut core_services LABELS sequential)
target_link_libraries(crdt_ut PRIVATE weft_test_crdt)
weft_unit_test(crdt_counter_ut core_services LABELS sequential)
target_link_libraries(crdt_counter_ut PRIVATE weft_test_crdt)
