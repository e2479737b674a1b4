# SPDX-License-Identifier: Apache-2.0
# A directory that fails on command: for these tests, and to put under a real member.
pkg_check_modules(FUSE REQUIRED IMPORTED_TARGET fuse3)
add_executable(faulty_disk faulty_disk.c)
target_link_libraries(faulty_disk PRIVATE PkgConfig::FUSE)
target_include_directories(faulty_disk PRIVATE "${PROJECT_SOURCE_DIR}/tests/support")
target_compile_options(faulty_disk PRIVATE -Wno-unused-parameter)

weft_unit_test(read_ahead_ut core_services SOURCES story.c)
weft_unit_test(storage_ut core_services SOURCES story.c)
target_compile_definitions(storage_ut PRIVATE GOLDEN="${CMAKE_CURRENT_SOURCE_DIR}/golden")
weft_unit_test(storage_faults_ut core_services SOURCES story.c power_loss.c LABELS once)
target_compile_definitions(storage_faults_ut PRIVATE FAULTY_DISK="$<TARGET_FILE:faulty_disk>")
add_dependencies(storage_faults_ut faulty_disk)
weft_unit_test(storage_recover_ut core_services SOURCES story.c LABELS once)
target_link_libraries(storage_recover_ut PRIVATE weft_test_cluster)

add_test(NAME storage_commands_test COMMAND "${CMAKE_CURRENT_SOURCE_DIR}/commands_test")
set_tests_properties(storage_commands_test PROPERTIES TIMEOUT 120 LABELS "apps;once"
                     ENVIRONMENT "BIN=${PROJECT_BINARY_DIR}/apps")
weft_unit_test(storage_pace_ut core_services LABELS sequential)
weft_unit_test(storage_zeros_ut core_services SOURCES story.c)
weft_unit_test(storage_tail_ut core_services SOURCES story.c)
weft_unit_test(storage_verify_ut core_services SOURCES story.c)
