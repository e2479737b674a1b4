# SPDX-License-Identifier: Apache-2.0
# The daemon. It sees the public headers and weft_internal. Its settings are a library, since `weft config show` reads them too.
add_library(weftd_settings STATIC settings.c settings_file.c settings_http.c settings_table.c)
target_include_directories(weftd_settings INTERFACE "${CMAKE_CURRENT_SOURCE_DIR}")
target_link_libraries(weftd_settings PRIVATE weft::weft weft::control weft_daemon)

add_executable(weftd main.c cores.c daemon.c data_workers.c dry_run.c identity.c notify.c overlay.c reload.c setup.c setup_ports.c
               setup_services.c data_network.c watch.c)
set_target_properties(weftd PROPERTIES INSTALL_RPATH "${WEFT_PROGRAM_RPATH}")
pkg_check_modules(JANSSON REQUIRED IMPORTED_TARGET jansson)
target_link_libraries(weftd PRIVATE weftd_settings weft_host weft_local_socket weft::weft weft::cache weft::control weft::discovery weft::telemetry
                      weft::coordination weft_adaptive weft_daemon PkgConfig::JANSSON)

pkg_check_modules(MICROHTTPD IMPORTED_TARGET libmicrohttpd>=0.9.71)
if(MICROHTTPD_FOUND)
  file(GLOB page CONFIGURE_DEPENDS page/*)
  add_custom_command(OUTPUT page_files.c DEPENDS embed_page.cmake ${page}
                     COMMAND "${CMAKE_COMMAND}" -DOUTPUT=page_files.c -P "${CMAKE_CURRENT_SOURCE_DIR}/embed_page.cmake")
  target_sources(weftd PRIVATE churn.c http.c http_overview.c page_files.c)
  target_link_libraries(weftd PRIVATE PkgConfig::MICROHTTPD)
else()
  message(STATUS "libmicrohttpd is not here, so weftd --http is left out: install libmicrohttpd-dev for it")
  target_sources(weftd PRIVATE http_absent.c)
endif()
install(FILES monitoring/alerts.yaml monitoring/dashboard.json DESTINATION "${CMAKE_INSTALL_DATADIR}/weft/monitoring")

install(TARGETS weftd RUNTIME DESTINATION "${CMAKE_INSTALL_BINDIR}")
weft_install_unit(weftd weftd)
weft_install_unit(weft-supervisor weft)
install(FILES weftd.yaml DESTINATION "${CMAKE_INSTALL_DOCDIR}")
install(FILES completion.bash DESTINATION "${CMAKE_INSTALL_DATADIR}/bash-completion/completions" RENAME weftd)
