# SPDX-License-Identifier: Apache-2.0
# The promises of docs/reference/compatibility.md.
file(GLOB files CONFIGURE_DEPENDS test_*.py)
list(FILTER files EXCLUDE REGEX "/test_released\\.py$")
# Each release has to be built first, so together they exceed one test's time limit.
weft_pytest(test_released.py f32ea8db af97b3da ecf31787 da019cb8)
foreach(file ${files})
  weft_pytest("${file}")
endforeach()
