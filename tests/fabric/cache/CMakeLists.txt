# SPDX-License-Identifier: Apache-2.0
# An archive, so that a test links only the parts that it uses.
add_library(weft_test_cache STATIC $<TARGET_OBJECTS:weft_cache_objects>)
target_include_directories(weft_test_cache INTERFACE "${PROJECT_SOURCE_DIR}/fabric/cache")
target_link_libraries(weft_test_cache INTERFACE PkgConfig::CRYPTO m)

weft_unit_test(s3fifo_ut fabric)
weft_unit_test(cache_ut fabric)
weft_unit_test(cache_directory_ut fabric)
weft_unit_test(multi_hash_ut fabric)
foreach(test multi_hash_ut s3fifo_ut cache_ut cache_directory_ut)
  target_link_libraries(${test} PRIVATE weft_test_cache)
endforeach()

weft_unit_test(cache_no_tmpfile_ut fabric)
target_link_libraries(cache_no_tmpfile_ut PRIVATE weft_test_cache)
target_link_options(cache_no_tmpfile_ut PRIVATE -Wl,--wrap=openat,--wrap=openat64)

if(TARGET weftd)
  add_test(NAME cache_on_two_nodes COMMAND "${PROJECT_SOURCE_DIR}/tests/guest/run" -n 2 -t 240 -w $<TARGET_FILE:weft_cli>
           -w $<TARGET_FILE:weftd> "${CMAKE_CURRENT_SOURCE_DIR}/guest_check")
  set_tests_properties(cache_on_two_nodes PROPERTIES TIMEOUT 300 PROCESSORS 2 SKIP_RETURN_CODE 77 LABELS "once;guest;full")
endif()

if(EXISTS "${CMAKE_CURRENT_SOURCE_DIR}/transfer/CMakeLists.txt")
  add_subdirectory(transfer)
endif()
