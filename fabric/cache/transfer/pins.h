/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Cluster-wide pins. pins.c places the copies of the current version, release.c ends those of earlier ones, and census.c asks all
 * hosts how durable the current version is.
 */
#ifndef WEFT_CACHE_TRANSFER_PINS_H
#define WEFT_CACHE_TRANSFER_PINS_H

#include "transfer/retrieval.h"

#define PIN_SPARES 4 /* candidates beyond the number of copies, at first */
#define PIN_CANDIDATES_MAX (WEFT_CACHE_COPIES_MAX + PIN_SPARES)
#define PIN_ANSWER_NS (1000 * TRANSFER_MS)
#define PIN_LEASE_NS (3 * PIN_ANSWER_NS)
#define PIN_INTERVAL_NS (4000 * TRANSFER_MS)

/* These numbers are on the wire. */
enum copy_state {
	COPY_UNKNOWN,
	COPY_NONE,
	COPY_COMING, /* being fetched or saved */
	COPY_KEPT,   /* as durably as that host can */
};

struct candidate {
	uint64_t member, score, zone; /* zone: a hash, or 0 for none */
	uint32_t zone_rank;           /* how many of its zone have a higher score */
	enum copy_state state;
	bool is_preferred, is_full; /* by its answer */
};

struct cluster_pin {
	struct weft_list link;
	struct weft_cache_cluster *cluster;
	char label[WEFT_CACHE_NAME_MAX + 1], subject[WEFT_CACHE_NAME_MAX + 1];
	uint64_t key; /* the label's hash */
	struct weft_blob_id id;
	uint32_t uid, copies;
	struct weft_timer timer;

	struct cache_retrieval retrieval;
	bool is_retrieving;
	int failure; /* of the last attempt to take a copy, or 0 */

	uint64_t tag; /* of the round whose answers it awaits, or 0 */
	struct candidate candidates[PIN_CANDIDATES_MAX];
	uint32_t spare_count;            /* grows while the candidates are full */
	uint64_t round_ns, lease_end_ns; /* when the round began; until when others may count on this copy */
	bool has_zones;                  /* the members are in more than one */
	size_t candidate_count, rank;    /* rank is candidate_count if this member is not one */
	unsigned int vacant_rounds, short_rounds;

	/* release.c */
	struct weft_timer release_timer;
	uint64_t release_interval_ns;
	struct cache_census *census; /* NULL unless one is running */
	bool is_confirmed;           /* the current version has been found durable enough to replace earlier ones */
};

#define PIN_OF(at) WEFT_CONTAINER_OF(at, struct cluster_pin, link)

/* What this host holds if it has a copy for the pin. */
static inline struct cache_keep pin_keep(const struct cluster_pin *pin)
{
	return (struct cache_keep){.id = pin->id, .uid = pin->uid, .kind = KEEP_FOR_PIN, .key = pin->key};
}

/* pins.c */
enum copy_state weft__pins_own_state(const struct cluster_pin *pin);
struct weft__transfer_message weft__pins_query(const struct cluster_pin *pin);
/* This host's answer to such a query. */
struct weft__transfer_message weft__pins_answer(struct weft_cache_cluster *cluster,
						const struct weft__transfer_message *query);

/* placement.c */
/* Sets the candidates and this member's rank. False without memory. */
bool weft__placement_rank(struct cluster_pin *pin);
/* Whether the answers of the round that has just ended make this member's copy unnecessary. */
bool weft__placement_is_surplus(const struct cluster_pin *pin);

/* release.c */
weft_timer_fn weft__release_on_timer;
/* The pin or this host's copy has changed, so it looks again soon. */
void weft__release_restart(struct cluster_pin *pin);
void weft__release_stop(struct cluster_pin *pin);

/* census.c */
/* result is borrowed, and the census has ended. may_release: earlier versions add no safety. */
typedef void cache_census_fn(void *user, const struct weft_cache_copies *result, bool may_release);
/* done follows in a later step, unless the census is cancelled. NULL without memory. */
struct cache_census *weft__census_start(const struct cluster_pin *pin, cache_census_fn *done, void *user);
void weft__census_cancel(struct cache_census *census);

#endif
