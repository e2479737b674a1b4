# SPDX-License-Identifier: Apache-2.0
target_sources(weft_drivers PRIVATE flows.c group.c handover.c net.c route.c rx.c shortcut.c spare.c tx.c)
