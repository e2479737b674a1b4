# SPDX-License-Identifier: Apache-2.0
target_sources(weft_drivers PRIVATE connection.c direct_port.c leaf_connect.c leaf_data.c leaf_net.c leaf_port.c leaf_route.c leaf_rx.c
                                    leaf_socket.c relay_report.c switch.c switch_capacity.c switch_handoff.c switch_leaves.c switch_loans.c
                                    switch_pacing.c switch_reset.c switch_rx.c switch_sockets.c switch_stats.c switch_turn.c)
