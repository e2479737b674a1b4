# SPDX-License-Identifier: Apache-2.0
# The shared binary cache. It is a library of its own, libweft-cache.so, so that libweft.so does not need libcrypto.
pkg_check_modules(CRYPTO REQUIRED IMPORTED_TARGET GLOBAL libcrypto)

file(GLOB_RECURSE sources CONFIGURE_DEPENDS *.c)
file(GLOB headers CONFIGURE_DEPENDS "${PROJECT_SOURCE_DIR}/fabric/include/weft/cache*.h")
add_library(weft_cache_objects OBJECT ${sources})
target_sources(weft_cache_objects PUBLIC FILE_SET public_headers TYPE HEADERS
               BASE_DIRS "${PROJECT_SOURCE_DIR}/fabric/include" FILES ${headers})
target_include_directories(weft_cache_objects PRIVATE "${CMAKE_CURRENT_SOURCE_DIR}")
target_link_libraries(weft_cache_objects PUBLIC weft_progress weft_fabric weft_drivers weft_numa weft_base PRIVATE PkgConfig::CRYPTO)
