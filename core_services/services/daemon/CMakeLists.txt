# SPDX-License-Identifier: Apache-2.0
# What weftd serves on the overlay: cluster-wide queries, the member feed, the overview and the cache's names. The library is
# not installed; its headers are in weft_internal. It uses only the public functions of the other libraries.
file(GLOB_RECURSE sources CONFIGURE_DEPENDS *.c)
add_library(weft_daemon STATIC ${sources})
target_include_directories(weft_daemon PRIVATE ..)
target_link_libraries(weft_daemon PUBLIC weft::weft weft::cache weft::control weft::telemetry PkgConfig::TELEMETRY m)
