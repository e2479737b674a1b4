# SPDX-License-Identifier: Apache-2.0
# The promises of docs/reference/compatibility.md.
file(GLOB files CONFIGURE_DEPENDS test_*.py)
list(FILTER files EXCLUDE REGEX "/test_released\\.py$")
# Each release has to be built first, so together they exceed one test's time limit. The last one is in test_released_full.
set_property(DIRECTORY APPEND PROPERTY CMAKE_CONFIGURE_DEPENDS builds.py)
file(STRINGS builds.py line REGEX "^RELEASES = ")
string(REGEX MATCHALL "[0-9a-f]+" releases "${line}")
list(POP_BACK releases)
weft_pytest(test_released.py ${releases})
set_tests_properties(test_released_ci PROPERTIES COST 300) # the longest test starts first
foreach(file ${files})
  weft_pytest("${file}")
endforeach()
