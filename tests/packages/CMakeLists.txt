# SPDX-License-Identifier: Apache-2.0
# These download from Debian's mirror or conda-forge and compile weft again, so they run only in `tests/run --full`.
add_test(NAME debs COMMAND "${CMAKE_CURRENT_SOURCE_DIR}/prepare" "${CMAKE_CURRENT_BINARY_DIR}/debs")
add_test(NAME aarch64 COMMAND "${CMAKE_CURRENT_SOURCE_DIR}/aarch64" "${CMAKE_CURRENT_BINARY_DIR}/aarch64" ${WEFT_WERROR})
add_test(NAME oldest_libraries COMMAND "${CMAKE_CURRENT_SOURCE_DIR}/conda" oldest "${CMAKE_CURRENT_BINARY_DIR}/conda")
# Unoptimised, to save time: these check the package list, the headers and the demo.
foreach(suite bookworm trixie)
  add_test(NAME quickstart_${suite}
           COMMAND "${CMAKE_CURRENT_SOURCE_DIR}/fresh" ${suite} "${CMAKE_CURRENT_BINARY_DIR}/${suite}"
                   env "CMAKE_ARGS=-DCMAKE_C_FLAGS_RELEASE=-DNDEBUG -DWEFT_LTO=OFF" apps/quickstart --tour --data docs)
endforeach()
set_tests_properties(debs aarch64 oldest_libraries quickstart_bookworm quickstart_trixie
                     PROPERTIES TIMEOUT 3600 SKIP_RETURN_CODE 77 LABELS "system;once;full")
weft_pytest(test_deployment.py)
set_tests_properties(debs PROPERTIES FIXTURES_SETUP debs)
set_tests_properties(test_deployment_full PROPERTIES FIXTURES_REQUIRED debs)
