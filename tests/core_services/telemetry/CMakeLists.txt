# SPDX-License-Identifier: Apache-2.0
weft_unit_test(metrics_ut none)
target_link_libraries(metrics_ut PRIVATE weft::telemetry m)
