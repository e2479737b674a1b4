# SPDX-License-Identifier: Apache-2.0
# weft::cxx is one header, so building weft needs no C++ compiler.
add_library(weft_cxx INTERFACE)
add_library(weft::cxx ALIAS weft_cxx)
set_target_properties(weft_cxx PROPERTIES EXPORT_NAME cxx)
target_include_directories(weft_cxx INTERFACE "$<BUILD_INTERFACE:${CMAKE_CURRENT_SOURCE_DIR}/include>")
target_compile_features(weft_cxx INTERFACE cxx_std_17)
target_link_libraries(weft_cxx INTERFACE weft weft_control weft_cache)
install(TARGETS weft_cxx EXPORT weft-targets)
# Not a file set: CMake exports that with a wrong path if the include directory is absolute.
install(FILES include/weft/weft.hpp DESTINATION "${CMAKE_INSTALL_INCLUDEDIR}/weft")
