/* SPDX-License-Identifier: Apache-2.0 */
#include "tree.h"

#include "cluster/roles.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>
#include <weft/assert.h>
#include <weft/errors.h>
#include <weft/hash.h>

#define STEP_NS (5 * MIRROR_MS)
#define REVIEW_NS (250 * MIRROR_MS) /* a member polls at least this often */
#define LINK_NS (3000 * MIRROR_MS)  /* for which a member keeps an unused peer */
#define BATCH_BYTES 128
#define SNAPSHOT_PIECES 12

struct tree_packet {
	struct weft_list link;
	struct tree_host *from, *to;
	uint64_t due_ns;
	size_t len_bytes; /* 0: the link has broken */
	char data[];
};

struct tree_world tree;

static struct tree_host *named(const char *name)
{
	for (unsigned int i = 0; i < tree.count; i++)
		if (strcmp(tree.hosts[i].self.name, name) == 0)
			return &tree.hosts[i];
	return NULL;
}

static void post(struct tree_host *from, struct tree_host *to, enum mirror_lane lane, const void *data,
		 size_t len_bytes)
{
	uint64_t *last_ns = &tree.last_due_ns[from - tree.hosts][to - tree.hosts][lane];
	uint64_t due_ns = tree.now_ns + weft_random_below(&tree.random, tree.delay_max_ns);
	struct tree_packet *packet = malloc(sizeof *packet + len_bytes);

	WEFT_ASSERT(packet);
	*last_ns = MAX(*last_ns, due_ns);
	*packet = (struct tree_packet){.from = from, .to = to, .due_ns = *last_ns, .len_bytes = len_bytes};
	memcpy(packet->data, data, len_bytes);
	weft_list_push_back(&tree.in_flight, &packet->link);
}

static bool keep_link(void *user, const char *name, const char *address)
{
	struct tree_host *from = user, *to = named(name);

	(void)address;
	if (!to)
		return true;
	tree.handshakes += tree.now_ns >= from->linked_until_ns[to - tree.hosts];
	from->linked_until_ns[to - tree.hosts] = tree.now_ns + LINK_NS;
	return !to->is_paused && to->is_cut_off == from->is_cut_off;
}

static void on_send(void *user, const char *name, const char *address, enum mirror_lane lane, const void *data,
		    size_t len_bytes)
{
	struct tree_host *from = user, *to = named(name);
	bool is_attach = !from->is_root && tree_parent(from) != to && to && to->is_root;

	tree.attaches += is_attach;
	from->attaches += is_attach;
	(void)address;
	if (to && to->mirror && !(to->is_root && from->uplink == TREE_LOSES))
		post(user, to, lane, data, len_bytes);
}

static void on_apply(void *user, const struct raft_entries *entries)
{
	struct tree_state *state = &((struct tree_host *)user)->state;
	const struct raft_entry *entry = entries->data;

	WEFT_ASSERT(entries->first_index == state->index + 1);
	for (uint32_t i = 0; i < entries->count; i++, entry = weft__raft_entry_next(entry)) {
		state->hash = weft_hash_u64(state->hash ^ weft_hash_bytes(entry + 1, entry->len_bytes));
		state->index++;
	}
}

static void on_readable(void *user, uint64_t number)
{
	struct tree_host *host = user;

	host->read_answered = number;
	WEFT_ASSERT(!tree.checks || number < host->read_asked || host->state.index >= host->read_index);
}

static bool hears_leader(const struct tree_host *root)
{
	return tree.leader && !root->is_cut_off && !root->is_paused;
}

static void on_propose(void *user, const void *command, size_t len_bytes)
{
	struct tree_host *host = user;
	uint64_t value = 0;

	memcpy(&value, command, MIN(len_bytes, sizeof value));
	if (!host->is_root)
		(void)weft__mirror_propose(host->mirror, command, len_bytes);
	else if (hears_leader(host))
		tree_commit(value);
}

void tree_read(struct tree_host *host)
{
	host->read_index = tree.log.last_index;
	host->has_input = true;
	weft__mirror_read(host->mirror, ++host->read_asked);
}

static int on_barrier(void *user)
{
	struct tree_host *host = user;

	host->in_barrier = host->has_input = true;
	host->barrier_read = 0;
	return 0;
}

static int on_save_begin(void *user)
{
	struct tree_host *host = user;

	WEFT_ASSERT(!host->saved_pieces);
	host->saving = host->state;
	host->saved_pieces = 1;
	return 0;
}

static size_t on_save_next(void *user, void *out, size_t size_bytes)
{
	struct tree_host *host = user;

	WEFT_ASSERT(host->saved_pieces && size_bytes >= sizeof host->saving);
	memcpy(out, &host->saving, sizeof host->saving);
	return host->saved_pieces++ <= tree.snapshot_pieces ? sizeof host->saving : 0;
}

