/* SPDX-License-Identifier: Apache-2.0 */
#include "runtime/overlay_seeds.h"

#include <stdio.h>
#include <string.h>
#include <weft/log.h>

#define SEEDS_MAX 1024
#define DEAD_SEED_ASKERS 8
#define SEED_INTERVAL_NS UINT64_C(500000000)

struct seed_search {
	uint64_t id;           /* 0: the seed has no name */
	const char *host_port; /* with the colon before it */
	bool is_alive, is_known;
	unsigned int member_count;
};

/* The network's name is left out: a seed says udp where a member on a shared network says member. */
static bool is_seed(const struct weft_overlay_member *member, const struct seed_search *search)
{
	const char *at = search->id ? NULL : strstr(member->addresses, search->host_port);

	return member->id == search->id || (at && strchr("+", at[strlen(search->host_port)]));
}

static void note_member(const struct weft_overlay_member *member, void *user)
{
	struct seed_search *search = user;
	bool is_live = member->state <= WEFT_OVERLAY_SUSPECT;

	search->member_count += is_live;
	search->is_known |= is_seed(member, search);
	search->is_alive |= is_live && is_seed(member, search);
}

static bool has_name(const char *seed)
{
	return seed[strcspn(seed, "=:")] != ':';
}

/* False: it is in the overlay already, or left to other members. */
static bool try_seed(struct overlay_seeds *seeds, const char *seed)
{
	char name[WEFT_NAME_MAX + 1];
	struct seed_search search = {.host_port = strchr(seed, ':')};

	snprintf(name, sizeof name, "%.*s", (int)strcspn(seed, "="), seed);
	search.id = has_name(seed) ? weft_overlay_id(name) : 0;
	weft_mesh_members(seeds->mesh, note_member, &search);
	/* A seed that is taken for dead may only be overloaded, so few members ask it. */
	if (search.is_alive ||
	    (search.is_known && weft_random_below(&seeds->random, search.member_count + 1) > DEAD_SEED_ASKERS))
		return false;
	if (weft_mesh_join(seeds->mesh, seed) < 0) /* Raft warns of the same seed */
		weft_log(WEFT_LOG_DEBUG, "overlay", "unused seed %s why %s", seed, weft_last_error());
	return true;
}

/* A random one. Asking for a name costs a handshake, so the first has one; but the named ones may all be down. */
static void *choose_seed(struct overlay_seeds *seeds)
{
	void *chosen[2] = {NULL};
	uint64_t counts[2] = {0};

	for (void *at = json_object_iter(seeds->untried); at; at = json_object_iter_next(seeds->untried, at)) {
		bool is_named = has_name(json_object_iter_key(at));

		if (weft_random_below(&seeds->random, ++counts[is_named]) == 0)
			chosen[is_named] = at;
	}
	return chosen[seeds->try_count % 2 == 0] ?: chosen[true] ?: chosen[false];
}

/* One at a time, in random order: the first usually brings in the others, and hosts that start together would swamp them. */
static void try_next_seed(struct weft_timer *timer, void *user)
{
	struct overlay_seeds *seeds = user;
	bool has_tried = false;

	while (!has_tried && json_object_size(seeds->untried)) {
		void *at = choose_seed(seeds);

		has_tried = try_seed(seeds, json_object_iter_key(at));
		json_object_del(seeds->untried, json_object_iter_key(at));
	}
	seeds->try_count += has_tried;
	if (has_tried)
		weft_timer_set(seeds->worker, timer, weft_worker_now(seeds->worker) + SEED_INTERVAL_NS);
}

void overlay_seeds_add(struct overlay_seeds *seeds, const char *seed)
{
	if (seed && json_object_size(seeds->untried) < SEEDS_MAX)
		json_object_set_new(seeds->untried, seed, json_null());
	if (seeds->mesh && !weft_timer_is_set(&seeds->timer))
		weft_timer_set(seeds->worker, &seeds->timer, 0);
}

void overlay_seeds_attach(struct overlay_seeds *seeds, struct weft_worker *worker, struct weft_mesh *mesh)
{
	weft_timer_cancel(worker, &seeds->timer);
	seeds->worker = worker;
	seeds->mesh = mesh;
	overlay_seeds_add(seeds, NULL);
}

void overlay_seeds_init(struct overlay_seeds *seeds, uint64_t random_seed)
{
	*seeds = (struct overlay_seeds){.untried = json_object()};
	weft_timer_init(&seeds->timer, try_next_seed, seeds);
	weft_random_seed(&seeds->random, random_seed);
}

void overlay_seeds_fini(struct overlay_seeds *seeds)
{
	json_decref(seeds->untried);
}
