# SPDX-License-Identifier: Apache-2.0
weft_unit_test(broadcast_ut fabric SOURCES scenario.c LABELS sequential)
weft_unit_test(router_ut fabric SOURCES scenario.c LABELS sequential)
weft_unit_test(messaging_scale_ut fabric SOURCES scenario.c LABELS simulation full once)
target_include_directories(router_ut PRIVATE "${PROJECT_SOURCE_DIR}/fabric")
