# SPDX-License-Identifier: Apache-2.0
# Builds the package in this folder's build directory, for PYTHONPATH. pip installs it (wheel_backend.py); CMake does not.
find_program(WEFT_PYTHON python3 HINTS /usr/bin DOC "The interpreter that the Python binding is built for")
execute_process(COMMAND "${WEFT_PYTHON}" -c
                        "import cffi, sys, sysconfig; sys.version_info >= (3, 11) and print(sysconfig.get_path('include'), end='')"
                OUTPUT_VARIABLE python_include ERROR_QUIET)
if(WEFT_SANITIZE OR WEFT_FUZZ OR CMAKE_CROSSCOMPILING)
  return()
endif()
execute_process(COMMAND "${WEFT_PYTHON}" -c "import sysconfig; print(sysconfig.get_config_var('Py_GIL_DISABLED') or 0, end='')"
                OUTPUT_VARIABLE python_is_free_threaded ERROR_QUIET)
if(python_is_free_threaded)
  message(STATUS "weft: building without the Python binding, which does not support free-threaded Python. Set WEFT_PYTHON.")
  return()
endif()
# A compiler with its own sysroot, such as conda's, cannot use the system's headers.
set(CMAKE_REQUIRED_INCLUDES "${python_include}")
check_symbol_exists(PY_VERSION_HEX Python.h WEFT_HAVE_PYTHON_H)
if(NOT python_include OR NOT WEFT_HAVE_PYTHON_H)
  unset(WEFT_HAVE_PYTHON_H CACHE)
  message(STATUS "weft: building without the Python binding. For it, install: python3-dev (>= 3.11) python3-cffi")
  return()
endif()

add_custom_command(OUTPUT native.c COMMAND "${WEFT_PYTHON}" "${CMAKE_CURRENT_SOURCE_DIR}/generate.py" native.c
                   COMMAND "${CMAKE_COMMAND}" -E touch native.c DEPENDS generate.py events.h VERBATIM)
set_source_files_properties(native.c PROPERTIES COMPILE_OPTIONS "-w")
add_library(weft_python MODULE events.c exit.c fast.c fork.c mapping.c native.c readonly.c)
target_include_directories(weft_python PRIVATE .)
target_include_directories(weft_python SYSTEM PRIVATE "${python_include}")
target_link_libraries(weft_python PRIVATE weft::coordination weft::cache weft::job)
set_target_properties(weft_python PROPERTIES PREFIX "" OUTPUT_NAME _native SUFFIX .abi3.so C_VISIBILITY_PRESET default
                      LIBRARY_OUTPUT_DIRECTORY weft BUILD_RPATH "\$ORIGIN")
# A wheel carries the network drivers too.
foreach(module weft_dpdk weft_secure weft_ud weft_verbs)
  if(TARGET ${module})
    add_dependencies(weft_python ${module})
  endif()
endforeach()

file(GLOB modules CONFIGURE_DEPENDS RELATIVE "${CMAKE_CURRENT_SOURCE_DIR}" weft/*.py weft/py.typed weft_torch/*.py
     weft_torch/*.cpp)
foreach(module ${modules})
  configure_file(${module} ${module} COPYONLY)
endforeach()
