# SPDX-License-Identifier: Apache-2.0
weft_unit_test(recording_ut core_services LABELS sequential)
target_compile_definitions(recording_ut PRIVATE GOLDEN="${CMAKE_CURRENT_SOURCE_DIR}/golden-1")
weft_unit_test(cursor_ut core_services LABELS sequential)
