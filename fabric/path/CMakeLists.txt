# SPDX-License-Identifier: Apache-2.0
target_sources(weft_fabric PRIVATE
               device.c driver.c fast_path.c flow.c fragment.c lifecycle.c metrics.c packet.c port.c queues.c seal.c shares.c
               handshake/accepted.c handshake/connect.c handshake/handshake.c handshake/hello.c handshake/listener.c
               handshake/reset.c
               keepalive/message.c keepalive/monitor.c keepalive/ping.c keepalive/responder.c
               migration/migration.c migration/prober.c migration/report.c
               secure/encrypt.c secure/renew.c secure/simultaneous.c
               secure/tls.c secure/tls_client.c secure/tls_server.c
               stripe/group.c stripe/messages.c stripe/primary.c stripe/subflow.c
               transmit/admission.c transmit/burst.c transmit/chunks.c transmit/control_frames.c
               transmit/outgoing.c transmit/scheduler.c transmit/send.c
               transmit/split.c transmit/transmit.c transmit/unit.c
               receive/ack.c receive/direct.c receive/incoming.c receive/ranges.c receive/reassembly.c receive/receive.c
               receive/reorder.c receive/series.c receive/shared.c receive/spill.c
               recovery/mtu.c recovery/recovery.c recovery/rtt.c recovery/sent.c recovery/window.c
               congestion/budget.c congestion/budget_shares.c congestion/congestion.c congestion/cubic.c congestion/grants.c
               congestion/credit.c congestion/flight.c congestion/queue.c congestion/reply_grants.c congestion/yield.c)
