/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The part of a node that all of its workers share. struct weft_node begins with it.
 */
#ifndef CONTEXT_NODE_CORE_H
#define CONTEXT_NODE_CORE_H

#include "context/address_table.h"
#include "context/connecting.h"

#include <weft/driver.h>
#include <weft/net.h>
#include <weft/random.h>

#define WEFT__WORKERS_MAX 64
#define WEFT__RAILS_MAX 16u /* one network may need three (loopback of each IP version, and the rest), or one per NIC */

/* A driver that the node has open; see node/rails.h. */

struct weft__rail {
	struct weft_node *node;
	const struct weft_driver *driver;
	const struct weft_net_driver *net; /* whose addresses it has; NULL: the machine's own */
	bool datagrams;                    /* net carries its packets, too */
	bool is_optional;                  /* a worker whose port did not open does without it; only the last rail */
	struct weft_device *device;
};

struct weft__node_core {
	struct weft_node_opts opts; /* its pointers refer to the node's copies */
	char name[WEFT_NAME_MAX + 1];
	uint64_t incarnation;
	uint64_t hash_key[2]; /* of tables whose keys peers choose */
	struct weft_arena *arena;
	struct weft_worker *runner;
	struct weft__rail rails[WEFT__RAILS_MAX];
	_Atomic unsigned int rail_count; /* the runner may add one, which is complete before it counts */
	struct weft__address_table addresses;
	struct weft__connecting_table connecting;

	pthread_mutex_t lock; /* guards contexts, regions and channels */
	struct weft__context *contexts[WEFT__WORKERS_MAX];
	struct weft_list regions;
	struct weft_list channels;
	unsigned int channel_count;

	pthread_mutex_t degraded_lock;
	char *degraded[16];
	unsigned int degraded_require[16]; /* which weft_require bit makes it an error, or 0 */
	unsigned int lacking;              /* weft_require bits that are not met */
	unsigned int degraded_count;

	struct weft_simulation *simulation; /* NULL on a real machine */
	struct weft_random random;          /* in a simulation */
};

static inline struct weft__node_core *weft__core_of(struct weft_node *node)
{
	return (struct weft__node_core *)node;
}

/* Cannot fail. The hash key stays zero until weft__node_core_seed. */
void weft__node_core_init(struct weft__node_core *node);
/* Draws the incarnation and the hash key. Call it before any table is used. */
int weft__node_core_seed(struct weft__node_core *node);
void weft__node_core_fini(struct weft__node_core *node);
/* Keys a zeroed table for names that peers choose. False without memory. */
bool weft__node_table_init(const struct weft__node_core *node, struct weft_hash_table *table);
/* Call it before each insertion. Without memory the table only gets slower. */
void weft__node_table_grow(struct weft_hash_table *table);

/* 64 unpredictable bits; in a simulation they follow from its seed. */
int weft__node_draw(struct weft__node_core *node, uint64_t *out);
/* Whether this process is a forked child of the node's. Async-signal-safe. */
bool weft__node_forked(const struct weft__node_core *node);
/* The same as an error: 0 or -WEFT_EFORK. */
int weft__node_fork_check(const struct weft__node_core *node);
/* Records and logs a degradation. require is the weft_require bit that makes it an error, or 0. */
void weft__node_degrade(struct weft__node_core *node, unsigned int require, const char *format, ...) WEFT_PRINTF(3, 4);

#endif
