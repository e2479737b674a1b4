# SPDX-License-Identifier: Apache-2.0
# What is built. As a subproject weft builds its libraries and commands only, and BUILD_TESTING belongs to the parent.

if((CMAKE_C_COMPILER_ID STREQUAL "GNU" AND CMAKE_C_COMPILER_VERSION VERSION_LESS 16) OR
   (CMAKE_C_COMPILER_ID STREQUAL "Clang" AND CMAKE_C_COMPILER_VERSION VERSION_LESS 22))
  message(FATAL_ERROR "weft needs GCC 16 or Clang 22, but ${CMAKE_C_COMPILER} has version ${CMAKE_C_COMPILER_VERSION}. "
                      "See docs/operate/platforms.md, and then start with an empty build directory.")
endif()

find_package(PkgConfig REQUIRED)
find_package(Threads REQUIRED)

include(CheckSymbolExists)
include(CheckCSourceCompiles)
check_c_source_compiles("#include <features.h>\nint main(void) { return sizeof(char[__GLIBC_PREREQ(2, 34) ? 1 : -1]); }"
                        WEFT_HAVE_GLIBC_2_34)
if(NOT WEFT_HAVE_GLIBC_2_34)
  unset(WEFT_HAVE_GLIBC_2_34 CACHE)
  message(FATAL_ERROR "weft needs glibc 2.34 or newer, as in RHEL 9, Ubuntu 22.04 or Debian 12.")
endif()

set(control_plane_default AUTO)
if(PROJECT_IS_TOP_LEVEL)
  option(BUILD_TESTING "Build tests and benchmarks" ON)
  set(CMAKE_EXPORT_COMPILE_COMMANDS ON)
  set(control_plane_default ON)
endif()

option(WEFT_WERROR "Treat warnings as errors, for contributors and CI" OFF)
option(WEFT_LTO "Optimise the libraries at link time, in Release builds" ON)
option(WEFT_FAT_LTO "Compile the libraries as a build with tests does, so that one can be added without recompiling" OFF)
option(WEFT_FUZZ "Build the fuzzers with libFuzzer (clang only)" OFF)
set(WEFT_SANITIZE "" CACHE STRING "Sanitizers for the whole build: address,undefined or thread")
set(WEFT_CONTROL_PLANE ${control_plane_default} CACHE STRING
    "Build libweft-control, libweft-discovery, weft and weftd: ON, OFF, or AUTO (if their packages are installed)")
set_property(CACHE WEFT_CONTROL_PLANE PROPERTY STRINGS ON OFF AUTO)
set(WEFT_CACHE AUTO CACHE STRING
    "Build libweft-cache without the control plane, which always includes it: ON, OFF, or AUTO (if libcrypto is installed)")
set_property(CACHE WEFT_CACHE PROPERTY STRINGS ON OFF AUTO)

# Lists in OUT the Debian packages that the control plane needs and that are missing or too old.
function(weft_missing_control_packages out)
  set(modules libprotobuf-c>=1.3.3 liburing>=0.7 yaml-0.1>=0.2.2 jansson>=2.13 libcrypto>=3.0)
  set(packages libprotobuf-c-dev liburing-dev libyaml-dev libjansson-dev libssl-dev)
  set(missing "")
  foreach(module package IN ZIP_LISTS modules packages)
    pkg_check_modules(WEFT_${package} QUIET ${module})
    if(NOT WEFT_${package}_FOUND)
      string(REGEX REPLACE ".*>=" "" version ${module})
      list(APPEND missing "${package} (>= ${version})")
    endif()
  endforeach()
  # Some packages of protobuf-c 1.5 have only the plugin for protoc.
  find_program(PROTOC_GEN_C protoc-gen-c)
  if(PROTOC_GEN_C)
    cmake_path(GET PROTOC_GEN_C PARENT_PATH plugin_directory)
    find_program(PROTOC_C NAMES protoc-c protoc NAMES_PER_DIR HINTS "${plugin_directory}")
  endif()
  if(NOT PROTOC_C)
    list(APPEND missing protobuf-c-compiler)
  endif()
  list(JOIN missing " " missing)
  set(${out} "${missing}" PARENT_SCOPE)
endfunction()

set(WEFT_CONTROL_PLANE_ACTIVE OFF)
if(WEFT_CONTROL_PLANE)
  weft_missing_control_packages(missing)
  if(NOT missing)
    set(WEFT_CONTROL_PLANE_ACTIVE ON)
  elseif(WEFT_CONTROL_PLANE STREQUAL "AUTO")
    message(STATUS "weft: building the messaging library only. For the control plane and the commands, install: ${missing}")
  else()
    message(FATAL_ERROR "weft's control plane and commands need these packages (Debian's names): ${missing}\n"
                        "Install them, or build the messaging library alone with -DWEFT_CONTROL_PLANE=OFF.")
  endif()
endif()

set(WEFT_CACHE_ACTIVE ${WEFT_CONTROL_PLANE_ACTIVE}) # weft and weftd need it
if(WEFT_CACHE AND NOT WEFT_CACHE_ACTIVE)
  pkg_check_modules(WEFT_libssl-dev QUIET libcrypto>=3.0)
  if(WEFT_libssl-dev_FOUND)
    set(WEFT_CACHE_ACTIVE ON)
  elseif(WEFT_CACHE STREQUAL "AUTO")
    message(STATUS "weft: building without libweft-cache. For it, install: libssl-dev")
  else()
    message(FATAL_ERROR "libweft-cache needs libcrypto 3.0 (Debian: libssl-dev). Install it, or use -DWEFT_CACHE=OFF.")
  endif()
endif()

set(WEFT_TESTS_ACTIVE OFF)
if(PROJECT_IS_TOP_LEVEL AND BUILD_TESTING)
  if(WEFT_CONTROL_PLANE_ACTIVE)
    set(WEFT_TESTS_ACTIVE ON)
  else()
    message(STATUS "weft: the tests need the control plane, and are left out")
  endif()
endif()
