# SPDX-License-Identifier: Apache-2.0
# Other systems, each in a program of its own that prints the same record. Not part of `all`: build the target `peers`.
# One that is not installed is left out with a message; .ci/install-packages perf installs them.
add_custom_target(peers)

function(peer name)
  add_executable(peer_${name} EXCLUDE_FROM_ALL ${ARGV1} peer.c)
  set_target_properties(peer_${name} PROPERTIES OUTPUT_NAME ${name})
  target_link_libraries(peer_${name} PRIVATE weft_floor)
  add_dependencies(peers peer_${name})
endfunction()

peer(kernel peer_socket.c)

find_library(ZMQ_LIBRARY zmq)
find_library(UCP_LIBRARY ucp)
find_library(UCS_LIBRARY ucs)
foreach(each zmq ucx)
  string(TOUPPER ${each} upper)
  string(REPLACE UCX UCP upper ${upper})
  if(${upper}_LIBRARY)
    peer(${each} peer_${each}.c)
    target_link_libraries(peer_${each} PRIVATE ${${upper}_LIBRARY})
  else()
    message(STATUS "perf: ${each} is not installed, so it is not compared")
  endif()
endforeach()
if(TARGET peer_ucx)
  target_link_libraries(peer_ucx PRIVATE ${UCS_LIBRARY})
endif()

# What a device of DPDK's can do by itself.
if(TARGET PkgConfig::WEFT_DPDK)
  peer(ethdev peer_ethdev.c)
  target_link_libraries(peer_ethdev PRIVATE PkgConfig::WEFT_DPDK)
endif()

# An MPI program is built by the MPI's own compiler, which does not link the sanitizers that our libraries would need.
if(WEFT_SANITIZE)
  return()
endif()
foreach(mpi openmpi mpich)
  find_program(MPICC_${mpi} mpicc.${mpi})
  if(NOT MPICC_${mpi})
    message(STATUS "perf: ${mpi} is not installed, so it is not compared")
    continue()
  endif()
  set(program "${CMAKE_CURRENT_BINARY_DIR}/${mpi}")
  set(sources "${CMAKE_CURRENT_SOURCE_DIR}/peer_mpi.c" "${CMAKE_CURRENT_SOURCE_DIR}/peer.c")
  add_custom_command(OUTPUT "${program}"
    COMMAND "${CMAKE_COMMAND}" -E env "OMPI_CC=${CMAKE_C_COMPILER}" "MPICH_CC=${CMAKE_C_COMPILER}"
            ${MPICC_${mpi}} -O3 -DNDEBUG -std=gnu23 -D_GNU_SOURCE -Wno-stringop-overflow -DPEER_NAME="${mpi}"
            "-I$<JOIN:$<TARGET_PROPERTY:weft_floor,INTERFACE_INCLUDE_DIRECTORIES>,;-I>"
            "-I$<JOIN:$<TARGET_PROPERTY:weft,INTERFACE_INCLUDE_DIRECTORIES>,;-I>" ${sources} -o "${program}"
            $<TARGET_FILE:weft_floor> $<TARGET_FILE:weft> "-Wl,-rpath,$<TARGET_FILE_DIR:weft>"
    DEPENDS ${sources} "${CMAKE_CURRENT_SOURCE_DIR}/peer.h" weft_floor weft
    COMMAND_EXPAND_LISTS VERBATIM)
  add_custom_target(peer_${mpi} DEPENDS "${program}")
  add_dependencies(peers peer_${mpi})
endforeach()
