/* SPDX-License-Identifier: Apache-2.0 */
/*
 * For tests of regions: the nodes "near" and "far", joined by udp or by the addresses in REGION_NEAR and REGION_FAR, and memory to
 * send from.
 */
#ifndef REGION_FIXTURE_H
#define REGION_FIXTURE_H

#include "fabric/pair.h"

#include <CUnit/Basic.h>

#define LARGE (((size_t)2 << 20) + 5) /* more than goes out before the receiver has been polled */

enum fixture_options {
	FIXTURE_LOCAL = 1 << 0, /* shared memory instead */
	FIXTURE_LOSSY = 1 << 1, /* on udp */
	FIXTURE_TWO_PATHS = 1 << 2,
	FIXTURE_TRUSTING = 1 << 3,
};

extern struct pair pair;
extern char pattern[LARGE]; /* no byte is 0 */

/* Opens the nodes and their channels, without a sender. */
void fixture_open(unsigned int options);
void fixture_close(void);
bool fixture_is_rdma(void);

/* A mapping of the pattern, for near. It is sealed unless its region is WEFT_REGION_SEND, and inaccessible once completed. */
struct source {
	char *data;
	struct weft_region *region;
	unsigned int completions;
};

/* flags: of its region; 0: it has none. */
void source_open(struct source *source, unsigned int flags);
struct weft_loan *source_wrap(struct source *source);
/* Expects exactly one completion. */
void source_close(struct source *source);

void send_loan(struct weft_sender *sender, struct weft_loan *loan, unsigned int flags);
/* As if its driver had reported a failure. */
void break_path(struct weft_path *path);
struct weft_node_stats stats_of(struct weft_node *node);
/* By the drivers of the worker's networks. */
uint64_t driver_copied_bytes(struct weft_worker *worker);

#endif
