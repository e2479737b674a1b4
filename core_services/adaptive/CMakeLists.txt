# SPDX-License-Identifier: Apache-2.0
# The policies as pure state machines, for weftd and weft. The library is not installed, and has no public header.
file(GLOB sources CONFIGURE_DEPENDS *.c)
add_library(weft_adaptive STATIC ${sources})
# Its users see this folder alone, as "adaptive/NAME.h".
file(MAKE_DIRECTORY "${CMAKE_CURRENT_BINARY_DIR}/include")
file(CREATE_LINK "${CMAKE_CURRENT_SOURCE_DIR}" "${CMAKE_CURRENT_BINARY_DIR}/include/adaptive" SYMBOLIC)
target_include_directories(weft_adaptive PUBLIC "${CMAKE_CURRENT_BINARY_DIR}/include")
target_include_directories(weft_adaptive PRIVATE "$<TARGET_PROPERTY:weft_control,INTERFACE_INCLUDE_DIRECTORIES>")
target_link_libraries(weft_adaptive PUBLIC m)
