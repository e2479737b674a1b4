# SPDX-License-Identifier: Apache-2.0
weft_unit_test(mirror_ut core_services LABELS sequential)
target_sources(mirror_ut PRIVATE tree.c)
weft_unit_test(mirror_search_ut core_services SOURCES tree.c LABELS sequential)
