# SPDX-License-Identifier: Apache-2.0
# Virtual time. Programs without a sanitizer's runtime load the library too.
add_compile_options(-fno-sanitize=all -U_FORTIFY_SOURCE)
add_link_options(-fno-sanitize=all)
add_library(virtual_time MODULE clocks.c timers.c waits.c)
# Its own calls of clock_gettime must not go to a library that a test has preloaded.
target_link_options(virtual_time PRIVATE LINKER:-Bsymbolic)
add_executable(timekeeper events.c threads.c timekeeper.c)
add_dependencies(timekeeper virtual_time)
