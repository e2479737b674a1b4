# SPDX-License-Identifier: Apache-2.0
# The driver conformance suite: one program, run once for each driver by its name. A new driver adds its name here.
set(WEFT_CONFORMING_DRIVERS shm fault+shm)
set(WEFT_CONFORMING_DRIVERS ${WEFT_CONFORMING_DRIVERS} PARENT_SCOPE) # for faults_ut too

# One side of a conversation over a driver, for other tests too.
add_library(weft_test_side STATIC side.c peer.c)
target_link_libraries(weft_test_side PUBLIC weft_base weft_test_support PkgConfig::CUNIT)
target_include_directories(weft_test_side PUBLIC $<TARGET_PROPERTY:weft_drivers,INTERFACE_INCLUDE_DIRECTORIES>)

# For the drivers of the fabric, too.
add_library(weft_conformance OBJECT conformance_ut.c life.c frames.c loans.c limits.c processes.c threads.c)
target_link_libraries(weft_conformance PUBLIC weft_test_side Threads::Threads)
add_executable(conformance_ut by_name.c)
target_link_libraries(conformance_ut PRIVATE ${WEFT_TEST_LAYERS_drivers} weft_conformance)
# The program is the library, for modules that it loads.
set_target_properties(conformance_ut PROPERTIES ENABLE_EXPORTS ON)
add_dependencies(threaded_tests conformance_ut)
foreach(driver ${WEFT_CONFORMING_DRIVERS})
  add_test(NAME conformance_${driver} COMMAND conformance_ut ${driver})
  set_tests_properties(conformance_${driver} PROPERTIES TIMEOUT 300 LABELS unit COST 15)
endforeach()
set_property(TEST conformance_shm APPEND PROPERTY LABELS threaded) # fault+shm has the same threads
