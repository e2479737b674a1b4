# SPDX-License-Identifier: Apache-2.0
# The control plane. It is a library of its own, libweft-control.so, so that libweft.so needs none of these.
pkg_check_modules(CONTROL REQUIRED IMPORTED_TARGET GLOBAL libprotobuf-c liburing yaml-0.1)

file(GLOB headers RELATIVE "${CMAKE_CURRENT_SOURCE_DIR}/include/weft" CONFIGURE_DEPENDS include/weft/*.h)
weft_layer(weft_core_services USES weft_fabric weft_drivers weft_numa weft_base HEADERS ${headers})
target_link_libraries(weft_core_services PRIVATE weft_progress weft_messages PkgConfig::CONTROL m)
target_include_directories(weft_core_services PRIVATE store)
foreach(part wire raft storage value view state config registry guard dispatch cluster mirror client runner)
  add_subdirectory(store/${part})
endforeach()
foreach(part discovery telemetry launcher coordination adaptive runtime replay)
  add_subdirectory(services/${part})
endforeach()
