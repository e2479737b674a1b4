/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The fixture of the tests of members and leaves.
 */
#include "hub.h"

#include "member/switch_private.h"
#include "patience.h"

#include <CUnit/Basic.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>
#include <weft/errors.h>
#include <weft/random.h>

#define MEMORY_BYTES ((size_t)4 << 20)

struct inside {
	struct leaf own; /* the same things that a leaf has */
	struct weft_worker *runner;
	pthread_t thread;
	_Atomic bool stop;
};

void leaf_prepare(struct leaf *leaf)
{
	struct weft_worker_opts worker_opts;
	const struct weft_segment *segment;
	struct weft_arena_opts arena_opts;
	struct weft_pool_opts pool_opts;

	memset(leaf, 0, sizeof *leaf);
	CU_ASSERT_EQUAL_FATAL(weft_random_system(&leaf->incarnation), 0);
	weft_worker_opts_init(&worker_opts, sizeof worker_opts);
	CU_ASSERT_EQUAL_FATAL(weft_worker_open(&worker_opts, &leaf->worker), 0);
	weft_arena_opts_init(&arena_opts, sizeof arena_opts);
	arena_opts.incarnation = leaf->incarnation;
	CU_ASSERT_EQUAL_FATAL(weft_arena_open(&arena_opts, &leaf->arena), 0);
	weft_pool_opts_init(&pool_opts, sizeof pool_opts);
	CU_ASSERT_EQUAL_FATAL(weft_pool_open(&pool_opts, &leaf->pool), 0);
	CU_ASSERT_EQUAL_FATAL(weft_arena_grow(leaf->arena, MEMORY_BYTES, &segment), 0);
	CU_ASSERT_EQUAL_FATAL(weft_pool_adopt(leaf->pool, segment), 0);
}

static void forget(struct leaf *leaf)
{
	weft_pool_close(&leaf->pool);
	weft_worker_close(&leaf->worker);
	weft_arena_close(&leaf->arena);
}

/* ---- the member ---- */

static bool wanted(const void *packet, uint32_t len_bytes, char *name)
{
	const char *bytes = packet;

	snprintf(name, WEFT_SWITCH_NAME_MAX + 1, "%.*s", (int)len_bytes - 2, bytes + 2);
	return *name;
}

static bool one_wanted(const void *packet, uint32_t len_bytes, char *name)
{
	(void)packet;
	(void)len_bytes;
	strcpy(name, HUB_ONE);
	return true;
}

static void *run(void *argument)
{
	struct inside *inside = argument;

	weft_worker_take(inside->runner);
	weft_worker_take(inside->own.worker);
	do { /* once at least: whoever asks it again and again would keep it from ever having a turn */
		weft_worker_poll(inside->runner);
		if (!weft_worker_poll(inside->own.worker))
			usleep(1);
	} while (!atomic_load_explicit(&inside->stop, memory_order_relaxed));
	return NULL;
}

void hub_open(struct hub *hub)
{
	const struct weft_net_driver *udp = weft_net_driver_find("udp");
	struct inside *inside = calloc(1, sizeof *inside);
	struct weft_worker_opts worker_opts;
	struct weft_net_address address;
	struct weft_switch_opts opts;

	if (!hub->directory) {
		char pattern[] = "/tmp/weft-hub-XXXXXX";

		CU_ASSERT_PTR_NOT_NULL_FATAL(mkdtemp(pattern));
		hub->directory = strdup(pattern);
	}
	leaf_prepare(&inside->own);
	weft_worker_opts_init(&worker_opts, sizeof worker_opts);
	CU_ASSERT_EQUAL_FATAL(weft_worker_open(&worker_opts, &inside->runner), 0);
	weft_switch_opts_init(&opts, sizeof opts);
	opts.driver = hub->driver ?: udp;
	opts.address = *hub->address ? hub->address : "127.0.0.1:0";
	opts.runtime_dir = hub->directory;
	opts.runner = inside->runner;
	opts.worker = inside->own.worker;
	opts.arena = inside->own.arena;
	opts.incarnation = inside->own.incarnation;
	opts.pool = inside->own.pool;
	opts.more_workers = &(struct weft_switch_worker){opts.worker, opts.pool, NULL};
	opts.more_worker_count = hub->has_two_queues; /* on the same worker, so that tests turn only one */
	opts.wanted = hub->for_one ? one_wanted : wanted;
	CU_ASSERT_EQUAL_FATAL(weft_switch_open(&opts, &hub->sw), 0);
	if (hub->for_one)
		hub->sw->opened_ns = 0;
	weft_switch_address(hub->sw, &address);
	udp->address_write(&address, hub->address);
	hub->inside = inside;
	hub_go_on(hub);
}

