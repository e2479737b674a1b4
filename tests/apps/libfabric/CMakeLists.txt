# SPDX-License-Identifier: Apache-2.0
# The provider through libfabric's API: over shared memory with one copy and with two, and over udp.
if(NOT TARGET weft_fi)
  return()
endif()
pkg_check_modules(LIBFABRIC REQUIRED IMPORTED_TARGET libfabric)
weft_unit_test(provider_ut base SOURCES sides.c message_cases.c rma_cases.c)
target_link_libraries(provider_ut PRIVATE PkgConfig::LIBFABRIC)
add_dependencies(provider_ut weft_fi)
add_test(NAME provider_two_copies_ut COMMAND provider_ut message)
add_test(NAME provider_udp_ut COMMAND provider_ut message rma atomic)
set_tests_properties(provider_two_copies_ut PROPERTIES TIMEOUT 600 LABELS unit ENVIRONMENT FI_WEFT_SINGLE_COPY=0)
set_tests_properties(provider_udp_ut PROPERTIES TIMEOUT 600 LABELS unit
                     ENVIRONMENT "FI_WEFT_SHM=0;FI_WEFT_NETWORK=udp;FI_WEFT_IFACE=lo")
set_property(TEST provider_ut provider_two_copies_ut provider_udp_ut APPEND PROPERTY ENVIRONMENT
             "FI_PROVIDER_PATH=$<TARGET_FILE_DIR:weft_fi>" FI_PROVIDER=weft)
