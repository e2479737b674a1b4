# SPDX-License-Identifier: Apache-2.0
# Used by `weft perf` and by the benchmarks.
add_library(weft_floor STATIC pingpong.c datagrams.c latency.c pair.c ring.c rate.c copy.c wake.c fork.c)
target_include_directories(weft_floor PUBLIC "${CMAKE_CURRENT_SOURCE_DIR}")
target_link_libraries(weft_floor PUBLIC weft::weft)
