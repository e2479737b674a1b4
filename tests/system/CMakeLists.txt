# SPDX-License-Identifier: Apache-2.0
# Real processes on hosts that are network namespaces.
file(GLOB files CONFIGURE_DEPENDS test_*.py)
foreach(file ${files})
  weft_pytest("${file}")
endforeach()
