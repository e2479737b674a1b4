# SPDX-License-Identifier: Apache-2.0
# The OTP application weft, in weft/ of this build directory. `cmake --install BUILD --component erlang` installs it.
find_program(WEFT_ERL erl)
find_program(WEFT_ERLC erlc)
if(WEFT_ERL AND WEFT_ERLC AND NOT WEFT_ERLANG_INCLUDE)
  execute_process(COMMAND "${WEFT_ERL}" -noshell -eval "io:put_chars(code:root_dir()), halt()." OUTPUT_VARIABLE root)
  execute_process(COMMAND "${WEFT_ERL}" -noshell -eval "io:put_chars(erlang:system_info(otp_release)), halt()."
                  OUTPUT_VARIABLE otp_release)
  if(otp_release GREATER_EQUAL 25)
    find_path(WEFT_ERLANG_INCLUDE erl_nif.h HINTS "${root}/usr/include" NO_DEFAULT_PATH)
  endif()
endif()
if(NOT WEFT_ERLANG_INCLUDE)
  message(STATUS "weft: building without the Erlang application. For it, install: erlang-base erlang-dev (>= 25)")
  return()
endif()

set(application "${CMAKE_CURRENT_BINARY_DIR}/weft")
file(GLOB c_sources CONFIGURE_DEPENDS c_src/*.c)
add_library(weft_erlang_nif MODULE ${c_sources})
target_include_directories(weft_erlang_nif SYSTEM PRIVATE "${WEFT_ERLANG_INCLUDE}")
target_link_libraries(weft_erlang_nif PRIVATE weft::weft weft::cache)
target_include_directories(weft_erlang_nif PRIVATE "${PROJECT_SOURCE_DIR}/core_services/include")
if(TARGET weft_control)
  add_dependencies(weft_erlang_nif weft_control) # loaded for replays
endif()
# Installed, it is in LIBDIR/erlang/lib/weft-VERSION/priv. It is never unloaded, because weft's threads outlive it.
set_target_properties(weft_erlang_nif PROPERTIES PREFIX "" OUTPUT_NAME weft_nif LIBRARY_OUTPUT_DIRECTORY "${application}/priv"
                      INSTALL_RPATH "\$ORIGIN/../../../..;\$ORIGIN/lib;${CMAKE_INSTALL_FULL_LIBDIR}")
target_link_options(weft_erlang_nif PRIVATE "LINKER:-z,nodelete")

file(GLOB sources CONFIGURE_DEPENDS src/*.erl)
list(TRANSFORM sources REPLACE "^.*/(.*)\\.erl$" "\\1" OUTPUT_VARIABLE modules)
list(TRANSFORM modules REPLACE "^.+$" "${application}/ebin/\\0.beam" OUTPUT_VARIABLE beams)
list(JOIN modules ", " module_list)
configure_file(src/weft.app.in "${application}/ebin/weft.app" @ONLY)
add_custom_command(OUTPUT ${beams} DEPENDS ${sources} src/weft_dist.hrl VERBATIM
                   COMMAND "${WEFT_ERLC}" +debug_info $<$<BOOL:${WEFT_WERROR}>:-Werror> -o "${application}/ebin" ${sources}
                   COMMAND_EXPAND_LISTS)
add_custom_target(weft_erlang ALL DEPENDS ${beams} weft_erlang_nif)

set(destination "${CMAKE_INSTALL_LIBDIR}/erlang/lib/weft-${PROJECT_VERSION}")
install(TARGETS weft_erlang_nif LIBRARY DESTINATION "${destination}/priv" COMPONENT erlang EXCLUDE_FROM_ALL)
install(DIRECTORY "${application}/ebin" DESTINATION "${destination}" COMPONENT erlang EXCLUDE_FROM_ALL)
# A release takes priv to hosts without weft. Where weft is installed, its own libraries come first.
foreach(library weft weft_cache weft_control weft_secure weft_dpdk weft_ud weft_verbs)
  if(TARGET ${library})
    install(TARGETS ${library} LIBRARY DESTINATION "${destination}/priv/lib" COMPONENT erlang EXCLUDE_FROM_ALL NAMELINK_SKIP)
  endif()
endforeach()
