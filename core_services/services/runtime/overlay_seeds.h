/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The seeds through which the overlay's thread has yet to try to join.
 */
#ifndef WEFTD_OVERLAY_SEEDS_H
#define WEFTD_OVERLAY_SEEDS_H

#include <jansson.h>
#include <weft/mesh.h>
#include <weft/random.h>

struct overlay_seeds {
	struct weft_worker *worker;
	struct weft_mesh *mesh;
	json_t *untried; /* a set */
	struct weft_timer timer;
	struct weft_random random;
	unsigned int try_count;
};

void overlay_seeds_init(struct overlay_seeds *seeds, uint64_t random_seed);
void overlay_seeds_fini(struct overlay_seeds *seeds);
/* While mesh is NULL, seeds are only collected. */
void overlay_seeds_attach(struct overlay_seeds *seeds, struct weft_worker *worker, struct weft_mesh *mesh);
/* Copies. */
void overlay_seeds_add(struct overlay_seeds *seeds, const char *seed);

#endif
