/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Proves that a leaf that breaks every rule of its line harms nobody: neither the member nor the other leaves.
 */
#include "hub.h"
#include "member/switch_private.h"
#include "patience.h"
#include "suite.h"

#include <CUnit/Basic.h>
#include <stdio.h>
#include <string.h>
#include <weft/errors.h>
#include <weft/random.h>

#define FRAMES 20000

static struct hub hub;

/* One end of a line to the member, and nothing of a leaf behind it. */
struct strange {
	struct leaf memory;
	const struct weft_driver *shm;
	struct weft_device *device;
	struct weft_port *port;
	struct weft_path *line;
	int refused_with;
};

static int accept_none(void *user, const struct weft_peer_identity *peer, const struct weft_hello *theirs,
		       struct weft_hello *mine, struct weft_port **port)
{
	(void)user;
	(void)peer;
	(void)theirs;
	(void)mine;
	(void)port;
	return -WEFT_ENOTSUP;
}

static void line_up(void *user, struct weft_path *path, const struct weft_hello *theirs, void *request)
{
	struct strange *strange = user;

	(void)theirs;
	(void)request;
	strange->line = path;
}

static void line_down(void *user, struct weft_path *path, enum weft_down_reason reason)
{
	struct strange *strange = user;

	(void)reason;
	strange->line = NULL;
	strange->shm->disconnect(path);
}

static void failed(void *user, void *request, int error, const char *why)
{
	struct strange *strange = user;

	(void)request;
	(void)why;
	strange->refused_with = error;
}

static const struct weft_device_events events = {.accept = accept_none,
						 .path_up = line_up,
						 .connect_failed = failed,
						 .path_down = line_down};

static void strange_open(struct strange *strange)
{
	struct weft_device_opts opts;
	struct weft_port_opts port_opts;

	memset(strange, 0, sizeof *strange);
	leaf_prepare(&strange->memory);
	strange->shm = weft_driver_find("shm");
	weft_device_opts_init(&opts, sizeof opts);
	opts.runtime_dir = hub.directory;
	opts.runner = strange->memory.worker;
	opts.arena = strange->memory.arena;
	opts.incarnation = strange->memory.incarnation;
	opts.events = &events;
	CU_ASSERT_EQUAL_FATAL(weft_device_open(strange->shm, &opts, &strange->device), 0);
	weft_port_opts_init(&port_opts, sizeof port_opts);
	port_opts.worker = strange->memory.worker;
	port_opts.pool = strange->memory.pool;
	port_opts.user = strange;
	CU_ASSERT_EQUAL_FATAL(weft_port_open(strange->shm, strange->device, &port_opts, &strange->port), 0);
}

static void strange_turn(struct strange *strange)
{
	struct weft_rx_frame frames[32];

	weft_worker_poll(strange->memory.worker);
	(void)strange->port->rx(strange->port, frames, 32); /* and gives nothing back */
	weft__member_turn(strange->port);
}

static void strange_ask(struct strange *strange, const void *hello, size_t len_bytes)
{
	struct weft_hello bytes = {.len_bytes = (uint16_t)len_bytes};

	memcpy(bytes.bytes, hello, len_bytes);
	strange->refused_with = 0;
	CU_ASSERT_EQUAL_FATAL(strange->shm->connect(strange->port, "." WEFT_SWITCH_NAME, &bytes, strange), 0);
	CU_ASSERT_TRUE(PATIENCE_UNTIL(strange_turn(strange), strange->line || strange->refused_with));
}

static void strange_close(struct strange *strange)
{
	strange->shm->port_close(&strange->port);
	strange->shm->device_close(&strange->device);
	weft_pool_close(&strange->memory.pool);
	weft_worker_close(&strange->memory.worker);
	weft_arena_close(&strange->memory.arena);
}

/* A packet of its own comes back to a leaf, by way of the network. */
static void check_leaf(struct leaf *leaf)
{
	const struct weft_net_driver *driver = leaf->port->driver;
	struct weft_net_tx packet = {.piece_count = 1};
	struct weft_net_address own;
	unsigned char bytes[64] = {0};
	struct weft_net_rx back;

	driver->address(leaf->net, &own);
	bytes[0] = (unsigned char)(leaf->port->steer >> 8);
	bytes[1] = (unsigned char)leaf->port->steer;
	CU_ASSERT_EQUAL_FATAL(driver->route_open(leaf->port, &own, &packet.route), 0);
	packet.pieces[0] = (struct weft_net_piece){.data = bytes, .len_bytes = sizeof bytes};
	CU_ASSERT_TRUE(PATIENCE_UNTIL((weft_worker_poll(leaf->worker), leaf->port->tx(leaf->port, &packet, 1)),
				      leaf->port->rx(leaf->port, &back, 1) == 1));
	driver->route_close(&packet.route);
}

