# SPDX-License-Identifier: Apache-2.0
# Tests in virtual machines. Labelled once: they are about the machine, not about how the code was compiled.
function(weft_guest_program name layer)
  add_executable(${name} ${name}.c)
  target_link_libraries(${name} PRIVATE ${WEFT_TEST_LAYERS_${layer}} weft_test_support PkgConfig::CUNIT
                        Threads::Threads ${ARGN})
  set_target_properties(${name} PROPERTIES ENABLE_EXPORTS ON) # modules use its copy of the library, not a second one
endfunction()
weft_guest_program(memory_ut numa ${NUMA_LIBRARY})
weft_guest_program(place_ut fabric ${NUMA_LIBRARY})

# weft_guest_test(NAME [OPTION...] -- COMMAND...)
function(weft_guest_test name)
  add_test(NAME ${name} COMMAND "${CMAKE_CURRENT_SOURCE_DIR}/run" ${ARGN})
  set_tests_properties(${name} PROPERTIES TIMEOUT 300 PROCESSORS 2 SKIP_RETURN_CODE 77 LABELS "once;guest;full")
endfunction()

weft_guest_test(two_numa_nodes -n 2 -c 2 -p 16 -d -w $<TARGET_FILE:weft_cli>
                  -w "${CMAKE_CURRENT_SOURCE_DIR}/rdma_check" --each $<TARGET_FILE:memory_ut>
                $<TARGET_FILE:place_ut> "${CMAKE_CURRENT_SOURCE_DIR}/info_check")

# What the unit tests say elsewhere must hold here too: on Debian's kernel, with two nodes and with reserved huge pages.
set(programs "")
foreach(name segment mapping arena pool pool_runs topology plan limits worker owner ring send request descriptors)
  list(APPEND programs $<TARGET_FILE:${name}_ut>)
endforeach()
set(data "${PROJECT_SOURCE_DIR}/tests/numa/topo")
weft_guest_test(unit_tests_on_two_nodes -n 2 -c 2 -p 64 -f "${data}/two_nodes.xml" -f "${data}/CMakeLists.txt"
                --each ${programs})

# The driver verbs, over two RDMA devices.
if(TARGET weft_verbs)
  weft_guest_program(rdma_routes_ut fabric)
  set(module "env WEFT_MODULE_PATH=${PROJECT_BINARY_DIR}")
  set(addresses "WEFT_TEST_ADDRESSES=10.77.0.1:0,10.77.0.2:0")
  weft_guest_test(rdma_verbs -n 1 -r -t 240 -f $<TARGET_FILE:weft_verbs> -w $<TARGET_FILE:conformance_ut>
                  -w $<TARGET_FILE:verbs_hostile_ut> -w $<TARGET_FILE:verbs_life_ut> -w $<TARGET_FILE:verbs_shares_ut> --each
                  "env ${addresses} verbs_hostile_ut" "env ${addresses} verbs_life_ut" "env ${addresses} verbs_shares_ut"
                  "${module} ${addresses} conformance_ut verbs")
  weft_guest_test(rdma -n 1 -r -t 240 -f $<TARGET_FILE:weft_verbs> -w $<TARGET_FILE:weft_cli> -w $<TARGET_FILE:rdma_routes_ut>
                  -w "${CMAKE_CURRENT_SOURCE_DIR}/rdma_check" --each
                  $<TARGET_FILE:registration_ut> "${module} rdma_routes_ut" "${module} rdma_check")
  weft_guest_test(rdma_removal -n 1 -r -t 280 -f $<TARGET_FILE:weft_verbs> -w $<TARGET_FILE:weft_cli>
                  -w "${CMAKE_CURRENT_SOURCE_DIR}/removal_check" --each "${module} removal_check")
  weft_guest_program(rdma_place_ut fabric weft_test_pair)
  target_sources(rdma_place_ut PRIVATE ../fabric/channel/region_fixture.c)
  target_include_directories(rdma_place_ut PRIVATE "${PROJECT_SOURCE_DIR}/fabric")
  set(ends "WEFT_SECURITY=none REGION_NEAR=verbs:10.77.0.1:0 REGION_FAR=verbs:10.77.0.2:0")
  weft_guest_test(rdma_regions -n 1 -r -t 280 -f $<TARGET_FILE:weft_verbs> -w $<TARGET_FILE:region_ut>
                  -w $<TARGET_FILE:rdma_place_ut> --each "${module} ${ends} region_ut" "${module} ${ends} rdma_place_ut")
  # The one guest of every run. Its CPUs poll for each other, so beside other tests it burns several times the processor time.
  set_tests_properties(rdma PROPERTIES LABELS "once;guest" RUN_SERIAL ON)
endif()

