# SPDX-License-Identifier: Apache-2.0
add_subdirectory(conformance)
add_subdirectory(core)
add_subdirectory(dpdk)
add_subdirectory(fault)
add_subdirectory(member)
add_subdirectory(net)
add_subdirectory(secure)
add_subdirectory(shm)
add_subdirectory(sim)
add_subdirectory(ud)
add_subdirectory(udp)
add_subdirectory(verbs)

# Calls that fail one after the other, for each driver of the conformance suite.
add_executable(faults_ut faults_ut.c)
target_link_libraries(faults_ut PRIVATE ${WEFT_TEST_LAYERS_drivers} weft_test_side weft_test_support PkgConfig::CUNIT
                      Threads::Threads)
foreach(driver ${WEFT_CONFORMING_DRIVERS})
  add_test(NAME faults_${driver} COMMAND faults_ut ${driver})
  set_tests_properties(faults_${driver} PROPERTIES TIMEOUT 120 LABELS unit)
endforeach()
