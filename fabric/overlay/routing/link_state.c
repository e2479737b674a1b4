/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Link-state routing, for messages that are not worth a handshake. Members flood their lists of neighbours, as OSPF does (RFC 2328,
 * section 13), and a sender takes the shortest path in that graph. Nothing is sent while no link changes.
 */
#include "overlay/routing/private.h"

#include <weft/assert.h>

#define NEIGHBOURS_MAX 16 /* in a record; the topology keeps about six */
#define RECORD_MAX_BYTES (17 + 8 * NEIGHBOURS_MAX)
#define BATCH_BYTES 16384
#define BATCH_INTERVAL_NS (100 * OVERLAY_MS)
#define BATCH_ROUNDS_MAX 16 /* of probing, which are longer in a large cluster */
#define BATCH_INTERVAL_MAX_NS (4000 * OVERLAY_MS)
#define TYPICAL_HOPS 4
#define TREE_LIFETIME_NS (1000 * OVERLAY_MS) /* the router does not hear of suspicions */
#define ORPHAN_NS (60000 * OVERLAY_MS)       /* for which a record may wait for its member to appear in the table */
#define VERSION_STEP (UINT64_C(1) << 24)     /* the boot id fills the bits below, so that two processes differ */
#define VERSION_MAX (UINT64_C(1) << 62)

struct link_record {
	struct weft_hash_node by_id;
	struct weft_list link;
	uint64_t id, version; /* version 0: only other members list it */
	uint64_t from;        /* the neighbour that sent it */
	uint64_t change, changed_ns;
	struct link_record *parent, *next_found; /* in the shortest-path tree; NULL: there is no path */
	unsigned int count;
	uint64_t neighbours[NEIGHBOURS_MAX];
};

#define RECORD(at) WEFT_CONTAINER_OF(at, struct link_record, link)

static uint64_t hash_of(const struct weft__router *router, uint64_t id)
{
	return weft_siphash(router->context->hash_key, &id, sizeof id);
}

static struct link_record *find(const struct weft__router *router, uint64_t id, uint64_t hash)
{
	WEFT_HASH_FOR_EACH(node, &router->links.by_id, hash)
		if (WEFT_CONTAINER_OF(node, struct link_record, by_id)->id == id)
			return WEFT_CONTAINER_OF(node, struct link_record, by_id);
	return NULL;
}

/* NULL at the limit or without memory. */
static struct link_record *find_or_add(struct weft__router *router, uint64_t id)
{
	struct weft__link_state *links = &router->links;
	uint64_t hash = hash_of(router, id);
	struct link_record *record = find(router, id, hash);

	if (record)
		return record;
	if (links->by_id.count == WEFT_OVERLAY_MEMBERS_MAX ||
	    !weft_hash_table_reserve(&links->by_id, links->by_id.count + 1) || !(record = malloc(sizeof *record)))
		return NULL;
	*record = (struct link_record){.id = id, .changed_ns = router->context->now_ns};
	weft_hash_table_insert(&links->by_id, &record->by_id, hash);
	weft_list_push_front(&links->records, &record->link);
	return record;
}

static void schedule(struct weft__router *router)
{
	router->links.is_due = true;
	router->links.tree_expiry_ns = 0;
	weft__overlay_wake_at(router->context, router->links.batches.next_ns);
}

static void mark_changed(struct weft__router *router, struct link_record *record, uint64_t from)
{
	record->from = from;
	record->change = ++router->links.change_count;
	record->changed_ns = router->context->now_ns;
	weft_list_remove(&record->link);
	weft_list_push_back(&router->links.records, &record->link);
	schedule(router);
}

static void list_neighbour(const struct weft_overlay_member *neighbour, void *user)
{
	struct link_record *own = user;

	if (own->count < NEIGHBOURS_MAX)
		own->neighbours[own->count++] = neighbour->id;
}