static void on_save_end(void *user)
{
	((struct tree_host *)user)->saved_pieces = 0;
}

static int on_load(void *user, uint64_t offset_bytes, const void *data, size_t len_bytes)
{
	struct tree_host *host = user;

	if (len_bytes != sizeof host->loading || (offset_bytes && memcmp(&host->loading, data, len_bytes) != 0))
		return -WEFT_EPROTO;
	memcpy(&host->loading, data, len_bytes);
	return 0;
}

static int on_load_end(void *user, uint64_t index)
{
	struct tree_host *host = user;

	if (!index)
		return 0;
	WEFT_ASSERT(index > host->state.index && !host->saved_pieces);
	if (index != host->loading.index)
		return -WEFT_EPROTO;
	host->state = host->loading;
	host->snapshots_loaded++;
	return 0;
}

static void on_duplicate(void *user, const struct raft_member *member)
{
	(void)user;
	(void)member;
	tree.duplicates++;
}

static void on_table_full(void *user, const char *name)
{
	(void)user;
	(void)name;
	tree.overflows++;
}

static void start(struct tree_host *host)
{
	static const struct mirror_calls calls = {
		.send = on_send,
		.apply = on_apply,
		.readable = on_readable,
		.propose = on_propose,
		.barrier = on_barrier,
		.save_begin = on_save_begin,
		.save_next = on_save_next,
		.save_end = on_save_end,
		.load = on_load,
		.load_end = on_load_end,
		.duplicate = on_duplicate,
		.table_full = on_table_full,
		.keep_link = keep_link,
	};
	const struct mirror_opts opts = {
		.self = &host->self,
		.zone = host->zone,
		.group = TREE_GROUP,
		.seed = weft_random_next(&tree.random),
		.fanout = tree.fanout,
		.entry_max_bytes = RAFT_MEMBERSHIP_MAX_BYTES,
		.batch_bytes = BATCH_BYTES,
		.window_bytes = 32u << 10,
		.ring_bytes = 1024,
		.calls = &calls,
		.user = host,
	};

	WEFT_ASSERT(weft__mirror_open(&opts, &host->mirror) == 0);
	if (!host->is_root)
		weft__mirror_start(host->mirror, &tree.membership, 0, tree.now_ns);
}

static struct tree_host *add_host(const char *zone)
{
	static const char *const zones[] = {"a", "b", "c", "d"};
	struct tree_host *host = &tree.hosts[tree.count];

	WEFT_ASSERT(tree.count < TREE_HOSTS_MAX);
	snprintf(host->self.name, sizeof host->self.name, "h%u", tree.count++);
	host->self.id = weft_random_next(&tree.random) | 1;
	host->self.flags = (uint16_t)(FEATURE_LEVEL << ROLE_LEVEL_SHIFT | (zone ? *zone << 8 : 0));
	host->zone = zone ? zones[*zone - 'a'] : "";
	return host;
}

void tree_open(uint64_t seed, unsigned int root_count, unsigned int fanout, const char *zones)
{
	memset(&tree, 0, sizeof tree);
	weft_random_seed(&tree.random, seed);
	weft_list_init(&tree.in_flight);
	tree.now_ns = 1000 * MIRROR_MS;
	tree.snapshot_pieces = SNAPSHOT_PIECES;
	tree.delay_max_ns = 10 * MIRROR_MS;
	tree.root_count = root_count;
	tree.fanout = fanout;
	tree.log.block_bytes = 512;
	tree.checks = true;
	for (unsigned int i = 0; i < root_count; i++) {
		struct tree_host *root = add_host(zones ? zones + i : NULL);

		root->is_root = root->self.voter = true;
		tree.membership.members[tree.membership.count++] = root->self;
		start(root);
	}
	tree_elect(tree.hosts);
}

void tree_close(void)
{
	for (unsigned int i = 0; i < tree.count; i++)
		weft__mirror_close(&tree.hosts[i].mirror);
	WEFT_LIST_FOR_EACH(at, &tree.in_flight)
		free(WEFT_CONTAINER_OF(at, struct tree_packet, link));
	weft__raft_log_close(&tree.log);
}

struct tree_host *tree_add_mirror(const char *zone)
{
	struct tree_host *host = add_host(zone);

	start(host);
	return host;
}

void tree_kill(struct tree_host *host)
{
	weft__mirror_close(&host->mirror);
	WEFT_LIST_FOR_EACH(at, &tree.in_flight) {
		struct tree_packet *packet = WEFT_CONTAINER_OF(at, struct tree_packet, link);

		if (packet->to == host) {
			weft_list_remove(at);
			free(packet);
		}
	}
	for (unsigned int i = 0; i < tree.count; i++)
		if (tree.hosts[i].mirror)
			post(host, &tree.hosts[i], MIRROR_CONTROL, "", 0);
}

