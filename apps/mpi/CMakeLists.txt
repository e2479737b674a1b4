# SPDX-License-Identifier: Apache-2.0
# common/ is what the libfabric provider and the Open MPI components share. It sees public headers only, and shares the choice of
# a network with jobs. Each user compiles it, so that link-time optimisation reaches into it.
file(GLOB common CONFIGURE_DEPENDS common/*.c)
add_library(weft_mpi_common INTERFACE)
target_sources(weft_mpi_common INTERFACE ${common} "${PROJECT_SOURCE_DIR}/fabric/job/network.c"
               "${PROJECT_SOURCE_DIR}/numa/worker/progress.c")
target_compile_definitions(weft_mpi_common INTERFACE WEFT_PROGRESS_STATIC_TLS)
configure_file("${PROJECT_SOURCE_DIR}/fabric/job/network.h" include/job/network.h COPYONLY)
target_include_directories(weft_mpi_common INTERFACE "${CMAKE_CURRENT_SOURCE_DIR}" "${CMAKE_CURRENT_BINARY_DIR}/include")
target_link_libraries(weft_mpi_common INTERFACE weft_host weft_local_socket weft::weft)

add_subdirectory(open_mpi)
