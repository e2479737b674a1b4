/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What weft gets on this machine when it tries: a segment on a NUMA node, a node, and what of the kernel it builds on.
 */
#ifndef HOST_PROBE_H
#define HOST_PROBE_H

#include "host/machine.h"

#include <weft/node.h>
#include <weft/segment.h>

#define PROBE_CONTROL_BYTES ((size_t)2 << 20)
#define PROBE_DATA_BYTES ((size_t)64 << 20)

/* Whether probes leave enough memory: a tight control group must not end us, or others. */
bool probe_has_room(const struct machine *machine);
/* The pages that a segment gets on a NUMA node (the operating system's number, or -1): 0, or an error. */
int probe_pages(int numa_node, size_t len_bytes, enum weft_pages *out);
/* A node as the plan has it, open; the caller closes it. */
int probe_node(const struct machine *machine, struct weft_node **out);

/* Tries each address of machine->to: 0 and the name of who answers at all that can be used here, or an error with a
 * sentence on the first at which nobody does, or another. Bad usage ends the process. */
int probe_reach(const struct machine *machine, char name[WEFT_NAME_MAX + 1]);

/* 0, or what the kernel says about it (errno). */
int probe_memfd(void);
int probe_pidfd(void);
int probe_membarrier(void);

#endif
