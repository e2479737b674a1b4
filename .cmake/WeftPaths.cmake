# SPDX-License-Identifier: Apache-2.0
# How installed files find each other. Paths are relative, so that an installed tree can be moved, unless a
# CMAKE_INSTALL_*DIR is absolute.

include(GNUInstallDirs)

# The run path of installed programs.
file(RELATIVE_PATH bin_to_lib "${CMAKE_INSTALL_FULL_BINDIR}" "${CMAKE_INSTALL_FULL_LIBDIR}")
set(WEFT_PROGRAM_RPATH "\$ORIGIN/${bin_to_lib}")
if(IS_ABSOLUTE "${CMAKE_INSTALL_LIBDIR}")
  list(APPEND WEFT_PROGRAM_RPATH "${CMAKE_INSTALL_LIBDIR}")
endif()

# The variables of the pkg-config files.
if(IS_ABSOLUTE "${CMAKE_INSTALL_LIBDIR}")
  set(WEFT_PC_PREFIX "${CMAKE_INSTALL_PREFIX}")
else()
  file(RELATIVE_PATH pc_to_prefix "/prefix/${CMAKE_INSTALL_LIBDIR}/pkgconfig" "/prefix")
  string(REGEX REPLACE "/$" "" WEFT_PC_PREFIX "\${pcfiledir}/${pc_to_prefix}")
endif()
foreach(dir LIBDIR INCLUDEDIR)
  set(WEFT_PC_${dir} "\${prefix}")
  cmake_path(APPEND WEFT_PC_${dir} "${CMAKE_INSTALL_${dir}}") # an absolute path replaces the prefix
endforeach()
foreach(variable WEFT_PC_PREFIX WEFT_PC_LIBDIR WEFT_PC_INCLUDEDIR)
  string(REPLACE " " "\\ " ${variable} "${${variable}}")
endforeach()

# weft_install_unit(UNIT PROGRAM): installs UNIT.service with the program's absolute path, since systemd searches only a few
# standard directories. The path is known only at install time (cmake --install --prefix).
function(weft_install_unit name program)
  set(unit "${CMAKE_CURRENT_SOURCE_DIR}/${name}.service")
  install(FILES "${unit}" DESTINATION lib/systemd/system)
  install(CODE "include([[${CMAKE_CURRENT_FUNCTION_LIST_DIR}/WeftUnit.cmake]])
                weft_write_unit([[${unit}]] ${program} [[${CMAKE_INSTALL_BINDIR}]])")
endfunction()
