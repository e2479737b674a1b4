# SPDX-License-Identifier: Apache-2.0
# Runs at install time, for weft_install_unit().

function(weft_write_unit source program bindir)
  get_filename_component(prefix "${CMAKE_INSTALL_PREFIX}/" ABSOLUTE)
  get_filename_component(path "${bindir}/${program}" ABSOLUTE BASE_DIR "${prefix}")
  file(READ "${source}" unit)
  if(path MATCHES "^/(home|root|run/user)/") # ProtectHome=yes would hide the program
    string(REPLACE "ProtectHome=yes" "ProtectHome=read-only" unit "${unit}")
  endif()
  string(REPLACE "%" "%%" path "${path}")
  if(path MATCHES " ")
    set(path "\"${path}\"")
  endif()
  foreach(key ExecStart ExecReload)
    string(REPLACE "${key}=${program} " "${key}=${path} " unit "${unit}")
  endforeach()
  get_filename_component(name "${source}" NAME)
  file(WRITE "$ENV{DESTDIR}${prefix}/lib/systemd/system/${name}" "${unit}")
endfunction()
