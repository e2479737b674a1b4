# SPDX-License-Identifier: Apache-2.0
# Unit tests mirror the sources: tests/numa/mem/pool_ut.c tests numa/mem/pool.c. They link the layers' object files,
# so hidden symbols are visible to them, and never include a .c file.
pkg_check_modules(CUNIT REQUIRED IMPORTED_TARGET cunit)

# The labels that decide where a test runs are listed in CONTRIBUTING.md.
add_custom_target(user_tests)        # what tests/run needs
add_custom_target(integration_tests) # what the release build needs without the unit tests
add_custom_target(unit_tests)        # what the build with AddressSanitizer needs
add_custom_target(threaded_tests)    # what the build with ThreadSanitizer needs
# A test that starts threads is labelled threaded by itself. These test threads that the library starts.
set(WEFT_THREADED_TESTS
    accept_ut bell_ut client_config_ut discovery_ut hot_ut idle_ut kill_ut large_ut link_idle_ut link_ut log_ut member_ut
    flush_ut own_workers_ut read_ahead_ut request_ut ring_ut runner_ut send_ut sender_ut share_ut shares_ut worker_ut)
# These simulations take several times as long under the sanitizers, so only --full runs them there.
set(WEFT_LONG_SIMULATIONS
    broadcast_ut crdt_ut lossy_ut membership_links_ut membership_ut mirror_ut mtu_ut protocol_ut simulation_ut timer_wheel_ut)

# Hundreds of programs link the same objects, which takes the default linker several times as long.
include(CheckLinkerFlag)
check_linker_flag(C -fuse-ld=lld WEFT_TESTS_HAVE_LLD)
if(WEFT_TESTS_HAVE_LLD AND NOT CMAKE_EXE_LINKER_FLAGS MATCHES "-fuse-ld" AND NOT CMAKE_CROSSCOMPILING)
  add_link_options(-fuse-ld=lld LINKER:--threads=1)
endif()

add_subdirectory(support)

# weft_unit_test(NAME_ut LAYER [SOURCES file...] [LABELS label...]): one program from NAME_ut.c; LAYER is the highest
# layer it tests (base, numa, drivers, fabric or core_services).
set(WEFT_TEST_LAYERS_base weft_base)
set(WEFT_TEST_LAYERS_numa weft_base weft_numa)
set(WEFT_TEST_LAYERS_drivers weft_base weft_numa weft_drivers)
set(WEFT_TEST_LAYERS_fabric weft_base weft_numa weft_drivers weft_fabric)
# An archive, so that a test links only the parts that it uses.
add_library(weft_test_services STATIC $<TARGET_OBJECTS:weft_core_services>)
target_include_directories(weft_test_services INTERFACE "${PROJECT_SOURCE_DIR}/core_services/store"
                           "${PROJECT_SOURCE_DIR}/core_services/services"
                           "${PROJECT_SOURCE_DIR}/core_services/include")
target_link_libraries(weft_test_services INTERFACE weft_progress weft_messages m)
set(WEFT_TEST_LAYERS_core_services ${WEFT_TEST_LAYERS_fabric} weft_test_services)
function(weft_unit_test name layer)
  cmake_parse_arguments(arg "" "" "SOURCES;LABELS" ${ARGN})
  add_executable(${name} ${name}.c ${arg_SOURCES})
  target_link_libraries(${name} PRIVATE ${WEFT_TEST_LAYERS_${layer}} weft_test_support PkgConfig::CUNIT
                        Threads::Threads)
  add_test(NAME ${name} COMMAND ${name})
  if(name IN_LIST WEFT_LONG_SIMULATIONS)
    list(APPEND arg_LABELS simulation)
  elseif(NOT "simulation" IN_LIST arg_LABELS)
    list(APPEND arg_LABELS unit)
    # The tests' own code compiles faster so; the code under test keeps the build's flags.
    target_compile_options(${name} PRIVATE "$<$<CONFIG:Release>:-O1>"
                           "$<$<AND:$<CONFIG:Release>,$<C_COMPILER_ID:GNU>>:-Wno-maybe-uninitialized>")
  endif()
  file(STRINGS ${name}.c starts_threads REGEX "pthread_create|weft_thread_start|weft_attach|worker_count = [1-9]")
  if((starts_threads AND NOT arg_LABELS MATCHES "sequential|once") OR name IN_LIST WEFT_THREADED_TESTS)
    list(APPEND arg_LABELS threaded)
  endif()
  set_tests_properties(${name} PROPERTIES TIMEOUT 600 SKIP_RETURN_CODE 77 LABELS "${arg_LABELS}")
  set_target_properties(${name} PROPERTIES WEFT_TEST_LABELS "${arg_LABELS}")
endfunction()

