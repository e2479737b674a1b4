# SPDX-License-Identifier: Apache-2.0
weft_unit_test(recording_ut core_services LABELS sequential)
target_compile_definitions(recording_ut PRIVATE GOLDEN="${CMAKE_CURRENT_SOURCE_DIR}/golden-1")
weft_unit_test(consumer_sim core_services LABELS simulation sequential)
weft_unit_test(assignment_ut core_services LABELS sequential)
weft_unit_test(cursor_ut core_services LABELS sequential)
weft_unit_test(seal_ut core_services LABELS sequential)
weft_unit_test(pipelining_ut core_services LABELS sequential)
weft_unit_test(window_ut core_services LABELS sequential)
weft_unit_test(replica_backoff_ut core_services LABELS sequential)

# It compiles the state machine itself, with small limits.
set(replication "${PROJECT_SOURCE_DIR}/core_services/services/replay/replication")
weft_unit_test(replication_sim numa LABELS simulation sequential
               SOURCES replication_model.c ${replication}/replica.c ${replication}/transfer.c ${replication}/view.c)
target_include_directories(replication_sim PRIVATE "${PROJECT_SOURCE_DIR}/core_services/services")
target_compile_definitions(replication_sim PRIVATE REPLICA_HISTORY_MAX=3 REPLICA_JUMP=1024)
weft_pytest(test_replication_mutants.py)
# In this run an empty backup copies a log whose first block is damaged, and later becomes the primary.
add_test(NAME replication_sim_damaged_start COMMAND replication_sim 1 7000000954)
# In this one a backup gets a block just after it has told the primary, whose copy is damaged, that it lacks it.
add_test(NAME replication_sim_late_block COMMAND replication_sim 1 100038)
# In this one a new primary's last block is torn, and one backup has it.
add_test(NAME replication_sim_torn_primary COMMAND replication_sim 1 108590)
# In this one an uncommitted block is damaged on one replica and torn on another, and an intact block follows it.
add_test(NAME replication_sim_damaged_and_torn COMMAND replication_sim 1 48)
set_tests_properties(replication_sim_damaged_start replication_sim_late_block replication_sim_torn_primary
                     replication_sim_damaged_and_torn PROPERTIES LABELS "simulation;sequential")
