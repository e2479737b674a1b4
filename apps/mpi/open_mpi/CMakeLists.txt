# SPDX-License-Identifier: Apache-2.0
# Open MPI's btl, coll, osc and hook components: one library for each Open MPI, in weft-openmpi/VERSION beside libweft.so.
set(WEFT_OPEN_MPI "" CACHE STRING "Further Open MPIs to build components for: prefixes with component headers, or source trees that have been built")
file(GLOB sources CONFIGURE_DEPENDS *.c)
# Debian leaves out this header, which ompi/op/op.h needs only for operations that are defined in Fortran.
file(CONFIGURE OUTPUT missing/ompi/mpi/fortran/base/fint_2_int.h CONTENT "#define OMPI_INT_2_FINT(value) (value)\n")

# Adds the components if the directories have the headers of a supported version.
function(weft_open_mpi_components origin include_dirs library_dirs)
  find_file(config opal_config.h PATHS ${include_dirs} NO_DEFAULT_PATH NO_CACHE)
  find_file(btl opal/mca/btl/btl.h PATHS ${include_dirs} NO_DEFAULT_PATH NO_CACHE)
  find_library(libmpi NAMES mpi libmpi.so.40 PATHS ${library_dirs} NO_DEFAULT_PATH NO_CACHE)
  set(version "")
  if(config AND btl AND libmpi)
    foreach(part MAJOR MINOR RELEASE)
      file(STRINGS "${config}" line REGEX "^#define OPAL_${part}_VERSION ")
      string(REGEX MATCH "[0-9]+" number "${line}")
      list(APPEND version ${number})
    endforeach()
    list(JOIN version . version)
  endif()
  list(APPEND include_dirs "${CMAKE_CURRENT_BINARY_DIR}/missing")
  list(APPEND include_dirs "${PROJECT_BINARY_DIR}/openmpi-headers/${version}") # from ../build-components
  set(compiles FALSE)
  if(version MATCHES "^(4\\.1|5\\.0)\\.")
    # Some packages, such as Debian 13's, have only a part of the headers.
    list(TRANSFORM include_dirs PREPEND -I OUTPUT_VARIABLE flags)
    execute_process(COMMAND "${CMAKE_C_COMPILER}" -M ${flags} -include ompi_config.h -include ompi/op/op.h -include ompi/win/win.h
                            -x c "${btl}" RESULT_VARIABLE status OUTPUT_QUIET ERROR_QUIET)
    string(COMPARE EQUAL "${status}" 0 compiles)
  endif()
  if(NOT compiles)
    if(origin IN_LIST WEFT_OPEN_MPI)
      message(FATAL_ERROR "WEFT_OPEN_MPI: ${origin} lacks the component headers or libmpi.so of Open MPI 4.1 or 5.0. "
                          "Name a source tree that has been built, or an installation made --with-devel-headers")
    endif()
    message(STATUS "weft: building without components for the system's Open MPI. For them, run apps/mpi/build-components or set WEFT_OPEN_MPI")
    return()
  endif()
  set(target weft_open_mpi_${version})
  if(TARGET ${target})
    return()
  endif()
  set(directory weft-openmpi/${version})
  add_library(${target} MODULE ${sources})
  target_include_directories(${target} SYSTEM PRIVATE ${include_dirs})
  target_link_libraries(${target} PRIVATE weft_mpi_common "${libmpi}")
  if(CMAKE_SYSTEM_PROCESSOR STREQUAL x86_64)
    target_compile_options(${target} PRIVATE -mcx16) # for the inline code of OPAL's lock-free lists
  endif()
  # OPAL's symbols come with libmpi. Open MPI unloads components, but the thread that watches memory stays.
  target_link_options(${target} PRIVATE "LINKER:-z,nodelete" "LINKER:-z,undefs")
  set_target_properties(${target} PROPERTIES PREFIX "" OUTPUT_NAME mca_btl_weft INSTALL_RPATH "\$ORIGIN/../.."
                        LIBRARY_OUTPUT_DIRECTORY "${PROJECT_BINARY_DIR}/${directory}")
  weft_link_time_optimise(${target})
  install(TARGETS ${target} LIBRARY DESTINATION "${CMAKE_INSTALL_LIBDIR}/${directory}")
  # Open MPI finds a component by its file's name. The links make all four share one copy of the transport.
  file(MAKE_DIRECTORY "${PROJECT_BINARY_DIR}/${directory}")
  foreach(framework coll osc hook)
    set(link "${PROJECT_BINARY_DIR}/${directory}/mca_${framework}_weft.so")
    file(CREATE_LINK mca_btl_weft.so "${link}" SYMBOLIC)
    install(FILES "${link}" DESTINATION "${CMAKE_INSTALL_LIBDIR}/${directory}")
  endforeach()
endfunction()

pkg_check_modules(PMIX_HEADERS QUIET pmix)
foreach(root IN LISTS WEFT_OPEN_MPI)
  file(GLOB dirs "${root}/include" "${root}/include/openmpi" "${root}/opal/include" "${root}/ompi/include"
       "${root}/3rd-party/openpmix/include" "${root}/3rd-party/libevent-*/include" "${root}/3rd-party/hwloc-*/include"
       "${root}/opal/mca/event/libevent*/libevent" "${root}/opal/mca/event/libevent*/libevent/include"
       "${root}/opal/mca/hwloc/hwloc*/hwloc/include" "${root}/orte/include")
  weft_open_mpi_components("${root}" "${dirs};${root};${PMIX_HEADERS_INCLUDE_DIRS}" "${root}/ompi/.libs;${root}/lib;${root}/lib64")
endforeach()
pkg_check_modules(OPEN_MPI QUIET ompi-c)
list(TRANSFORM OPEN_MPI_INCLUDE_DIRS APPEND /openmpi OUTPUT_VARIABLE dirs)
weft_open_mpi_components(system "${OPEN_MPI_INCLUDE_DIRS};${dirs};${PMIX_HEADERS_INCLUDE_DIRS}" "${OPEN_MPI_LIBRARY_DIRS};${OPEN_MPI_LIBDIR}")
