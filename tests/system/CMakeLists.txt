# SPDX-License-Identifier: Apache-2.0
# Real processes on hosts that are network namespaces.
file(GLOB files CONFIGURE_DEPENDS test_*.py)
foreach(file ${files})
  weft_pytest("${file}")
endforeach()
add_subdirectory(virtual)

# Apart from the test, whose namespace has no route to a package server.
add_test(NAME install_mpi COMMAND "${CMAKE_CURRENT_SOURCE_DIR}/install-mpi" "${PROJECT_BINARY_DIR}")
set_tests_properties(install_mpi PROPERTIES TIMEOUT 900 SKIP_RETURN_CODE 77 LABELS "system;once;full" FIXTURES_SETUP conda_mpi)
set_tests_properties(test_mpi_differential_full PROPERTIES FIXTURES_REQUIRED conda_mpi)
set_tests_properties(test_benchmarks_full test_many_ranks_full test_idle_full test_scale_full test_mirrors_many_full
                     test_topics_data_path_full test_applications_ci test_virtual_time_ci PROPERTIES RUN_SERIAL ON)
add_test(NAME install_conda COMMAND "${CMAKE_CURRENT_SOURCE_DIR}/install-conda" "${PROJECT_BINARY_DIR}")
set_tests_properties(install_conda PROPERTIES TIMEOUT 900 SKIP_RETURN_CODE 77 LABELS "system;once;full" FIXTURES_SETUP conda_numpy)
set_tests_properties(test_cache_software_full PROPERTIES FIXTURES_REQUIRED conda_numpy)
add_test(NAME install_pytorch COMMAND "${CMAKE_CURRENT_SOURCE_DIR}/install-conda" "${PROJECT_BINARY_DIR}" pytorch pytorch-cpu=2.13 cffi)
set_tests_properties(install_pytorch PROPERTIES TIMEOUT 900 SKIP_RETURN_CODE 77 LABELS "system;once;full" FIXTURES_SETUP conda_pytorch)
set_tests_properties(test_pytorch_full test_benchmarks_full PROPERTIES FIXTURES_REQUIRED conda_pytorch)
