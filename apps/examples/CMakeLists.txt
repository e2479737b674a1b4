# SPDX-License-Identifier: Apache-2.0
# Each example is one file that shows how few lines a thing takes.
foreach(example audit backup blobs caller counter echo fanout hello listen metered own_loop pi pipeline publisher request service subscriber tagged tiers)
  add_executable(example_${example} ${example}.c)
  set_target_properties(example_${example} PROPERTIES OUTPUT_NAME ${example})
  target_link_libraries(example_${example} PRIVATE weft::weft)
endforeach()
foreach(example backup caller counter service)
  target_link_libraries(example_${example} PRIVATE weft::control)
endforeach()
target_link_libraries(example_audit PRIVATE weft::telemetry)
target_link_libraries(example_blobs PRIVATE weft::cache)
target_link_libraries(example_pi PRIVATE weft::job)
target_link_libraries(example_tiers PRIVATE weft::control weft::telemetry)
