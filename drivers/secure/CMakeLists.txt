# SPDX-License-Identifier: Apache-2.0
# A module of its own, so that libweft.so needs neither OpenSSL nor libipsec-mb.
pkg_check_modules(WEFT_OPENSSL IMPORTED_TARGET GLOBAL libssl>=3.0 libcrypto>=3.0)
if(NOT WEFT_OPENSSL_FOUND)
  message(STATUS "OpenSSL 3 is not here, so encryption is left out: install libssl-dev for it")
  return()
endif()

# What `weft pki` and `weft doctor` share with the module.
add_library(weft_secure_files OBJECT files.c keys.c memory.c x509.c)
target_include_directories(weft_secure_files PUBLIC $<TARGET_PROPERTY:weft_drivers,INTERFACE_INCLUDE_DIRECTORIES>)
target_link_libraries(weft_secure_files PUBLIC PkgConfig::WEFT_OPENSSL Threads::Threads)

add_library(weft_secure_objects OBJECT aegis.c cipher.c credentials.c crls.c delegate.c module.c negotiate.c problems.c
            snapshot.c tls.c verify.c)
target_include_directories(weft_secure_objects PUBLIC ..)
target_link_libraries(weft_secure_objects PUBLIC weft_secure_files ${CMAKE_DL_LIBS})
find_library(WEFT_IPSEC_MB IPSec_MB)
find_path(WEFT_IPSEC_MB_INCLUDE intel-ipsec-mb.h)
if(WEFT_IPSEC_MB_INCLUDE)
  file(STRINGS "${WEFT_IPSEC_MB_INCLUDE}/intel-ipsec-mb.h" ipsec_mb_version REGEX "define IMB_VERSION_STR")
  string(REGEX MATCH "[0-9.]+" ipsec_mb_version "${ipsec_mb_version}")
endif()
if(WEFT_IPSEC_MB AND "${ipsec_mb_version}" VERSION_GREATER_EQUAL 1.3)
  target_compile_definitions(weft_secure_objects PUBLIC WEFT_HAVE_IPSEC_MB)
  target_include_directories(weft_secure_objects SYSTEM PRIVATE "${WEFT_IPSEC_MB_INCLUDE}")
  target_link_libraries(weft_secure_objects PUBLIC "${WEFT_IPSEC_MB}")
else()
  message(STATUS "libipsec-mb 1.3 is not here, so OpenSSL encrypts packets: on x86-64, install libipsec-mb-dev for speed")
endif()

add_library(weft_secure MODULE)
target_link_libraries(weft_secure PRIVATE weft weft_secure_objects weft_secure_files)
weft_link_time_optimise(weft_secure weft_secure_objects)
if(NOT WEFT_SANITIZE)
  target_link_options(weft_secure PRIVATE "LINKER:--no-undefined")
endif()
# Beside libweft.so, where it is looked for.
set_target_properties(weft_secure PROPERTIES PREFIX libweft- OUTPUT_NAME secure LINKER_LANGUAGE C
                      LIBRARY_OUTPUT_DIRECTORY "${PROJECT_BINARY_DIR}" INSTALL_RPATH "\$ORIGIN")
install(TARGETS weft_secure LIBRARY DESTINATION "${CMAKE_INSTALL_LIBDIR}")
