/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The conformance suite of nets for leaves. Each net gets what a node would have around it: a member of its own at the address
 * that is asked for, and memory to lend. All else is the driver's.
 */
#include "conformance.h"
#include "hub.h"
#include "member/leaf.h"
#include "member/switch_private.h"
#include "node.h"

#include <CUnit/Basic.h>
#include <stdio.h>

#define MACHINES 4u
#define INCARNATION 1u /* of all, so that each draws the same slot of its member */

static struct machine {
	struct weft_net *net;
	struct hub hub;
	struct weft_worker *runner;
	struct weft_arena *arena;
	struct weft_pool *pools[WEFT_NET_PORTS_MAX];
} machines[MACHINES];
static const struct weft_net_driver *member;

static struct machine *machine_of(const struct weft_net *net)
{
	unsigned int i = 0;

	while (i < MACHINES - 1 && machines[i].net != net)
		i++;
	CU_ASSERT_PTR_EQUAL_FATAL(machines[i].net, net);
	return &machines[i];
}

static int net_open(const struct weft_net_opts *opts, struct weft_net **out)
{
	struct machine *machine = machine_of(NULL);
	struct weft_net_opts leaf_opts = *opts;
	struct weft_arena_opts arena_opts;

	snprintf(machine->hub.address, sizeof machine->hub.address, "%s", opts->address);
	machine->hub.for_one = true;
	hub_open(&machine->hub);
	weft_arena_opts_init(&arena_opts, sizeof arena_opts);
	arena_opts.incarnation = leaf_opts.incarnation = INCARNATION;
	CU_ASSERT_EQUAL_FATAL(weft_arena_open(&arena_opts, &machine->arena), 0);
	machine->runner = opts->runner;
	leaf_opts.arena = machine->arena;
	leaf_opts.runtime_dir = machine->hub.directory;
	leaf_opts.name = HUB_ONE;
	CU_ASSERT_TRUE_FATAL(PATIENCE_UNTIL((void)0, member->open(&leaf_opts, &machine->net) == 0));
	*out = machine->net;
	return 0;
}

static void net_close(struct weft_net **net)
{
	struct machine *machine = machine_of(*net);

	member->close(net);
	hub_remove(&machine->hub);
	for (unsigned int i = 0; i < WEFT_NET_PORTS_MAX; i++)
		if (machine->pools[i])
			weft_pool_close(&machine->pools[i]);
	weft_arena_close(&machine->arena);
	memset(machine, 0, sizeof *machine);
}

static struct weft_pool *pool_for(struct machine *machine, unsigned int index)
{
	const struct weft_segment *segment;
	struct weft_pool_opts opts;

	if (machine->pools[index])
		return machine->pools[index];
	weft_pool_opts_init(&opts, sizeof opts);
	CU_ASSERT_EQUAL_FATAL(weft_pool_open(&opts, &machine->pools[index]), 0);
	CU_ASSERT_EQUAL_FATAL(weft_arena_grow(machine->arena, (size_t)4 << 20, &segment), 0);
	CU_ASSERT_EQUAL_FATAL(weft_pool_adopt(machine->pools[index], segment), 0);
	return machine->pools[index];
}

/* Lends something that means nothing; whether the other end could map it. */
static bool lends(struct weft_path *line, struct weft_pool *pool)
{
	static const unsigned char bytes[500];
	struct weft_net_piece piece = {.data = bytes, .len_bytes = sizeof bytes};
	int rc = weft__member_put(line, pool, (struct member_meta){.kind = UINT8_MAX}, &piece, 1);

	weft__member_turn(line->port);
	return rc == 0;
}

static void turn(struct machine *machine, struct leaf_port *port)
{
	struct weft_net_rx packet;

	weft_worker_poll(machine->runner);
	weft_worker_poll(port->worker);
	(void)port->base.rx(&port->base, &packet, 1);
	hub_turn(&machine->hub);
}

/* The suite is for networks that lose nothing, which this is once the line stands and both ends have mapped the other's memory. */
static void await_line(struct machine *machine, struct leaf_port *port)
{
	struct weft_switch *sw = machine->hub.sw;
	struct switch_line **line = &sw->leaves[port->base.steer / MEMBER_STRIDE].lines[port->base.index];

	hub_rest(&machine->hub);
	turn(machine, port);
	CU_ASSERT_TRUE_FATAL(
		PATIENCE_UNTIL(turn(machine, port), port->line && (!port->pool || lends(port->line, port->pool))));
	CU_ASSERT_TRUE_FATAL(PATIENCE_UNTIL(turn(machine, port), *line && lends((*line)->path, sw->opts.pool)));
	turn(machine, port);
	hub_go_on(&machine->hub);
}

static int port_open(struct weft_net *net, const struct weft_net_port_opts *opts, struct weft_net_port **out)
{
	struct machine *machine = machine_of(net);
	struct weft_net_port_opts with_pool = *opts;
	int rc;

	with_pool.pool = opts->index ? pool_for(machine, opts->index) : NULL;
	rc = member->port_open(net, &with_pool, out);
	if (rc < 0)
		return rc;
	await_line(machine, leaf_port_of(*out));
	node_first_steer = (*out)->steer - opts->index;
	return 0;
}

bool net_conformance_use(const char *kind)
{
	static struct weft_net_driver with_machines;

	member = weft_net_driver_find("member");
	if (!member || !node_use(kind))
		return false;
	with_machines = *member;
	with_machines.open = net_open;
	with_machines.close = net_close;
	with_machines.port_open = port_open;
	node_driver = &with_machines;
	return true;
}
