/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A member under test: a thread with a switch over UDP on loopback. Packets that begin with two zeros ask for the leaf whose
 * name follows them.
 */
#ifndef HUB_H
#define HUB_H

#include <weft/net.h>
#include <weft/switch.h>

#define HUB_ONE "one"

struct hub {
	const char *directory; /* where leaves find it */
	char address[WEFT_NET_TEXT_MAX];
	struct weft_switch *sw;
	const char *leaf_driver; /* by which leaves are opened; NULL: "member" */
	bool for_one; /* its only leaf is HUB_ONE: all knocks are for that, and it waits for none of before */
	bool has_two_queues;
	const struct weft_net_driver *driver; /* NULL: udp */
	void *inside;
};

/* In a directory of its own; at the address that it has already, or at any. Fails the test if it cannot. */
void hub_open(struct hub *hub);
/* What it tells of the leaf of that name; false: there is none. It rests meanwhile, since a counter belongs to who writes it. */
bool hub_leaf(struct hub *hub, const char *name, struct weft_switch_leaf *out);
void hub_rest(struct hub *hub);
/* One turn on the calling thread, while it rests. */
void hub_turn(struct hub *hub);
/* The same as after a sleep: it looks at its descriptors, however little time has passed. */
void hub_look(struct hub *hub);
void hub_go_on(struct hub *hub);
/* The directory stays, for one that comes again. */
void hub_close(struct hub *hub);
void hub_remove(struct hub *hub);

/* A process that uses it: a net with its runner, and memory to lend. */
struct leaf {
	struct weft_worker *worker;
	struct weft_arena *arena;
	struct weft_pool *pool;
	struct weft_net *net;
	struct weft_net_port *door, *port;
	uint64_t incarnation;
};

/* What leaf_open says; on success the leaf has ports 0 and 1. */
int leaf_try(struct leaf *leaf, const struct hub *hub, const char *name);
void leaf_open(struct leaf *leaf, const struct hub *hub, const char *name);
void leaf_close(struct leaf *leaf);
/* Its worker, with an arena and a pool, and no net. */
void leaf_prepare(struct leaf *leaf);

#endif
