# SPDX-License-Identifier: Apache-2.0
set(query "${PROJECT_SOURCE_DIR}/core_services/services/queries")
weft_unit_test(query_ut core_services LABELS sequential SOURCES "${query}/query.c" "${query}/io.c")
target_link_libraries(query_ut PRIVATE PkgConfig::TELEMETRY)