static void originate(struct weft__router *router)
{
	struct link_record *own = find_or_add(router, router->context->id);

	if (!own)
		return;
	router->links.is_own_stale = false;
	own->version = (own->version / VERSION_STEP + 1) * VERSION_STEP + router->context->boot_id % VERSION_STEP;
	own->count = 0;
	weft__membership_each_neighbour(router->membership, list_neighbour, own);
	mark_changed(router, own, 0);
}

/* ---- flooding ---- */

static void send_batch(uint64_t to, uint64_t *sent_change, void *user)
{
	struct weft__router *router = user;
	struct weft__link_state *links = &router->links;
	uint8_t bytes[BATCH_BYTES];
	struct weft__encoder out = WEFT__ENCODER(bytes);
	const struct weft_list *at = &links->records;
	uint64_t change = *sent_change;

	while (at->prev != &links->records && RECORD(at->prev)->change > change)
		at = at->prev;
	for (; at != &links->records && out.len_bytes + RECORD_MAX_BYTES <= sizeof bytes; at = at->next) {
		const struct link_record *record = RECORD(at);

		change = record->change;
		if (record->from == to && record->id != to)
			continue;
		weft__encode_uint(&out, record->id, 8);
		weft__encode_uint(&out, record->version, 8);
		weft__encode_uint(&out, record->count, 1);
		for (unsigned int i = 0; i < record->count; i++)
			weft__encode_uint(&out, record->neighbours[i], 8);
	}
	if (!out.len_bytes || weft__route_emit(router, to, ROUTING_LINKS, &out, NULL, 0) == 0)
		*sent_change = change;
	links->is_due |= at != &links->records || *sent_change != change;
}

bool weft__link_state_receive(struct weft__router *router, struct weft__overlay_frame *frame)
{
	struct weft__decoder *in = &frame->body;

	while (in->left_bytes) {
		uint64_t id = weft__decode_uint(in, 8), version = weft__decode_uint(in, 8);
		unsigned int count = (unsigned int)weft__decode_uint(in, 1);
		struct link_record *record;

		if (in->failed || count > NEIGHBOURS_MAX || in->left_bytes < (size_t)8 * count || version > VERSION_MAX)
			return false;
		record = find_or_add(router, id);
		if (!record || version <= record->version) {
			(void)weft__decode_bytes(in, (size_t)8 * count);
			continue;
		}
		record->version = version;
		for (record->count = 0; record->count < count;)
			record->neighbours[record->count++] = weft__decode_uint(in, 8);
		/* A record of an earlier process with this name has to be outnumbered. */
		router->links.is_own_stale |= id == router->context->id;
		mark_changed(router, record, frame->from);
	}
	return true;
}

static void free_record(struct weft_hash_node *node)
{
	struct link_record *record = WEFT_CONTAINER_OF(node, struct link_record, by_id);

	weft_list_remove(&record->link);
	free(record);
}

static void drop_orphans(struct weft__router *router)
{
	struct weft_overlay_member member;

	router->links.sweep_ns = router->context->now_ns + ORPHAN_NS;
	WEFT_LIST_FOR_EACH(at, &router->links.records) {
		struct link_record *record = RECORD(at);

		if (router->context->now_ns < record->changed_ns + ORPHAN_NS ||
		    weft__membership_find(router->membership, record->id, &member))
			continue;
		weft_hash_table_remove(&router->links.by_id, &record->by_id);
		free_record(&record->by_id);
		router->links.tree_expiry_ns = 0;
	}
}

static uint64_t longest_hold_ns(const struct weft__router *router)
{
	return MAX(MIN(BATCH_ROUNDS_MAX * weft__membership_round_ns(router->membership), BATCH_INTERVAL_MAX_NS),
		   BATCH_INTERVAL_NS);
}

