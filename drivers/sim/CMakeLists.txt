# SPDX-License-Identifier: Apache-2.0
target_sources(weft_drivers PRIVATE delay.c downlink.c fate.c heap.c host.c link.c net.c sim.c)
