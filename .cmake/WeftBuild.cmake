# SPDX-License-Identifier: Apache-2.0
# How every part of weft is compiled, and how a layer is declared.

set(CMAKE_C_STANDARD 23)
set(CMAKE_C_STANDARD_REQUIRED ON)
set(CMAKE_C_EXTENSIONS ON)
set(CMAKE_C_VISIBILITY_PRESET hidden)
set(CMAKE_POSITION_INDEPENDENT_CODE ON)
set(CMAKE_UNITY_BUILD OFF) # whatever a parent project says: static names repeat between files

add_compile_options(-Wall -Wextra -Wshadow -Wstrict-prototypes -Wmissing-prototypes -Wpointer-arith -Wundef
                    -Wvla -Wimplicit-fallthrough -fno-strict-aliasing -fno-common -fno-semantic-interposition)
add_compile_definitions(_GNU_SOURCE)
# Otherwise GCC's `= { 0 }` clears only a union's first member, and the other bytes could reach a peer or a file.
add_compile_options($<$<C_COMPILER_ID:GNU>:-fzero-init-padding-bits=unions>)
# Debian's toolchain does this by default, and conda's does not. Without the new tags, the loader prefers a run path to
# LD_LIBRARY_PATH.
add_link_options(LINKER:--enable-new-dtags,--as-needed)
if(WEFT_WERROR)
  add_compile_options(-Werror)
endif()
if(WEFT_SANITIZE)
  add_compile_options(-fsanitize=${WEFT_SANITIZE} -fno-omit-frame-pointer -fno-sanitize-recover=all)
  add_link_options(-fsanitize=${WEFT_SANITIZE})
else()
  add_link_options(LINKER:--build-id) # for debuggers and packages of debug symbols
endif()
if(WEFT_FUZZ)
  add_compile_options(-fsanitize=fuzzer-no-link)
endif()

# Link-time optimisation is for the libraries that get installed and measured: give weft_link_time_optimise() each of them,
# and the object libraries that no program links. In a build with tests those are fat LTO objects, so that tests link fast.
set(WEFT_LTO_ACTIVE OFF)
if(WEFT_LTO AND NOT WEFT_SANITIZE AND CMAKE_BUILD_TYPE STREQUAL "Release")
  if(CMAKE_C_COMPILER_ID STREQUAL "GNU")
    set(WEFT_LTO_ACTIVE ON)
    set(is_optimised "$<BOOL:$<TARGET_PROPERTY:WEFT_LTO>>")
    set(is_fat "$<OR:$<BOOL:${WEFT_TESTS_ACTIVE}>,$<BOOL:${WEFT_FAT_LTO}>>")
    add_compile_options("$<IF:${is_optimised},-flto=auto,-fno-lto>" "$<$<AND:${is_optimised},${is_fat}>:-ffat-lto-objects>")
    # One or the other: a -flto=auto does not take back a -fno-lto before it.
    add_link_options("$<IF:${is_optimised},-flto=auto,-fno-lto>")
  elseif(CMAKE_C_COMPILER_ID MATCHES "Clang")
    # An older lld cannot read this compiler's bitcode.
    block()
      set(CMAKE_REQUIRED_FLAGS -flto=thin)
      set(CMAKE_REQUIRED_LINK_OPTIONS -fuse-ld=lld)
      check_c_source_compiles("int main(int count, char **words) { return !words[count - 1]; }" WEFT_HAVE_LLD)
    endblock()
    if(WEFT_HAVE_LLD)
      set(WEFT_LTO_ACTIVE ON)
      add_compile_options(-flto=thin)
      add_link_options(-flto=thin -fuse-ld=lld "LINKER:--thinlto-cache-dir=${PROJECT_BINARY_DIR}/lto-cache")
    else()
      message(STATUS "weft: no link-time optimisation, for which clang needs an lld of the same version")
    endif()
  endif()
endif()
function(weft_link_time_optimise)
  set_target_properties(${ARGN} PROPERTIES WEFT_LTO ON)
endfunction()

# weft_layer(NAME USES LAYER... HEADERS FILE...): an object library that is one layer. Its public headers are the
# FILE_SET in include/weft; it sees its own private headers (from its folder) and the public ones of the layers it uses.
# Anything else does not compile.
function(weft_layer name)
  cmake_parse_arguments(arg "" "" "USES;HEADERS" ${ARGN})
  add_library(${name} OBJECT)
  set_target_properties(${name} PROPERTIES LINKER_LANGUAGE C)
  list(TRANSFORM arg_HEADERS PREPEND "${CMAKE_CURRENT_SOURCE_DIR}/include/weft/")
  target_sources(${name} PUBLIC FILE_SET public_headers TYPE HEADERS
                 BASE_DIRS "${CMAKE_CURRENT_SOURCE_DIR}/include" FILES ${arg_HEADERS})
  target_include_directories(${name} PRIVATE "${CMAKE_CURRENT_SOURCE_DIR}")
  target_link_libraries(${name} PUBLIC ${arg_USES})
endfunction()
