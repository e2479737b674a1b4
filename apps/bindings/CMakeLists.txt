# SPDX-License-Identifier: Apache-2.0
# Each binding leaves itself out where its language is missing.
file(GLOB bindings CONFIGURE_DEPENDS */CMakeLists.txt)
foreach(binding ${bindings})
  cmake_path(GET binding PARENT_PATH binding)
  add_subdirectory("${binding}")
endforeach()
