# SPDX-License-Identifier: Apache-2.0
weft_layer(weft_fabric USES weft_drivers weft_numa weft_base
           HEADERS channel.h node.h receive.h request.h send.h simulation.h version.h weft.h)
target_sources(weft_fabric PRIVATE
               wire/control.c
               node/attach.c node/addresses.c node/book.c node/describe.c node/errand.c node/flush.c node/fork.c node/grow.c node/leaves.c node/mail.c
               node/hosts.c node/join.c node/networks.c node/node.c
               node/opts.c node/place.c node/rails.c node/run.c node/runner.c node/share.c
               node/simulation.c node/station.c node/timeouts.c
               link/back.c link/change.c link/connect.c link/connecting.c link/flush.c link/idle.c link/keep.c
               link/limit.c link/link.c link/move.c link/numbers.c link/pending.c link/promise.c link/resume.c link/retain.c link/rx.c
               link/scout.c link/selector.c link/staged.c link/tx.c
               channel/arriving.c channel/channel.c channel/deferred.c channel/deliver.c channel/latest.c channel/loan.c
               channel/op.c channel/peers.c channel/placing.c channel/reply.c channel/request.c
               channel/send.c channel/send_loan.c channel/send_many.c channel/sender.c channel/view.c channel/waiting.c)
target_link_libraries(weft_fabric PRIVATE m)
add_subdirectory(path)