# The driver ud, over the same; and both from one machine to another.
if(TARGET weft_ud AND TARGET weft_verbs)
  weft_guest_program(rdma_cap_ut fabric)
  target_include_directories(rdma_cap_ut PRIVATE "${PROJECT_SOURCE_DIR}/fabric")
  set(module "env WEFT_MODULE_PATH=${PROJECT_BINARY_DIR}")
  # The suite of paths but for its longest cases, which prove the same over udp, and take half a minute here.
  set(paths "${module} WEFT_TEST_ADDRESSES=10.77.0.1:0,10.77.0.2:0 WEFT_TEST_NOBODY=10.77.0.2:1 path_conformance_ut ud")
  string(APPEND paths " nobody_there who_ its_end takes_leave after_the_end at_once in_two_pieces nothing_at_all _order_and"
                      " held_back a_sleeper a_loan words_beside is_lent their_order received_stays copies_are a_process")
  weft_guest_test(rdma_datagrams -n 1 -r -t 240 -f $<TARGET_FILE:weft_ud> -f $<TARGET_FILE:weft_verbs>
                  -w $<TARGET_FILE:net_conformance_ut> -w $<TARGET_FILE:path_conformance_ut> -w $<TARGET_FILE:weft_cli>
                  -w "${CMAKE_CURRENT_SOURCE_DIR}/ud_check" -w $<TARGET_FILE:ud_door_ut> -w $<TARGET_FILE:ud_restart_ut>
                  -w $<TARGET_FILE:rdma_cap_ut> -w "${CMAKE_CURRENT_SOURCE_DIR}/commands_check"
                  -w "${CMAKE_CURRENT_SOURCE_DIR}/members_check" --each
                  "${module} rdma_cap_ut" "${module} commands_check" "${module} members_check"
                  "${module} ud_door_ut" "${module} ud_check" "${module} net_conformance_ut ud"
                  "${module} ud_restart_ut" "${paths}")
  weft_guest_test(rdma_overlay -n 1 -r -m 1024 -t 240 -f $<TARGET_FILE:weft_ud> -f $<TARGET_FILE:weft_verbs>
                  -w $<TARGET_FILE:weft_cli> -w $<TARGET_FILE:weftd> -w "${CMAKE_CURRENT_SOURCE_DIR}/overlay_check" --each
                  "${module} overlay_check listen verbs" "${module} overlay_check listen ud" "${module} overlay_check share ud")
  if(TARGET weft_secure)
    weft_guest_test(rdma_security -n 1 -r -t 240 -f $<TARGET_FILE:weft_ud> -f $<TARGET_FILE:weft_verbs>
                    -f $<TARGET_FILE:weft_secure> -w $<TARGET_FILE:weft_cli> -w "${CMAKE_CURRENT_SOURCE_DIR}/security_check"
                    --each "${module} security_check")
  endif()
  weft_guest_test(rdma_datagram_regions -n 1 -r -t 240 -f $<TARGET_FILE:weft_ud> -w $<TARGET_FILE:region_ut> --each
                  "${module} WEFT_SECURITY=none REGION_NEAR=ud:10.77.0.1:0 REGION_FAR=ud:10.77.0.2:0 region_ut own_memory closing")
  add_executable(closing ../system/programs/closing.c)
  target_link_libraries(closing PRIVATE weft::weft)
  weft_guest_test(rdma_closing -n 1 -r -t 240 -f $<TARGET_FILE:weft_ud> -f $<TARGET_FILE:weft_verbs> -w $<TARGET_FILE:closing>
                  -w "${CMAKE_CURRENT_SOURCE_DIR}/closing_check" --each "${module} closing_check")
  add_executable(stalling ../system/programs/stalling.c)
  target_link_libraries(stalling PRIVATE weft::weft)
  weft_guest_test(rdma_stall -n 1 -r -t 240 -f $<TARGET_FILE:weft_ud> -f $<TARGET_FILE:weft_verbs> -w $<TARGET_FILE:stalling>
                  -w "${CMAKE_CURRENT_SOURCE_DIR}/stall_check" --each "${module} stall_check")
  if(TARGET weftd)
    set(guest -n 1 -m 1024 -r -t 240 -f $<TARGET_FILE:weft_ud> -f $<TARGET_FILE:weft_verbs> -w $<TARGET_FILE:weftd>
              -w $<TARGET_FILE:weft_cli> -w "${CMAKE_CURRENT_SOURCE_DIR}/cache_check")
    weft_guest_test(rdma_cache ${guest} --each "${module} cache_check verbs ud")
    weft_guest_test(rdma_cache_beside_udp ${guest} --each "${module} cache_check udp shared-ud")
    if(TARGET weft_secure)
      weft_guest_test(rdma_by_default -f $<TARGET_FILE:weft_secure> ${guest} --each "${module} cache_check auto")
      add_executable(echo_load ../system/programs/echo_load.c)
      target_link_libraries(echo_load PRIVATE weft::weft weft::control)
      weft_guest_test(rdma_programs -f $<TARGET_FILE:weft_secure> ${guest} -w $<TARGET_FILE:echo_load>
                      -w "${CMAKE_CURRENT_SOURCE_DIR}/programs_check" --each "${module} programs_check")
      weft_guest_test(rdma_programs_fencing -f $<TARGET_FILE:weft_secure> ${guest} -w $<TARGET_FILE:echo_load>
                      -w "${CMAKE_CURRENT_SOURCE_DIR}/programs_check" --each "${module} programs_check fencing")
    endif()
  endif()
  if(TARGET weft_fi)
    add_test(NAME rdma_mpi COMMAND "${CMAKE_CURRENT_SOURCE_DIR}/mpi_test" "${PROJECT_BINARY_DIR}")
    set_tests_properties(rdma_mpi PROPERTIES TIMEOUT 600 PROCESSORS 2 SKIP_RETURN_CODE 77 LABELS "once;guest;full")
  endif()
  add_test(NAME two_guests COMMAND "${CMAKE_CURRENT_SOURCE_DIR}/two_guests_test" $<TARGET_FILE:weft_cli>
           $<TARGET_FILE:weft_verbs> $<TARGET_FILE:weft_ud>)
  set_tests_properties(two_guests PROPERTIES TIMEOUT 300 PROCESSORS 2 SKIP_RETURN_CODE 77 LABELS "once;guest;full")
