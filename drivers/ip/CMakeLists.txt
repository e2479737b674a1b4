# SPDX-License-Identifier: Apache-2.0
target_sources(weft_drivers PRIVATE address.c port_probe.c written.c)
