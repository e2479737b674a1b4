# SPDX-License-Identifier: Apache-2.0
# The driver dpdk is a module of its own, so that nobody needs DPDK who does not use it. What is pure of it, frames and
# texts, is compiled everywhere, for its tests.
set(WEFT_DPDK_PURE frame_echo.c frame_plain.c frame_read.c frame_checksum.c frame_write.c neighbours.c spec.c steer.c watchdog.c)
list(TRANSFORM WEFT_DPDK_PURE PREPEND "${CMAKE_CURRENT_SOURCE_DIR}/")
add_library(weft_dpdk_pure OBJECT ${WEFT_DPDK_PURE})
target_include_directories(weft_dpdk_pure PUBLIC "${PROJECT_SOURCE_DIR}/drivers"
                           $<TARGET_PROPERTY:weft_drivers,INTERFACE_INCLUDE_DIRECTORIES>)

pkg_check_modules(WEFT_DPDK IMPORTED_TARGET GLOBAL libdpdk>=22.11)
if(NOT WEFT_DPDK_FOUND)
  message(STATUS "DPDK 22.11 or newer is not here, so the driver dpdk is left out: install libdpdk-dev for it")
  return()
endif()
# Its flags choose the oldest processor that it runs on; which one it shall be is for us to say. rte_memcpy needs SSSE3.
get_target_property(options PkgConfig::WEFT_DPDK INTERFACE_COMPILE_OPTIONS)
list(FILTER options EXCLUDE REGEX "^-march=")
if(CMAKE_SYSTEM_PROCESSOR MATCHES "x86_64|AMD64")
  list(APPEND options -mssse3)
endif()
set_target_properties(PkgConfig::WEFT_DPDK PROPERTIES INTERFACE_COMPILE_OPTIONS "${options}")

add_library(weft_dpdk MODULE arp.c attach.c configure.c device.c dma.c eal.c hotplug.c interface.c interrupt_thread.c isolate.c
                             link.c memif_link.c neighbour_socket.c net.c pool.c prepared.c prerequisites.c region.c route.c
                             runner_wakeup.c rx.c series.c socket.c tx.c vfio.c vlan.c xdp.c ../ip/address.c
                             ${WEFT_DPDK_PURE})
target_include_directories(weft_dpdk PRIVATE "${PROJECT_SOURCE_DIR}/drivers")
target_link_libraries(weft_dpdk PRIVATE weft_host weft PkgConfig::WEFT_DPDK Threads::Threads)
find_file(WEFT_RTE_VFIO_H rte_vfio.h PATHS ${WEFT_DPDK_INCLUDE_DIRS} NO_CACHE)
if(WEFT_RTE_VFIO_H AND WEFT_DPDK_VERSION VERSION_LESS 26.11)
  target_compile_definitions(weft_dpdk PRIVATE WEFT_HAVE_RTE_VFIO)
endif()
weft_link_time_optimise(weft_dpdk)
if(NOT WEFT_SANITIZE)
  target_link_options(weft_dpdk PRIVATE "LINKER:--no-undefined")
endif()
# Beside libweft.so, where it is looked for.
set_target_properties(weft_dpdk PROPERTIES PREFIX libweft- OUTPUT_NAME dpdk LIBRARY_OUTPUT_DIRECTORY "${PROJECT_BINARY_DIR}"
                      INSTALL_RPATH "\$ORIGIN")
install(TARGETS weft_dpdk LIBRARY DESTINATION "${CMAKE_INSTALL_LIBDIR}")
