# SPDX-License-Identifier: Apache-2.0
weft_layer(weft_fabric USES weft_drivers weft_numa weft_base
           HEADERS access.h channel.h error_info.h mesh.h node.h overlay.h overlay_sim.h receive.h region.h request.h send.h
                   capacity.h linger.h links.h simulation.h stall.h topic.h sampler.h trace.h tracestate.h version.h weft.h)
target_sources(weft_fabric PRIVATE
               wire/control.c
               context/address_table.c context/connecting.c context/context.c context/memory.c context/node_core.c
               context/op.c context/region.c context/trim.c
               link/connect.c link/failback.c link/failover.c link/failover_timeout.c link/flush.c link/idle.c link/link.c link/numbers.c
               link/path_switch.c link/pending.c link/promise.c link/replay.c link/resume.c link/retain.c link/rx.c
               link/lend.c link/standby_probe.c link/state.c link/table.c link/transfer_time.c link/tx.c link/window.c
               channel/activity.c channel/arriving.c channel/cancel.c channel/channel.c channel/channels.c channel/deferred.c
               channel/deliver.c channel/endpoint.c channel/latest.c channel/link_events.c channel/loan.c
               channel/peers.c channel/placing.c channel/receive.c channel/reply.c channel/request.c channel/send.c
               channel/send_loan.c channel/send_many.c channel/sender.c channel/sender_events.c channel/staged.c
               channel/deadline.c channel/fair_calls.c channel/fair_queue.c channel/link_overload.c channel/loan_external.c channel/stall.c channel/capacity.c channel/traced.c channel/waiting.c
               channel/backlog.c channel/offer.c channel/reply_queue.c channel/request_loan.c channel/request_sweep.c channel/shedder.c channel/transfer_share.c channel/unsent.c
               node/addresses.c node/attach.c node/balance.c node/cadence.c node/describe.c node/flush.c node/hosts.c node/join.c node/leaves.c
               node/metrics.c node/networks.c node/node.c node/open_nodes.c node/opts.c node/place.c node/poll.c node/rails.c
               node/revocation.c node/run.c node/runner.c node/security.c node/share.c node/simulation.c node/timeouts.c
               node/striping.c node/worker.c)
target_link_libraries(weft_fabric PRIVATE m)
add_subdirectory(path)
add_subdirectory(trace)
add_subdirectory(overlay)
add_subdirectory(mesh)
add_subdirectory(topic)

# GCC 16 otherwise saves and restores five registers around each handler call of a batch.
set_source_files_properties(channel/receive.c PROPERTIES COMPILE_OPTIONS $<$<C_COMPILER_ID:GNU>:-fno-caller-saves>)
