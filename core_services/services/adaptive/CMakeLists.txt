# SPDX-License-Identifier: Apache-2.0
# model/ has the policies as pure state machines, for weftd and weft. The library is not installed.
file(GLOB sources CONFIGURE_DEPENDS model/*.c)
add_library(weft_adaptive STATIC ${sources})
target_include_directories(weft_adaptive PUBLIC include ../../include PRIVATE "$<TARGET_PROPERTY:weft_control,INTERFACE_INCLUDE_DIRECTORIES>")
target_link_libraries(weft_adaptive PUBLIC m)
