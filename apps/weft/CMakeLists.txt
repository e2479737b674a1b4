# SPDX-License-Identifier: Apache-2.0
# The `weft` command. It sees public headers only.
pkg_check_modules(JANSSON REQUIRED IMPORTED_TARGET jansson)
add_executable(weft_cli main.c arguments.c say.c info.c info_hardware.c info_system.c info_weft.c
               machine.c system.c trial.c doctor.c checks_cpu.c checks_noise.c checks_memory.c
               checks_network.c checks_system.c progress.c stream.c elsewhere.c send.c recv.c output.c share.c leaves.c
               perf.c perf_floor.c perf_process.c perf_side.c perf_result.c perf_print.c perf_lat.c perf_rate.c perf_loan.c perf_rpc.c
               perf_fanout.c perf_wake.c perf_idle.c perf_open.c perf_mix.c perf_network.c perf_pairs.c perf_death.c
               perf_soak.c perf_move.c)
target_sources(weft_cli PRIVATE cluster.c raft.c raft_inspect.c raft_recover.c raft_change.c status.c)
target_sources(weft_cli PRIVATE config.c config_files.c config_history.c config_input.c config_print.c config_read.c
               config_limits.c config_show.c config_txn.c config_write.c)
target_sources(weft_cli PRIVATE job.c registry.c registry_ask.c registry_print.c registry_register.c)
target_sources(weft_cli PRIVATE up.c up_members.c)
set_target_properties(weft_cli PROPERTIES OUTPUT_NAME weft INSTALL_RPATH "${WEFT_PROGRAM_RPATH}")
target_compile_definitions(weft_cli PRIVATE WEFT_VERSION_TEXT="${PROJECT_VERSION}")
target_link_libraries(weft_cli PRIVATE weft::weft weft::control weft_floor weftd_settings PkgConfig::JANSSON)
install(TARGETS weft_cli RUNTIME DESTINATION "${CMAKE_INSTALL_BINDIR}")
install(FILES completion.bash DESTINATION "${CMAKE_INSTALL_DATADIR}/bash-completion/completions" RENAME weft)
