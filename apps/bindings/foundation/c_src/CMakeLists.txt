# SPDX-License-Identifier: Apache-2.0
# The port program is installed with weft, so that the Mix package needs no C compiler.
if(NOT TARGET weft::coordination OR NOT TARGET weft::telemetry)
  return()
endif()
add_executable(weft-foundation-port batch.c cache.c direct.c main.c messaging.c registry.c replay.c reply.c request.c
               rollout.c store.c term_name.c)
target_link_libraries(weft-foundation-port PRIVATE weft::weft weft::cache weft::control weft::coordination weft::telemetry)
set_target_properties(weft-foundation-port PROPERTIES INSTALL_RPATH "${WEFT_PROGRAM_RPATH}")
install(TARGETS weft-foundation-port RUNTIME DESTINATION "${CMAKE_INSTALL_BINDIR}")
