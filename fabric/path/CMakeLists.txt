# SPDX-License-Identifier: Apache-2.0
target_sources(weft_fabric PRIVATE
               accepted.c alone.c budget.c congestion.c cubic.c cut.c device.c direct.c driver.c fragment.c grants.c greeting.c
               handshake.c heard.c held.c incoming.c knock.c life.c mtu.c next.c outgoing.c packet.c parcel.c port.c
               ranges.c receive.c recovery.c reset.c room.c run.c say.c send.c sent.c shares.c transmit.c yield.c)