void weft__link_state_tick(struct weft__router *router)
{
	struct weft__link_state *links = &router->links;

	if (links->is_due && router->context->now_ns >= links->batches.next_ns) {
		weft__throttle_hold(&links->batches, router->context->now_ns, BATCH_INTERVAL_NS,
				    longest_hold_ns(router));
		if (router->context->now_ns >= links->sweep_ns)
			drop_orphans(router);
		if (links->is_own_stale && weft__membership_uses_link_state(router->membership))
			originate(router);
		links->is_due = false;
		weft__membership_each_link_state_peer(router->membership, send_batch, router);
	}
	if (links->is_due)
		weft__overlay_wake_at(router->context, links->batches.next_ns);
}

void weft__link_state_changed(struct weft__router *router)
{
	router->links.is_own_stale = true;
	if (weft__membership_uses_link_state(router->membership))
		schedule(router);
}

static void count_peer(uint64_t id, uint64_t *sent_change, void *count)
{
	(void)id, (void)sent_change;
	++*(unsigned int *)count;
}

uint64_t weft__router_lag_ns(const struct weft__router *router)
{
	const struct weft__throttle *batches = &router->links.batches;
	unsigned int count = 0;

	/* Among members without link state, a missing path may never come. */
	weft__membership_each_link_state_peer(router->membership, count_peer, &count);
	if (count < router->neighbour_count)
		return 0;
	if (weft__membership_is_overloaded(router->membership))
		return TYPICAL_HOPS * longest_hold_ns(router);
	return router->context->now_ns < batches->next_ns + batches->hold_ns
		       ? TYPICAL_HOPS * (batches->hold_ns - BATCH_INTERVAL_NS)
		       : 0;
}

bool weft__router_has_link_state(const struct weft__router *router, uint64_t id, uint64_t boot_id)
{
	const struct link_record *record = find(router, id, hash_of(router, id));

	return weft__membership_has_link_state(router->membership, id) ||
	       (record && record->version && record->version % VERSION_STEP == boot_id % VERSION_STEP);
}

void weft__link_state_close(struct weft__router *router)
{
	weft_hash_table_fini(&router->links.by_id, free_record);
}

/* ---- paths ---- */

static bool lists(const struct link_record *record, uint64_t id)
{
	for (unsigned int i = 0; i < record->count; i++)
		if (record->neighbours[i] == id)
			return true;
	return false;
}

/* Breadth first. A member of a version without link state has no record, so paths end there. */
static void build_tree(struct weft__router *router, struct link_record *root)
{
	struct link_record *last = root, own = {0};
	struct weft_overlay_member member;

	WEFT_LIST_FOR_EACH(at, &router->links.records)
		RECORD(at)->parent = RECORD(at)->next_found = NULL;
	root->parent = root;
	weft__membership_each_neighbour(router->membership, list_neighbour, &own);
	for (struct link_record *relay = root; relay; relay = relay->next_found) {
		const struct link_record *list = relay == root ? &own : relay;

		if (relay != root && (!weft__membership_find(router->membership, relay->id, &member) ||
				      member.state != WEFT_OVERLAY_ALIVE))
			continue;
		for (unsigned int i = 0; i < list->count; i++) {
			struct link_record *next = find_or_add(router, list->neighbours[i]);

			if (!next || next->parent ||
			    (relay == root ? !weft__route_may_use(router, next->id)
					   : next->version && !lists(next, relay->id)))
				continue;
			next->parent = relay;
			last = last->next_found = next;
		}
	}
	router->links.tree_expiry_ns = router->context->now_ns + TREE_LIFETIME_NS;
}

bool weft__link_state_path(struct weft__router *router, uint64_t to, struct weft__route_path *out)
{
	struct link_record *root = find_or_add(router, router->context->id), *at = find_or_add(router, to);
	struct weft__route_path back = {0};

	if (!root || !at)
		return false;
	if (router->context->now_ns >= router->links.tree_expiry_ns)
		build_tree(router, root);
	for (; at && at != root && back.count < WEFT_OVERLAY_HOPS_MAX; at = at->parent)
		back.ids[back.count++] = at->id;
	if (at != root)
		return false;
	WEFT_ASSERT(back.count > 0);
	back.ids[back.count++] = root->id;
	weft__route_reverse(out, &back);
	return true;
}
