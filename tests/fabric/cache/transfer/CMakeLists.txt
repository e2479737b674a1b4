# SPDX-License-Identifier: Apache-2.0
weft_unit_test(cache_scheduler_ut fabric)
target_link_libraries(cache_scheduler_ut PRIVATE weft_test_cache)
