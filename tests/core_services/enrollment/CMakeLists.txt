# SPDX-License-Identifier: Apache-2.0
foreach(name limiter_ut token_ut)
  weft_unit_test(${name} none LABELS sequential)
  target_link_libraries(${name} PRIVATE weft_daemon)
endforeach()
