# SPDX-License-Identifier: Apache-2.0
target_sources(weft_core_services PRIVATE batches.c key.c rules.c transaction.c)
target_sources(weft_core_services PRIVATE prefixes.c)
