# SPDX-License-Identifier: Apache-2.0
# An archive, because libweft.so, libweft-cache.so and libweft-control.so each need it, and none exports it.
add_library(weft_local_socket STATIC host_settings.c listener.c names.c shared_dir.c)
target_include_directories(weft_local_socket PRIVATE "$<TARGET_PROPERTY:weft_drivers,INTERFACE_INCLUDE_DIRECTORIES>")
target_link_libraries(weft_drivers PUBLIC weft_local_socket)