void hub_go_on(struct hub *hub)
{
	struct inside *inside = hub->inside;

	atomic_store_explicit(&inside->stop, false, memory_order_relaxed);
	CU_ASSERT_EQUAL_FATAL(pthread_create(&inside->thread, NULL, run, inside), 0);
}

void hub_rest(struct hub *hub)
{
	struct inside *inside = hub->inside;

	atomic_store_explicit(&inside->stop, true, memory_order_relaxed);
	pthread_join(inside->thread, NULL);
}

void hub_turn(struct hub *hub)
{
	struct inside *inside = hub->inside;

	weft_worker_take(inside->runner);
	weft_worker_take(inside->own.worker);
	weft_worker_poll(inside->runner);
	weft_worker_poll(inside->own.worker);
}

void hub_look(struct hub *hub)
{
	struct inside *inside = hub->inside;

	weft_worker_take(inside->runner);
	weft_worker_disarm(inside->runner);
	hub_turn(hub);
}

bool hub_leaf(struct hub *hub, const char *name, struct weft_switch_leaf *out)
{
	unsigned int at = 0;
	bool found;

	hub_rest(hub);
	while ((found = weft_switch_leaf_next(hub->sw, &at, out)) && strcmp(out->name, name) != 0)
		;
	hub_go_on(hub);
	return found;
}

void hub_close(struct hub *hub)
{
	struct inside *inside = hub->inside;

	hub_rest(hub);
	weft_worker_take(inside->runner);
	weft_worker_take(inside->own.worker);
	weft_switch_close(&hub->sw);
	forget(&inside->own);
	weft_worker_close(&inside->runner);
	free(inside);
}

void hub_remove(struct hub *hub)
{
	hub_close(hub);
	CU_ASSERT_EQUAL(rmdir(hub->directory), 0);
	free((char *)(uintptr_t)hub->directory);
	memset(hub, 0, sizeof *hub);
}

/* ---- leaves ---- */

int leaf_try(struct leaf *leaf, const struct hub *hub, const char *name)
{
	const struct weft_net_driver *driver = weft_net_driver_find(hub->leaf_driver ? hub->leaf_driver : "member");
	struct weft_net_port_opts port_opts;
	struct weft_net_opts opts;
	int rc;

	leaf_prepare(leaf);
	weft_net_opts_init(&opts, sizeof opts);
	opts.runner = leaf->worker;
	opts.arena = leaf->arena;
	opts.incarnation = leaf->incarnation;
	opts.runtime_dir = hub->directory;
	opts.name = name;
	rc = weft_net_open(driver, &opts, &leaf->net);
	if (rc < 0) {
		forget(leaf);
		return rc;
	}
	weft_net_port_opts_init(&port_opts, sizeof port_opts);
	port_opts.worker = leaf->worker;
	CU_ASSERT_EQUAL_FATAL(weft_net_port_open(driver, leaf->net, &port_opts, &leaf->door), 0);
	port_opts.index = 1;
	port_opts.pool = leaf->pool;
	CU_ASSERT_EQUAL_FATAL(weft_net_port_open(driver, leaf->net, &port_opts, &leaf->port), 0);
	return 0;
}

void leaf_open(struct leaf *leaf, const struct hub *hub, const char *name)
{
	/* The hub sees a moment later that whoever had the name or the place before has gone. */
	CU_ASSERT_TRUE_FATAL(PATIENCE_UNTIL((void)0, leaf_try(leaf, hub, name) == 0));
}

void leaf_close(struct leaf *leaf)
{
	const struct weft_net_driver *driver = leaf->port->driver;

	driver->port_close(&leaf->port);
	driver->port_close(&leaf->door);
	driver->close(&leaf->net);
	forget(leaf);
}
