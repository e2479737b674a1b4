# SPDX-License-Identifier: Apache-2.0
weft_unit_test(view_reader_ut core_services)
target_link_libraries(view_reader_ut PRIVATE weft_test_state)
