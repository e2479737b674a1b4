# SPDX-License-Identifier: Apache-2.0
weft_unit_test(registry_ut core_services SOURCES ledger.c LABELS sequential)
weft_unit_test(registry_pick_ut core_services LABELS sequential)

weft_unit_test(registry_calls_ut core_services SOURCES party.c LABELS sequential)
weft_unit_test(registry_route_ut core_services SOURCES party.c LABELS sequential)
weft_unit_test(registry_route_links_ut core_services SOURCES party.c LABELS sequential)
weft_unit_test(registry_failover_ut core_services SOURCES party.c LABELS once)
foreach(name registry_calls_ut registry_route_ut registry_route_links_ut registry_failover_ut)
  target_link_libraries(${name} PRIVATE weft_test_cluster)
endforeach()
target_include_directories(registry_route_links_ut PRIVATE ${PROJECT_SOURCE_DIR}/fabric)
