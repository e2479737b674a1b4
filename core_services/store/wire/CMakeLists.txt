# SPDX-License-Identifier: Apache-2.0
# The control plane's messages: NAME.proto is included as "wire/NAME.pb-c.h".
set(plugin "")
if(PROTOC_C MATCHES "protoc$")
  set(plugin "--plugin=${PROTOC_GEN_C}")
endif()
file(GLOB protos CONFIGURE_DEPENDS *.proto)
set(generated "${PROJECT_BINARY_DIR}/generated")
file(MAKE_DIRECTORY "${generated}")
set(sources "")
foreach(proto ${protos})
  cmake_path(GET proto STEM name)
  list(APPEND sources "${generated}/wire/${name}.pb-c.c" "${generated}/wire/${name}.pb-c.h")
endforeach()
add_custom_command(OUTPUT ${sources} DEPENDS ${protos}
                   COMMAND ${PROTOC_C} ${plugin} "-I${PROJECT_SOURCE_DIR}/core_services/store" "--c_out=${generated}" ${protos})
add_library(weft_messages STATIC ${sources})
target_include_directories(weft_messages SYSTEM PUBLIC "${generated}")
target_link_libraries(weft_messages PUBLIC PkgConfig::CONTROL)

target_sources(weft_core_services PRIVATE scratch.c)
target_sources(weft_core_services PRIVATE door.c frame.c)
