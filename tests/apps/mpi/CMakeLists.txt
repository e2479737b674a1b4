# SPDX-License-Identifier: Apache-2.0
# What the provider and the Open MPI components share. The components themselves are tested in tests/system.
set(common "${PROJECT_SOURCE_DIR}/apps/mpi/common")
weft_unit_test(burst_ut base SOURCES "${common}/burst.c" LABELS sequential)
weft_unit_test(contention_ut base SOURCES "${common}/contention.c" LABELS sequential)
weft_unit_test(registrations_ut numa SOURCES "${common}/registrations.c" "${common}/memory_watch.c")
foreach(test burst_ut contention_ut registrations_ut)
  target_include_directories(${test} PRIVATE "${common}/.." $<TARGET_PROPERTY:weft::weft,INTERFACE_INCLUDE_DIRECTORIES>)
endforeach()
