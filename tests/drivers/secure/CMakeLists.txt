# SPDX-License-Identifier: Apache-2.0
weft_unit_test(secure_ut numa LABELS sequential)
target_link_libraries(secure_ut PRIVATE weft_secure_objects weft_secure_files)

# For tests/system/test_credentials.py. The module finds in the program what it has of the library.
add_executable(secure_probe secure_probe.c)
target_link_libraries(secure_probe PRIVATE ${WEFT_TEST_LAYERS_drivers} Threads::Threads)
set_target_properties(secure_probe PROPERTIES ENABLE_EXPORTS ON)
add_dependencies(secure_probe weft_secure)
