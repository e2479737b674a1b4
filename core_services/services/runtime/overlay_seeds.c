/* SPDX-License-Identifier: Apache-2.0 */
#include "runtime/overlay_seeds.h"

#include <stdio.h>
#include <string.h>
#include <weft/log.h>

#define SEEDS_MAX 1024
#define SEED_INTERVAL_NS UINT64_C(250000000)

static void note_alive(const struct weft_overlay_member *member, void *is_alive)
{
	*(bool *)is_alive = member->state == WEFT_OVERLAY_ALIVE;
}

/* False: it is in the overlay already. */
static bool try_seed(struct overlay_seeds *seeds, const char *seed)
{
	char name[WEFT_NAME_MAX + 1];
	bool is_alive = false;

	snprintf(name, sizeof name, "%.*s", (int)strcspn(seed, "="), seed);
	weft_mesh_find(seeds->mesh, weft_overlay_id(name), note_alive, &is_alive);
	if (!is_alive && weft_mesh_join(seeds->mesh, seed) < 0) /* Raft warns of the same seed */
		weft_log(WEFT_LOG_DEBUG, "overlay", "unused seed %s why %s", seed, weft_last_error());
	return !is_alive;
}

/* One at a time, in random order: the first usually brings in the others, and hosts that start together would swamp them. */
static void try_next_seed(struct weft_timer *timer, void *user)
{
	struct overlay_seeds *seeds = user;
	bool has_tried = false;

	while (!has_tried && json_object_size(seeds->untried)) {
		void *at = json_object_iter(seeds->untried);

		for (uint64_t skip = weft_random_below(&seeds->random, json_object_size(seeds->untried)); skip; skip--)
			at = json_object_iter_next(seeds->untried, at);
		has_tried = try_seed(seeds, json_object_iter_key(at));
		json_object_del(seeds->untried, json_object_iter_key(at));
	}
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
