# SPDX-License-Identifier: Apache-2.0
add_executable(mesh-member mesh_member.c)
target_link_libraries(mesh-member PRIVATE weft::weft)
