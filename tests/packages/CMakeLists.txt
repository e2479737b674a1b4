# SPDX-License-Identifier: Apache-2.0
# These download from Debian's mirror or conda-forge and compile weft again, so they run only in `tests/run --full`.
add_test(NAME debs COMMAND "${CMAKE_CURRENT_SOURCE_DIR}/prepare" "${CMAKE_CURRENT_BINARY_DIR}/debs")
add_test(NAME aarch64 COMMAND "${CMAKE_CURRENT_SOURCE_DIR}/aarch64" "${CMAKE_CURRENT_BINARY_DIR}/aarch64" ${WEFT_WERROR})
add_test(NAME oldest_libraries COMMAND "${CMAKE_CURRENT_SOURCE_DIR}/conda" oldest "${CMAKE_CURRENT_BINARY_DIR}/conda")
add_test(NAME open_mpi_5 COMMAND "${CMAKE_CURRENT_SOURCE_DIR}/fresh" trixie "${CMAKE_CURRENT_BINARY_DIR}/open-mpi-5" tests/packages/open-mpi-5)
set_tests_properties(debs aarch64 oldest_libraries open_mpi_5 PROPERTIES TIMEOUT 3600 SKIP_RETURN_CODE 77 LABELS "system;once;full")
# Each kind of user installs the packages on one release. The builds are unoptimised, to save time.
set(users_bookworm sudo root)
set(users_trixie root sudo)
foreach(suite bookworm trixie)
  set(system ${suite} "${CMAKE_CURRENT_BINARY_DIR}/${suite}")
  add_test(NAME quickstart_${suite} COMMAND "${CMAKE_CURRENT_SOURCE_DIR}/readme-commands" ${system} ${users_${suite}})
  add_test(NAME quickstart_${suite}_tour
           COMMAND "${CMAKE_CURRENT_SOURCE_DIR}/fresh" --reuse ${system} apps/quickstart --build build/release --tour --data docs)
  set_tests_properties(quickstart_${suite} PROPERTIES FIXTURES_SETUP ${suite}
                       ENVIRONMENT "CMAKE_ARGS=-DCMAKE_C_FLAGS_RELEASE=-DNDEBUG -DWEFT_LTO=OFF")
  set_tests_properties(quickstart_${suite}_tour PROPERTIES FIXTURES_REQUIRED ${suite})
  set_tests_properties(quickstart_${suite} quickstart_${suite}_tour
                       PROPERTIES TIMEOUT 3600 RUN_SERIAL ON SKIP_RETURN_CODE 77 LABELS "system;once;full")
endforeach()
weft_pytest(test_deployment.py)
set_tests_properties(debs PROPERTIES FIXTURES_SETUP debs)
set_tests_properties(test_deployment_full PROPERTIES FIXTURES_REQUIRED debs)
