# SPDX-License-Identifier: Apache-2.0
add_subdirectory(floor)
add_subdirectory(libfabric)
add_subdirectory(weft)
add_subdirectory(weftd)
add_subdirectory(wireshark)
if(PROJECT_IS_TOP_LEVEL)
  add_subdirectory(examples)
endif()
