# SPDX-License-Identifier: Apache-2.0
# libweft-telemetry.so: reads metrics, exports traces, and carries events and errors. It is apart from libweft.so, which only
# writes counters and passes trace context on.
pkg_check_modules(TELEMETRY REQUIRED IMPORTED_TARGET GLOBAL libcurl>=7.87 jansson)
file(GLOB_RECURSE sources CONFIGURE_DEPENDS *.c ../events/*.c)
add_library(weft_telemetry_objects OBJECT ${sources})
target_include_directories(weft_telemetry_objects PRIVATE .. ../include)
target_link_libraries(weft_telemetry_objects PRIVATE weft_control weft_fabric weft_drivers weft_numa weft_base PkgConfig::TELEMETRY
                      Threads::Threads m)
