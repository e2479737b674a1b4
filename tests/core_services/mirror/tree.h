/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Roots and mirrors under a virtual clock. Raft is one shared log, which a root has at once unless it is cut off. Each step asserts
 * that no mirror's state differs from that log, is current beyond its lease or while the leader misses it, or answers a read too
 * early.
 */
#ifndef TESTS_MIRROR_TREE_H
#define TESTS_MIRROR_TREE_H

#include "mirror/mirror.h"

#include <weft/list.h>
#include <weft/random.h>

#define TREE_HOSTS_MAX 100
#define TREE_ENTRIES_MAX 8192
#define TREE_GROUP 7

struct tree_state {
	uint64_t index, hash;
};

struct tree_host {
	struct raft_member self;
	const char *zone;
	struct mirror *mirror; /* NULL: dead */
	bool is_root, is_paused, is_cut_off, has_input, in_barrier;
	enum { TREE_FORWARDS, TREE_LOSES, TREE_DELAYS } uplink; /* what happens to a root's messages to other roots */
	uint64_t deadline_ns;
	struct tree_state state, saving, loading;
	unsigned int saved_pieces, snapshots_loaded;
	unsigned int attaches;                          /* its part of tree.attaches */
	uint64_t read_asked, read_answered, read_index; /* the index is what was committed when it was asked */
	uint64_t barrier_read;
	uint64_t linked_until_ns[TREE_HOSTS_MAX];
};

struct tree_world {
	struct weft_random random;
	uint64_t now_ns, delay_max_ns;
	unsigned int root_count, count, fanout, snapshot_pieces;
	struct tree_host hosts[TREE_HOSTS_MAX];
	struct tree_host *leader; /* NULL: an election is under way */
	uint64_t term;
	struct raft_membership membership;
	struct raft_log log;
	uint64_t hashes[TREE_ENTRIES_MAX], committed_ns[TREE_ENTRIES_MAX];
	struct weft_list in_flight;
	uint64_t last_due_ns[TREE_HOSTS_MAX][TREE_HOSTS_MAX][2];
	unsigned int duplicates, overflows;
	unsigned int attaches;   /* messages from a mirror to a root that is not its parent */
	unsigned int handshakes; /* links that mirrors have opened to roots */
	bool checks;             /* off where messages are forged */
};

extern struct tree_world tree;

/* Starts the roots; the first leads. zones: one letter for each host, or NULL. */
void tree_open(uint64_t seed, unsigned int root_count, unsigned int fanout, const char *zones);
void tree_close(void);
struct tree_host *tree_add_mirror(const char *zone);
/* Its links break. */
void tree_kill(struct tree_host *host);
/* With a new id and an empty state. */
void tree_restart(struct tree_host *host);
void tree_elect(struct tree_host *leader);
void tree_commit(uint64_t value);
void tree_read(struct tree_host *host);
void tree_run(uint64_t duration_ns);

struct mirror_status tree_status(const struct tree_host *host);
/* NULL: it has none. */
struct tree_host *tree_parent(const struct tree_host *host);

#endif
