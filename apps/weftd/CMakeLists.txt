# SPDX-License-Identifier: Apache-2.0
# The daemon. It sees public headers only. Its settings are a library, since `weft config show` reads them too.
add_library(weftd_settings STATIC rules.c settings.c settings_file.c settings_table.c)
target_include_directories(weftd_settings INTERFACE "${CMAKE_CURRENT_SOURCE_DIR}")
target_link_libraries(weftd_settings PRIVATE weft::weft weft::control)

add_executable(weftd main.c access.c cache.c cache_names.c cores.c daemon.c dry_run.c events.c metrics_query.c notify.c
               overlay.c overlay_api.c overlay_feed.c overlay_query.c overlay_survey.c query.c query_io.c reload.c setup.c
               watch.c)
set_target_properties(weftd PROPERTIES INSTALL_RPATH "${WEFT_PROGRAM_RPATH}")
pkg_check_modules(JANSSON REQUIRED IMPORTED_TARGET jansson)
target_link_libraries(weftd PRIVATE weftd_settings weft::weft weft::cache weft::control weft::discovery weft::telemetry
                      PkgConfig::JANSSON)
install(TARGETS weftd RUNTIME DESTINATION "${CMAKE_INSTALL_BINDIR}")
weft_install_unit(weftd)
install(FILES weftd.yaml DESTINATION "${CMAKE_INSTALL_DOCDIR}")
install(FILES completion.bash DESTINATION "${CMAKE_INSTALL_DATADIR}/bash-completion/completions" RENAME weftd)
