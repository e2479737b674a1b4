# SPDX-License-Identifier: Apache-2.0
# These download from Debian's mirror and compile weft again, so they run only in `tests/run --full`.
add_test(NAME debs COMMAND "${CMAKE_CURRENT_SOURCE_DIR}/prepare" "${CMAKE_CURRENT_BINARY_DIR}/debs")
add_test(NAME aarch64 COMMAND "${CMAKE_CURRENT_SOURCE_DIR}/aarch64" "${CMAKE_CURRENT_BINARY_DIR}/aarch64")
set_tests_properties(debs aarch64 PROPERTIES TIMEOUT 3600 SKIP_RETURN_CODE 77 LABELS "system;once;full")
weft_pytest(test_deployment.py)
set_tests_properties(debs PROPERTIES FIXTURES_SETUP debs)
set_tests_properties(test_deployment_full PROPERTIES FIXTURES_REQUIRED debs)
