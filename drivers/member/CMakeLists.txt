# SPDX-License-Identifier: Apache-2.0
target_sources(weft_drivers PRIVATE leaf_line.c leaf_net.c leaf_port.c leaf_route.c line.c switch.c
                                    switch_figures.c switch_leaves.c switch_reset.c switch_turn.c)
