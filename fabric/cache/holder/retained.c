/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Copies for cluster-wide pins while those pins are not known: after they are loaded from disk, and while there is no cluster.
 */
#include "holder/holder.h"

#define TAKE_OVER_NS UINT64_C(10000000000) /* for the pins to claim their copies */

struct retained_copy {
	struct weft_list link;
	struct weft_blob_id id;
	uint32_t uid;
};

void weft__holder_retain(struct weft_cache_holder *holder, const struct weft_blob_id *id, uint32_t uid)
{
	struct retained_copy *copy = malloc(sizeof *copy);

	if (!copy)
		return; /* it stays pinned until a restart */
	*copy = (struct retained_copy){.id = *id, .uid = uid};
	weft_list_push_back(&holder->retained, &copy->link);
	weft__holder_pins_known(holder, holder->knows_pins);
}

void weft__holder_pins_known(struct weft_cache_holder *holder, bool are_known)
{
	holder->knows_pins = are_known;
	if (!are_known)
		weft_timer_cancel(holder->worker, &holder->retain_timer);
	else if (!weft_list_empty(&holder->retained) && !weft_timer_is_set(&holder->retain_timer))
		weft_timer_set(holder->worker, &holder->retain_timer, weft_worker_now(holder->worker) + TAKE_OVER_NS);
}

void weft__retained_release(struct weft_timer *timer, void *user)
{
	struct weft_cache_holder *holder = user;
	struct weft_list *at;

	weft_timer_cancel(holder->worker, timer);
	while ((at = weft_list_pop_front(&holder->retained))) {
		struct retained_copy *copy = WEFT_CONTAINER_OF(at, struct retained_copy, link);

		weft__holder_unkeep(holder, &copy->id, copy->uid);
		free(copy);
	}
}
