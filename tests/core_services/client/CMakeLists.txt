# SPDX-License-Identifier: Apache-2.0
weft_unit_test(client_front_ut core_services SOURCES rig.c calls.c fragmentation.c guests.c misuse.c registrations.c watches.c stand_in.c)
weft_unit_test(client_config_ut core_services)
weft_unit_test(client_failover_ut core_services LABELS once)
weft_unit_test(client_kernel_ut core_services LABELS once)
foreach(name client_config_ut client_failover_ut client_kernel_ut)
  target_link_libraries(${name} PRIVATE weft_test_cluster)
endforeach()
weft_unit_test(simple_ut core_services)
