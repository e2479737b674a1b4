# SPDX-License-Identifier: Apache-2.0
weft_unit_test(mesh_ut fabric LABELS sequential)
weft_unit_test(mesh_trace_ut fabric LABELS sequential)
target_include_directories(mesh_trace_ut PRIVATE "${PROJECT_SOURCE_DIR}/fabric")
