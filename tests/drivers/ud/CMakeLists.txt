# SPDX-License-Identifier: Apache-2.0
weft_unit_test(ud_wire_ut base LABELS sequential)
target_link_libraries(ud_wire_ut PRIVATE weft_ud_pure)

# Run in a guest that has RDMA devices, see tests/guest. The module finds in the program what it has of the library.
if(TARGET weft_ud)
  foreach(name ud_door_ut ud_restart_ut)
    add_executable(${name} ${name}.c)
    target_link_libraries(${name} PRIVATE ${WEFT_TEST_LAYERS_drivers} weft_test_support PkgConfig::CUNIT Threads::Threads)
    set_target_properties(${name} PROPERTIES ENABLE_EXPORTS ON)
  endforeach()
endif()

# It has stubs for libibverbs, and so needs no device.
if(TARGET weft_ud)
  weft_unit_test(ud_address_handle_ut drivers SOURCES "${PROJECT_SOURCE_DIR}/drivers/ud/address_handle.c" LABELS threaded)
  target_include_directories(ud_address_handle_ut PRIVATE "${PROJECT_SOURCE_DIR}/drivers" ${IBVERBS_INCLUDE_DIRS})
endif()
