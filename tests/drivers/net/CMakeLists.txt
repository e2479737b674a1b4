# SPDX-License-Identifier: Apache-2.0
# The conformance suite of drivers of datagrams: one program, run once for each kind of net. A new one adds its name here,
# and to node.c.
set(WEFT_NET_KINDS udp4 udp6 sim fault+udp)

# Nets under test, for other tests too.
add_library(weft_test_node STATIC node.c)
target_link_libraries(weft_test_node PUBLIC weft_base weft_test_support PkgConfig::CUNIT)
target_include_directories(weft_test_node PUBLIC $<TARGET_PROPERTY:weft_drivers,INTERFACE_INCLUDE_DIRECTORIES>
                           "${CMAKE_CURRENT_SOURCE_DIR}")

add_library(weft_net_conformance OBJECT net_conformance_ut.c sending.c steering.c addresses.c life.c waking.c threads.c)
target_link_libraries(weft_net_conformance PUBLIC weft_test_node Threads::Threads)
add_executable(net_conformance_ut by_kind.c $<TARGET_OBJECTS:weft_net_conformance>)
add_executable(net_faults_ut net_faults_ut.c)
foreach(program conformance faults)
  target_link_libraries(net_${program}_ut PRIVATE ${WEFT_TEST_LAYERS_drivers} weft_test_node weft_test_support
                        PkgConfig::CUNIT Threads::Threads)
  foreach(kind ${WEFT_NET_KINDS})
    add_test(NAME net_${program}_${kind} COMMAND net_${program}_ut ${kind})
    set_tests_properties(net_${program}_${kind} PROPERTIES TIMEOUT 120 LABELS unit)
  endforeach()
endforeach()
set_property(TEST net_conformance_udp4 APPEND PROPERTY LABELS threaded)
add_dependencies(threaded_tests net_conformance_ut)

# Modules find in the program what it has of the library.
set_target_properties(net_conformance_ut net_faults_ut PROPERTIES ENABLE_EXPORTS ON)

# Two devices in one process; one socket by two names, since DPDK allows each name one role.
# ThreadSanitizer sees nothing of the locks inside of DPDK.
if(TARGET weft_dpdk AND NOT WEFT_SANITIZE STREQUAL "thread")
  foreach(kind dpdk4 dpdk6)
    set(at "${CMAKE_CURRENT_BINARY_DIR}/${kind}")
    set(hosts 10.9.0.1 10.9.0.2)
    set(queues 1)
    if(kind STREQUAL dpdk6)
      set(hosts fd00:9::1 fd00:9::2)
      set(queues 2)
    endif()
    list(GET hosts 0 near)
    list(GET hosts 1 far)
    file(MAKE_DIRECTORY "${at}")
    set(devices "${near}=net_memif0,role=server,id=0,socket=${at}/s,socket-abstract=no"
                "${far}=net_memif1,role=client,id=0,socket=${at}/./s,socket-abstract=no")
    list(JOIN devices "\\;" devices)
    add_test(NAME net_conformance_${kind} COMMAND net_conformance_ut ${kind})
    set_tests_properties(net_conformance_${kind} PROPERTIES TIMEOUT 120 LABELS "unit;dpdk" ENVIRONMENT
      "WEFT_MODULE_PATH=${PROJECT_BINARY_DIR};WEFT_DPDK_QUEUES=${queues};WEFT_DPDK_DEVICE=${devices}")
  endforeach()
  # Other tests can take the free huge pages while DPDK starts.
  set_tests_properties(net_conformance_dpdk4 PROPERTIES RUN_SERIAL ON)
  set_property(TEST net_conformance_dpdk6 APPEND PROPERTY ENVIRONMENT_MODIFICATION WEFT_DPDK_HUGE_PAGES=set:no)
  foreach(device af_packet af_xdp)
    add_test(NAME net_conformance_${device}
             COMMAND "${CMAKE_CURRENT_SOURCE_DIR}/over_veth" ${device} $<TARGET_FILE:net_conformance_ut> dpdk4)
    set_tests_properties(net_conformance_${device} PROPERTIES TIMEOUT 300 SKIP_RETURN_CODE 77 LABELS "unit;dpdk;once"
                         ENVIRONMENT "WEFT_MODULE_PATH=${PROJECT_BINARY_DIR}")
  endforeach()
  # DPDK does not free what libxdp has for the sockets that it leaves open: drivers/dpdk/xdp.c.
  set_property(TEST net_conformance_af_xdp APPEND PROPERTY ENVIRONMENT "ASAN_OPTIONS=detect_leaks=0")
endif()
