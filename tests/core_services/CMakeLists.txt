# SPDX-License-Identifier: Apache-2.0
foreach(part raft storage value view state config registry client runner discovery)
  add_subdirectory(${part})
endforeach()