# weft_pytest(FILE [KEYWORD...]): the tests of a pytest file, with the fixtures of tests/system. Those marked `ci` or `full`
# become further tests with that label. Those marked `virtual` are labelled full too. The `full` cases with a KEYWORD
# in their name become a test with its own time limit.
function(weft_pytest file)
  cmake_path(ABSOLUTE_PATH file)
  cmake_path(GET file STEM name)
  set(run "${PROJECT_SOURCE_DIR}/tests/system/run" "${PROJECT_BINARY_DIR}" "${file}")
  set_property(DIRECTORY APPEND PROPERTY CMAKE_CONFIGURE_DEPENDS "${file}")
  file(STRINGS "${file}" marked REGEX "pytest\\.mark\\.(ci|full|virtual)")
  if(NOT marked MATCHES "pytestmark")
    add_test(NAME ${name} COMMAND ${run} --tier default)
    set_tests_properties(${name} PROPERTIES TIMEOUT 600 SKIP_RETURN_CODE 77 LABELS "system;once")
  endif()
  if(ARGN)
    list(JOIN ARGN " or " keywords)
    set(rest_of_full -k "not (${keywords})")
  endif()
  foreach(keyword ${ARGN})
    add_test(NAME ${name}_${keyword}_full COMMAND ${run} --tier full -k ${keyword})
    set_tests_properties(${name}_${keyword}_full PROPERTIES TIMEOUT 1800 SKIP_RETURN_CODE 77 LABELS "system;once;full")
  endforeach()
  foreach(tier ci full)
    if(marked MATCHES "pytest\\.mark\\.${tier}")
      add_test(NAME ${name}_${tier} COMMAND ${run} --tier ${tier} ${rest_of_${tier}})
      set_tests_properties(${name}_${tier} PROPERTIES TIMEOUT 1800 SKIP_RETURN_CODE 77 LABELS "system;once;${tier}")
    endif()
  endforeach()
  if(marked MATCHES "pytest\\.mark\\.virtual")
    list(INSERT run 1 --virtual)
    add_test(NAME ${name}_virtual COMMAND ${run} --tier virtual)
    # It takes a CPU at real-time priority.
    set_tests_properties(${name}_virtual PROPERTIES TIMEOUT 3700 SKIP_RETURN_CODE 77 RUN_SERIAL ON LABELS "system;once;full;virtual")
  endif()
endfunction()

add_subdirectory(numa)
add_subdirectory(drivers)
add_subdirectory(fabric)
add_subdirectory(core_services)
add_subdirectory(sim)
add_subdirectory(fuzz)
add_subdirectory(lint)
add_subdirectory(apps)
add_subdirectory(system)
add_subdirectory(bindings)
if(EXISTS "${CMAKE_CURRENT_SOURCE_DIR}/compat/CMakeLists.txt")
  add_subdirectory(compat)
endif()
add_subdirectory(guest)
add_subdirectory(packages)
add_test(NAME coverage COMMAND "${CMAKE_CURRENT_SOURCE_DIR}/coverage/run")
set_tests_properties(coverage PROPERTIES TIMEOUT 1800 RUN_SERIAL ON LABELS "once;full")

# weft_sort_targets(DIRECTORY): makes what is built in and below it part of the targets that tests/run builds.
function(weft_sort_targets directory)
  get_directory_property(targets DIRECTORY "${directory}" BUILDSYSTEM_TARGETS)
  cmake_path(IS_PREFIX CMAKE_CURRENT_SOURCE_DIR "${directory}" is_test)
  file(RELATIVE_PATH relative "${PROJECT_SOURCE_DIR}" "${directory}")
  foreach(target ${targets})
    get_target_property(type ${target} TYPE)
    get_target_property(labels ${target} WEFT_TEST_LABELS)
    if(NOT is_test)
      add_dependencies(product ${target})
    elseif("threaded" IN_LIST labels)
      add_dependencies(threaded_tests ${target})
    endif()
    # Unit tests load the libraries and modules by name, but run no command or binding.
    if((is_test AND NOT type STREQUAL "UTILITY" AND NOT labels MATCHES "simulation")
       OR (type MATCHES "SHARED|MODULE" AND NOT relative MATCHES "^(apps|perf)"))
      add_dependencies(unit_tests ${target})
    endif()
    if(is_test AND type STREQUAL "EXECUTABLE" AND NOT labels MATCHES "unit|fuzz")
      add_dependencies(integration_tests ${target})
    endif()
    if(is_test AND NOT type STREQUAL "UTILITY" AND NOT labels MATCHES "fuzz|simulation")
      add_dependencies(user_tests ${target})
    endif()
  endforeach()
  get_directory_property(children DIRECTORY "${directory}" SUBDIRECTORIES)
  foreach(child ${children})
    weft_sort_targets("${child}")
  endforeach()
endfunction()
add_custom_target(product)
add_dependencies(integration_tests product)
add_dependencies(user_tests product)
weft_sort_targets("${PROJECT_SOURCE_DIR}")
