# SPDX-License-Identifier: Apache-2.0
# libweft-fi.so, the libfabric provider. It sees public headers only, and shares ../mpi/common with the Open MPI components.
pkg_check_modules(LIBFABRIC QUIET IMPORTED_TARGET libfabric>=1.17)
if(NOT LIBFABRIC_FOUND)
  message(STATUS "weft: building without the libfabric provider. For it, install: libfabric-dev")
  return()
endif()
file(GLOB sources CONFIGURE_DEPENDS *.c)
add_library(weft_fi MODULE ${sources})
target_link_libraries(weft_fi PRIVATE weft_mpi_common PkgConfig::LIBFABRIC)
target_compile_definitions(weft_fi PRIVATE WFI_MAJOR=${PROJECT_VERSION_MAJOR} WFI_MINOR=${PROJECT_VERSION_MINOR})
# libfabric unloads its providers at exit, when a progress thread may still run.
target_link_options(weft_fi PRIVATE "LINKER:-z,nodelete")
# `weft mpi-env` looks in libfabric/ beside libweft.so.
set_target_properties(weft_fi PROPERTIES OUTPUT_NAME weft-fi INSTALL_RPATH "\$ORIGIN/.."
                      LIBRARY_OUTPUT_DIRECTORY "${PROJECT_BINARY_DIR}/libfabric")
weft_link_time_optimise(weft_fi)
install(TARGETS weft_fi LIBRARY DESTINATION "${CMAKE_INSTALL_LIBDIR}/libfabric")
