# SPDX-License-Identifier: Apache-2.0
weft_unit_test(mesh_ut fabric LABELS sequential)
target_include_directories(mesh_ut PRIVATE "${PROJECT_SOURCE_DIR}/fabric")