static void a_hello_that_is_none_is_refused(void)
{
	struct member_ask ask = {.version = MEMBER_VERSION + 1, .name = "x"};
	struct strange strange;

	hub_open(&hub);
	strange_open(&strange);
	strange_ask(&strange, &ask, sizeof ask);
	CU_ASSERT_EQUAL(strange.refused_with, -WEFT_EVERSION);
	ask.version = MEMBER_VERSION;
	strange_ask(&strange, &ask, sizeof ask - 1);
	CU_ASSERT_EQUAL(strange.refused_with, -WEFT_EVERSION);
	ask.port = WEFT_NET_PORTS_MAX;
	strange_ask(&strange, &ask, sizeof ask);
	CU_ASSERT_EQUAL(strange.refused_with, -WEFT_EVERSION);
	CU_ASSERT_PTR_NULL(strange.line);
	strange_close(&strange);
	hub_remove(&hub);
}

/* Any kind, any route, any part, and an address that is none, or somebody's. */
static void send_nonsense(struct strange *strange, struct weft_random *random, const struct weft_net_address *somebody)
{
	struct member_meta meta = {
		.kind = (uint8_t)weft_random_below(random, 7),
		.ecn = (uint8_t)weft_random_next(random),
		.part = (uint8_t)weft_random_below(random, 6),
		.last = (uint8_t)weft_random_below(random, 2),
		.route = (uint16_t)(weft_random_below(random, 4) ? weft_random_below(random, 40)
								 : weft_random_next(random)),
	};
	uint32_t len = (uint32_t)weft_random_below(random, 4) ? sizeof(struct member_ends)
							      : (uint32_t)weft_random_below(random, 2000);
	struct weft_net_piece piece = {.len_bytes = len};
	unsigned char bytes[2000];

	for (uint32_t i = 0; i < len; i++)
		bytes[i] = (unsigned char)weft_random_next(random);
	if (meta.kind == MEMBER_ROUTE && weft_random_below(random, 2)) {
		memset(bytes, 0, sizeof(struct member_ends));
		memcpy(bytes + offsetof(struct member_ends, to), somebody, sizeof *somebody);
	}
	if (meta.kind == MEMBER_FEATURES) /* this leaf would take the socket for a violation, since it awaits none */
		meta.features &= (uint16_t)~MEMBER_FEATURE_SOCKET;
	piece.data = bytes;
	(void)weft__member_put(strange->line, strange->memory.pool, meta, &piece, 1);
}

static void nonsense_on_a_line_harms_nobody(void)
{
	struct member_ask ask = {.version = MEMBER_VERSION, .port = 1, .name = "strange"};
	struct weft_net_address own;
	struct weft_random random;
	struct strange strange;
	struct leaf leaf;
	uint64_t seed = suite_seed();

	weft_random_seed(&random, seed);
	hub_open(&hub);
	leaf_open(&leaf, &hub, "leaf");
	leaf.port->driver->address(leaf.net, &own);
	strange_open(&strange);
	strange_ask(&strange, &ask, sizeof ask);
	for (unsigned int i = 0; i < FRAMES && strange.line; i++) {
		send_nonsense(&strange, &random, &own);
		strange_turn(&strange);
		if (i % (FRAMES / 20) == 0)
			check_leaf(&leaf);
	}
	CU_ASSERT_PTR_NOT_NULL(strange.line);
	check_leaf(&leaf);
	strange_close(&strange);
	check_leaf(&leaf);
	leaf_close(&leaf);
	hub_remove(&hub);
}

/* So that it can keep one from taking what all need. */
static void the_net_is_told_for_which_leaf_a_route_is(void)
{
	struct leaf leaf;

	hub_open(&hub);
	leaf_open(&leaf, &hub, "good");
	check_leaf(&leaf);
	hub_rest(&hub);
	CU_ASSERT_EQUAL(hub.sw->queues->card->leaf, leaf.port->steer / MEMBER_STRIDE);
	hub_go_on(&hub);
	leaf_close(&leaf);
	hub_remove(&hub);
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {
		SUITE_CASE(a_hello_that_is_none_is_refused),
		SUITE_CASE(nonsense_on_a_line_harms_nobody),
		SUITE_CASE(the_net_is_told_for_which_leaf_a_route_is),
	};

	return suite_main("strange leaves", cases, SUITE_COUNT(cases), argc, argv);
}
