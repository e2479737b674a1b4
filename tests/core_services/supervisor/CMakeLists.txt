# SPDX-License-Identifier: Apache-2.0
set(source "${PROJECT_SOURCE_DIR}/core_services/services/supervisor")
weft_unit_test(supervisor_ut core_services LABELS sequential
               SOURCES "${source}/model.c" "${source}/plan.c" "${source}/tree.c" "${source}/tree_format.c")
