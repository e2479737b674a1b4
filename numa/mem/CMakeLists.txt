# SPDX-License-Identifier: Apache-2.0
target_sources(weft_numa PRIVATE arena.c carve.c external_buf.c map.c mapping.c pool.c pool_runs.c pool_segments.c pool_slabs.c
                                 remap.c arena_reclaim.c pool_trim.c retain.c segment.c)
