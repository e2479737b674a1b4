# SPDX-License-Identifier: Apache-2.0
target_sources(weft_numa PRIVATE histogram.c metric.c metrics_memory.c problem.c)
