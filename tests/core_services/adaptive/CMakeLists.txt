# SPDX-License-Identifier: Apache-2.0
file(GLOB tests CONFIGURE_DEPENDS *_ut.c)
foreach(file ${tests})
  cmake_path(GET file STEM name)
  weft_unit_test(${name} core_services LABELS sequential)
  target_link_libraries(${name} PRIVATE weft_adaptive)
endforeach()
target_compile_definitions(rollout_ut PRIVATE GOLDEN_DIR="${CMAKE_CURRENT_SOURCE_DIR}")
