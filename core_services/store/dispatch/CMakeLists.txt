# SPDX-License-Identifier: Apache-2.0
target_sources(weft_core_services PRIVATE table.c)
