/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Decides which piece of a blob to request from which source. A pure state machine of fixed size: no I/O, clock or allocation.
 *
 * Piece 0 is the manifest, and piece n is chunk n - 1. Even and odd pieces form two stripes, which a broadcast sends down
 * different trees. Each stripe is requested in order, from the working sources that have the lowest rank for it.
 */
#ifndef WEFT_CACHE_TRANSFER_SCHEDULER_H
#define WEFT_CACHE_TRANSFER_SCHEDULER_H

#include <weft/api.h>

#define SCHEDULER_STRIPES 2
#define SCHEDULER_ALL_STRIPES 3u
#define SCHEDULER_WINDOW 128      /* pieces between request and verification: six threads can each hash a batch */
#define SCHEDULER_SOURCE_WINDOW 4 /* pieces that one source owes, for each pair of workers */
#define SCHEDULER_SOURCE_WINDOW_MAX 16
#define SCHEDULER_SOURCES_MAX 48
#define SCHEDULER_ATTEMPTS 3      /* failures of a source, with no good piece between them, before it is banned */
#define SCHEDULER_ANCESTORS_MAX 3 /* that a redirect names */
#define SCHEDULER_LAST_RANK (UINT32_MAX - 1)
#define SCHEDULER_STALL_NS UINT64_C(8000000000)
#define SCHEDULER_BUSY_NS UINT64_C(100000000) /* without requests to a source whose queue is full */

struct weft__source {
	uint64_t member;
	uint64_t heard_ns, busy_until_ns;
	unsigned int stripes; /* a bit for each */
	unsigned int rank;
	unsigned int window; /* pieces that it may owe; the caller may raise it */
	unsigned int failures;
	bool has_failed;
};

enum weft__slot_state {
	SLOT_FREE,
	SLOT_UNASSIGNED,
	SLOT_REQUESTED,
	SLOT_RECEIVING, /* the network writes to the piece, so it cannot be requested elsewhere until that ends */
	SLOT_VERIFYING,
};

struct weft__slot {
	enum weft__slot_state state;
	uint32_t piece;
	uint32_t sequence; /* of the request; its reply carries it */
	struct weft__source *source;
};

struct weft__scheduler {
	/* Takes back a slot's request. False: its piece has begun to arrive. NULL if the caller reports that at once. */
	bool (*withdraw)(struct weft__scheduler *scheduler, struct weft__slot *slot);
	uint32_t piece_count; /* 1 at first; the caller raises it as it gets room for chunks */
	uint32_t verified_count;
	uint32_t next_piece[SCHEDULER_STRIPES];
	uint32_t sequence;
	unsigned int source_count;
	struct weft__source sources[SCHEDULER_SOURCES_MAX];
	struct weft__slot slots[SCHEDULER_WINDOW];
};

/* The window of a source that sends with so many pairs of workers; 0 counts as one. */
static inline unsigned int weft__source_window(uint64_t pairs)
{
	if (pairs > SCHEDULER_SOURCE_WINDOW_MAX / SCHEDULER_SOURCE_WINDOW)
		return SCHEDULER_SOURCE_WINDOW_MAX;
	return SCHEDULER_SOURCE_WINDOW * (pairs ? (unsigned int)pairs : 1);
}

void weft__scheduler_init(struct weft__scheduler *scheduler);
/* Adds a source, or gives one that has failed another attempt. False if it is banned or the table is full. */
bool weft__scheduler_add(struct weft__scheduler *scheduler, uint64_t member, unsigned int stripes, unsigned int rank);
/* The member is gone or refuses: what it owes goes to others. False if it was no working source. */
bool weft__scheduler_fail(struct weft__scheduler *scheduler, uint64_t member);
/* Takes back the requests to that source, or with NULL to all, without blaming it. */
void weft__scheduler_withdraw(struct weft__scheduler *scheduler, const struct weft__source *source);

/* Sends the slot's request. False: there is no room for it now. It must not call the scheduler. */
typedef bool weft__request_fn(const struct weft__slot *slot, void *user);
/* Fails the sources that have stalled, and fills the window. Call it after each input, and at least once a second. */
void weft__scheduler_run(struct weft__scheduler *scheduler, uint64_t now_ns, weft__request_fn *request, void *user);

/* A source has replied to a request, if only to say that it is waiting. NULL if the request is no longer outstanding. */
struct weft__slot *weft__scheduler_heard(struct weft__scheduler *scheduler, uint32_t sequence, uint64_t now_ns);
/* The source has no room for the slot's request now. Its other requests stay, and that is no failure. */
void weft__scheduler_defer(struct weft__scheduler *scheduler, struct weft__slot *slot, uint64_t now_ns);
/* The steps of a piece whose slot _heard has returned. */
void weft__scheduler_receiving(struct weft__slot *slot);
void weft__scheduler_received(struct weft__scheduler *scheduler, struct weft__slot *slot, bool is_whole,
			      uint64_t now_ns);
void weft__scheduler_verified(struct weft__scheduler *scheduler, struct weft__slot *slot, bool is_intact);

bool weft__scheduler_has(const struct weft__scheduler *scheduler, uint32_t piece);
/* Whether a stripe is incomplete and has no working source. */
bool weft__scheduler_needs_sources(const struct weft__scheduler *scheduler);
/* The slot of a piece that is being verified. */
struct weft__slot *weft__scheduler_verifying(struct weft__scheduler *scheduler, uint32_t piece);

/*
 * A broadcast sends each stripe down a binary tree of its receivers. A receiver has children in only one of the trees, so it
 * sends one copy at most (Sanders, Speck and Traeff 2009). Writes the ancestors of receivers[index], nearest first, and returns
 * their number. With receivers sorted by id, ancestors have lower ids in one tree and higher ids in the other, so that
 * concurrent broadcasts of a blob never wait for each other in a cycle.
 */
unsigned int weft__tree_ancestors(const uint64_t *receivers, size_t count, size_t index, unsigned int stripe,
				  uint64_t *out);
/* Adds a receiver's ancestors as sources of their stripes, and the origin as the last resort for both. */
void weft__scheduler_add_trees(struct weft__scheduler *scheduler, uint64_t origin, const uint64_t *ancestors,
			       unsigned int even_count, unsigned int total_count);

/*
 * Members that get a blob at once become known one by one, so they form chains: only there does nobody send more than one copy.
 * Each further chain starts at an earlier member, which then sends two, and the depth grows with the logarithm.
 */
#define SCHEDULER_CHAIN_LENGTH 16
static inline size_t weft__chain_parent(size_t position)
{
	return position % SCHEDULER_CHAIN_LENGTH ? position - 1 : position / SCHEDULER_CHAIN_LENGTH - 1;
}

/* Prefers these ancestors, nearest first, to the sources that it has, and requests again what those owe. */
void weft__scheduler_redirect(struct weft__scheduler *scheduler, const uint64_t *ancestors, unsigned int count);

#endif
