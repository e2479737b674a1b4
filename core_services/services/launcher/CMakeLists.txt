# SPDX-License-Identifier: Apache-2.0
# Starts commands for weft and the supervisor. The library is not installed.
add_library(weft_launcher STATIC child.c descendants.c guard.c)
target_link_libraries(weft_launcher PRIVATE weft::weft)
set_target_properties(weft_launcher PROPERTIES POSITION_INDEPENDENT_CODE ON C_VISIBILITY_PRESET hidden)
target_include_directories(weft_launcher PUBLIC ../../include PRIVATE ..)
