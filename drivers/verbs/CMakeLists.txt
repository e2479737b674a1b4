# SPDX-License-Identifier: Apache-2.0
# The driver verbs is a module of its own, so that nobody needs libibverbs who does not use it. What is pure of it is compiled
# everywhere, for its tests.
add_library(weft_verbs_pure OBJECT wire.c)
target_include_directories(weft_verbs_pure PUBLIC "${PROJECT_SOURCE_DIR}/drivers"
                           $<TARGET_PROPERTY:weft_drivers,INTERFACE_INCLUDE_DIRECTORIES>)

pkg_check_modules(VERBS IMPORTED_TARGET GLOBAL libibverbs>=1.11 librdmacm>=1.2)
if(NOT VERBS_FOUND)
  message(STATUS "rdma-core 32 or newer is not here, so the driver verbs is left out: install libibverbs-dev and "
                 "librdmacm-dev for it")
  return()
endif()

# Tests reach into a path to misbehave on it, so its objects are had without the module, too.
add_library(weft_verbs_parts OBJECT auth.c device.c error.c events.c fetch.c handshake.c hello.c lend.c lifecycle.c listen.c
                                    memory.c place.c port.c queue_pair.c receives.c recovery.c region.c renew.c request.c
                                    rx.c tx.c wanted.c)
target_include_directories(weft_verbs_parts PUBLIC "${PROJECT_SOURCE_DIR}/drivers"
                           $<TARGET_PROPERTY:weft_drivers,INTERFACE_INCLUDE_DIRECTORIES>)
target_link_libraries(weft_verbs_parts PUBLIC PkgConfig::VERBS Threads::Threads)

add_library(weft_verbs MODULE $<TARGET_OBJECTS:weft_verbs_parts> wire.c ../core/put_off.c ../core/session.c
                              ../ip/address.c)
target_include_directories(weft_verbs PRIVATE "${PROJECT_SOURCE_DIR}/drivers")
target_link_libraries(weft_verbs PRIVATE weft_local_socket weft PkgConfig::VERBS Threads::Threads)
weft_link_time_optimise(weft_verbs weft_verbs_parts)
if(NOT WEFT_SANITIZE)
  target_link_options(weft_verbs PRIVATE "LINKER:--no-undefined")
endif()
# Beside libweft.so, where it is looked for.
set_target_properties(weft_verbs PROPERTIES PREFIX libweft- OUTPUT_NAME verbs LIBRARY_OUTPUT_DIRECTORY "${PROJECT_BINARY_DIR}"
                      INSTALL_RPATH "\$ORIGIN")
install(TARGETS weft_verbs LIBRARY DESTINATION "${CMAKE_INSTALL_LIBDIR}")
