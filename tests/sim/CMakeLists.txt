# SPDX-License-Identifier: Apache-2.0
# Whole Raft groups under faults (docs/internals/testing.md).
add_library(weft_test_linearizable STATIC linearizable.c)
target_include_directories(weft_test_linearizable INTERFACE .)
target_link_libraries(weft_test_linearizable PRIVATE weft_base)
weft_unit_test(linearizable_ut base LABELS sequential)
target_link_libraries(linearizable_ut PRIVATE weft_test_linearizable)

add_library(raft_world OBJECT check.c client.c disk.c machine.c main.c nemesis.c network.c run.c snapshot.c trace.c world.c)
target_link_libraries(raft_world PUBLIC weft_test_linearizable weft_test_services weft_base)
target_include_directories(raft_world PRIVATE "${PROJECT_SOURCE_DIR}/tests/support")

add_executable(raft_sim no_mistakes.c)

# The copies with mistakes are linked before the archive of the services, which gives the rest.
set(table "${CMAKE_CURRENT_SOURCE_DIR}/mistakes.txt")
set(seeder "${CMAKE_CURRENT_SOURCE_DIR}/seed-mistakes")
set_property(DIRECTORY APPEND PROPERTY CMAKE_CONFIGURE_DEPENDS "${table}")
add_custom_command(OUTPUT mistake_names.c COMMAND "${seeder}" "${table}" mistake_names.c DEPENDS "${seeder}" "${table}")
add_executable(raft_sim_mistaken mistake_names.c)
file(STRINGS "${table}" files REGEX "^in ")
list(TRANSFORM files REPLACE "^in +" "")
list(REMOVE_DUPLICATES files)
foreach(file ${files})
  set(source "${PROJECT_SOURCE_DIR}/core_services/store/${file}")
  string(REPLACE "/" "_" copy "mistaken_${file}")
  add_custom_command(OUTPUT ${copy} COMMAND "${seeder}" "${table}" ${copy} "${source}"
                     DEPENDS "${seeder}" "${table}" "${source}")
  target_sources(raft_sim_mistaken PRIVATE ${copy})
endforeach()

foreach(program raft_sim raft_sim_mistaken)
  target_link_libraries(${program} PRIVATE raft_world weft_base weft_numa Threads::Threads)
  target_link_options(${program} PRIVATE LINKER:--wrap=weft_assert_failed)
endforeach()

add_test(NAME raft_sim_few COMMAND raft_sim --members 0 --seeds 30)
add_test(NAME raft_sim_five COMMAND raft_sim --seeds 200)
add_test(NAME raft_sim_any COMMAND raft_sim --members 0 --seeds 200)
add_test(NAME raft_sim_five_full COMMAND raft_sim --seeds 800)
add_test(NAME raft_sim_any_full COMMAND raft_sim --members 0 --seeds 400)
set_tests_properties(raft_sim_five_full raft_sim_any_full PROPERTIES TIMEOUT 600 LABELS "simulation;once;full")
add_test(NAME raft_sim_mistakes COMMAND raft_sim_mistaken --mistakes)
add_test(NAME raft_sim_replay COMMAND "${CMAKE_CURRENT_SOURCE_DIR}/replay_test" $<TARGET_FILE:raft_sim_mistaken>)
set_tests_properties(raft_sim_few PROPERTIES TIMEOUT 600 LABELS "unit;sequential")
set_tests_properties(raft_sim_five raft_sim_any raft_sim_mistakes raft_sim_replay PROPERTIES TIMEOUT 600
                     LABELS "simulation;once")
set_property(TEST raft_sim_mistakes APPEND PROPERTY LABELS full)
