# SPDX-License-Identifier: Apache-2.0
# weft::cxx is one header, so building weft needs no C++ compiler.
add_library(weft_cxx INTERFACE)
add_library(weft::cxx ALIAS weft_cxx)
set_target_properties(weft_cxx PROPERTIES EXPORT_NAME cxx)
target_sources(weft_cxx INTERFACE FILE_SET HEADERS BASE_DIRS include FILES include/weft/weft.hpp)
target_compile_features(weft_cxx INTERFACE cxx_std_17)
target_link_libraries(weft_cxx INTERFACE weft weft_control weft_cache)
install(TARGETS weft_cxx EXPORT weft-targets FILE_SET HEADERS DESTINATION "${CMAKE_INSTALL_INCLUDEDIR}")
