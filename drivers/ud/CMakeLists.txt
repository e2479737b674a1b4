# SPDX-License-Identifier: Apache-2.0
# The driver ud is a module of its own, as verbs is, and needs no connection manager. What is pure of it is compiled
# everywhere, for its tests.
add_library(weft_ud_pure OBJECT wire.c)
target_include_directories(weft_ud_pure PUBLIC "${PROJECT_SOURCE_DIR}/drivers"
                           $<TARGET_PROPERTY:weft_drivers,INTERFACE_INCLUDE_DIRECTORIES>)

pkg_check_modules(IBVERBS IMPORTED_TARGET GLOBAL libibverbs>=1.11)
if(NOT IBVERBS_FOUND)
  message(STATUS "rdma-core 32 or newer is not here, so the driver ud is left out: install libibverbs-dev for it")
  return()
endif()

add_library(weft_ud MODULE address_handle.c device.c infiniband.c net.c port.c recovery.c region.c resolver.c route.c rx.c
                           tx.c wire.c ../ip/address.c ../verbs/error.c ../verbs/wanted.c)
target_include_directories(weft_ud PRIVATE "${PROJECT_SOURCE_DIR}/drivers")
target_link_libraries(weft_ud PRIVATE weft_local_socket weft_host weft PkgConfig::IBVERBS Threads::Threads)
weft_link_time_optimise(weft_ud)
if(NOT WEFT_SANITIZE)
  target_link_options(weft_ud PRIVATE "LINKER:--no-undefined")
endif()
# Beside libweft.so, where it is looked for.
set_target_properties(weft_ud PROPERTIES PREFIX libweft- OUTPUT_NAME ud LIBRARY_OUTPUT_DIRECTORY "${PROJECT_BINARY_DIR}"
                      INSTALL_RPATH "\$ORIGIN")
install(TARGETS weft_ud LIBRARY DESTINATION "${CMAKE_INSTALL_LIBDIR}")