endif()

# The driver dpdk, over network cards that the kernel has left to it.
if(TARGET dpdk_attach_ut)
  weft_guest_test(cards -n 1 -m 768 -p 96 -t 240 -e virtio-net-pci -e e1000e -f $<TARGET_FILE:weft_dpdk> -w $<TARGET_FILE:weft_cli>
                  -w "${CMAKE_CURRENT_SOURCE_DIR}/cards_check" -w $<TARGET_FILE:dpdk_attach_ut>
                  -w $<TARGET_FILE:real_nic_lending_ut>
                  env "WEFT_MODULE_PATH=${PROJECT_BINARY_DIR}" cards_check)
  weft_guest_test(cards_without_iommu -n 1 -m 768 -p 192 -t 240 -u -e virtio-net-pci -e e1000e -f $<TARGET_FILE:weft_dpdk>
                  -w $<TARGET_FILE:weft_cli> -w "${CMAKE_CURRENT_SOURCE_DIR}/cards_check"
                  env "WEFT_MODULE_PATH=${PROJECT_BINARY_DIR}" cards_check no-iommu)
  weft_guest_test(nic_setup_and_drivers -n 2 -c 1 -m 768 -t 540 -E igb -E igb@1 -E vmxnet3 -f $<TARGET_FILE:weft_dpdk>
                  -w $<TARGET_FILE:weft_cli> -w "${CMAKE_CURRENT_SOURCE_DIR}/nic_check" -w "${CMAKE_CURRENT_SOURCE_DIR}/nic_lib"
                  env "WEFT_MODULE_PATH=${PROJECT_BINARY_DIR}" nic_check)
  set_tests_properties(nic_setup_and_drivers PROPERTIES TIMEOUT 600)
  if(TARGET weftd AND TARGET weft_secure AND TARGET weft_fi)
    add_test(NAME igb_cluster COMMAND "${CMAKE_CURRENT_SOURCE_DIR}/igb_cluster_test" "${PROJECT_BINARY_DIR}")
    set_tests_properties(igb_cluster PROPERTIES TIMEOUT 900 PROCESSORS 2 RUN_SERIAL ON SKIP_RETURN_CODE 77
                         LABELS "once;guest;full")
  endif()
endif()

if(TEST igb_cluster AND TARGET weft_ud)
  # pytest runs without a network, so these downloads come first.
  add_test(NAME guest_downloads COMMAND sh -c "./kernel --modules && ./qemu" WORKING_DIRECTORY "${CMAKE_CURRENT_SOURCE_DIR}")
  set_tests_properties(guest_downloads PROPERTIES SKIP_RETURN_CODE 77 FIXTURES_SETUP guest LABELS "once;guest;full")
  weft_pytest(test_server_defaults.py)
  set_tests_properties(test_server_defaults_full PROPERTIES FIXTURES_REQUIRED guest PROCESSORS 2 RUN_SERIAL ON LABELS "once;guest;full")
endif()

add_test(NAME guest_runner COMMAND "${CMAKE_CURRENT_SOURCE_DIR}/run_test")
set_tests_properties(guest_runner PROPERTIES TIMEOUT 300 PROCESSORS 2 SKIP_RETURN_CODE 77 LABELS "once;guest;full")

# These keep one core busy, for the most part with booting: another test can have the other. COST: seconds, about.
set_tests_properties(guest_runner PROPERTIES PROCESSORS 1 COST 23)
set_tests_properties(two_numa_nodes unit_tests_on_two_nodes PROPERTIES PROCESSORS 1 COST 13)
if(TARGET dpdk_attach_ut)
  set_tests_properties(cards cards_without_iommu PROPERTIES PROCESSORS 1 COST 14)
  set_tests_properties(cards PROPERTIES COST 25)
endif()