void tree_restart(struct tree_host *host)
{
	*host = (struct tree_host){.self = host->self, .zone = host->zone, .is_root = host->is_root};
	if (!host->is_root)
		host->self.id = weft_random_next(&tree.random) | 1;
	start(host);
}

void tree_elect(struct tree_host *leader)
{
	tree.leader = leader;
	tree.term++;
	for (unsigned int i = 0; i < tree.root_count; i++)
		tree.hosts[i].has_input = true;
}

void tree_commit(uint64_t value)
{
	const struct raft_entry head = {.term = tree.term, .len_bytes = sizeof value, .type = RAFT_ENTRY_COMMAND};
	uint64_t index = tree.log.last_index + 1;

	if (index == TREE_ENTRIES_MAX)
		return;
	WEFT_ASSERT(weft__raft_log_append(&tree.log, &head, &value) == 0);
	tree.hashes[index] = weft_hash_u64(tree.hashes[index - 1] ^ weft_hash_bytes(&value, sizeof value));
	tree.committed_ns[index] = tree.now_ns;
	while (tree.log.count > 4)
		weft__raft_log_drop_oldest(&tree.log);
}

/* Like a reliable link, a partition holds messages back; it does not lose them. */
static void deliver(void)
{
	WEFT_LIST_FOR_EACH(at, &tree.in_flight) {
		struct tree_packet *packet = WEFT_CONTAINER_OF(at, struct tree_packet, link);
		struct tree_host *to = packet->to;
		int rc = 0;

		if (packet->due_ns > tree.now_ns || to->is_paused || to->is_cut_off != packet->from->is_cut_off ||
		    (to->is_root && packet->from->uplink == TREE_DELAYS))
			continue;
		if (packet->len_bytes)
			rc = weft__mirror_receive(to->mirror, packet->from->self.name, packet->data, packet->len_bytes,
						  tree.now_ns);
		else
			weft__mirror_peer_down(to->mirror, packet->from->self.name);
		WEFT_ASSERT(rc == 0 || !tree.checks);
		to->has_input = true;
		weft_list_remove(at);
		free(packet);
	}
}

static void advance_barrier(struct tree_host *host)
{
	bool is_done = host->is_root || (host->barrier_read && host->read_answered >= host->barrier_read);

	if (!host->in_barrier)
		return;
	if (is_done) {
		host->in_barrier = false;
		host->has_input = true;
		weft__mirror_barrier_done(host->mirror, !host->is_root || hears_leader(host));
	} else if (!host->barrier_read) {
		tree_read(host);
		host->barrier_read = host->read_asked;
	}
}

static void poll_host(struct tree_host *host)
{
	struct mirror_root root = {&tree.log, &tree.membership, .term = tree.term};
	uint64_t deadline_ns;

	if (host->is_root && hears_leader(host)) {
		host->has_input |= host->state.index != tree.log.last_index;
		host->state = (struct tree_state){tree.log.last_index, tree.hashes[tree.log.last_index]};
		root.leader = tree.leader->self.id;
	}
	advance_barrier(host);
	if (!host->has_input && tree.now_ns < host->deadline_ns)
		return;
	root.applied_index = host->state.index;
	host->has_input = false;
	deadline_ns = weft__mirror_poll(host->mirror, host->is_root ? &root : NULL, tree.now_ns);
	host->deadline_ns = MIN(deadline_ns, tree.now_ns + REVIEW_NS);
}

static void check(const struct tree_host *host)
{
	struct mirror_status status = tree_status(host);
	uint64_t index = host->state.index;

	WEFT_ASSERT(status.child_count <= tree.fanout && status.depth <= MIRROR_DEPTH_MAX);
	if (!tree.checks || host->is_root)
		return;
	WEFT_ASSERT(index == status.applied_index && index <= tree.log.last_index &&
		    host->state.hash == tree.hashes[index]);
	WEFT_ASSERT(!status.is_current || index == tree.log.last_index ||
		    tree.now_ns <= tree.committed_ns[index + 1] + MIRROR_LEASE_NS);
	WEFT_ASSERT(!status.is_current || !tree.leader ||
		    weft__mirror_is_present(tree.leader->mirror, host->self.id, host->self.name, tree.now_ns));
}

void tree_run(uint64_t duration_ns)
{
	for (uint64_t end_ns = tree.now_ns + duration_ns; tree.now_ns < end_ns; tree.now_ns += STEP_NS) {
		deliver();
		for (struct tree_host *host = tree.hosts; host < tree.hosts + tree.count; host++) {
			if (host->mirror && !host->is_paused)
				poll_host(host);
			if (host->mirror)
				check(host);
		}
	}
}

struct mirror_status tree_status(const struct tree_host *host)
{
	struct mirror_status status;

	weft__mirror_status(host->mirror, tree.now_ns, &status);
	return status;
}

struct tree_host *tree_parent(const struct tree_host *host)
{
	return named(tree_status(host).parent);
}
